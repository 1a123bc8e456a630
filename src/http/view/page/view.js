// Topics, groups, brokers and records, as this broker sees them.
//
// Elements are made of values and never of markup, so names and records cannot add any. A page that is
// drawn again changes the elements that exist, which keeps focus, selection and scroll position.
'use strict';

const PERIOD = 2000; // milliseconds between requests for current data
const SAMPLES = 150; // points of a chart
const ENOUGH = 50; // records to search for at a time
const MOST = 1000; // records that stay on the page while new ones arrive
const DUMP = 65536; // bytes that are shown in hex

const main = document.getElementById('main');
const state = document.getElementById('state');
const logout = document.getElementById('logout');

// --- Elements

function element(name, properties, ...children) {
  const isGraphic = name === 'svg' || name === 'polyline';
  const made = isGraphic ? document.createElementNS('http://www.w3.org/2000/svg', name) : document.createElement(name);
  for (const [key, value] of Object.entries(properties ?? {})) {
    if (key.startsWith('on')) made[key] = value;
    else if (value === true) made.setAttribute(key, '');
    else if (value !== false && value != null) made.setAttribute(key, value);
  }
  made.append(...children.flat(Infinity).filter(child => child != null && child !== false));
  return made;
}

// Makes the children of an element equal to others. One marked as `isNew` replaces the one in its place.
function update(parent, children) {
  const present = [...parent.childNodes];
  children.forEach((child, at) => {
    const old = present[at];
    if (!old) return parent.append(child);
    if (old.nodeName !== child.nodeName || child.isNew) return old.replaceWith(child);
    if (old.nodeType === Node.TEXT_NODE) {
      if (old.data !== child.data) old.data = child.data;
      return;
    }
    // It has the result of a form, which a new drawing does not know.
    if (old.nodeName === 'OUTPUT') return;
    for (const { name } of [...old.attributes]) if (!child.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of child.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    for (const name of ['onclick', 'oninput', 'onchange', 'onsubmit']) old[name] = child[name];
    update(old, [...child.childNodes]);
  });
  present.slice(children.length).forEach(node => node.remove());
}

// Each column is a heading, a function from a row to the content, and optionally classes.
function table(columns, rows, ifEmpty) {
  if (!rows.length) return element('p', { class: 'quiet' }, ifEmpty);
  return element('table', {},
    element('thead', {}, element('tr', {}, columns.map(([name, , kind]) => element('th', { class: kind, scope: 'col' }, name)))),
    element('tbody', {}, rows.map(row =>
      element('tr', {}, columns.map(([, cell, kind]) => element('td', { class: kind }, cell(row)))))));
}

const facts = (...all) => element('p', { class: 'facts' }, all.filter(Boolean).map(one => element('span', {}, one)));

// --- Values

const number = value => value == null ? '–' : Math.round(value).toLocaleString('en');

function size(bytes) {
  if (bytes == null) return '–';
  const power = bytes < 1000 ? 0 : Math.min(4, Math.floor(Math.log10(bytes) / 3));
  const value = bytes / 1000 ** power;
  return `${value.toFixed(power && value < 100 ? 1 : 0)} ${['B', 'kB', 'MB', 'GB', 'TB'][power]}`;
}

function time(millis) {
  if (millis < 0) return 'no time';
  const date = new Date(millis);
  if (isNaN(date)) return String(millis);
  return new Date(millis - date.getTimezoneOffset() * 60000).toISOString().slice(0, 23).replace('T', ' ');
}

// Times are shown in the browser's zone, and are in milliseconds in links.
const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;
const millisOf = text => /^-?\d+$/.test(text) ? Number(text) : new Date(text || 0).getTime();

const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`;

// The lag of some partitions. If the end of others is unknown, it is only a lower bound.
const lagOf = ({ lag, unknown }) => unknown
  ? element('span', { class: 'alert' }, `at least ${number(lag)}`, element('small', { class: 'alert' }, ` ${count(unknown, 'partition')} offline`))
  : number(lag);

// --- Requests and addresses

let leaving = new AbortController(); // ends the requests of a page that is left

const encoded = (values, keepsEmpty) => new URLSearchParams(Object.entries(values).filter(([, value]) => value != null && (keepsEmpty || value !== '')));
const get = (name, query = {}, signal = leaving.signal) => ask(`${name}?${encoded(query)}`, { signal });

async function ask(path, options) {
  const sent = authorization;
  const response = await fetch(`api/${path}`, { headers: { 'ottla-view': '1', ...(sent && { authorization: sent }) }, ...options });
  if (response.status === 413) throw new Error('The form is too large.');
  const data = await response.json();
  const needsLogin = response.status === 401;
  if (needsLogin && sent && sent === authorization) {
    setAuthorization(undefined);
    loginProblem = data.error;
  }
  if (!response.ok) throw Object.assign(new Error(data.error), { needsLogin, status: response.status });
  return data;
}

// The address after # has a path and a query, such as #/topics/orders?text=book
function place() {
  const [path, query] = (location.hash.slice(1) || '/topics').split('?');
  return { path: path.split('/').slice(1).map(decoded), query: new URLSearchParams(query) };
}

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

const link = (...path) => `#/${path.map(encodeURIComponent).join('/')}`;

function setQuery(changes) {
  const { query } = place();
  for (const [name, value] of Object.entries(changes)) value ? query.set(name, value) : query.delete(name);
  history.replaceState(null, '', `#${location.hash.slice(1).split('?')[0] || '/topics'}${query.size ? '?' : ''}${query}`);
}

function filter(name, query, label) {
  const changed = event => {
    setQuery({ [name]: event.target.value, skip: '' });
    show();
  };
  return element('input', { type: 'search', 'aria-label': label, placeholder: label, value: query.get(name), oninput: changed });
}

// Links to the previous and next rows of a long list.
function pager(query, shown, total) {
  const skip = Number(query.get('skip')) || 0;
  const step = (name, to) => element('button', { onclick: () => { setQuery({ skip: to }); show(); } }, name);
  return (skip > 0 || shown < total) && element('p', { class: 'bar' },
    `${number(skip + 1)} to ${number(skip + shown)} of ${number(total)}`,
    skip > 0 && step('First', 0),
    skip + shown < total && step('Next', skip + shown));
}

// A filter, a table and a pager for the list with this name.
async function listPage(name, query, columns) {
  const { total, rows } = await get(name.toLowerCase(), { filter: query.get('filter'), skip: query.get('skip') });
  return [
    element('div', { class: 'bar' }, filter('filter', query, `Find ${name}`)),
    table(columns.filter(Boolean), rows, `No ${name}.`),
    pager(query, rows.length, total),
  ];
}

// --- Changes, if the broker allows them

const input = (name, label, more) => element('input', { name, 'aria-label': label, placeholder: label, maxlength: 10000, ...more });

const select = (name, label, options) => element('select', { name, 'aria-label': label }, options.map(([value, text]) => element('option', { value }, text)));

// A field with its label above it, and a hint inside.
function labelled(field, hint = '') {
  if (field.localName !== 'select') field.placeholder = hint;
  return element('label', {}, element('small', {}, field.getAttribute('aria-label')), field);
}

// A form whose fields are sent together with `given`, after `prepare` has seen them. With `warning`, a text or a function of the
// values, it must be confirmed. So must a removal, after which the page `back` is shown. A panel shows its own errors; with `done`
// it shows that text, and keeps its fields for the next use.
function change(path, label, { fields = [], given = {}, back, warning = back && 'This cannot be undone.', prepare = values => values, layout = 'bar', sendsEmpty, done }) {
  const onsubmit = async event => {
    event.preventDefault();
    const form = event.target;
    const values = { ...Object.fromEntries(new FormData(form)), ...given };
    if (form.isSending) return;
    const output = form.querySelector('output');
    const tell = (text, kind) => output?.replaceChildren(element('span', { class: kind }, visible(text)));
    output?.replaceChildren();
    form.isSending = true;
    try {
      const prepared = prepare(values);
      if (warning && !confirm(`${label} ${values.name}? ${typeof warning === 'function' ? await warning(prepared) : warning}`)) return;
      await ask(path, { method: 'POST', body: encoded(prepared, sendsEmpty) });
      if (done) tell(done(prepared), 'quiet');
      else form.reset();
    } catch (error) {
      return output ? tell(error.message, 'alert') : alert(error.message);
    } finally {
      form.isSending = false;
    }
    if (back) return location.assign(link(back));
    show();
    // The broker that describes metadata may learn of a change a moment later.
    if (/-(setting|acl|user|quota)$/.test(path)) setTimeout(() => form.isConnected && show(), PERIOD / 4);
  };
  return overview?.writable && element('form', { class: layout, onsubmit }, fields, element('button', {}, label), layout === 'panel' && element('output'));
}

const settingForm = (kind, name, settings) => change(`set-${kind}-setting`, 'Set', {
  given: { name },
  fields: [
    input('key', 'Setting', { list: 'settings', required: true }),
    element('datalist', { id: 'settings' }, settings.map(one => element('option', { value: one.name }))),
    input('value', 'Value; empty for the default'),
  ],
});

const offsetsIn = partitions => partitions.some(one => one.end == null) ? 'All its records'
  : `Its records, ${count(partitions.reduce((sum, one) => sum + one.end - one.start, 0), 'offset')} in all,`;

// --- Login, if the broker is secured

// Sent with each request. It is stored nowhere, so a reload logs out.
let authorization;
let loginProblem;

function setAuthorization(value) {
  authorization = value;
  loginProblem = overview = undefined;
  samples = [];
  logout.hidden = !value;
}

function loginForms() {
  const form = (fields, header) => element('form', {
    class: 'bar',
    onsubmit: async event => {
      event.preventDefault();
      setAuthorization(header(Object.fromEntries(new FormData(event.target))));
      await watch();
      show(true);
    },
  }, fields, element('button', {}, 'Log in'));
  const base64 = text => btoa(String.fromCharCode(...new TextEncoder().encode(text)));
  return [
    element('h1', {}, 'Log in with your Kafka user'),
    form([
      input('user', 'User', { required: true, autocomplete: 'username' }),
      input('password', 'Password', { type: 'password', required: true, autocomplete: 'current-password' }),
    ], ({ user, password }) => `Basic ${base64(`${user}:${password}`)}`),
    form([input('token', 'Or an OAuth token', { type: 'password', required: true, autocomplete: 'off', pattern: '[!-~]+' })], ({ token }) => `Bearer ${token}`),
    !isSecureContext && element('p', { class: 'alert' }, 'This connection is not encrypted: others on the network can read your password.'),
    loginProblem && element('p', { class: 'alert', role: 'alert' }, loginProblem),
  ];
}

logout.onclick = () => location.reload();

// --- State and charts

let overview;
let samples = [];

async function watch() {
  try {
    overview = await get('overview', {}, AbortSignal.timeout(10000));
    const { counters, nodeId, user } = overview;
    // Counters begin again when the broker starts.
    if (!counters || counters.at < samples.at(-1)?.at) samples = [];
    if (counters) samples = [...samples, counters].slice(-SAMPLES - 1);
    state.textContent = [
      user, `broker ${nodeId}`, overview.state.toLowerCase().replaceAll('_', ' '), counters && count(counters.connections, 'connection'),
    ].filter(Boolean).join(', ');
    document.querySelectorAll('.faults').forEach(one => { one.hidden = !overview.faults; });
    document.getElementById('read-only').hidden = overview.writable;
    const quorumLost = overview.controllerId === null;
    if (quorumLost) state.textContent += '. No active controller: this page may be out of date.';
    state.className = quorumLost ? 'alert' : '';
  } catch (error) {
    state.textContent = error instanceof TypeError || error.name === 'TimeoutError' ? 'The broker does not answer.' : error.message;
    state.className = error.needsLogin ? '' : 'alert';
  }
}

function chart(name, counter, format) {
  const rates = samples.slice(1).map((now, at) => (now[counter] - samples[at][counter]) * 1000 / (now.at - samples[at].at));
  const top = Math.max(...rates, 0);
  const width = Math.max(rates.length, SAMPLES / 5);
  const points = rates.map((rate, at) => `${width - rates.length + at + 1},${39 - (top && rate / top * 37)}`);
  const now = format(rates.at(-1) ?? 0);
  return element('figure', {},
    element('figcaption', {}, name, element('b', {}, now)),
    element('svg', { viewBox: `0 0 ${width} 40`, preserveAspectRatio: 'none', role: 'img', 'aria-label': `${name}: ${now}, at most ${format(top)}` },
      element('polyline', { points: points.join(' ') })),
    element('small', {}, `at most ${format(top)} in ${number(rates.length * PERIOD / 1000)} s`));
}

function charts() {
  return element('div', { class: 'charts' },
    chart('Records in / s', 'recordsIn', number),
    chart('Bytes in / s', 'bytesIn', size),
    chart('Bytes out / s', 'bytesOut', size),
    chart('Requests / s', 'requests', number));
}

// --- Pages: functions from path and query to elements

async function topics(_, query) {
  const asked = { filter: query.get('filter'), internal: query.get('internal'), skip: query.get('skip') };
  const { total, topics } = await get('topics', asked);
  const { offline, underReplicated } = overview ?? {};
  const problems = ({ offline, underReplicated }) => [
    offline > 0 && count(offline, 'partition has no leader', 'partitions have no leader'),
    underReplicated > 0 && count(underReplicated, 'partition has replicas out of sync', 'partitions have replicas out of sync'),
  ].filter(Boolean).join(', ');
  return [
    overview?.counters !== null && charts(),
    change('create-topic', 'Create', { fields: [input('name', 'New topic', { required: true }), input('partitions', 'Partitions', { type: 'number', min: 1 })] }),
    offline + underReplicated > 0 && element('p', { class: 'alert' }, problems({ offline, underReplicated })),
    element('div', { class: 'bar' },
      filter('filter', query, 'Find topics'),
      element('label', {}, element('input', {
        type: 'checkbox', checked: query.has('internal'),
        onchange: event => { setQuery({ internal: event.target.checked && 'true', skip: '' }); show(); },
      }), 'internal topics')),
    table([
      ['Topic', topic => [element('a', { href: link('topics', topic.name) }, topic.name), element('small', { class: 'alert' }, problems(topic))]],
      ['Partitions', topic => number(topic.partitions), 'number'],
      ['Replicas', topic => number(topic.replicas), 'number wide'],
      ['Records', topic => number(topic.records), 'number'],
      ['Size', topic => size(topic.size), 'number'],
    ], topics, total ? '' : 'No topics.'),
    pager(query, topics.length, total),
  ];
}

async function topic([name, tab], query) {
  const heading = element('h1', {}, name);
  const tabs = element('nav', { 'aria-label': 'Topic' },
    [['Records'], ['Partitions', 'partitions'], ['Consumers', 'consumers'], ['Settings', 'settings']].map(([title, path]) =>
      element('a', { href: link('topics', name, ...(path ? [path] : [])), 'aria-current': tab === path && 'page' }, title)));
  if (tab === 'consumers') return [heading, tabs, ...await consumers(name)];
  const { id, partitions, settings } = await get('topic', { name });
  if (tab === 'settings') return [heading, tabs, change('delete-topic', 'Delete topic', {
    given: { name }, back: 'topics', warning: async () => `${offsetsIn((await get('topic', { name })).partitions)} are deleted for ever.`,
  }), settingForm('topic', name, settings), ...settingsTable(settings, query)];
  if (tab === 'partitions') return [heading, tabs, facts(`Topic id ${id}`), table([
    ['Partition', one => element('a', { href: `${link('topics', name)}?partition=${one.index}` }, one.index)],
    ['Leader', one => one.leader ?? element('span', { class: 'alert' }, 'none')],
    ['Replicas', one => one.replicas.join(', '), 'wide'],
    ['In sync', one => element('span', { class: one.isr.length < one.replicas.length && 'alert' }, one.isr.join(', '))],
    ['First offset', one => number(one.start), 'number wide'],
    ['Next offset', one => number(one.end), 'number'],
    ['Size', one => size(one.size), 'number'],
  ], partitions, ''), ...tiers(partitions.filter(one => one.tiers))];
  const { signal } = leaving;
  const form = await produceForm(name, partitions, query);
  signal.throwIfAborted();
  const [bar, list] = records(name, partitions, query);
  return [heading, tabs, bar, form, list];
}

function tiers(partitions) {
  const range = (first, last) => first != null && last != null && first <= last ? `${number(first)} to ${number(last)}` : '–';
  if (!partitions.length) return [];
  return [element('h2', {}, 'Tiered storage'), table([
    ['Partition', one => [String(one.index), element('small', { class: 'alert' }, one.tiers.error ?? '')]],
    ['Offsets in the store', one => range(one.start, one.tiers.last_remote), 'number'],
    ['Size in the store', one => size(one.tiers.remote_size), 'number'],
    ["Offsets on the leader's disk", one => range(one.tiers.first_local, one.end - 1), 'number'],
  ], partitions, '')];
}

async function consumers(name) {
  const { groups, unsearched } = await get('consumers', { name });
  return [
    table([
      ['Group', group => element('a', { href: link('groups', group.name) }, group.name)],
      ['Type', group => group.type, 'wide'],
      ['State', group => group.state],
      ['Members', group => number(group.members), 'number'],
      ['Lag', lagOf, 'number'],
    ], groups, 'No group reads this topic.'),
    unsearched > 0 && element('p', { class: 'alert' }, `Not searched: ${count(unsearched, 'further group')}.`),
  ];
}

function settingsTable(settings, query) {
  const text = (query.get('filter') ?? '').toLowerCase();
  return [
    element('div', { class: 'bar' }, filter('filter', query, 'Find settings')),
    table([
      ['Setting', one => [one.name, element('small', {}, one.description)]],
      ['Value', one => one.secret ? element('span', { class: 'quiet' }, 'hidden') : one.value],
      ['Origin', one => element('span', { class: one.origin === 'default' && 'quiet' }, one.origin)],
    ], settings.filter(one => `${one.name} ${one.value} ${one.origin}`.toLowerCase().includes(text)), 'No settings.'),
  ];
}

async function brokers() {
  overview ??= await get('overview');
  return [
    facts(`Cluster ${overview.clusterId}`, `Ottla ${overview.version}`, count(overview.topics, 'topic'), count(overview.partitions, 'partition')),
    table([
      ['Broker', one => [
        element('a', { href: link('brokers', one.id) }, one.id),
        one.id === overview.controllerId && element('small', {}, 'active controller'),
        one.fenced && element('small', { class: 'alert' }, 'does not serve clients'),
      ]],
      ['Listeners', one => one.listeners.join(' ')],
      ['Rack', one => one.rack ?? '', 'wide'],
      ['Leads', one => count(one.leads, 'partition'), 'number'],
    ], overview.brokers, ''),
  ];
}

async function broker([id], query) {
  const { directories, settings } = await get('broker', { id });
  return [
    element('h1', {}, `Broker ${id}`),
    table([
      ['Log directory', one => [one.path, one.failed && element('small', { class: 'alert' }, 'failed')]],
      ['Partitions', one => number(one.replicas), 'number wide'],
      ['Size', one => size(one.size), 'number'],
      ['Free', one => size(one.free), 'number'],
    ], directories, ''),
    settingForm('broker', id, settings),
    ...settingsTable(settings, query),
  ];
}

async function faults(_, query) {
  const { rules, requests } = await get('faults', { filter: query.get('filter') });
  const given = (rule, names) => names.filter(name => name in rule).map(name => visible(`${name} ${rule[name]}`)).join(', ');
  const effects = { disconnect: 'disconnect', lose_response: 'lose the response' };
  return [
    element('h2', {}, 'Rules'),
    table([
      ['Rule', one => one.id],
      ['API', one => [one.api, element('small', {}, given(one, ['topic', 'partition', 'group', 'transactional_id', 'client_id', 'node']))]],
      ['Effect', one => [one.effect === 'error_after' ? `carry out, then ${one.error}` : one.error ?? effects[one.effect] ?? `delay by ${number(one.delay_ms)} ms`,
        element('small', {}, given(one, ['skip', 'probability']))]],
      ['Hits', one => one.times ? `${number(one.hits)} of ${number(one.times)}` : number(one.hits), 'number'],
    ], rules, 'No rules.'),
    element('h2', {}, 'Recent requests'),
    element('div', { class: 'bar' }, filter('filter', query, 'Find API, client, topic, group or error')),
    table([
      ['Time', one => time(one.time_ms).slice(11), 'wide'],
      ['Client', one => [visible(one.client_id), element('small', {}, one.address)]],
      ['API', one => `${one.api} v${one.version}`],
      ['Topics', one => [visible(one.topics.join(', ')), one.group !== null && element('small', {}, visible(`group ${one.group}`))], 'wide'],
      ['Result', one => [
        element('span', { class: one.error ? 'alert' : 'quiet' }, one.error ?? (one.responded ? 'ok' : '')),
        element('small', {}, [one.rule && `rule ${one.rule}`, !one.responded && 'no response'].filter(Boolean).join(', ')),
      ]],
      ['Duration', one => `${one.duration_ms.toFixed(1)} ms`, 'number'],
    ], requests, 'No requests.'),
  ];
}

// --- Records

function records(topic, partitions, query) {
  const choose = (name, label, options, chosen) => element('select', {
    'aria-label': label,
    onchange: event => { setQuery({ [name]: event.target.value, ...(name === 'from' && { at: '' }) }); show(); },
  }, options.map(([value, text]) => element('option', { value, selected: value === (chosen ?? '') }, text)));
  const from = query.get('from') ?? '';
  const field = { offset: { type: 'number', min: 0 }, time: { type: 'datetime-local', step: 1 } }[from];
  const shownAt = from === 'time' && query.get('at') ? time(millisOf(query.get('at'))).slice(0, 19).replace(' ', 'T') : query.get('at');
  const changed = name => ({ target: { type, value } }) => {
    setQuery({ [name]: type === 'datetime-local' && value ? String(millisOf(value)) : value });
    show();
  };
  const list = element('div', { class: 'records' });
  const found = new RecordList(topic, query, list);
  const radio = (value, text) => element('label', {}, element('input', {
    type: 'radio', name: 'as', value, checked: value === found.as,
    onchange: () => { setQuery({ as: value }); recordList.showAs(value); },
  }), text);
  const headings = element('div', { class: 'headings' }, ['Partition', 'Offset', 'Time', 'Key', 'Value'].map(name => element('span', {}, name)));
  const section = element('section', {}, headings, list, found.bar);
  section.isNew = true;
  recordList = found;
  found.read();
  return [
    element('div', { class: 'bar' },
      choose('from', 'Begin at', [['', 'Newest first'], ['oldest', 'Oldest first'], ['end', 'New records as they come'], ['offset', 'From offset'], ['time', 'From time']], from),
      field && element('input', { ...field, 'aria-label': from, value: shownAt, onchange: changed('at') }),
      partitions.length > 1 && choose('partition', 'Partition', [['', 'All partitions'], ...partitions.map(({ index }) => [String(index), `Partition ${index}`])], query.get('partition')),
      element('input', { type: 'search', 'aria-label': 'Find text', placeholder: 'Find text in keys, values, headers', value: query.get('text'), onchange: changed('text') }),
      element('fieldset', { 'aria-label': 'Display' }, radio('json', 'JSON'), radio('text', 'Text'), radio('hex', 'Hex')),
      element('small', {}, `Times in ${ZONE}`),
      produceButton(query)),
    section,
  ];
}

// Records that a consumer with read_committed does not get, or not yet.
const MARKS = { aborted: 'aborted', open: 'open', unknown: 'outcome unknown' };

let recordList; // the one on the page

class RecordList {
  constructor(topic, query, list) {
    const from = query.get('from') || 'newest';
    const at = from === 'time' ? millisOf(query.get('at')) : query.get('at');
    this.asked = { topic, from, at, partition: query.get('partition'), text: query.get('text') };
    this.isLive = from === 'end';
    this.as = query.get('as') ?? 'json';
    this.list = list;
    this.rows = [];
    this.searched = 0;
    this.status = element('span', { role: 'status', class: 'quiet' });
    this.more = element('button', { hidden: true, onclick: () => this.read() }, 'More');
    this.bar = element('p', { class: 'bar' }, this.more, this.status);
  }

  // Requests pages until there is enough to look at, or all the time if new records are awaited.
  async read() {
    const { signal } = leaving;
    const enough = this.rows.length + ENOUGH;
    this.more.hidden = true;
    try {
      for (let more = true; more && !signal.aborted; ) {
        const page = await get('records', this.asked, signal);
        this.asked.next = page.next;
        this.searched += page.searched;
        this.add(page.records);
        this.status.textContent = this.summary(page.more) + (page.offline.length ? ` Offline and left out: partition ${page.offline.join(', ')}.` : '');
        this.undecoded ??= page.undecoded;
        if (this.undecoded) this.status.append(element('span', { class: 'alert' }, visible(` Some records were searched only as bytes: ${this.undecoded}.`)));
        if (this.isLive && !page.more) await new Promise(resolve => setTimeout(resolve, PERIOD / 2));
        more = this.isLive || page.more && this.rows.length < enough;
        this.more.hidden = more || !page.more;
      }
    } catch (error) {
      if (!signal.aborted) this.status.textContent = error.message;
    }
  }

  summary(more) {
    if (this.isLive) return this.rows.length ? '' : 'Waiting for new records.';
    const searched = this.asked.text ? `, searched ${number(this.searched)}` : '';
    return `${this.rows.length ? count(this.rows.length, 'record') : more ? 'Nothing yet' : 'No records'}${searched}${more ? '' : '. End.'}`;
  }

  add(records) {
    const rows = records.map(record => ({ record, node: element('details') }));
    rows.forEach(row => row.node.addEventListener('toggle', () => this.fill(row)));
    rows.forEach(row => this.draw(row));
    if (this.isLive) {
      this.list.prepend(...rows.map(row => row.node).reverse());
      this.rows = [...rows.reverse(), ...this.rows];
      this.rows.splice(MOST).forEach(row => row.node.remove());
    } else {
      this.list.append(...rows.map(row => row.node));
      this.rows.push(...rows);
    }
  }

  showAs(value) {
    this.as = value;
    this.rows.forEach(row => this.draw(row));
  }

  // Text and hex show the bytes as they are stored.
  shown(field) {
    return this.as === 'json' && field.schema?.json || field;
  }

  draw(row) {
    const { partition, offset, time: at, key, value, error, transaction } = row.record;
    const mark = MARKS[transaction];
    const cell = (content, kind) => element('span', { class: kind }, content);
    const brief = (field, mark) => cell([
      [mark, this.as === 'json' && field?.schema?.error && 'not decoded'].map(text => text && element('b', { class: 'mark' }, text)),
      field ? line(this.shown(field), this.as) : 'null',
    ], !field && 'quiet');
    const summary = element('summary', {}, cell(partition), cell(offset), cell(time(at), 'quiet'),
      ...(error ? [cell(''), cell(`This batch cannot be read: ${error}`, 'alert')] : [brief(key), brief(value, mark)]));
    update(row.node, [summary, ...(row.node.open ? [this.whole(row)] : [])]);
  }

  async fill(row) {
    const { partition, offset, error, key, value } = row.record;
    const isCut = [key, value, key?.schema?.json, value?.schema?.json].some(field => field && bytesOf(field).length < field.size);
    if (row.node.open && isCut && !row.isWhole && !error) {
      row.isWhole = true;
      try {
        row.record = await get('record', { topic: this.asked.topic, partition, offset });
      } catch (failure) {
        row.failure = failure.message;
      }
    }
    this.draw(row);
  }

  whole({ record, failure }) {
    const part = (name, field) => [
      element('h3', {}, field ? `${name}, ${count(field.size, 'byte')}` : name, field?.schema && schemaNote(field.schema)),
      field?.schema?.error && element('p', { class: 'alert' }, visible(`Not decoded: ${field.schema.error}.`)),
      element('pre', { class: field && this.as === 'hex' ? 'hex' : '', tabindex: 0 }, field ? text(this.shown(field), this.as) : 'null'),
    ];
    return element('div', { class: 'record' },
      failure && element('p', { class: 'alert' }, failure),
      part('Key', record.key), part('Value', record.value),
      record.headers.map(([name, value]) => part(`Header ${line(name, 'text')}`, value)));
  }
}

const schemaNote = ({ id, format, version }) => [format && ` · ${formatName(format)}`, ` · schema ${id}`, version && [' · ', versionLink(...version)]];

// Many serializers write each letter outside of ASCII as an escape. What would not be seen stays one.
const readable = json => json.replace(/\\\\|\\ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|\\u[\da-f]{4}/gi, escape => {
  const character = escape[1] === 'u' && !escape.includes('U') && JSON.parse(`"${escape}"`);
  return character && !/[\p{C}\p{Z}"\\]/u.test(character) ? character : escape;
});

const bytesOf = field => Uint8Array.from(atob(field.base64), character => character.charCodeAt(0));

// Control characters get a visible form, because some change the text around them.
const visible = text => text.replace(/[\u0000-\u0008\u000b-\u001f]/g, one => String.fromCharCode(0x2400 + one.charCodeAt(0)))
  .replace(/[\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, '\ufffd');

// A key or value in one line.
function line(field, as) {
  const bytes = bytesOf(field).subarray(0, 400);
  if (as === 'hex') return hex(bytes.subarray(0, 64));
  const plain = new TextDecoder().decode(bytes).replace(/\s+/g, ' ');
  return visible(as === 'json' && /^ ?["[{]/.test(plain) ? readable(plain) : plain);
}

function text(field, as) {
  const bytes = bytesOf(field);
  const rest = shown => shown < field.size ? `\n… the first ${number(shown)} of ${number(field.size)} bytes` : '';
  if (as === 'hex') return dump(bytes.subarray(0, DUMP)) + rest(Math.min(bytes.length, DUMP));
  const plain = new TextDecoder().decode(bytes);
  return visible(as === 'json' && indented(plain) || plain) + rest(bytes.length);
}

const hex = bytes => Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join(' ');

function dump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const part = bytes.subarray(at, at + 16);
    const characters = Array.from(part, byte => byte > 31 && byte < 127 ? String.fromCharCode(byte) : '.').join('');
    lines.push(`${at.toString(16).padStart(6, '0')}  ${hex(part).padEnd(47)}  ${characters}`);
  }
  return lines.join('\n');
}

// JSON with line breaks, or nothing if it is none. Its values stay as they are written, because JavaScript would
// round long numbers.
function indented(json) {
  try {
    JSON.parse(json);
  } catch {
    return undefined;
  }
  let out = '', depth = 0, last = '';
  const newLine = () => `\n${'  '.repeat(Math.min(depth, 50))}`;
  for (const token of json.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s"{}[\],:]+/g) ?? []) {
    const wasOpened = last === '{' || last === '[';
    if (token === '}' || token === ']') {
      depth -= 1;
      out += wasOpened ? token : newLine() + token;
    } else {
      out += (wasOpened || last === ',' ? newLine() : '') + token + (token === ':' ? ' ' : '');
      if (token === '{' || token === '[') depth += 1;
    }
    last = token;
  }
  return readable(out);
}

// --- Navigation

// For each section the pages of all and of one.
const SECTIONS = {
  topics: [topics, topic], groups: [groups, group], schemas: [subjects, subject], security: [security, security], brokers: [brokers, broker], faults: [faults],
};

// Shows the page of the current address. Input fields keep what was typed, unless the address is new.
async function show(isNew = false) {
  leaving.abort();
  leaving = new AbortController();
  const { signal } = leaving;
  const { path: [section, ...rest], query } = place();
  let nodes;
  try {
    const page = SECTIONS[section]?.[rest.length ? 1 : 0];
    if (!page) throw new Error('There is no such page.');
    document.title = [...rest.slice(0, 1), 'Ottla'].join(' – ');
    document.querySelectorAll('header a').forEach(one =>
      one.hash === link(section) ? one.setAttribute('aria-current', 'page') : one.removeAttribute('aria-current'));
    nodes = await page(rest, query);
  } catch (error) {
    nodes = error.needsLogin ? loginForms() : [element('p', { class: 'alert' }, error instanceof TypeError ? 'The broker does not answer.' : error.message)];
  }
  if (signal.aborted) return;
  nodes = nodes.filter(Boolean);
  if (!isNew) return update(main, nodes);
  main.replaceChildren(...nodes);
  // Keyboards and screen readers continue in the new page.
  main.focus();
}

// Records are not requested again, and neither are settings, schemas and rights.
const isLive = () => {
  const { path: [section, name, tab] } = place();
  if (section === 'schemas' || section === 'security') return false;
  return !name || section === 'groups' || tab === 'partitions' || tab === 'consumers';
};

async function repeat() {
  if (!document.hidden) {
    await watch();
    if (isLive()) await show();
  }
  setTimeout(repeat, PERIOD);
}

addEventListener('hashchange', () => show(true));
addEventListener('keydown', event => {
  const search = main.querySelector('input[type=search]');
  if (event.key !== '/' || !search || event.target.matches('input, select, textarea')) return;
  event.preventDefault();
  search.focus();
});
watch().then(() => show()).then(() => setTimeout(repeat, PERIOD));
