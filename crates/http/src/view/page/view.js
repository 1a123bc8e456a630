// Shows the page of the current address, and keeps it up to date.
//
// A page is a function from path and query to elements, in a module of its own. It is called again every few seconds.
import { link, place } from './address.js';
import { explain, get, session } from './api.js';
import { broker, brokers } from './brokers.js';
import { anchor, empty, nodeOf, update, visible } from './elements.js';
import { faults } from './faults.js';
import { flow } from './flow.js';
import { group, groups } from './groups.js';
import { loginForms } from './login.js';
import { subject, subjects } from './schemas.js';
import { security } from './security.js';
import { topic, topics } from './topics.js';
import { count } from './values.js';

const PERIOD = 2000; // milliseconds between drawings, unless these are slow
const PAUSE_FACTOR = 5;

// For each section the pages of all and of one.
const SECTIONS = new Map(Object.entries({
  topics: [topics, topic], groups: [groups, group], flow: [flow], schemas: [subjects, subject], security: [security, security], brokers: [brokers, broker], faults: [faults],
}));

/** @type {(id: string) => HTMLElement} */
const byId = id => document.getElementById(id);
const main = byId('main');
let isNew = true; // the address has changed since the last drawing
let hasFailed = false; // the broker or its registry has failed to respond since the last complete drawing

/** @type {(error: Error) => boolean} */
const isOutage = error => error instanceof TypeError || error.name === 'TimeoutError' || error.status >= 500;

async function watch() {
  /** @type {(string | false)[]} */
  let trouble = [];
  try {
    const overview = session.overview = await get('overview', {}, AbortSignal.timeout(10000));
    const { counters, nodeId, user, state, brokers: all, offline, underReplicated } = overview;
    byId('state').textContent = visible([user, `Broker ${nodeId}, ${state.toLowerCase().replaceAll('_', ' ')}`, counters && count(counters.connections, 'connection')].filter(Boolean).join('\n'));
    document.querySelectorAll('.faults').forEach(one => one.toggleAttribute('hidden', !overview.faults));
    byId('read-only').hidden = overview.writable;
    trouble = [
      overview.controllerId === null && 'No active controller: this page may be out of date.',
      ...all.filter(one => one.fenced).map(one => `Broker ${one.id} is fenced and does not serve clients.`),
      offline > 0 && `${count(offline, 'partition has', 'partitions have')} no leader.`,
      underReplicated > 0 && `${count(underReplicated, 'partition is', 'partitions are')} under-replicated.`,
    ];
  } catch (error) {
    if (error.status !== 401) trouble = [explain(error)];
    hasFailed ||= isOutage(error);
  }
  const text = trouble.filter(Boolean).join(' ');
  update(byId('trouble'), [text]);
  byId('trouble').hidden = !text;
  byId('logout').hidden = !session.authorization;
}

async function show() {
  session.drawing.abort();
  const { signal } = session.drawing = new AbortController();
  const { path: [section, ...rest], query } = place();
  let nodes;
  try {
    const page = SECTIONS.get(section)?.[rest.length ? 1 : 0];
    if (!page) throw new Error('There is no such page.');
    document.title = [...rest.slice(0, 1), 'Ottla'].join(' – ');
    document.querySelectorAll('#side a').forEach(one => { one.ariaCurrent = one.getAttribute('href') === link(section) ? 'page' : null; });
    session.overview ??= await get('overview');
    nodes = await page(rest, query);
    hasFailed = false;
  } catch (error) {
    if (!signal.aborted) hasFailed = isOutage(error);
    // A broker that restarts does not take away what the user is reading.
    if (!isNew && (error instanceof TypeError || error.status === 503)) return;
    nodes = error.status === 401 ? loginForms(() => watch().then(showNew)) : [empty(explain(error), anchor(link(section), 'Back to the list'))];
  }
  if (signal.aborted) return;
  if (!isNew) return update(main, nodes);
  isNew = false;
  const tab = document.activeElement.closest('main nav a')?.textContent;
  main.replaceChildren(...nodes.map(nodeOf));
  // Keyboards and screen readers continue in the new page, or at the tab that led there.
  ([...main.querySelectorAll('a')].find(one => one.closest('nav') && one.textContent === tab) ?? main).focus({ preventScroll: true });
  if (!tab) scrollTo(0, 0);
}

function showNew() {
  isNew = true;
  return show();
}

// Schemas and rights seldom change, and can be another server's, so they are loaded again only after a failure.
async function repeat() {
  const start = performance.now();
  if (!document.hidden) {
    await watch();
    if (hasFailed || !['schemas', 'security'].includes(place().path[0])) await show();
  }
  setTimeout(repeat, Math.max(PERIOD, PAUSE_FACTOR * Math.min(performance.now() - start, PERIOD)));
}

addEventListener('hashchange', () => {
  document.querySelector('dialog')?.close();
  showNew();
});
addEventListener('redraw', show);
addEventListener('keydown', event => {
  const search = [...main.querySelectorAll('input')].find(one => one.type === 'search');
  if (event.key !== '/' || !search || document.activeElement.matches('input, select, textarea')) return;
  event.preventDefault();
  search.focus();
});
byId('logout').onclick = () => location.reload();
watch().then(show).then(() => setTimeout(repeat, PERIOD));
