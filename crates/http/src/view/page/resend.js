// Sends all records that the filters match again, as when a dead-letter topic is replayed.
import { explain, getOnce, post, topicNames } from './api.js';
import { consentTo } from './consent.js';
import { dialog } from './dialogs.js';
import { element, input, problem, select, suggestions } from './elements.js';
import { reloadRecords } from './records.js';
import { countMatches, describeSelection, matchNotes, rangesOf, walk } from './selection.js';
import { count, number, sum } from './values.js';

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
  if (written < total) throw new Error(`${state()} The others have been deleted since the preview.`);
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

/** @type {(topic: string, selected: Query) => Promise<void>} */
export async function sendAllAgain(topic, selected) {
  const topics = await topicNames();
  const { id, partitions } = await getOnce('topic', { name: topic });
  /** @type {Query} */
  const query = { ...selected, 'topic-id': id };
  const ranges = rangesOf(partitions, query);
  const label = input('name', 'Target topic', { required: true, list: 'topics', wide: true });
  const field = label.querySelector('input');
  /** @type {Matches} */
  let matches;
  dialog('Resend all matching records', {
    fields: [
      describeSelection(query), label,
      suggestions('topics', topics),
      select('placing', 'Partition', [['', 'Automatic'], ['same', 'Same partition'], ['key', 'By key']]),
    ],
    preview: async ({ placing }, shown, task) => {
      const isFirst = !matches;
      matches ??= await countMatches(ranges, query, task);
      const homes = homesOf(matches, topic);
      // Only the count has seen all records, so no topic is proposed before it.
      if (isFirst && !field.value && homes.length === 1 && homes[0][0] !== topic) {
        field.value = homes[0][0];
        if (document.activeElement === field) field.select();
      }
      const name = field.value;
      if (!name) throw new Error(`${count(matches.total, 'record matches', 'records match')}. Enter a topic. ${homes.length > 1 ? describeHomes(homes) : ''}`);
      const target = await getOnce('topic', { name });
      const keeps = placing ? placing === 'same' : target.partitions.length === partitions.length;
      const lacking = keeps && matches.ranges.find(range => range.partition >= target.partitions.length);
      if (lacking) throw new Error(`${name} has no partition ${lacking.partition}.`);
      shown.repartition = String(!keeps);
      /** @type {Set<string>} */
      const doubts = new Set();
      await walk(matches.ranges, task.signal, async range => {
        task.progress(`Checking the records for ${name}.`, matches.ranges.findIndex(one => one.partition === range.partition && one.end === range.end), matches.ranges.length);
        const step = await post('resend', { ...query, ...range, name, repartition: !keeps, original: !placing, check: true });
        step.doubts.forEach(one => doubts.add(one));
        return step.next;
      });
      task.signal.throwIfAborted();
      const returns = !placing && matches.origins.some(one => one.topic === name && target.partitions[one.partition]);
      const rule = keeps ? 'Each keeps its partition.' : 'The key decides the partition.';
      return [
        element('p', {}, element('b', {}, count(matches.total, 'record')), ` will be written to ${name}, with the same bytes and the current time. `,
          returns ? `Its dead letters return to their original partitions; other records ${keeps ? 'keep theirs' : 'go by key'}.` : rule, ' The originals stay.'),
        matchNotes(matches, query, partitions),
        homes.some(([home]) => home !== name && home !== topic) && problem(describeHomes(homes)),
        consentTo(doubts),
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
