// Who talks to whom: clients, the topics that they write, and the groups that read them.
import { link } from './address.js';
import { getHistory } from './api.js';
import { hints, uncounted } from './charts.js';
import { anchor, bar, element, empty, heading, small, visible } from './elements.js';
import { search, table } from './tables.js';
import { count, number, rate, sum } from './values.js';

const MAX_EDGES = 60; // the busiest are drawn
const MAX_ROWS = 200;
const BOX = { width: 250, height: 44, gap: 12, distance: 125, letters: 31, top: 28 };

/** @type {Page} */
export async function flow(_, { filter = '' }) {
  const history = await getHistory({ flows: true });
  if (!history) return [heading('Flow'), empty('This needs the right Describe on the cluster.')];
  const edges = merged(history.flows).filter(one => `${one.name} ${one.topic}`.toLowerCase().includes(filter.toLowerCase()))
    .sort((a, b) => b.rate - a.rate || b.lag - a.lag);
  const total = edges.length + history.omitted_flows;
  /** @type {(all: Edge[]) => Edge[]} */
  const byName = all => all.toSorted((a, b) => a.id < b.id ? -1 : 1);
  return [
    heading('Flow'),
    bar(search('Find clients, topics or groups', filter), small('Records a second, in the last 30 s.', total > MAX_EDGES && ` The busiest ${MAX_EDGES} of ${count(total, 'flow')} are drawn.`), uncounted(history)),
    edges.length ? diagram(byName(edges.slice(0, MAX_EDGES)))
      : empty(filter ? `Nothing matches “${filter}”.` : 'Nothing flows yet.', 'A client appears a few seconds after it has written a record, and a group after it has committed an offset.'),
    hints(history, Infinity),
    table('flows', [
      ['Client or group', 'name', '', one => one.reads ? anchor(link('groups', one.name), one.name) : one.name],
      ['Does', 'reads', '', one => one.reads ? 'reads' : 'writes'],
      ['Topic', 'topic', '', one => anchor(link('topics', one.topic), one.topic)],
      ['Records / s', 'rate', 'number', one => rate(one.rate)],
      ['Lag', 'lag', 'number', one => one.reads && number(one.lag)],
    ], byName(edges.slice(0, MAX_ROWS))),
  ];
}

// Each broker tells its part of a flow.
/** @type {(flows: Flow[]) => Edge[]} */
function merged(flows) {
  const edges = new Map();
  for (const { measure, topic, name, value } of flows) {
    const reads = measure !== 'writes';
    const id = `${topic} ${reads} ${name}`;
    const edge = edges.get(id) ?? { id, topic, name, reads, rate: 0, lag: 0 };
    edges.set(id, measure === 'lag' ? { ...edge, lag: value } : { ...edge, rate: edge.rate + value });
  }
  return [...edges.values()];
}

// Idle topics come last. Clients and groups are ordered by the places of their topics, so that few lines cross.
/** @type {(edges: Edge[]) => HTMLElement} */
function diagram(edges) {
  const busy = new Set(edges.filter(one => one.rate > 0 || one.lag > 0).map(one => one.topic));
  const topics = Map.groupBy(edges.toSorted((a, b) => Number(busy.has(b.topic)) - Number(busy.has(a.topic))), one => one.topic);
  const places = [...topics.keys()];
  /** @type {(entry: [string, Edge[]]) => number} */
  const middle = ([, all]) => sum(all, one => places.indexOf(one.topic)) / all.length;
  /** @type {(reads: boolean) => Map<string, Edge[]>} */
  const side = reads => new Map([...Map.groupBy(edges.filter(one => one.reads === reads), one => one.name)].sort((a, b) => middle(a) - middle(b)));
  const columns = [side(false), topics, side(true)];
  const height = Math.max(...columns.map(one => one.size)) * (BOX.height + BOX.gap);
  /** @type {(column: number) => number} */
  const x = column => column * (BOX.width + BOX.distance);
  /** @type {(column: number, name: string) => number} */
  const y = (column, name) => BOX.top + ([...columns[column].keys()].indexOf(name) + 0.5) * height / columns[column].size;
  const busiest = Math.max(...edges.map(one => one.rate), 1);
  /** @type {(edge: Edge) => Element} */
  const line = ({ topic, name, reads, rate: records }) => {
    const [left, from, to] = reads ? [1, y(1, topic), y(2, name)] : [0, y(0, name), y(1, topic)];
    const bend = x(left + 1) - BOX.distance / 2;
    return element('path', { class: !records && 'idle', 'stroke-width': 1.5 + 7 * Math.sqrt(records / busiest), d: `M${x(left) + BOX.width} ${from}C${bend} ${from} ${bend} ${to} ${x(left + 1)} ${to}` },
      element('title', {}, `${name} ${reads ? 'reads' : 'writes'} ${topic}: ${rate(records)} / s`));
  };
  /** @type {(column: number, name: string, all: Edge[]) => Element} */
  const box = (column, name, all) => {
    /** @type {(reads: boolean) => string} */
    const records = reads => rate(sum(all, one => one.reads === reads && one.rate));
    const lag = all.some(one => one.lag === null) ? 'unknown' : number(sum(all, one => one.lag));
    const note = [`writes ${records(false)} / s`, `in ${records(false)} / s · out ${records(true)} / s`, `reads ${records(true)} / s · lag ${lag}`][column];
    const letters = [...visible(name || 'no client id')];
    const label = letters.length > BOX.letters ? `${letters.slice(0, 14).join('')}…${letters.slice(15 - BOX.letters).join('')}` : letters.join('');
    return element(column ? 'svg:a' : 'g', {
      href: column > 0 && link(column === 1 ? 'topics' : 'groups', name), class: column === 1 && 'topic', transform: `translate(${x(column)} ${y(column, name) - BOX.height / 2})`,
    }, element('title', {}, name), element('rect', { width: BOX.width, height: BOX.height, rx: 6 }),
    element('text', { x: 12, y: 19 }, label), element('text', { x: 12, y: 35, class: 'note' }, note));
  };
  return element('div', { class: 'card diagram' }, element('svg', { viewBox: `-1 0 ${x(2) + BOX.width + 2} ${height + BOX.top}` },
    ['Clients', 'Topics', 'Groups'].map((title, column) => element('text', { x: x(column), y: 14, class: 'note' }, title)),
    element('g', {}, edges.map(line)), columns.map((all, column) => element('g', {}, [...all].map(([name, own]) => box(column, name, own))))));
}
