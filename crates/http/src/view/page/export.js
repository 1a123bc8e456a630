// Saves the records of the list in a file.
import { dialog } from './dialogs.js';
import { element, select } from './elements.js';
import { exactText, isCut, shown, textOf } from './fields.js';
import { count, number } from './values.js';

// A key or value as `ottla produce --json` reads it.
/** @type {(field: Field) => string | { base64: string }} */
export const jsonField = field => field && (exactText(field) ?? { base64: field.base64 });

/** @type {(headers: [Field, Field][]) => object[]} */
export const jsonHeaders = headers => headers.map(([key, value]) => ({ key: jsonField(key), value: jsonField(value) }));

/** @type {(topic: string, records: TopicRecord[]) => string[]} */
function jsonLines(topic, records) {
  const inOrder = records.toSorted((a, b) => a.partition - b.partition || a.offset - b.offset);
  return inOrder.map(({ partition, offset, time: timestamp, key, value, headers }) =>
    `${JSON.stringify({ topic, partition, offset, timestamp, key: jsonField(key), value: jsonField(value), headers: jsonHeaders(headers) })}\n`);
}

// A spreadsheet would run what begins like a formula.
/** @type {(value: string | number) => string} */
function csvCell(value) {
  const text = String(value ?? '');
  const isFormula = /^(\s*[=+\-@＝＋－＠]|[\t\r\n])/.test(text) && !/^-\d+(\.\d+)?$/.test(text);
  return `"${isFormula ? "'" : ''}${text.replaceAll('"', '""')}"`;
}

/** @type {(records: TopicRecord[], columns: string[], query: Values) => string[]} */
function csv(records, columns, query) {
  /** @type {(field: Field, as: string) => string} */
  const text = (field, as) => field && (as !== 'hex' ? exactText(shown(field, as)) : undefined) || (field?.size ? `base64:${field.base64}` : '');
  const rows = records.map(({ partition, offset, time, key, value, headers, columns: own }) => [
    partition, offset, new Date(time).toJSON(), text(key, query['key-as']), ...own.map(textOf), text(value, query.as),
    headers.map(([name, field]) => `${textOf(name)}=${text(field, 'text')}`).join('\n'),
  ]);
  // Without the byte-order mark, Excel does not read UTF-8.
  return ['\ufeff', ...[['partition', 'offset', 'time', 'key', ...columns, 'value', 'headers'], ...rows].map(row => `${row.map(csvCell).join()}\r\n`)];
}

/** @type {(topic: string, rows: RecordRow[], columns: string[], complete: (row: RecordRow) => Promise<TopicRecord>, query: Values) => void} */
export function exportRecords(topic, rows, columns, complete, query) {
  const uncommitted = rows.filter(({ record }) => record.transaction && record.transaction !== 'committed').length;
  dialog(`Export ${count(rows.length, 'record')}`, {
    fields: [select('format', 'Format', [['jsonl', 'JSON lines'], ['csv', 'CSV']])],
    preview: ({ format }) => [
      element('p', {}, format === 'csv' ? 'For a spreadsheet: decoded, and in the order of the list.'
        : ['The stored bytes, in the order of their offsets. To write them again: ', element('code', {}, `ottla produce TOPIC --json --input ${topic}.jsonl`)]),
      element('p', {}, 'The file has the records that the list has loaded.', uncommitted > 0 && ` Of these, ${number(uncommitted)} belong to transactions that are not committed.`),
    ],
    confirm: 'Export',
    send: async ({ format }) => {
      const records = [];
      for (const row of rows) records.push(await complete(row));
      const partial = records.find(one => one.error || isCut(one));
      if (partial) throw new Error(`Offset ${partial.offset} of partition ${partial.partition} cannot be loaded whole here. Use ottla consume --json.`);
      const href = URL.createObjectURL(new Blob(format === 'csv' ? csv(records, columns, query) : jsonLines(topic, records)));
      element('a', { href, download: `${topic}.${format}` }).click();
      setTimeout(() => URL.revokeObjectURL(href), 60000);
      return `Exported ${count(records.length, 'record')}.`;
    },
  });
}
