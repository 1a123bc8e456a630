// A list of records, which loads its pages, follows its topic, and draws its rows.
import { encoded, link } from './address.js';
import { explain, get, getOnce, isTemporary, session } from './api.js';
import { action, announce, opener } from './dialogs.js';
import { anchor, badge, bar, button, element, problem, quiet, small, update } from './elements.js';
import { copyText, isCut, line, shown, textOf, whole } from './fields.js';
import { deleteKey, sendAgain } from './produce.js';
import { reloadRecords } from './records.js';
import { formatName, versionLink } from './schemas.js';
import { FILTERS, LISTED_PARTITIONS, bytesNote } from './selection.js';
import { headings, sorted } from './tables.js';
import { ZONE, count, number, shortTime, sum, time } from './values.js';

export const ENOUGH = 50; // records to search for at first
const MOST = 1000; // records that stay on the page while new ones arrive
const CHEAP_SEARCH = 10000; // offsets that a filter goes through again without being asked to
const SEARCH_LASTS = 10000; // ms until a search that could not decode all records is repeated
const SCHEMAS_AT_A_TIME = 3; // missing schemas to ask for at each refresh
export const MAX_COLUMNS = 12;
// Records that a consumer with read_committed does not get, or not yet.
/** @type {Values} */
const MARKS = { aborted: 'aborted', open: 'open', unknown: 'outcome unknown' };

// Text that is shown only in a wide window. In a narrower one, the value needs the room.
/** @type {(text: string) => HTMLElement} */
const roomy = text => element('span', { class: 'roomy' }, text);

