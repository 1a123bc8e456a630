// The records of a topic: the controls that choose them, and the page of a single one.
import { place, redraw, setQuery } from './address.js';
import { explain } from './api.js';
import { action, dialog, opener } from './dialogs.js';
import { bar, button, element, input, problem, select, update } from './elements.js';
import { exportRecords } from './export.js';
import { isCut, parsed, shown, textOf } from './fields.js';
import { ENOUGH, MAX_COLUMNS, RecordList } from './record-list.js';
import { sendAllAgain } from './resend.js';
import { chooseSchemaFile, schemaFiles } from './schema-files.js';
import { FILTERS, LISTED_PARTITIONS } from './selection.js';
import { LAST_TIME, ZONE, millisOf, time } from './values.js';

const READINGS = [['', 'Automatic'], ['text', 'Text'], ['hex', 'Hex'], ['integer', 'Integer'], ['float', 'Float']];

// The list on the page, which outlasts its drawings.
/** @type {RecordList} */
let current;
const section = Object.assign(element('section'), { isKept: true });
// A phone shows most controls only on request, so that its first screen has records.
let isUnfolded = false;

export function reloadRecords() {
  current?.stop();
  current = undefined;
  redraw();
}

addEventListener('hashchange', () => {
  current?.stop();
  current = undefined;
  isUnfolded = false;
  section.replaceChildren();
});

/** @type {(topic: string, query: Values) => Values} */
function decodingOf(topic, query) {
  /** @type {(as: string) => string} */
  const numeric = as => ['integer', 'float'].includes(as) ? as : null;
  return { topic, columns: query.columns, 'key-as': numeric(query['key-as']), 'value-as': numeric(query.as), ...schemaFiles(topic) };
}

/** @type {(query: Values) => Query} */
const selectionOf = query => ({
  from: query.from || 'newest', at: query.from === 'time' ? millisOf(query.at) : query.at, partition: query.partition,
  ...Object.fromEntries(Object.keys(FILTERS).map(name => [name, query[name]])), text: query.text?.trim(),
});

// The list follows its fields only after a request, so a dialog asks the fields themselves.
/** @type {(topic: string) => Query} */
function selectedNow(topic) {
  setQuery(Object.fromEntries([...section.querySelectorAll('input')].filter(one => one.name in FILTERS).map(one => [one.name, one.value])));
  const { query } = place();
  return { ...decodingOf(topic, query), ...selectionOf(query), 'key-format': query['key-as'], 'value-format': query.as };
}

// The records that a live tail lists for the filters in the address.
/** @type {(topic: string) => Promise<TopicRecord[]>} */
async function tailedNow(topic) {
  const { query } = place();
  const list = listOf(topic, current.state, query, selectionOf(query));
  if (list.isLive) await list.caughtUp.promise;
  return list.rows.map(row => row.record);
}

/** @type {(topic: string, state: TopicState, query: Values, asked: Query) => RecordList} */
function listOf(topic, state, query, asked) {
  const form = decodingOf(topic, query);
  const isSame = JSON.stringify([form, asked]) === JSON.stringify([current?.form, current?.asked]);
  const before = current;
  if (!isSame || before.state.id !== state.id) {
    before?.stop();
    current = new RecordList(form, asked, state);
    if (before?.isLive && current.isLive && before.asked.partition === asked.partition) current.continueTail(before);
    current.read();
  }
  current.follow(state);
  current.show(query);
  return current;
}

/** @type {(topic: string, state: TopicState, partition: string, offset: string, query: Values) => HTMLElement} */
export function oneRecord(topic, state, partition, offset, query) {
  section.classList.remove('folded');
  update(section, [bar(readings(query), schemaButton(topic)), listOf(topic, state, query, { partition, offset }).node]);
  return section;
}

/** @type {(event: { target: HTMLInputElement }) => void} */
const changed = ({ target: { name, type, value } }) =>
  setQuery({ [name]: type === 'datetime-local' && value ? millisOf(value) : value, ...(name === 'from' && { at: '' }) });

/** @type {(query: Values) => Content} */
const readings = query => [['key-as', 'Key format'], ['as', 'Value format']].map(([name, label]) => select(name, label, READINGS, { value: query[name], onchange: changed }));

/** @type {(topic: string) => HTMLElement} */
const schemaButton = topic => button('Schema file', () => chooseSchemaFile(topic));

