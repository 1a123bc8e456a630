// Tables that can be sorted. A column is a title, the field that it is sorted by, its classes, and a function from a row to the
// content. By default the content is the field.
import { place, setQuery } from './address.js';
import { get } from './api.js';
import { bar, button, element, empty, quiet } from './elements.js';
import { number } from './values.js';

const COLLATOR = new Intl.Collator('en', { numeric: true });

/** @param {unknown} row @param {string} field */
const fieldOf = (row, field) => Object(row)[field];

// The order is kept in the address, under `name`. A descending one is written as -field.
/** @type {<Row>(columns: Column<Row>[], name: string, usual?: string) => HTMLElement} */
export function headings(columns, name, usual) {
  return element('thead', {}, element('tr', {}, columns.map(([title, field, kind]) => {
    const direction = () => new Map([[field, 'ascending'], [`-${field}`, 'descending']]).get(place().query[name] ?? usual);
    const isDown = () => direction() ? direction() === 'ascending' : kind?.includes('number');
    const sort = () => setQuery({ [name]: isDown() ? `-${field}` : field, skip: '' });
    return element('th', { class: kind, scope: 'col', 'aria-sort': direction() }, field ? button(title, sort) : title);
  })));
}

/** @type {<Row>(rows: Row[], order: string, valueOf?: (row: Row, field: string) => string | number) => Row[]} */
export function sorted(rows, order, valueOf = fieldOf) {
  if (!order) return rows;
  const sign = order.startsWith('-') ? -1 : 1;
  const keyed = rows.map(row => ({ key: valueOf(row, order.replace(/^-/, '')), row }));
  // Text has numbers that are too long to subtract, and the collator reads neither signs nor fractions.
  /** @type {(a: string | number, b: string | number) => number} */
  const compare = (a, b) => Number(b == null) - Number(a == null) || Number(a) - Number(b) || COLLATOR.compare(String(a), String(b));
  return keyed.sort((a, b) => sign * compare(a.key, b.key)).map(one => one.row);
}

// The fields in `key` tell a row from all others. By default, that of the first column does.
/** @type {<Row>(all: Column<Row>[], rows: Row[], options: { name: string, usual?: string, key?: string[] }) => HTMLElement} */
function draw(all, rows, { name, usual, key = [all[0][1]] }) {
  const columns = all.filter(Boolean);
  /** @type {(row: typeof rows[0], column: typeof all[0]) => HTMLElement} */
  const cell = (row, [, field, kind, content]) => element('td', { class: kind },
    element('div', {}, content ? content(row) : kind?.includes('number') ? number(fieldOf(row, field)) : fieldOf(row, field)));
  return element('div', { class: 'card' }, element('table', {}, headings(columns, name, usual),
    element('tbody', {}, rows.map(row => element('tr', { 'data-row': JSON.stringify(key.map(field => fieldOf(row, field))) },
      columns.map(column => cell(row, column)))))));
}

// A table with all its rows.
/** @type {<Row>(name: string, columns: Column<NoInfer<Row>>[], rows: Row[], ifEmpty?: Content, key?: string[]) => Content} */
export function table(name, columns, rows, ifEmpty, key) {
  return rows.length ? draw(columns, sorted(rows, place().query[`sort-${name}`]), { name: `sort-${name}`, key }) : ifEmpty;
}

// On a phone, each row of this table takes several lines, so that its words stay whole.
/** @type {(content: Content) => HTMLElement} */
export const stacked = content => element('div', { class: 'stacked' }, content);

/** @type {(label: string, value: string) => HTMLElement} */
export const search = (label, value) => element('input', {
  type: 'search', 'aria-label': label, placeholder: label, value, oninput: event => setQuery({ filter: event.target.value, skip: '' }),
});

// As in the broker's searches, neither case nor the blanks around a pasted text count.
/** @type {(text: string, filter?: string) => boolean} */
export const isFound = (text, filter = '') => text.toLowerCase().includes(filter.trim().toLowerCase());

// A list that the broker filters, sorts and cuts into pages. It is in the order of its first column unless told otherwise.
/** @type {<Row = Values>(name: string, columns: Column<Row>[], ifEmpty: Content, options?: { more?: Query, controls?: Content, key?: string[] }) => Promise<Content[]>} */
export async function list(name, columns, ifEmpty, { more, controls, key } = {}) {
  const { filter, skip = 0, sort = columns[0][1] } = place().query;
  const field = sort.replace(/^-/, '');
  const asked = { filter, skip, sort: field === columns[0][1] ? null : field, reverse: field !== sort, ...more };
  const { total, [name]: named, rows = named ?? [], error } = Object(await get(/** @type {never} */ (name.toLowerCase()), asked).catch(failure => {
    if (failure.status !== 400) throw failure;
    return { total: 0, error: failure.message };
  }));
  const first = Number(skip);
  /** @type {(label: string, to: number, isPossible: boolean) => HTMLElement} */
  const step = (label, to, isPossible) => button(label, () => setQuery({ skip: to || '' }), { disabled: !isPossible });
  const nothing = error ? empty(error, button('Sort by name', () => setQuery({ sort: '', skip: '' })))
    : total ? empty('The list ends before this page.', step('First page', 0, true)) : filter ? empty(`No ${name} match “${filter}”.`) : ifEmpty;
  return [
    bar(search(`Search ${name}`, filter), controls, rows.length > 0 && rows.length < total && element('div', { class: 'bar last' },
      quiet(`${number(first + 1)} to ${number(first + rows.length)} of ${number(total)}`),
      step('Previous', Math.max(0, first - (name === 'groups' ? 50 : 100)), first > 0), step('Next', first + rows.length, first + rows.length < total))),
    rows.length ? draw(columns, rows, { name: 'sort', usual: columns[0][1], key }) : nothing,
  ];
}
