// The records of a topic: the controls that choose them, their list, and a single one.
import { encoded, link, place, redraw, setQuery } from './address.js';
import { explain, get, getOnce, isTemporary } from './api.js';
import { action, announce, dialog, opener } from './dialogs.js';
import { anchor, badge, bar, button, element, input, problem, quiet, select, small, update } from './elements.js';
import { exportRecords } from './export.js';
import { copyText, isCut, line, parsed, shown, textOf, whole } from './fields.js';
import { deleteKey, sendAgain } from './produce.js';
import { sendAllAgain } from './resend.js';
import { chooseSchemaFile, schemaFiles } from './schema-files.js';
import { formatName, versionLink } from './schemas.js';
import { FILTERS, LISTED_PARTITIONS } from './selection.js';
import { headings, sorted } from './tables.js';
import { ZONE, count, millisOf, number, shortTime, sum, time } from './values.js';

const ENOUGH = 50; // records to search for at first
const MOST = 1000; // records that stay on the page while new ones arrive
const CHEAP_SEARCH = 10000; // offsets that a filter goes through again without being asked to
const MAX_COLUMNS = 12;
const READINGS = [['', 'Automatic'], ['text', 'Text'], ['hex', 'Hex'], ['integer', 'Integer'], ['float', 'Float']];
// Records that a consumer with read_committed does not get, or not yet.
/** @type {Values} */
const MARKS = { aborted: 'aborted', open: 'open', unknown: 'outcome unknown' };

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

// Text that is shown only in a wide window. In a narrower one, the value needs the room.
/** @type {(text: string) => HTMLElement} */
const roomy = text => element('span', { class: 'roomy' }, text);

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
      from === 'time' && input('at', `Time in ${ZONE}`, { type: 'datetime-local', step: 1, value: at && time(millisOf(at)).slice(0, 19).replace(' ', 'T'), onchange: changed }),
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

class RecordList {
  /** @type {RecordRow[]} */
  rows = [];
  searched = 0;
  undecoded = '';
  /** @type {string} */
  failure;
  // The fields of the filter that no record has had.
  /** @type {string[]} */
  unseen;
  /** @type {Values} */
  query = {};
  // Where the next page begins.
  /** @type {string} */
  next;
  // Where a live tail has begun, in the same form.
  /** @type {string} */
  start;
  caughtUp = Promise.withResolvers();
  // The list that is being read to replace the rows of this one.
  /** @type {RecordList} */
  successor;
  news = element('div', { class: 'bar', hidden: true });
  head = element('thead');
  table = element('table', { class: 'records' }, this.head);
  status = element('div', { class: 'bar', role: 'status' });
  node = Object.assign(element('div', { class: 'card' }, this.news, this.table, this.status), { isKept: true });

  // `form` says how records are decoded, and `asked` which.
  /** @param {Values} form @param {Query} asked @param {TopicState} state */
  constructor(form, asked, state) {
    this.form = form;
    this.asked = asked;
    // The topic as it is now, and as it was when the rows were read.
    this.state = this.basis = state;
    this.isFiltered = Object.keys(FILTERS).some(name => asked[name]);
    this.isLive = asked.from === 'end';
    this.columns = form.columns?.split(',').slice(0, MAX_COLUMNS) ?? [];
    // The end of a list that grows at its top is out of sight.
    if (this.isLive) this.node.prepend(this.status);
  }

  stop() {
    this.reading?.abort();
    this.successor?.stop();
    this.successor = undefined;
  }

  // A live tail with another filter or format goes through the same records again, as far as the page could hold them.
  /** @type {(before: RecordList) => void} */
  continueTail({ start, state }) {
    // All records of a topic that was created again are new. An empty position means each partition's start.
    this.start = state.id === this.state.id ? start : '@';
    /** @type {(position: string) => string} */
    const limited = position => {
      const [index, offset] = position.split(':').map(Number);
      const lowest = this.state.partitions[index]?.end - MOST;
      return offset < lowest ? `${index}:${lowest}` : position;
    };
    this.next = this.start && `${this.start.split('@')[0].split(',').map(limited).join()}@`;
  }