/** @type {(topic: string, state: TopicState, query: Values) => HTMLElement} */
export function records(topic, state, query) {
  const { partitions } = state;
  const { from = '', at, partition } = query;
  const list = listOf(topic, state, query, selectionOf(query));
  // What narrows the list is never hidden.
  isUnfolded ||= ['key', 'header', 'field', 'partition', 'as', 'key-as'].some(name => query[name]) || !['', 'end'].includes(from);
  section.classList.toggle('folded', !isUnfolded);
  const unfold = () => {
    isUnfolded = true;
    redraw();
  };
  /** @type {(name: string, placeholder: string) => HTMLElement} */
  const filter = (name, placeholder) => input(name, FILTERS[name], { type: 'search', placeholder, value: query[name], onchange: changed,
    // The button that clears a search causes no change.
    oninput: event => event.target.value || changed(event) });
  update(section, [
    element('div', { class: 'bar filters' },
      filter('text', 'in keys, values and headers'), filter('key', 'exact key'), filter('header', 'name or name=value'),
      filter('field', 'city=Oslo or total>100'), !isUnfolded && button('More', unfold, { class: 'unfold', 'aria-label': 'More filters and options' })),
    element('div', { class: 'bar options' }, select('from', 'Show', [['', 'Newest first'], ['oldest', 'Oldest first'], ['end', 'Live tail'], ['offset', 'From offset'], ['time', 'From time']], { value: from, onchange: changed }),
      from === 'offset' && input('at', 'Offset', { type: 'number', min: 0, value: at, onchange: changed }),
      from === 'time' && input('at', `Time in ${ZONE}`, { type: 'datetime-local', step: 1, max: LAST_TIME, value: at && time(millisOf(at)).slice(0, 19).replace(' ', 'T'), onchange: changed }),
      select('partition', 'Partition', [['', partitions.length > LISTED_PARTITIONS ? `The first ${LISTED_PARTITIONS}` : 'All'], ...partitions.map(one => one.index)], { value: partition, onchange: changed }),
      readings(query), schemaButton(topic),
      element('div', { class: 'bar last' }, button(list.isLive ? 'Stop live tail' : 'Live tail', () => setQuery({ from: list.isLive ? '' : 'end', at: '' }), { class: 'tail' }),
        button('Refresh', reloadRecords), opener('Columns', () => chooseColumns(list)),
        opener('Export', async () => exportRecords(topic, selectedNow(topic), await tailedNow(topic))),
        action('Resend all', () => sendAllAgain(topic, selectedNow(topic)),
          { obstacle: list.isLive && 'Stop the live tail first.' }))),
    partitions.length > LISTED_PARTITIONS && !partition && problem(`Only the first ${LISTED_PARTITIONS} partitions are read. Choose another one above to see its records.`),
    list.node,
  ]);
  return section;
}

/** @type {(list: RecordList) => Promise<void>} */
async function chooseColumns(list) {
  // A value that is cut is no JSON. One that has been deleted since only offers no fields.
  for (const row of list.rows.slice(0, ENOUGH)) if (isCut(row.record)) await list.complete(row).catch(explain);
  /** @type {(json: unknown, above: string[]) => string[]} */
  const pathsIn = (json, above) => Array.isArray(json) ? json.flatMap(one => pathsIn(one, above))
    : json && typeof json === 'object' ? Object.entries(json).flatMap(([name, one]) => pathsIn(one, [...above, name])) : [above.join('.')];
  const paths = list.rows.slice(0, ENOUGH).flatMap(({ record }) => pathsIn(parsed(textOf(shown(record.value))), []));
  const known = [...new Set([...list.columns, ...paths])].filter(path => path && !path.includes(',')).slice(0, 60);
  dialog('Columns for JSON fields', {
    fields: [
      known.map(path => element('label', { class: 'check' }, element('input', { type: 'checkbox', value: path, checked: list.columns.includes(path) }), path)),
      input('other', 'Other fields, separated by commas', { placeholder: 'customer.city, items.0.sku', wide: true }),
    ],
    confirm: 'Show',
    send: ({ other }) => {
      const chosen = [...[...document.querySelectorAll('dialog :checked')].map(one => one.getAttribute('value')), ...other.split(',').map(one => one.trim()).filter(Boolean)];
      if (chosen.length > MAX_COLUMNS) throw new Error(`Choose at most ${MAX_COLUMNS} fields.`);
      setQuery({ columns: chosen.join() });
    },
  });
}
