// Who talks to whom: clients, the topics that they write, and the groups that read them.
import { encoded, link, setQuery } from './address.js';
import { getHistory, onlyPermitted, session } from './api.js';
import { goneBadge, goneText, hints, lagSum, uncounted } from './charts.js';
import { anchor, bar, button, element, empty, heading, small, visible } from './elements.js';
import { shortened } from './names.js';
import { isFound, search, sorted, table } from './tables.js';
import { count, number, rate, sum } from './values.js';

/** @typedef {'client' | 'topic' | 'group'} Kind */
/** @typedef {{ kind: Kind, name: string }} Selection */
/** @typedef {Selection & { edges: Edge[] }} Box */

/** @type {Kind[]} */
const KINDS = ['client', 'topic', 'group']; // from left to right
const TITLES = { client: 'Clients', topic: 'Topics', group: 'Groups' };
const BOX = { width: 292, height: 42, gap: 8, distance: 89, padding: 12, top: 24 };
const NAME_FONT = '600 13px system-ui, sans-serif'; // as in view.css
const NOTE_FONT = '12px system-ui, sans-serif';
const AROUND_DIAGRAM = 170; // pixels of the page above and below the boxes
const MIN_BOXES = 5;
const FIRST_ROWS = 20;
const MAX_ROWS = 500;
// What client libraries send if client.id is not set.
const DEFAULT_CLIENT_ID = /^(|rdkafka|sarama|kafkajs|kgo|producer-\d+)$/;

const ruler = document.createElement('canvas').getContext('2d');

/** @type {Page} */
export async function flow(_, query) {
  const history = await getHistory({ flows: true });
  if (!history) return [heading('Flow'), empty('This requires the Describe permission on the cluster.')];
  const { filter = '' } = query;
  const selection = selectionOf(query);
  const all = merged(history.flows.filter(one => one.topic !== session.overview.schemasTopic));
  const edges = (selection ? neighbours(all, selection) : all).filter(one => isFound(`${one.name} ${one.topic}`, filter));
  return [
    heading('Flow', { actions: selection && [
      selection.kind !== 'client' && anchor(link(`${selection.kind}s`, selection.name), `Open the ${selection.kind}`),
      button('Show all', () => location.assign(link('flow'))),
    ] }),
    bar(search('Search clients, topics or groups', filter), small('Records per second, over the last 30 s or since a broker’s start. A group’s rate is how fast its offsets advance, also by a reset. It misses a few seconds when they are new or their coordinator changes. Click a box to see only its connections.',
      history.omitted_flows > 0 && ` Left out: ${count(history.omitted_flows, 'quiet flow')}.`), uncounted(history)),
    edges.length ? diagram(edges, all, selection) : empty(filter ? `Nothing matches “${filter}”.` : 'No recent traffic.', onlyPermitted('topics and groups'),
      'A client appears a few seconds after it has written a record, and a group after it has joined or committed.'),
    sharedBoxes(edges),
    hints(history, Infinity),
    ...flowTable(edges, query),
  ];
}

/** @type {(edges: Edge[]) => Content} */
function sharedBoxes(edges) {
  const name = [...byBox(edges, 'client').keys()].find(one => DEFAULT_CLIENT_ID.test(one));
  return name !== undefined && small(`All clients ${name ? `named ${name}` : 'without a name'} share one box. Set client.id in each application to tell them apart.`);
}

// The address has it as node=KIND:NAME, since a client's name can be empty.
/** @type {(query: Values) => Selection | undefined} */
function selectionOf({ node = '' }) {
  const kind = KINDS.find(one => node.startsWith(`${one}:`));
  return kind && { kind, name: node.slice(kind.length + 1) };
}

