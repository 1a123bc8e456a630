// The records that the controls of the list select, including those that it has not loaded.
import { get } from './api.js';
import { element, problem } from './elements.js';
import { count, sum, time } from './values.js';

export const LISTED_PARTITIONS = 100; // that the broker reads at a time
const MAX_PARTITIONS = 5000; // that the broker describes
/** @type {Values} */
export const FILTERS = { text: 'Search', key: 'Key', header: 'Header', field: 'JSON field' };

/** @type {(query: Query) => HTMLElement} */
export function describeSelection(query) {
  const { topic, partition, from, at } = query;
  const filters = Object.keys(FILTERS).filter(name => query[name]).map((name, index) => [index ? ', ' : ' Filters: ', `${FILTERS[name]} `, element('code', {}, query[name])]);
  const start = from === 'offset' ? `, from offset ${at ?? 0}` : from === 'time' ? `, from ${time(Number(at))}` : from === 'end' && ', as far as the live tail shows them';
  return element('p', { class: 'whole' }, `Records of ${topic}`, partition && ` in partition ${partition}`, start, '.', filters.length ? [filters, '.'] : ' No filter is set.');
}

// What a preview must add to the number of matches.
/** @type {(matches: Matches, query: Query, partitions: Partition[]) => Content} */
export const matchNotes = (matches, query, partitions) => [
  !query.partition && query.from !== 'end' && partitions.length > LISTED_PARTITIONS && problem(`This covers all ${partitions.length} partitions, also those that the list leaves out.`),
  matches.uncommitted > 0 && element('p', {}, `Left out: ${count(matches.uncommitted, 'record')} of transactions that are not committed.`),
  matches.condition && element('p', {}, 'The filter was read as ', element('code', {}, matches.condition), '.'),
  matches.undecoded && problem(bytesNote(matches.undecoded)),
];

/** @type {(reason: string) => string} */
export const bytesNote = reason => `Some records were searched only as bytes: ${reason}.`;

// They end where the partitions end now, so nothing that is written later is sent.
/** @type {(partitions: Partition[], query: Query) => OffsetRange[]} */
export function rangesOf(partitions, { partition, from, at }) {
  if (!partition && partitions.length >= MAX_PARTITIONS) throw new Error('The topic has too many partitions. Choose one.');
  return partitions.filter(one => !partition || one.index === Number(partition)).map(({ index, start, end }) => {
    if (end == null) throw new Error(`Partition ${index} is offline.`);
    return { partition: index, start: from === 'offset' ? Math.max(start, Number(at ?? 0)) : start, end, since: from === 'time' ? Number(at) : undefined };
  }).filter(range => range.start < range.end);
}

/** @type {(ranges: OffsetRange[], signal: AbortSignal, step: (range: OffsetRange) => Promise<number>) => Promise<void>} */
export async function walk(ranges, signal, step) {
  for (const range of ranges) {
    let { start } = range;
    while (start < range.end && !signal.aborted) {
      const next = await step({ ...range, start });
      if (next <= start) throw new Error(`Offset ${start} of partition ${range.partition} cannot be read.`);
      start = next;
    }
  }
}

// The count of an earlier preview still holds, unless a transaction can have committed since.
/** @type {(ranges: OffsetRange[], query: Query, task: Task, earlier?: Matches) => Promise<Matches>} */
export async function countMatches(ranges, query, { signal, progress }, earlier) {
  if (earlier?.uncommitted === 0) return earlier;
  /** @type {Matches} */
  const matches = { ranges: [], total: 0, uncommitted: 0, origins: [] };
  const offsets = sum(ranges, range => range.end - range.start);
  let searched = 0;
  await walk(ranges, signal, async range => {
    progress(`Counting: ${count(matches.total, 'record')} so far.`, searched, offsets);
    const step = await get('count', { ...query, ...range }, signal);
    // Only these parts are read again.
    if (step.count > 0) matches.ranges.push({ ...range, start: step.start, end: step.next });
    matches.total += step.count;
    matches.uncommitted += step.uncommitted;
    matches.undecoded ||= step.undecoded;
    matches.origins.push(...step.origins);
    matches.condition ||= step.condition;
    searched += step.next - range.start;
    return step.next;
  });
  signal.throwIfAborted();
  if (!matches.total) throw new Error(`No committed record matches.${matches.undecoded ? ` ${bytesNote(matches.undecoded)}` : ''}`);
  return matches;
}
