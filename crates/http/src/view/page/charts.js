// The last minutes: charts, and the hints that come with them.
import { link, place, setQuery } from './address.js';
import { anchor, badge, button, element, small } from './elements.js';
import { number, rate, size, time } from './values.js';

const MIN_POINTS = 24; // a short history is not stretched further
/** @type {Record<string, [string, (value: number) => string]>} */
const MEASURES = {
  recordsIn: ['Records in / s', rate], bytesIn: ['Bytes in / s', size], bytesOut: ['Bytes out / s', size], requests: ['Requests / s', rate],
  reads: ['Committed / s', rate], lag: ['Lag', number],
};

// The newest point comes first, and an unknown one leaves a gap.
/** @type {(measure: string, history: Minutes) => HTMLElement} */
function chart(measure, { series, step, is_lag_bound: isBound }) {
  const [name, format] = MEASURES[measure];
  const points = series[measure] ?? [];
  const top = Math.max(...points, 0);
  const width = Math.max(points.length, MIN_POINTS);
  /** @type {(value: number) => number} */
  const y = value => 39 - (top && value / top * 37);
  const line = points.map((value, at) => value === null ? '' : `${points[at - 1] == null ? `M${width - at}` : `L${width - at - 0.5}`} ${y(value)}H${width - at - (points[at + 1] == null ? 1 : 0.5)}`);
  const fill = line.join('').replace(/M(\S+) ([^M]+)/g, 'M$1 40V$2V40');
  const seconds = points.length * step;
  const peak = points.some(value => value !== null) ? `peak ${format(top)}` : 'unknown';
  const summary = points.length ? `${peak} in the last ${seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`}` : 'in a few seconds';
  return element('figure', { class: 'card' },
    element('figcaption', {}, small(name), element('b', {}, measure === 'lag' && isBound && points[0] > 0 && '≤ ', format(points[0])), small(summary)),
    element('svg', { viewBox: `0 0 ${width} 40`, preserveAspectRatio: 'none', 'aria-hidden': 'true' },
      element('path', { class: 'fill', d: fill }), element('path', { d: line.join('') })));
}

// A sum that lacks some of its parts is a lower bound, and one of 0 says nothing.
/** @type {(value: number, missing: number, format?: (value: number) => string) => string} */
export function partialSum(value, missing, format = number) {
  if (!missing || value == null) return format(value);
  return value > 0 ? `≥ ${format(value)}` : 'unknown';
}

// Without the lag of some partitions, the sum is a lower bound; without a commit in some, an upper one.
/** @type {(lag: number, missing: number, uncommitted: number) => string} */
export function lagSum(lag, missing, uncommitted) {
  if (!uncommitted) return partialSum(lag, missing);
  return missing > 0 ? 'unknown' : `≤ ${number(lag)}`;
}

// A lag also counts records that were deleted before the group came to them.
/** @type {(gone: number) => string | false} */
export const goneText = gone => gone > 0 && `${number(gone)} deleted unread`;
/** @type {(gone: number) => Content} */
export const goneBadge = gone => gone > 0 && badge(String(goneText(gone)), 'warning');

/** @type {(ids: number[]) => string} */
const brokers = ids => `${ids.length > 1 ? 'brokers' : 'broker'} ${ids.join(', ')}`;

/** @type {(history: Minutes) => Content} */
export const uncounted = ({ missing }) => missing.length > 0
  && small(`This leaves out ${brokers(missing)}, which ${missing.length > 1 ? 'are' : 'is'} down or without a web UI.`);

/** @type {(history: Minutes, ...measures: string[]) => Content} */
export const charts = (history, ...measures) => history
  && element('section', { 'aria-label': 'The last minutes' }, element('div', { class: 'charts' }, measures.map(one => chart(one, history))), uncounted(history),
    history.recent.length > 0 && small(` The earlier points and the peaks leave out ${brokers(history.recent)}, because a broker’s history begins with its start.`));

/** @type {(hint: Hint) => HTMLElement} */
function hint({ kind, client_id: client, text, topic, group, time_ms: at, count: times, is_refusal: isRefusal, is_past: isPast }) {
  const [title, pastTitle] = isRefusal ? ['Refused', 'Refused earlier'] : ['Hint', 'Earlier hint'];
  return element('p', { class: isPast && 'past', 'data-row': JSON.stringify([kind, client, topic, group]) }, element('b', {}, `${isPast ? pastTitle : title}: `), text, ' ', small(
    times > 1 && `${number(times)} times, `, isPast && 'not since ', time(at).slice(0, 19),
    topic && [' · ', anchor(link('topics', topic), topic)], group && [' · ', anchor(link('groups', group), group)]));
}

// The broker sends each once, and none whose cause it knows to have gone.
/** @type {(history: { hints: Hint[] }, most?: number) => Content} */
export function hints(history, most = 3) {
  const all = history?.hints.toSorted((a, b) => Number(a.is_past) - Number(b.is_past) || Number(a.is_refusal) - Number(b.is_refusal)) ?? [];
  const shown = place().query.hints ? all : all.slice(0, most);
  return all.length > 0 && element('section', { class: all[0].is_past ? 'notice quiet' : 'notice warning', 'aria-label': 'Hints' },
    shown.map(hint), shown.length < all.length && button(`Show ${number(all.length - shown.length)} more`, () => setQuery({ hints: 'all' })));
}