  // Gets the topic as the broker has just described it, so the broker is responding.
  /** @type {(state: TopicState) => void} */
  follow(state) {
    this.state = state;
    /** @type {(row: RecordRow) => boolean} */
    const isDeleted = ({ record }) => !record.error && record.offset < state.partitions[record.partition]?.start;
    const deleted = this.rows.filter(isDeleted);
    deleted.forEach(row => row.node.remove());
    this.rows = this.rows.filter(row => !isDeleted(row));
    if (this.isInterrupted) this.read();
    else if (deleted.length > 0) this.report();
    if (!this.isLive) this.catchUp();
  }

  // A short list is read again when its topic changes. In a long one, rows would move away under the pointer, so it says what it lacks.
  catchUp() {
    /** @type {(state: TopicState) => Partition[]} */
    const listed = ({ partitions }) => this.asked.partition ? partitions.filter(one => one.index === Number(this.asked.partition)) : partitions.slice(0, LISTED_PARTITIONS);
    const [then, now] = [listed(this.basis), listed(this.state)];
    const [old, recent] = [then, now].map(all => String(all.map(one => [one.start, one.end, one.size])));
    const added = sum(now, one => Math.max(0, one.end - ((this.basis.partitions[one.index] ?? { end: 0 }).end ?? one.end)));
    const isShort = this.rows.length + (this.rows.some(row => row.isOpen) ? added : 0) < ENOUGH;
    const isCheap = !this.isFiltered || sum(now, one => one.end - one.start) <= CHEAP_SEARCH;
    const isBackOnline = this.page?.offline.some(index => this.state.partitions[index]?.end != null);
    const follows = Boolean(this.asked.offset) || isShort && isCheap || isBackOnline;
    if (follows && (old !== recent || isBackOnline) && this.reading.signal.aborted && !this.successor) this.readAgain();
    this.news.hidden = follows || !added;
    update(this.news, this.news.hidden ? [] : [quiet(`${count(added, 'offset was', 'offsets were')} added since this list was read.`), button('Read again', reloadRecords)]);
  }

  // Rows that are still the same stay as they are, and so do all if the broker fails.
  async readAgain() {
    const fresh = this.successor = new RecordList(this.form, this.asked, this.state);
    await fresh.read();
    if (this.successor !== fresh || !this.reading.signal.aborted) return;
    this.successor = undefined;
    this.failure = fresh.failure;
    if (fresh.isInterrupted) return this.report();
    /** @type {(record: TopicRecord) => string} */
    const placeOf = ({ partition, offset }) => `${partition}:${offset}`;
    const old = new Map(this.rows.map(row => [placeOf(row.record), row]));
    const rows = fresh.rows.map(({ record, isOpen }) => {
      const row = old.get(placeOf(record));
      return row && row.record.transaction === record.transaction ? row : this.rowOf(record, isOpen);
    });
    this.rows.filter(row => !rows.includes(row)).forEach(row => row.node.remove());
    const { basis, next, page, searched, undecoded, unseen } = fresh;
    Object.assign(this, { rows, basis, next, page, searched, undecoded, unseen });
    this.arrange();
    this.report();
  }

  // Requests pages until there is enough to look at, or all the time if new records are awaited.
  async read() {
    const { signal } = this.reading = new AbortController();
    const enough = Math.max(ENOUGH, 2 * this.rows.length);
    this.failure = undefined;
    this.isInterrupted = false;
    try {
      if (this.asked.offset) this.add([await get('record', { ...this.form, ...this.asked }, signal)], true);
      else do {
        this.report();
        this.page = await get('records', { ...this.form, ...this.asked, next: this.next }, signal);
        this.next = this.page.next;
        this.start ??= this.next;
        this.searched += this.page.searched;
        this.undecoded ||= this.page.undecoded;
        const { unseen = [] } = this.page;
        this.unseen = [...new Set(this.unseen ?? unseen)].filter(path => unseen.includes(path));
        this.add(this.page.records);
        this.report();
        if (!this.page.more || this.rows.length >= MOST) this.caughtUp.resolve();
        if (this.isLive && !this.page.more) await new Promise(resolve => setTimeout(resolve, 1000));
      } while (this.isLive || this.page.more && this.rows.length < enough);
    } catch (error) {
      if (!signal.aborted) {
        this.failure = explain(error);
        this.isInterrupted = isTemporary(error) || this.isLive && ![400, 403].includes(error.status);
      }
    }
    this.caughtUp.resolve();
    if (this.reading.signal !== signal) return;
    this.stop();
    this.report();
  }