export class RecordList {
  /** @type {RecordRow[]} */
  rows = [];
  searched = 0;
  undecoded = '';
  outage = false; // a failure of the registry may have hidden matches
  readAt = performance.now();
  isRepairing = false;
  isWritable = session.overview?.writable; // when the rows were drawn
  /** @type {string} */
  failure;
  // The fields of the filter that no record has had, each with the reason if it is likely mistyped.
  /** @type {{ path: string, typo: string | null }[]} */
  unseen;
  /** @type {Values} */
  query = {};
  // Where the next page begins.
  /** @type {string} */
  next;
  // Where a live tail has begun, in the same form.
  /** @type {string} */
  start;
  // A live tail as it was before the registry failed.
  /** @type {Pick<RecordList, 'next' | 'rows' | 'searched' | 'undecoded' | 'unseen'>} */
  beforeOutage;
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
    if (this.isWritable !== session.overview?.writable) {
      this.isWritable = session.overview?.writable;
      this.rows.filter(row => row.isOpen).forEach(row => this.draw(row));
      this.report();
    }
    this.repair();
  }

  // Asks again for what waits for the registry, or for the end of a transaction. The rows change in place, so that nothing moves.
  async repair() {
    if (this.isRepairing) return;
    this.isRepairing = true;
    await this.decodeAgain().catch(() => {});
    await this.followSubjects().catch(() => {});
    await this.searchAgain().catch(() => {});
    const undecided = this.rows.filter(row => awaitsTransaction(row.record)).sort((a, b) => a.record.offset - b.record.offset);
    for (const rows of Map.groupBy(undecided, row => row.record.partition).values()) await this.followTransactions(rows).catch(() => {});
    this.isRepairing = false;
  }

  // A registry can come back, or get a schema that it lacked. Bytes can look like any number of schema ids, so these take turns.
  async decodeAgain() {
    const waiting = Map.groupBy(this.rows.filter(row => missingSchemas(row.record)), row => missingSchemas(row.record));
    for (const rows of [...waiting.values()].sort((a, b) => (a[0].askedAt ?? 0) - (b[0].askedAt ?? 0)).slice(0, SCHEMAS_AT_A_TIME)) {
      for (const row of rows) {
        const before = schemaErrors(row.record);
        row.askedAt = performance.now();
        await this.load(row);
        const hasChanged = schemaErrors(row.record) !== before;
        if (hasChanged) this.draw(row);
        // Each further request could wait for the registry's timeout.
        if (hasOutage(row.record)) return;
        if (!hasChanged) break;
      }
    }
  }

  // An open record links to a version of a subject, which can be deleted. These records take turns.
  async followSubjects() {
    const [row] = this.rows.filter(one => one.isOpen && versionsOf(one.record)).sort((a, b) => (a.askedAt ?? 0) - (b.askedAt ?? 0));
    if (!row) return;
    const { partition, offset } = row.record;
    row.askedAt = performance.now();
    const record = await getOnce('record', { ...this.form, partition, offset });
    if (hasOutage(record) || versionsOf(record) === versionsOf(row.record)) return;
    row.record = record;
    this.draw(row);
  }

  // Once the registry is back, a live tail goes on from where it may have missed a match.
  async searchAgain() {
    const before = this.beforeOutage;
    const isRunning = () => !this.reading.signal.aborted;
    if (!before || !isRunning()) return;
    const { outage } = await getOnce('records', { ...this.form, ...this.asked, next: before.next });
    if (outage || !isRunning()) return;
    const rows = this.rows.filter(row => before.rows.includes(row));
    this.rows.filter(row => !rows.includes(row)).forEach(row => row.node.remove());
    Object.assign(this, { ...before, rows, outage, beforeOutage: undefined });
    this.read();
  }

  // Gets rows of one partition, in their order. Transactions end in any order, so the last record of each is read.
  /** @type {(rows: RecordRow[]) => Promise<void>} */
  async followTransactions(rows) {
    // An outcome that is unknown waits for an earlier transaction, and so do the unknown ones after it.
    let isHeldBack = false;
    for (const same of Map.groupBy(rows, ({ record }) => record.transaction_start ?? record.offset).values()) {
      const { partition, offset, transaction: before } = same.at(-1).record;
      if (isHeldBack && before === 'unknown') continue;
      const { transaction } = await getOnce('record', { topic: this.form.topic, partition, offset });
      isHeldBack ||= transaction === 'unknown';
      for (const row of same.filter(one => one.record.transaction !== transaction)) {
        row.record.transaction = transaction;
        this.draw(row);
      }
    }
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
    const mayFindMore = this.outage || this.undecoded && performance.now() > this.readAt + SEARCH_LASTS;
    if (follows && (old !== recent || isBackOnline || mayFindMore) && this.reading.signal.aborted && !this.successor) this.readAgain();
    // Rows before the start are removed at once, but only reading tells which records compaction has removed.
    const hasShrunk = then.some((one, at) => now[at]?.start === one.start && now[at].size !== null && now[at].size < one.size);
    this.news.hidden = follows || !added && !hasShrunk;
    update(this.news, this.news.hidden ? [] : [quiet(added > 0 && `${count(added, 'offset was', 'offsets were')} added since this list was read. `,
      hasShrunk && 'The topic has become smaller, so compaction may have removed some of these records.'), button('Read again', reloadRecords)]);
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
    const { basis, next, page, searched, undecoded, outage, unseen, readAt } = fresh;
    Object.assign(this, { rows, basis, next, page, searched, undecoded, outage, unseen, readAt });
    this.arrange();
    this.report();
  }

  // Requests pages until there is enough to look at, or all the time if new records are awaited.
  async read() {
    this.reading?.abort();
    const { signal } = this.reading = new AbortController();
    const enough = Math.max(ENOUGH, 2 * this.rows.length);
    this.isInterrupted = false;
    // A failure stays on the page until the broker has responded, so that nothing flickers while the request is repeated.
    /** @type {typeof get} */
    const request = async (route, query) => {
      const response = await get(route, query, signal);
      this.failure = undefined;
      return response;
    };
    try {
      if (this.asked.offset) this.add([await request('record', { ...this.form, ...this.asked })], true);
      else do {
        this.report();
        this.page = await request('records', { ...this.form, ...this.asked, next: this.next });
        if (this.isLive && this.page.outage) this.beforeOutage ??= { next: this.next, rows: this.rows, searched: this.searched, undecoded: this.undecoded, unseen: this.unseen };
        this.next = this.page.next;
        this.start ??= this.next;
        this.searched += this.page.searched;
        this.undecoded ||= this.page.undecoded;
        this.outage ||= this.page.outage;
        const { unseen = [] } = this.page;
        this.unseen = (this.unseen ?? unseen).flatMap(({ path, typo }) => unseen.filter(it => it.path === path).slice(0, 1).map(it => ({ path, typo: typo ?? it.typo })));
        this.add(this.page.records);
        this.report();
        if (!this.page.more || this.rows.length >= MOST) this.caughtUp.resolve();
        if (this.isLive && !this.page.more) await new Promise(resolve => setTimeout(resolve, 1000));
      } while (this.isLive || this.page.more && this.rows.length < enough);
    } catch (error) {
      if (!signal.aborted) {
        this.failure = explain(error);
        // A right can be granted at any time.
        this.isInterrupted = isTemporary(error) || error.status === 403 || this.isLive && error.status !== 400;
      }
    }
    this.caughtUp.resolve();
    if (this.reading.signal !== signal) return;
    this.stop();
    this.report();
  }

  report() {
    const { more, left = 0, offline = [], condition, mismatch } = this.page ?? {};
    const isBusy = !this.reading.signal.aborted && !this.failure;
    const { isFiltered } = this;
    const found = this.rows.length ? count(this.rows.length, 'record') : isBusy || more ? 'Nothing found yet' : offline.length ? 'Nothing found'
      : isFiltered ? 'No record matches' : 'No records';
    const canProduce = this.isWritable && !this.state.internal && !offline.length;
    const searched = isFiltered ? `, searched ${number(this.searched)}${left ? ` of ${number(this.searched + left)}` : ''}` : '';
    const typo = this.unseen?.find(it => it.typo)?.typo;
    const onclick = () => {
      this.failure = undefined;
      if (isBusy) this.stop();
      else this.read();
      this.report();
    };
    update(this.status, [
      (isBusy || more || this.isLive) && button(this.isLive ? isBusy ? 'Pause' : 'Resume' : isBusy ? 'Stop' : 'Load more', onclick),
      isBusy && isFiltered && left > 0 && element('progress', { value: this.searched, max: this.searched + left, 'aria-label': 'Searched' }),
      this.page && quiet(this.isLive && isBusy && !this.rows.length ? 'Waiting for new records.' : `${found}${searched}.`,
        this.query.sort && more && ' Only the loaded records are sorted.', !this.rows.length && !isFiltered && !isBusy && this.asked.from === 'newest' && canProduce && ' Click “Produce” to write one.'),
      !isBusy && this.searched > 0 && !this.outage && (typo ? problem(typo)
        : this.unseen.length > 0 && !this.undecoded ? quiet(`None of these records has a field named “${[...new Set(this.unseen.map(it => it.path))].join('” or “')}”.`)
        : condition && quiet('The filter was read as ', element('code', {}, condition), '.', !this.rows.length && ' It compares whole values, and case counts; “Search” finds parts.')),
      !isBusy && !this.rows.length && mismatch && problem(mismatch),
      this.asked.offset && anchor(`${link('topics', this.form.topic)}?${encoded({ partition: this.asked.partition, from: 'offset', at: this.asked.offset })}`, 'Show records from this offset'),
      offline.length > 0 && problem(`Offline and left out: partition ${offline.join(', ')}.`),
      this.undecoded && problem(bytesNote(this.undecoded)),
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

  /** @type {(row: RecordRow) => Promise<void>} */
  async load(row) {
    const { partition, offset, transaction } = row.record;
    row.record = await getOnce('record', { ...this.form, partition, offset });
    row.isWhole = true;
    if (row.record.transaction !== transaction) this.draw(row);
  }

  // Loads what the list has left out of a record. A registry that has failed may be back.
  /** @type {(row: RecordRow) => Promise<TopicRecord>} */
  async complete(row) {
    const { error, key, value } = row.record;
    if (!error && (!row.isWhole && isCut(row.record) || key?.schema?.error || value?.schema?.error)) await this.load(row);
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

/** @type {(record: TopicRecord) => boolean} */
const hasOutage = ({ key, value }) => Boolean(key?.schema?.outage || value?.schema?.outage);

/** @type {(record: TopicRecord) => string} */
const schemaErrors = ({ key, value }) => String([key?.schema?.error, value?.schema?.error]);

/** @type {(record: TopicRecord) => string} */
const versionsOf = ({ key, value }) => [key?.schema?.version, value?.schema?.version].filter(Boolean).join();

// The ids of the schemas that the registry has not given.
/** @type {(record: TopicRecord) => string} */
const missingSchemas = ({ key, value }) => [key?.schema, value?.schema].filter(one => one?.error && !one.format).map(one => one.id).join();

/** @type {(record: TopicRecord) => boolean} */
const awaitsTransaction = ({ transaction }) => ['open', 'unknown'].includes(transaction);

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