/** @type {(edges: Edge[], query: Values) => Content[]} */
function flowTable(edges, query) {
  const ordered = sorted(edges.toSorted((a, b) => byActivity([a], [b])), query['sort-flows']);
  const rows = ordered.slice(0, query.more ? MAX_ROWS : FIRST_ROWS);
  return [
    table('flows', [
      ['Client or group', 'name', 'short', one => one.reads ? anchor(link('groups', one.name), one.name) : one.name],
      ['Action', 'reads', '', one => one.reads ? 'reads' : 'writes'],
      ['Topic', 'topic', '', one => anchor(link('topics', one.topic), one.topic)],
      ['Written or committed / s', 'rate', 'number wide', one => rate(one.rate)],
      ['Lag', 'lag', 'number', one => one.reads && [lagOf([one]), one.gone > 0 && ' ', goneBadge(one.gone)]],
    ], rows, null, ['id']),
    rows.length < edges.length && bar(small(`${rows.length} of ${count(edges.length, 'flow')}`), !query.more && button('Show more', () => setQuery({ more: true }))),
  ];
}

// Each broker tells its part of a flow.
/** @type {(flows: Flow[]) => Edge[]} */
function merged(flows) {
  const edges = new Map();
  for (const { measure, topic, name, value, is_bound: isBound, gone } of flows) {
    const reads = measure !== 'writes';
    const id = `${topic} ${reads} ${name}`;
    const edge = edges.get(id) ?? { id, topic, name, reads, rate: 0, lag: null };
    edges.set(id, measure === 'lag' ? { ...edge, lag: value, isBound, gone } : { ...edge, rate: edge.rate + value });
  }
  return [...edges.values()].sort((a, b) => a.id < b.id ? -1 : 1);
}

// The edges of each box in a column.
/** @type {(edges: Edge[], kind: Kind) => Map<string, Edge[]>} */
function byBox(edges, kind) {
  if (kind === 'topic') return Map.groupBy(edges, one => one.topic);
  return Map.groupBy(edges.filter(one => one.reads === (kind === 'group')), one => one.name);
}

// For a client also those who read what it writes, and for a group those who write what it reads.
/** @type {(edges: Edge[], selection: Selection) => Edge[]} */
function neighbours(edges, { kind, name }) {
  const own = byBox(edges, kind).get(name) ?? [];
  if (kind === 'topic') return own;
  const topics = new Set(own.map(one => one.topic));
  return [...own, ...edges.filter(one => topics.has(one.topic) && one.reads === (kind === 'client'))];
}

// By rate, and then by lag. Only powers of ten count, so that boxes stay in their places while the figures waver.
/** @type {(a: Edge[], b: Edge[]) => number} */
function byActivity(a, b) {
  /** @type {(edges: Edge[], field: 'rate' | 'lag') => number} */
  const magnitude = (edges, field) => Math.ceil(Math.log10(1 + sum(edges, one => one[field])));
  return magnitude(b, 'rate') - magnitude(a, 'rate') || magnitude(b, 'lag') - magnitude(a, 'lag');
}

// The most active topics, and their most active clients and groups. These are ordered by the places of their topics, so that few lines cross.
/** @type {(edges: Edge[], most: number) => Box[][]} */
function chooseBoxes(edges, most) {
  /** @type {(among: Edge[], kind: Kind) => Box[]} */
  const mostActive = (among, kind) => [...byBox(among, kind)].map(([name, own]) => ({ kind, name, edges: own }))
    .sort((a, b) => byActivity(a.edges, b.edges)).slice(0, most);
  const topics = mostActive(edges, 'topic');
  /** @type {(box: Box) => number} */
  const middle = box => sum(box.edges, edge => topics.findIndex(one => one.name === edge.topic)) / box.edges.length;
  /** @type {(kind: Kind) => Box[]} */
  const side = kind => mostActive(topics.flatMap(one => one.edges), kind).sort((a, b) => middle(a) - middle(b));
  return [side('client'), topics, side('group')];
}

/** @type {(text: string, font: string, others?: string[]) => string} */
function fitted(text, font, others = []) {
  ruler.font = font;
  return shortened(visible(text), others.map(one => visible(one)), shown => ruler.measureText(shown).width <= BOX.width - 2 * BOX.padding);
}

/** @type {(edges: Edge[]) => string} */
const lagOf = edges => lagSum(sum(edges, one => one.lag), sum(edges, one => one.lag === null), sum(edges, one => one.isBound));

