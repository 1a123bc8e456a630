// Saves all records that the filters match in a file. The broker makes it, a part for each request.
import { get, getOnce } from './api.js';
import { dialog } from './dialogs.js';
import { element, select } from './elements.js';
import { countMatches, describeSelection, matchNotes, rangesOf, walk } from './selection.js';
import { count, number } from './values.js';

// A live tail has no range but that of its records, the newest of which come first.
/** @type {(records: TopicRecord[]) => OffsetRange[]} */
function rangesAround(records) {
  /** @type {Map<number, OffsetRange>} */
  const ranges = new Map();
  for (const { partition, offset } of records) ranges.set(partition, { partition, start: offset, end: ranges.get(partition)?.end ?? offset + 1 });
  return [...ranges.values()].sort((a, b) => a.partition - b.partition);
}

/** @type {(topic: string, selected: Query, listed: TopicRecord[]) => Promise<void>} */
export async function exportRecords(topic, selected, listed) {
  const { id, partitions } = await getOnce('topic', { name: topic });
  /** @type {Query} */
  const query = { ...selected, 'topic-id': id };
  const ranges = query.from === 'end' ? rangesAround(listed) : rangesOf(partitions, query);
  /** @type {Matches} */
  let matches;
  dialog('Export all matching records', {
    fields: [describeSelection(query), select('format', 'Format', [['jsonl', 'JSON lines'], ['csv', 'CSV']])],
    preview: async ({ format }, _, task) => {
      matches = await countMatches(ranges, query, task, matches);
      return [
        element('p', {}, element('b', {}, count(matches.total, 'record')), ' will be exported, in the order of their partitions and offsets.',
          matches.uncommitted > 0 && ' An open transaction that commits before the export can add to them.'),
        element('p', {}, format === 'csv' ? 'The file has their decoded text, for a spreadsheet.'
          : ['The file has the stored bytes. To write them again: ', element('code', {}, `ottla produce TOPIC --json --input ${topic}.jsonl`)]),
        matchNotes(matches, query, partitions),
      ];
    },
    confirm: 'Export',
    send: async ({ format }, _, { signal, progress }) => {
      // A browser can keep blobs on its disk.
      /** @type {Blob[]} */
      const parts = [];
      let saved = 0;
      let undecoded = '';
      await walk(matches.ranges, signal, async range => {
        progress(`Exporting: ${count(saved, 'record')} so far.`, saved, matches.total);
        const part = await get('export', { ...query, ...range, format, first: !parts.length }, signal);
        parts.push(new Blob([part.text]));
        saved += part.count;
        undecoded ||= format === 'csv' && part.undecoded;
        return part.next;
      }).catch(error => signal.aborted || Promise.reject(error));
      if (signal.aborted) return 'The export was stopped, and no file was saved.';
      if (saved < matches.total) throw new Error(`No file was saved, because ${number(matches.total - saved)} of the records are gone since they were counted. Close this dialog, and export again.`);
      const href = URL.createObjectURL(new Blob(parts));
      element('a', { href, download: `${topic}.${format}` }).click();
      setTimeout(() => URL.revokeObjectURL(href), 60000);
      return `Exported ${count(saved, 'record')}.${undecoded ? ` Some are not decoded: ${undecoded}.` : ''}`;
    },
  });
}
