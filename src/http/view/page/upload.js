// Writes the records of a file. The broker checks all of them before it gets the first to write.
import { post } from './api.js';
import { dialog } from './dialogs.js';
import { element, input, problem, select } from './elements.js';
import { TOKENS, parsed } from './fields.js';
import { MAX_BYTES, ownSubjects, schemaFields, usedFiles } from './produce.js';
import { checkDelivery, withProgress } from './resend.js';
import { readText, schemaFiles } from './schema-files.js';
import { count, sum } from './values.js';

// A record as `ottla produce --json` reads it, and the line of the file on which it begins.
/** @typedef {{ json: string, line: number }} Item */
/** @typedef {{ records: string, line: number, last: number, count: number }} Chunk */

const MAX_FILE_BYTES = 50e6;
const MAX_FILE_RECORDS = 1e6;
// Of one request. A character can take three bytes, and a schema adds its defaults.
const CHUNK_RECORDS = 1000;
const CHUNK_CHARACTERS = 100000;
const GUESSED_RECORDS = 100;
const SHOWN_CHARACTERS = 200;
const FORMATS = [['records', 'Exported records'], ['decoded', 'Records to encode'],
  ['lines', 'A value on each line'], ['documents', 'JSON values, or their array'], ['whole', 'One value, byte for byte']];
const RECORD_FORMATS = ['records', 'decoded'];
const RECORD_FIELDS = ['topic', 'partition', 'offset', 'timestamp', 'key', 'value', 'headers'];

