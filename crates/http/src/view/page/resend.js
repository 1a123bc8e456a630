// Sends all records that the filters match again, as when a dead-letter topic is replayed.
import { explain, get, getOnce, post, topicNames } from './api.js';
import { dialog } from './dialogs.js';
import { element, input, problem, select, suggestions } from './elements.js';
import { MAX_PARTITIONS as LISTED_PARTITIONS, reloadRecords } from './records.js';
import { count, number, sum } from './values.js';

/** @typedef {{ partition: number, start: number, end: number, since?: number }} OffsetRange */
/** @typedef {{ ranges: OffsetRange[], total: number, uncommitted: number, origins: Origin[], undecoded?: string, condition?: string }} Matches */

const MAX_PARTITIONS = 5000; // that the broker describes
const NAMED_ORIGINS = 5;

/** @type {(record: TopicRecord) => Origin[]} */
export const originsOf = record => record.origins ?? [];

// Such as "3, 7–9".
/** @type {(numbers: number[]) => string} */
function spans(numbers) {
  const ordered = numbers.toSorted((a, b) => a - b);
  const firsts = ordered.filter((one, at) => ordered[at - 1] !== one - 1);
  const lasts = ordered.filter((one, at) => ordered[at + 1] !== one + 1);
  return firsts.map((first, at) => first === lasts[at] ? first : `${first}–${lasts[at]}`).join(', ');
}

/** @type {(step: Partial<Step>, unit: string) => void} */
export function checkDelivery({ failed, reason }, unit) {
  if (failed.length > 0) throw new Error(`Failed: ${unit} ${spans(failed)} (${reason}).`);
}

// They end where the partitions end now, so nothing that is written later is sent.
/** @type {(partitions: Partition[], query: Query) => OffsetRange[]} */
function rangesOf(partitions, { partition, from, at }) {
  if (!partition && partitions.length >= MAX_PARTITIONS) throw new Error('The topic has too many partitions. Choose one.');
  return partitions.filter(one => !partition || one.index === Number(partition)).map(({ index, start, end }) => {
    if (end == null) throw new Error(`Partition ${index} is offline.`);
    return { partition: index, start: from === 'offset' ? Math.max(start, Number(at ?? 0)) : start, end, since: from === 'time' ? Number(at) : undefined };
  }).filter(range => range.start < range.end);
}

/** @type {(ranges: OffsetRange[], signal: AbortSignal, step: (range: OffsetRange) => Promise<number>) => Promise<void>} */
async function walk(ranges, signal, step) {
  for (const range of ranges) {
    let { start } = range;
    while (start < range.end && !signal.aborted) {
      const next = await step({ ...range, start });
      if (next <= start) throw new Error(`Offset ${start} of partition ${range.partition} cannot be read.`);
      start = next;
    }
  }
}

/** @type {(ranges: OffsetRange[], query: Query, task: Task) => Promise<Matches>} */
async function countMatches(ranges, query, { signal, progress }) {
  /** @type {Matches} */
  const matches = { ranges: [], total: 0, uncommitted: 0, origins: [] };
  const offsets = sum(ranges, range => range.end - range.start);
  let searched = 0;
  await walk(ranges, signal, async range => {
    progress(`Counting: ${count(matches.total, 'record')} so far.`, searched, offsets);
    const step = await get('count', { ...query, ...range }, signal);
    // Only these parts are read again.
    if (step.count > 0) matches.ranges.push({ ...range, end: step.next });
    matches.total += step.count;
    matches.uncommitted += step.uncommitted;
    matches.undecoded ||= step.undecoded;
    matches.origins.push(...step.origins);
    matches.condition ||= step.condition;
    searched += step.next - range.start;
    return step.next;
  });
  signal.throwIfAborted();
  return matches;
}

// Runs `write`, which tells of each part that it has written and of the place after it, and returns the text for the result.
/** @type {(topic: string, total: number, task: Task, write: (wrote: (records: number, next: string) => void) => Promise<void>) => Promise<string>} */
export async function withProgress(topic, total, { signal, progress }, write) {
  let written = 0;
  let place = 'the first record';
  /** @type {() => string} */
  const state = () => `Wrote ${written === total ? '' : `${number(written)} of `}${count(total, 'record')} to ${topic}.`;
  progress(state(), 0, total);
  try {
    await write((records, next) => {
      place = next;
      written += records;
      progress(state(), written, total);
    });
  } catch (error) {
    const isUnanswered = error instanceof TypeError || error instanceof SyntaxError;
    const end = isUnanswered ? `More may have been written, beginning with ${place}.` : `It stopped before ${place}.`;
    throw new Error(`${state()} ${explain(error)} ${end}`, { cause: error });
  } finally {
    reloadRecords();
  }
  // As an error, it stays on the screen.
  if (signal.aborted && written < total) throw new Error(`${state()} It stopped before ${place}.`);
  return state();
}