  report() {
    const { more, left = 0, offline = [], condition, mismatch } = this.page ?? {};
    const isBusy = !this.reading.signal.aborted;
    const { isFiltered } = this;
    const found = this.rows.length ? count(this.rows.length, 'record') : isBusy || more ? 'Nothing found yet' : isFiltered ? 'No record matches' : 'No records';
    const searched = isFiltered ? `, searched ${number(this.searched)}${left ? ` of ${number(this.searched + left)}` : ''}` : '';
    const onclick = () => {
      if (isBusy) this.stop();
      else this.read();
      this.report();
    };
    update(this.status, [
      (isBusy || more || this.isLive) && button(this.isLive ? isBusy ? 'Pause' : 'Resume' : isBusy ? 'Stop' : 'Load more', onclick),
      isBusy && isFiltered && left > 0 && element('progress', { value: this.searched, max: this.searched + left, 'aria-label': 'Searched' }),
      this.page && quiet(this.isLive && isBusy && !this.rows.length ? 'Waiting for new records.' : `${found}${searched}.`,
        this.query.sort && more && ' Only the loaded records are sorted.', !this.rows.length && !isFiltered && !isBusy && this.asked.from === 'newest' && ' Click “Produce” to write one.'),
      !isBusy && this.searched > 0 && (this.unseen.length > 0 ? problem(`None of these records has a field named “${this.unseen.join('” or “')}”. Write a condition as in customer.city=Oslo.`)
        : condition && quiet('The filter was read as ', element('code', {}, condition), '.', !this.rows.length && ' It compares whole values, and case counts; “Search” finds parts.')),
      !isBusy && !this.rows.length && mismatch && problem(mismatch),
      this.asked.offset && anchor(`${link('topics', this.form.topic)}?${encoded({ partition: this.asked.partition, from: 'offset', at: this.asked.offset })}`, 'Show records from this offset'),
      offline.length > 0 && problem(`Offline and left out: partition ${offline.join(', ')}.`),
      this.undecoded && problem(`Some records were searched only as bytes: ${this.undecoded}.`),
      this.failure && problem(this.failure),
    ]);
  }

  /** @type {(record: TopicRecord, isOpen: boolean) => RecordRow} */
  rowOf(record, isOpen) {
    const row = { record, isOpen, isWhole: isOpen, node: element('tbody') };
    this.draw(row);
    return row;
  }

  /** @type {(records: TopicRecord[], isOpen?: boolean) => void} */
  add(records, isOpen = false) {
    const rows = records.map(record => this.rowOf(record, isOpen));
    this.rows = this.isLive ? [...rows.reverse(), ...this.rows] : [...this.rows, ...rows];
    if (this.isLive) this.rows.splice(MOST).forEach(row => row.node.remove());
    this.arrange();
  }

  ordered() {
    return sorted(this.rows, this.query.sort, ({ record }, field) => field === 'key' || field === 'value' ? textOf(shown(record[field]))
      : field.startsWith('.') ? textOf(record.columns[this.columns.indexOf(field.slice(1))]) : Reflect.get(record, field));
  }

  // Rows that are in their place are not moved, which would take the focus from them.
  arrange() {
    /** @type {Element} */
    let previous = this.head;
    for (const { node } of this.ordered()) {
      if (previous.nextSibling !== node) previous.after(node);
      previous = node;
    }
  }

  /** @type {(query: Values) => void} */
  show(query) {
    const before = this.query;
    this.query = query;
    /** @type {Column<never>[]} */
    const columns = [['Offset', 'offset', 'number'], ['Partition', 'partition', 'number wide'], [['Time', roomy(` in ${ZONE}`)], 'time', 'wide'], ['Key', 'key'],
      ...this.columns.map(/** @returns {Column<never>} */ path => [path, `.${path}`]), ['Value', 'value']];
    update(this.head, [...headings(columns, 'sort').childNodes]);
    if (before.as !== query.as || before['key-as'] !== query['key-as']) this.rows.forEach(row => this.draw(row));
    if (before.sort === query.sort) return;
    this.arrange();
    this.report();
  }

  // Loads what the list has left out of a record. A registry that has failed may be back.
  /** @type {(row: RecordRow) => Promise<TopicRecord>} */
  async complete(row) {
    const { partition, offset, error, key, value } = row.record;
    if (!error && (!row.isWhole && isCut(row.record) || key?.schema?.error || value?.schema?.error)) row.record = await getOnce('record', { ...this.form, partition, offset });
    row.isWhole = true;
    return row.record;
  }