// They are cut out of the text, since JavaScript would round long numbers.
/** @type {(text: string, most: number) => Item[]} */
function cutDocuments(text, most) {
  const outer = Array.isArray(parsed(text)) ? 1 : 0;
  /** @type {Item[]} */
  const items = [];
  let depth = 0;
  let line = 1;
  let wasWord = false;
  for (const [token] of text.matchAll(TOKENS)) {
    if (!token.trim()) {
      line += token.split('\n').length - 1;
      continue;
    }
    // Without its blank, the invalid `[1 2]` would become `[12]`.
    const isWord = !/^["{}[\],:]/.test(token);
    if (depth > outer) items.at(-1).json += isWord && wasWord ? ` ${token}` : token;
    else if (depth === outer && !(outer && ',]'.includes(token))) items.push({ json: token, line });
    wasWord = isWord;
    depth += Number('{['.includes(token)) - Number('}]'.includes(token));
    if (items.length > most) break;
  }
  return items;
}

/** @type {(text: string) => Item[]} */
function documents(text) {
  const items = cutDocuments(text, MAX_FILE_RECORDS);
  const invalid = items.find(item => parsed(item.json) === undefined);
  if (invalid) throw new Error(`What begins in line ${invalid.line} is not JSON.`);
  return items;
}

/** @type {(file: File, hasSchema: boolean) => Promise<string>} */
async function guessFormat(file, hasSchema) {
  const text = await readText(file).catch(() => '\0');
  if (text.includes('\0')) return 'whole';
  const line = text.trimStart().split('\n', 1)[0];
  const first = cutDocuments(text, GUESSED_RECORDS).map(item => Object(item.json.startsWith('{') && parsed(item.json)));
  const names = Object.keys(first[0] ?? {});
  // A value can have a field "value" too, as that of a sensor.
  if (names.includes('value') && ['key', 'headers', 'partition'].some(name => names.includes(name)) && names.every(name => RECORD_FIELDS.includes(name))) {
    // An export has only text and base64.
    const hasJson = first.some(({ value }) => value != null && typeof value !== 'string' && value.base64 === undefined);
    return hasSchema && hasJson ? 'decoded' : 'records';
  }
  return /\.json$/i.test(file.name) || /^[{[\s]+$/.test(line) ? 'documents' : 'lines';
}

/** @type {(file: File, format: string) => Promise<Item[]>} */
async function itemsOf(file, format) {
  if (format === 'whole') {
    if (file.size > MAX_BYTES) throw new Error('A value can have 1 MB here. Use ottla produce --file.');
    const base64 = btoa(Array.from(new Uint8Array(await file.arrayBuffer()), byte => String.fromCharCode(byte)).join(''));
    return [{ json: JSON.stringify({ value: { base64 } }), line: 1 }];
  }
  const text = await readText(file);
  const items = format === 'lines' ? text.split(/\r?\n/, MAX_FILE_RECORDS + 1).map((json, at) => ({ json, line: at + 1 })) : documents(text);
  if (items.length > MAX_FILE_RECORDS) throw new Error('The file has too many records. Use ottla produce.');
  return RECORD_FORMATS.includes(format) ? items : items.filter(item => item.json.trim()).map(({ json: value, line }) => ({ json: JSON.stringify({ value }), line }));
}

// Empty lines keep each record on its line, for the broker's errors.
/** @type {(items: Item[]) => Chunk[]} */
function chunksOf(items) {
  /** @type {Chunk[]} */
  const chunks = [];
  for (const { json, line } of items) {
    const chunk = chunks.at(-1);
    const gap = chunk && Math.max(1, line - chunk.last);
    if (chunk && chunk.count < CHUNK_RECORDS && chunk.records.length + gap + json.length <= CHUNK_CHARACTERS) {
      chunk.records += '\n'.repeat(gap) + json;
      chunk.last += gap;
      chunk.count += 1;
    } else {
      chunks.push({ records: json, line, last: line, count: 1 });
    }
  }
  return chunks;
}

/** @type {(name: string) => Promise<void>} */
export async function upload(name) {
  const { failure, ...subjects } = await ownSubjects(name);
  const format = select('format', 'It has', FORMATS, { value: 'lines' });
  const picker = input('file', 'File', { type: 'file', required: true, wide: true, onchange: async ({ target: { files: [file] } }) => {
    if (!file || file.size > MAX_FILE_BYTES) return;
    format.querySelector('select').value = await guessFormat(file, Boolean(subjects.subject || schemaFiles(name).schema));
    format.dispatchEvent(new Event('input', { bubbles: true }));
  } });
  // Exported records are encoded already.
  /** @type {(values: Values, part: string) => boolean} */
  const isEncoded = (values, part) => values.format === 'decoded' || part === 'value' && ['lines', 'documents'].includes(values.format);
  /** @type {(values: Values, chunk: Chunk, check: boolean) => Promise<Partial<Step>>} */
  const sendChunk = (values, { records, line }, check) =>
    post('produce', { ...values, ...usedFiles(name, values, isEncoded), file: null, format: null, name, records, 'first-line': line, check });
  /** @type {Chunk[]} */
  let checked;
  dialog(`Upload records to ${name}`, {
    fields: [
      picker, format, select('repartition', 'Partition', [['false', 'As in the file'], ['true', 'By key']], { when: values => RECORD_FORMATS.includes(values.format) }),
      schemaFields(name, subjects, isEncoded), failure && problem(failure),
    ],
    preview: async (values, _, { signal, progress }) => {
      const [file] = picker.querySelector('input').files;
      if (!file) return null;
      if (file.size > MAX_FILE_BYTES) throw new Error('The file has more than 50 MB. Use ottla produce.');
      const items = await itemsOf(file, values.format);
      if (!items.length) throw new Error('The file has no records.');
      const chunks = chunksOf(items);
      for (const [at, chunk] of chunks.entries()) {
        progress('Checking the records.', at, chunks.length);
        await sendChunk(values, chunk, true);
        signal.throwIfAborted();
      }
      checked = chunks;
      const [{ json }] = items;
      return [
        element('p', {}, element('b', {}, count(items.length, 'record')), ' will be written, with the current time. The first:'),
        element('pre', { class: 'card code' }, json.slice(0, SHOWN_CHARACTERS), json.length > SHOWN_CHARACTERS && '…'),
      ];
    },
    confirm: 'Upload',
    send: (values, _, task) => withProgress(name, sum(checked, chunk => chunk.count), task, async wrote => {
      let next = 1;
      for (const chunk of checked) {
        if (task.signal.aborted) return;
        const step = await sendChunk(values, chunk, false);
        // Several records can be on one line of the file, so they are told by their numbers.
        const lines = chunk.records.split('\n').flatMap((json, at) => json ? [chunk.line + at] : []);
        const failed = step.failed.map(line => next + lines.indexOf(line));
        next += chunk.count;
        wrote(step.count, `record ${next}`);
        checkDelivery({ ...step, failed }, 'record');
      }
    }),
  });
}
