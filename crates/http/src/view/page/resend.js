// Sends all records that the filters match again, as when a dead-letter topic is replayed.
import { explain, getOnce, isUnanswered, post, topicNames } from './api.js';
import { consentTo } from './consent.js';
import { dialog } from './dialogs.js';
import { element, input, problem, suggestions } from './elements.js';
import { reloadRecords } from './records.js';
import { countMatches, describeSelection, matchNotes, rangesOf } from './selection.js';
import { count, number, sum } from './values.js';

const NAMED_ORIGINS = 5;
const NAMED_PARTITIONS = 5;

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

/** @type {(places: string, step: { reason?: string, may_be_stored?: boolean }) => Error} */
const undelivered = (places, step) => new Error(`${step.may_be_stored ? 'Not confirmed, but possibly written' : 'Failed'}: ${places} (${step.reason}).`);

/** @type {(step: Partial<Step>, unit: string) => void} */
export function checkDelivery(step, unit) {
  if (step.failed.length > 0) throw undelivered(`${unit} ${spans(step.failed)}`, step);
}

// Runs `write`, which tells of each part that it has written and of the place after it, if any, and returns the text for the result.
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
    const end = isUnanswered(error) ? `More may have been written, beginning with ${place}.` : place && `It stopped before ${place}.`;
    throw new Error(`${state()} ${explain(error)} ${end}`.trim(), { cause: error });
  } finally {
    reloadRecords();
  }
  // As an error, it stays on the screen.
  if (signal.aborted && place && written < total) throw new Error(`${state()} It stopped before ${place}.`);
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

// One range for each partition, from its first match to its last.
/** @type {(ranges: OffsetRange[]) => OffsetRange[]} */
const joined = ranges => [...Map.groupBy(ranges, one => one.partition).values()].map(all => ({ ...all[0], end: all.at(-1).end }));

// The broker merges the partitions by time, so each step gets all that is left of them.
/** @type {(fields: Query, ranges: OffsetRange[], signal: AbortSignal, took: (step: CopyStep) => void) => Promise<void>} */
async function copySteps(fields, ranges, signal, took) {
  while (ranges.length > 0 && !signal.aborted) {
    const text = ranges.map(({ partition, start, end }) => `${partition}:${start}:${end}`).join(',');
    const step = /** @type {CopyStep} */ (await post('resend', { ...fields, ranges: text }));
    took(step);
    ranges = step.rest;
  }
}

/** @type {(rest: OffsetRange[]) => string} */
function describeRest(rest) {
  const named = rest.slice(0, NAMED_PARTITIONS).map(one => `offset ${one.start} of partition ${one.partition}`).join(', ');
  return rest.length > NAMED_PARTITIONS ? `${named} and more` : named;
}

/** @type {(step: CopyStep) => void} */
function checkStep(step) {
  const { refused, reason } = step;
  if (!reason) return;
  const places = [...Map.groupBy(refused, ([partition]) => partition)].map(([partition, all]) => `offset ${spans(all.map(([, offset]) => offset))} of partition ${partition}`);
  throw places.length > 0 ? undelivered(places.join('; '), step) : new Error(reason);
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
  // The preview has covered these offsets. A transaction that commits afterwards must add nothing.
  /** @type {OffsetRange[]} */
  let previewed;
  dialog('Resend all matching records', {
    fields: [
      describeSelection(query), label,
      suggestions('topics', topics),
    ],
    preview: async (_, shown, task) => {
      const isFirst = !matches;
      matches = await countMatches(ranges, query, task, matches);
      const homes = homesOf(matches, topic);
      // Only the count has seen all records, so no topic is proposed before it.
      if (isFirst && !field.value && homes.length === 1 && homes[0][0] !== topic) {
        field.value = homes[0][0];
        if (document.activeElement === field) field.select();
      }
      const name = field.value.trim();
      if (!name) throw new Error(`${count(matches.total, 'record matches', 'records match')}. Enter a topic. ${homes.length > 1 ? describeHomes(homes) : ''}`);
      /** @type {Set<string>} */
      const doubts = new Set();
      /** @type {Set<string>} */
      const choices = new Set();
      let total = 0;
      let outage = '';
      /** @type {OffsetRange[]} */
      let committed;
      task.progress(`Checking the records for ${name}.`, total, matches.total);
      await copySteps({ ...query, name, check: true }, joined(matches.ranges), task.signal, step => {
        checkStep(step);
        committed ??= step.committed;
        step.doubts.forEach(one => doubts.add(one));
        step.choices.forEach(one => choices.add(one));
        total += step.count;
        outage = step.outage;
        task.progress(`Checking the records for ${name}.`, total, matches.total);
      });
      task.signal.throwIfAborted();
      if (!total) throw new Error('The matching records are behind a transaction that is still open, or have been deleted meanwhile.');
      previewed = committed;
      shown.name = name;
      shown.total = String(total);
      shown.anyway = String(doubts.size > 0);
      return [
        element('p', {}, element('b', {}, count(total, 'record')), ` will be written to ${name}, with the same bytes and the current time. `,
          [...choices, 'The originals stay.'].join(' ')),
        total < matches.total && problem(`Left out: ${count(matches.total - total, 'record')} behind a transaction that is still open, or deleted meanwhile.`),
        matchNotes(matches, query, partitions),
        homes.some(([home]) => home !== name && home !== topic) && problem(describeHomes(homes)),
        outage && problem(outage),
        consentTo(doubts),
      ];
    },
    writesRecords: true,
    confirm: 'Send',
    // A stop waits for the request in flight, so that the count is exact.
    send: (_, { name, total, anyway }, task) => withProgress(name, Number(total), task, wrote => copySteps({ ...query, name, anyway }, previewed, task.signal, step => {
      wrote(step.count, describeRest(step.rest));
      checkStep(step);
    })),
  });
}