  /** @type {(row: RecordRow) => Promise<void>} */
  async toggle(row) {
    row.isOpen = !row.isOpen;
    this.draw(row);
    if (row.isOpen) row.failure = await this.complete(row).then(() => '', explain);
    this.draw(row);
  }

  /** @type {(row: RecordRow) => void} */
  draw(row) {
    const { partition, offset, time: at, key, value, columns, error, transaction } = row.record;
    /** @type {(field: Field, as: string) => Content} */
    const brief = (field, as) => field ? [!as && field.schema?.error && badge('not decoded', 'warning'), line(field, as)] : quiet('null');
    /** @type {(kind: string, ...content: Content[]) => HTMLElement} */
    const cell = (kind, ...content) => element('td', { class: kind }, content);
    update(row.node, [
      element('tr', { onclick: () => getSelection().isCollapsed && this.toggle(row) },
        cell('number', button(offset, event => { event.stopPropagation(); this.toggle(row); }, { 'aria-expanded': String(row.isOpen), 'aria-label': `Offset ${offset} of partition ${partition}` })),
        cell('number wide', partition), cell('quiet wide', roomy(time(at)), element('span', { class: 'tight', title: time(at) }, shortTime(at))),
        cell('key', !error && brief(key, this.query['key-as'])),
        this.columns.map((_, index) => cell('field', columns[index] && line(columns[index], 'text'))),
        cell('value', MARKS[transaction] && badge(MARKS[transaction], 'alert'), error ? badge(`This batch cannot be read: ${error}`, 'alert') : brief(value, this.query.as))),
      row.isOpen && !error && element('tr', {}, element('td', { class: 'record', colspan: 5 + this.columns.length }, this.details(row))),
    ]);
  }

  /** @type {(row: RecordRow) => Content} */
  details(row) {
    const { partition, offset, time: at, key, value, headers, header_count: all } = row.record;
    const { topic } = this.form;
    /** @type {(name: Content, field: Field, as: string, note?: string) => Content} */
    const part = (name, field, as, note) => [
      element('h3', {}, name, field && small(` ${count(field.size, 'byte')}`, field.schema && schemaNote(field.schema), shown(field, as) === field.decoded?.[1] && ` · as ${field.decoded[0]}`, note),
        field && opener('Copy', () => copy(copyText(field, as)), { class: 'copy' })),
      field?.schema?.error && problem(`Not decoded: ${field.schema.error}.`),
      element('pre', { class: as === 'hex' && 'hex', tabindex: 0 }, field ? whole(field, as) : quiet('null')),
    ];
    return [
      bar(quiet(`Partition ${partition} · ${time(at)}`), anchor(link('topics', topic, 'record', partition, offset), 'Link to this record'),
        action('Resend', async () => sendAgain(topic, await this.complete(row))),
        key && action('Delete this key', async () => deleteKey(topic, await this.complete(row)), { kind: 'danger', obstacle: this.state.internal && 'Internal topics cannot be changed.' })),
      row.failure && problem(row.failure),
      part('Key', key, this.query['key-as']), part('Value', value, this.query.as),
      headers.map(([name, field]) => part(['Header ', line(name, 'text')], field, this.query.as === 'hex' ? 'hex' : '', timeNote(name, field))),
      headers.length < all && problem(`${count(all - headers.length, 'more header')} are not shown.`),
    ];
  }
}

/** @type {(schema: FieldSchema) => Content} */
const schemaNote = ({ id, file, format, version }) => [format && ` · ${formatName(format)}`, file ? ` · ${id}` : ` · schema ${id}`, version && [' · ', versionLink(...version)]];

/** @type {(name: Field, value: Field) => string} */
const timeNote = (name, value) => value?.decoded && value.size > 4 && /timestamp$/i.test(textOf(name)) ? ` · ${time(Number(textOf(shown(value))))}` : '';

// navigator.clipboard exists only with HTTPS and on localhost.
/** @type {(text: string) => void} */
function copy(text) {
  /** @type {(event: ClipboardEvent) => void} */
  const fill = event => {
    event.clipboardData.setData('text/plain', text);
    event.preventDefault();
  };
  document.addEventListener('copy', fill);
  announce(document.execCommand('copy') ? 'Copied.' : 'The browser does not allow copying.');
  document.removeEventListener('copy', fill);
}