// The topics that the records were meant for, the most frequent first. For those that name none, it is the one that they are in.
/** @type {(matches: Matches, topic: string) => [string, number][]} */
function homesOf({ origins, total }, topic) {
  const homes = new Map([[topic, total - sum(origins, one => one.count)]]);
  for (const one of origins) homes.set(one.topic, (homes.get(one.topic) ?? 0) + one.count);
  return [...homes].filter(([, records]) => records > 0).sort((a, b) => b[1] - a[1]);
}

/** @type {(homes: [string, number][]) => string} */
function describeHomes(homes) {
  if (homes.length === 1) return `These dead letters come from ${homes[0][0]}.`;
  const named = homes.slice(0, NAMED_ORIGINS).map(([name, records]) => `${name} (${number(records)})`).join(', ');
  return `These dead letters come from several topics: ${named}${homes.length > NAMED_ORIGINS ? ' and more' : ''}. “Header” can choose those of one.`;
}

/** @type {(topic: string, query: Query) => Promise<void>} */
export async function sendAllAgain(topic, query) {
  const topics = await topicNames();
  const { partitions } = await getOnce('topic', { name: topic });
  const ranges = rangesOf(partitions, query);
  const label = input('name', 'Target topic', { required: true, list: 'topics', wide: true });
  const field = label.querySelector('input');
  /** @type {Matches} */
  let matches;
  dialog('Resend all matching records', {
    fields: [
      label,
      suggestions('topics', topics),
      select('placing', 'Partition', [['', 'Automatic'], ['same', 'Same partition'], ['key', 'By key']]),
    ],
    preview: async ({ placing }, shown, task) => {
      const isFirst = !matches;
      matches ??= await countMatches(ranges, query, task);
      if (!matches.total) throw new Error('No committed record matches.');
      const homes = homesOf(matches, topic);
      // Only the count has seen all records, so no topic is proposed before it.
      if (isFirst && !field.value && homes.length === 1) {
        field.value = homes[0][0];
        if (document.activeElement === field) field.select();
      }
      const name = field.value;
      if (!name) throw new Error(`Enter a topic. ${homes.length > 1 ? describeHomes(homes) : ''}`);
      const target = await getOnce('topic', { name });
      const keeps = placing ? placing === 'same' : target.partitions.length === partitions.length;
      const lacking = keeps && matches.ranges.find(range => range.partition >= target.partitions.length);
      if (lacking) throw new Error(`${name} has no partition ${lacking.partition}.`);
      shown.repartition = String(!keeps);
      const returns = !placing && matches.origins.some(one => one.topic === name && target.partitions[one.partition]);
      const rule = keeps ? 'Each keeps its partition.' : 'The key decides the partition, as in Java’s producer.';
      return [
        element('p', {}, element('b', {}, count(matches.total, 'record')), ` will be written to ${name}, with the same bytes and the current time. `,
          returns ? `Its dead letters return to their original partitions; other records ${keeps ? 'keep theirs' : 'go by key'}.` : rule, ' The originals stay.'),
        !query.partition && partitions.length > LISTED_PARTITIONS && problem(`This covers all ${partitions.length} partitions, also those that the list leaves out.`),
        matches.uncommitted > 0 && element('p', {}, `Left out: ${count(matches.uncommitted, 'record')} of transactions that are not committed.`),
        homes.some(([home]) => home !== name && home !== topic) && problem(describeHomes(homes)),
        matches.condition && element('p', {}, 'The filter was read as ', element('code', {}, matches.condition), '.'),
        matches.undecoded && problem(`Some records were searched only as bytes: ${matches.undecoded}.`),
      ];
    },
    confirm: 'Send',
    // A stop waits for the request in flight, so that the count is exact.
    send: ({ name, placing }, { repartition }, task) => withProgress(name, matches.total, task, wrote => walk(matches.ranges, task.signal, async range => {
      const step = await post('resend', { ...query, ...range, name, repartition, original: !placing });
      const hasOthers = matches.ranges.some(one => one.partition !== range.partition);
      wrote(step.count, `offset ${step.next} of partition ${range.partition}${hasOthers ? '; lower partitions are done, and higher ones not begun' : ''}`);
      checkDelivery(step, 'offset');
      return step.next;
    })),
  });
}