/** @type {(kind: Kind, edges: Edge[]) => string} */
function figures(kind, edges) {
  const written = rate(sum(edges, one => !one.reads && one.rate));
  // What a group reads without committing it is not known.
  const committed = rate(sum(edges, one => one.reads && one.rate));
  const lag = [`lag ${lagOf(edges)}`, goneText(sum(edges, one => one.gone))].filter(Boolean).join(', ');
  return { client: `writes ${written} / s`, topic: `in ${written} / s · committed ${committed} / s`, group: `commits ${committed} / s · ${lag}` }[kind];
}

// It has as many of `edges` as fit the window. The figures of a box are from `all`, so they do not depend on what is drawn.
/** @type {(edges: Edge[], all: Edge[], selection?: Selection) => HTMLElement} */
function diagram(edges, all, selection) {
  const step = BOX.height + BOX.gap;
  const room = innerHeight - document.getElementById('main').offsetTop - AROUND_DIAGRAM;
  const columns = chooseBoxes(edges, Math.max(MIN_BOXES, Math.floor(room / step)));
  const height = Math.max(...columns.map(one => one.length)) * step;
  const totals = KINDS.map(kind => byBox(all, kind));
  const busiest = edges.reduce((most, one) => Math.max(most, one.rate), 1);
  /** @type {(column: number) => number} */
  const x = column => column * (BOX.width + BOX.distance);
  /** @type {(column: number, name: string) => number} */
  const y = (column, name) => BOX.top + (columns[column].findIndex(one => one.name === name) + 0.5) * height / columns[column].length;

  /** @type {(edge: Edge) => Element} */
  function line({ topic, name, reads, rate: records }) {
    const left = reads ? 1 : 0;
    const from = y(left, reads ? topic : name);
    const to = y(left + 1, reads ? name : topic);
    const bend = x(left + 1) - BOX.distance / 2;
    const d = `M${x(left) + BOX.width} ${from}C${bend} ${from} ${bend} ${to} ${x(left + 1)} ${to}`;
    return element('path', { class: !records && 'idle', 'stroke-width': 1.5 + 7 * Math.sqrt(records / busiest), d },
      element('title', {}, `${name} ${reads ? 'reads' : 'writes'} ${topic}: ${rate(records)} ${reads ? 'committed ' : ''}/ s`));
  }

  /** @type {(box: Box) => Element} */
  function box({ kind, name }) {
    const column = KINDS.indexOf(kind);
    const isSelected = selection?.kind === kind && selection.name === name;
    const href = isSelected ? link('flow') : `${link('flow')}?${encoded({ node: `${kind}:${name}` })}`;
    const transform = `translate(${x(column)} ${y(column, name) - BOX.height / 2})`;
    // A box that is alone in its column is told apart from those that are not drawn.
    const others = columns[column].length > 1 ? columns[column].map(one => one.name) : [...totals[column].keys()].slice(0, MAX_ROWS);
    return element('svg:a', { href, class: kind, 'data-row': `${kind}:${name}`, 'aria-current': isSelected && 'true', transform },
      element('title', {}, name),
      element('rect', { width: BOX.width, height: BOX.height, rx: 6, 'stroke-width': isSelected && 3 }),
      element('text', { x: BOX.padding, y: 18 }, fitted(name || 'no client id', NAME_FONT, others)),
      element('text', { x: BOX.padding, y: 34, class: 'note' }, fitted(figures(kind, totals[column].get(name)), NOTE_FONT)));
  }

  /** @type {(kind: Kind, column: number) => Element} */
  function title(kind, column) {
    const shown = columns[column].length;
    const total = byBox(edges, kind).size;
    const part = `: ${kind === 'topic' ? 'the most active ' : ''}${shown} of ${number(total)}`;
    return element('text', { x: x(column), y: 14, class: 'note' }, TITLES[kind], shown < total && part);
  }

  const lines = [...columns[0], ...columns[2]].flatMap(one => one.edges).map(line);
  return element('div', { class: 'card diagram' }, element('svg', { viewBox: `-2 0 ${x(2) + BOX.width + 4} ${height + BOX.top}` },
    KINDS.map(title), element('g', {}, lines), columns.map(boxes => element('g', {}, boxes.map(box)))));
}
