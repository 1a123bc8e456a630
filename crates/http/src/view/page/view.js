// Shows the page of the current address, and keeps it up to date.
//
// A page is a function from path and query to elements, in a module of its own. Every page is called again every few seconds,
// and that is the only way in which it follows the broker.
import { link, place } from './address.js';
import { TOO_MANY_LOGINS, explain, get, isTemporary, session } from './api.js';
import { broker, brokers } from './brokers.js';
import { anchor, empty, nodeOf, update, visible } from './elements.js';
import { faults } from './faults.js';
import { flow } from './flow.js';
import { group, groups } from './groups.js';
import { loginForms } from './login.js';
import { subject, subjects } from './schemas.js';
import { security } from './security.js';
import { topic, topics } from './topics.js';
import { count, time } from './values.js';

const PERIOD = 2000; // milliseconds between drawings, unless these are slow
const PAUSE_FACTOR = 5;
const SLOW = 1000; // milliseconds after which the previous page gives way, although the new one is not ready

// For each section the pages of all and of one.
const SECTIONS = new Map(Object.entries({
  topics: [topics, topic], groups: [groups, group], flow: [flow], schemas: [subjects, subject], security: [security, security], brokers: [brokers, broker], faults: [faults],
}));

/** @type {(id: string) => HTMLElement} */
const byId = id => document.getElementById(id);
const main = byId('main');
let isNew = true; // the address has changed since the last drawing
let isDrawing = false;
/** @type {number} */
let drawnAt; // when the page on the screen was loaded, unless it only tells of an error
// What is wrong with the cluster, and why the page is out of date.
/** @type {{ cluster: (string | false)[], page: string[] }} */
const trouble = { cluster: [], page: [] };

/** @type {(error: Error) => string} */
const explainRefusal = error => error.status !== TOO_MANY_LOGINS ? explain(error)
  : `Too many failed logins from this address. ${session.overview?.user ? 'You are still logged in, and this' : 'This'} page tries again by itself, which can take a minute.`;

function showTrouble() {
  const text = [...new Set([...trouble.cluster, ...trouble.page])].filter(Boolean).join(' ');
  update(byId('trouble'), [text]);
  byId('trouble').hidden = !text;
}

/** @type {(state: string, load?: string) => void} */
function showState(state, load) {
  const { user, nodeId } = session.overview ?? {};
  byId('state').textContent = visible([user, nodeId != null && `Broker ${nodeId}, ${state}`, load].filter(Boolean).join('\n'));
}

async function watch() {
  try {
    const before = session.overview;
    const overview = session.overview = await get('overview', {}, AbortSignal.timeout(10000));
    const { counters, state, brokers: all, offline, underReplicated } = overview;
    const hasOtherHealth = offline !== before?.offline || underReplicated !== before?.underReplicated;
    document.querySelector('dialog[open]')?.dispatchEvent(new Event(hasOtherHealth ? 'health' : 'refresh'));
    showState(state.toLowerCase().replaceAll('_', ' '), counters && count(counters.connections, 'connection'));
    document.querySelectorAll('.faults').forEach(one => one.toggleAttribute('hidden', !overview.faults));
    byId('read-only').hidden = overview.writable;
    trouble.cluster = [
      overview.controllerId === null && 'No active controller: this page may be out of date.',
      ...all.filter(one => one.fenced).map(one => `Broker ${one.id} is fenced and does not serve clients.`),
      offline > 0 && `${count(offline, 'partition has', 'partitions have')} no leader.`,
      overview.hasOfflineGroups && 'Groups whose coordinator is offline are not listed.',
      underReplicated > 0 && `${count(underReplicated, 'partition is', 'partitions are')} under-replicated.`,
    ];
  } catch (error) {
    showState('state unknown');
    trouble.cluster = [error.status !== 401 && explainRefusal(error)];
  }
  showTrouble();
  byId('logout').hidden = !session.authorization;
}

async function load() {
  const { path: [section, ...rest], query } = place();
  const page = SECTIONS.get(section)?.[rest.length ? 1 : 0];
  if (!page) throw new Error('There is no such page.');
  document.title = [...rest.slice(0, 1), 'Ottla'].join(' – ');
  document.querySelectorAll('#side a').forEach(one => { one.ariaCurrent = one.getAttribute('href') === link(section) ? 'page' : null; });
  session.overview ??= await get('overview');
  return page(rest, query);
}

/** @type {(error: Error) => Content[]} */
const errorPage = error => error.status === 401 ? loginForms(() => watch().then(showNew))
  : [empty(explainRefusal(error), place().path.length > 1 && anchor(link(place().path[0]), 'Back to the list'))];

async function show() {
  session.drawing.abort();
  const { signal } = session.drawing = new AbortController();
  isDrawing = true;
  const slow = setTimeout(() => isNew && main.replaceChildren(empty('Loading…')), SLOW);
  const tab = document.activeElement.closest('main nav a')?.textContent;
  /** @type {{ nodes?: Content[], error?: Error }} */
  const { nodes, error } = await load().then(all => ({ nodes: all }), failure => ({ error: failure }));
  clearTimeout(slow);
  if (signal.aborted) return;
  isDrawing = false;
  // A broker that restarts, or a registry that fails, does not take away what the user is reading.
  const isKept = error && isTemporary(error) && !isNew && drawnAt;
  trouble.page = isKept ? [explainRefusal(error), `This page is from ${time(drawnAt).slice(11, 19)}.`] : [];
  showTrouble();
  if (isKept) return;
  drawnAt = error ? undefined : Date.now();
  const content = nodes ?? errorPage(error);
  if (!isNew) return update(main, content);
  isNew = false;
  main.replaceChildren(...content.map(nodeOf));
  // Keyboards and screen readers continue in the new page, or at the tab that led there.
  ([...main.querySelectorAll('a')].find(one => one.closest('nav') && one.textContent === tab) ?? main).focus({ preventScroll: true });
  if (!tab) scrollTo(0, 0);
}

function showNew() {
  isNew = true;
  trouble.page = [];
  showTrouble();
  return show();
}

async function repeat() {
  const start = performance.now();
  if (!document.hidden) {
    await watch();
    if (!isDrawing) await show();
  }
  setTimeout(repeat, Math.max(PERIOD, PAUSE_FACTOR * Math.min(performance.now() - start, PERIOD)));
}

addEventListener('hashchange', () => {
  document.querySelector('dialog')?.close();
  showNew();
  watch();
});
// A browser does nothing for a link to the current address.
addEventListener('click', event => {
  const href = event.target instanceof Element && event.target.closest('a')?.getAttribute('href');
  if (href === location.hash && !event.ctrlKey && !event.metaKey && !event.shiftKey) dispatchEvent(new HashChangeEvent('hashchange', { oldURL: location.href }));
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
