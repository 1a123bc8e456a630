// Writes the records of a file. The broker reads it, and checks all of it before it gets the first piece to write.
import { getOnce, post } from './api.js';
import { consentTo } from './consent.js';
import { dialog } from './dialogs.js';
import { element, input, problem, select } from './elements.js';
import { ownSubjects, schemaFields, usedFiles } from './produce.js';
import { checkDelivery, withProgress } from './resend.js';
import { schemaFiles } from './schema-files.js';
import { count } from './values.js';

const MAX_FILE_BYTES = 50e6;
const PIECE_BYTES = 100000;
const LARGE_PIECE_BYTES = 600000;
// The start of a file from which the broker suggests a format. It has the first record, if that can be written at all.
const START_BYTES = 3e6;
const FORMATS = [['records', 'Exported records'], ['decoded', 'Records to encode'], ['lines', 'One value per line'], ['documents', 'JSON values'],
  ['array', 'JSON array'], ['avro', 'Avro container file'], ['whole', 'Whole file as one value']];
const RECORD_FORMATS = ['records', 'decoded'];

// In the alphabet that a form need not escape.
/** @type {(blob: Blob) => Promise<string>} */
async function base64(blob) {
  const text = Array.from(new Uint8Array(await blob.arrayBuffer()), byte => String.fromCharCode(byte)).join('');
  return btoa(text).replaceAll('+', '-').replaceAll('/', '_');
}

/** @type {(file: File, fields: Query, signal: AbortSignal, took: (step: Partial<Step & Uploaded>, bytes: number) => void) => Promise<void>} */
async function sendPieces(file, fields, signal, took) {
  /** @type {string} */
  let state;
  let start = 0;
  do {
    // The start of a large record comes back in the state, and is sent again with each piece.
    const end = start + (state?.length > PIECE_BYTES ? LARGE_PIECE_BYTES : PIECE_BYTES);
    const step = await post('upload', { ...fields, state, data: await base64(file.slice(start, end)), more: end < file.size });
    took(step, end);
    state = step.state;
    start = end;
  } while (state && !signal.aborted);
}

/** @type {(name: string) => Promise<void>} */
export async function upload(name) {
  const { failure, ...subjects } = await ownSubjects(name);
  const format = select('format', 'File format', FORMATS, { value: 'lines' });
  /** @type {(file: File) => Promise<void>} */
  async function suggestFormat(file) {
    const suggested = (await post('upload', { name, file: file.name, data: await base64(file.slice(0, START_BYTES)) })).format;
    if (file !== picked()) return;
    format.querySelector('select').value = suggested === 'decoded' && !subjects['own-value'] && !schemaFiles(name).schema ? 'records' : suggested;
    format.dispatchEvent(new Event('input', { bubbles: true }));
  }
  // The preview waits for it, and shows its error.
  /** @type {Promise<Error | void>} */
  let suggestion;
  const picker = input('file', 'File', { type: 'file', required: true, wide: true, onchange: () => {
    suggestion = picked() && suggestFormat(picked()).catch(error => error);
  } });
  /** @type {() => File} */
  const picked = () => picker.querySelector('input').files[0];
  // Exported records are encoded already.
  /** @type {(values: Values, part: string) => boolean} */
  const isEncoded = (values, part) => values.format === 'decoded' || part === 'value' && !['records', 'whole'].includes(values.format);
  /** @type {(values: Values) => boolean} */
  const hasSchema = values => isEncoded(values, 'value') && Boolean(values.subject || subjects['own-value'] && values.raw !== 'true' || schemaFiles(name).schema);
  /** @type {(values: Values) => Query} */
  const fieldsOf = values => ({ ...values, ...usedFiles(name, values, isEncoded), file: null, name });
  dialog(`Upload records to ${name}`, {
    fields: [
      picker, format, select('repartition', 'Partition', [['false', 'Automatic'], ['true', 'By key']], { when: values => RECORD_FORMATS.includes(values.format) }),
      select('restamp', 'Timestamp', [['false', 'As in the file'], ['true', 'Current time']], { when: values => RECORD_FORMATS.includes(values.format) }),
      schemaFields(name, subjects, isEncoded),
      select('avro-json', 'Avro decimals', [['false', 'Numbers'], ['true', 'Bytes (--avro-json)']], { when: values => hasSchema(values) && values.format !== 'avro' }),
      failure && problem(failure),
    ],
    preview: async (values, shown, { signal, progress }) => {
      const file = picked();
      if (!file) return null;
      if (file.size > MAX_FILE_BYTES) throw new Error('The file has more than 50 MB. Use ottla produce.');
      const error = await suggestion;
      if (error) throw error;
      shown.id = (await getOnce('topic', { name })).id;
      /** @type {Set<string>} */
      const doubts = new Set();
      /** @type {Set<string>} */
      const choices = new Set();
      let total = 0;
      let first = '';
      let outage = '';
      await sendPieces(file, { ...fieldsOf(values), check: true }, signal, (step, bytes) => {
        progress('Checking the records.', bytes, file.size);
        step.doubts.forEach(one => doubts.add(one));
        step.choices.forEach(one => choices.add(one));
        shown.survey = step.survey;
        first ||= step.first;
        total = step.read;
        outage = step.outage;
      });
      signal.throwIfAborted();
      if (!total) throw new Error('The file has no records.');
      shown.total = String(total);
      shown.anyway = String(doubts.size > 0);
      return [
        outage && problem(outage),
        consentTo(doubts),
        values.format === 'avro' && !hasSchema(values) && element('p', {}, 'Without a schema, the records are written as JSON.'),
        doubts.size > 0 && subjects['own-value'] && values.format === 'records' && element('p', {}, 'If the values are JSON, choose “Records to encode”, and enter the subject.'),
        element('p', {}, element('b', {}, count(total, 'record')),
          ` will be written${values.restamp === 'false' ? '' : ', with the current time'}. `, [...choices, 'The first:'].join(' ')),
        element('pre', { class: 'card code' }, first),
      ];
    },
    writesRecords: true,
    confirm: 'Upload',
    send: (values, { total, ...checked }, task) => withProgress(name, Number(total), task, wrote => sendPieces(picked(), { ...fieldsOf(values), ...checked }, task.signal, step => {
      wrote(step.count, step.read < Number(total) ? `record ${step.read + 1}` : '');
      checkDelivery(step, 'record');
      if (step.stopped) throw new Error(`Failed: ${step.stopped}.`);
    })),
  });
}
