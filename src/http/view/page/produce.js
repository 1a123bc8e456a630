// The dialogs that write records: new ones, and one again.
import { getOnce, ifMissing, post, session } from './api.js';
import { dialog } from './dialogs.js';
import { area, input, problem, select, small, suggestions, visible } from './elements.js';
import { jsonField, jsonHeaders } from './export.js';
import { exactText, indented, isCut } from './fields.js';
import { reloadRecords } from './records.js';
import { count } from './values.js';

const MAX_BYTES = 256 << 10; // of a form
const HEADERS = 'name=value, one on each line';

// What was last written to each topic, as the start of the next record.
const drafts = new Map();

/** @type {(values: Record<string, string | number>, isUsed: (values: Values, part: string) => unknown) => Content} */
const subjectFields = (values, isUsed) => [
  input('key-subject', 'Subject of the key', { value: values['key-subject'], placeholder: 'none: plain text', when: all => isUsed(all, 'key') }),
  ...[['subject', 'Subject of the value', 'none: plain text'], ['version', 'Version', 'latest'], ['message', 'Protobuf message', 'the first']].map(([name, label, placeholder]) =>
    input(name, label, { value: values[name], placeholder, when: all => isUsed(all, 'value') && (name === 'subject' || all.subject) })),
];

// The topic's own subjects are filled in, since plain text would break its consumers.
/** @type {(name: string, partitions: Partition[]) => Promise<void>} */
export async function produce(name, partitions) {
  /** @type {string} */
  let failure;
  /** @type {(part: string) => Promise<string>} */
  const subject = part => session.overview.schemas && getOnce('subject', { name: `${name}-${part}` }).then(() => `${name}-${part}`, ifMissing)
    .catch(error => {
      failure = error.message;
      return '';
    });
  const draft = drafts.get(name) ?? { 'key-subject': await subject('key'), subject: await subject('value') };
  /** @type {(values: Values) => boolean} */
  const hasValue = ({ mode }) => mode !== 'tombstone';
  dialog(`Produce to ${name}`, {
    fields: [
      input('key', 'Key', { placeholder: 'null', value: draft.key, wide: true }),
      area('value', 'Value', { rows: 7, required: true, autofocus: true, value: draft.value, when: hasValue }),
      area('headers', 'Headers', { rows: 2, placeholder: HEADERS, value: draft.headers }),
      select('mode', 'Write', [['one', 'One record'], ['lines', 'A record for each line'], ['tombstone', 'A tombstone']]),
      select('partition', 'Partition', [['', 'By key'], ...partitions.map(one => one.index)], { value: draft.partition }),
      session.overview.schemas && subjectFields(draft, (all, part) => part === 'key' ? all.key : hasValue(all)),
      failure && problem(failure),
    ],
    confirm: 'Produce',
    send: async ({ mode, ...values }) => {
      await post('produce', { name, ...values, lines: mode === 'lines' });
      // A subject whose field was hidden still counts for the next record.
      drafts.set(name, { ...draft, ...values });
      reloadRecords();
      return `Wrote ${count(mode === 'lines' ? values.value.split('\n').filter(one => one.trim()).length : 1, 'record')}.`;
    },
  });
}

// The text in which a field is edited; nothing if a form would change it.
/** @type {(field: Field, allowsLines?: boolean) => string | undefined} */
function editable(field, allowsLines) {
  const text = field?.schema?.json ? indented(exactText(field.schema.json)) : field && exactText(field);
  return text && text === visible(text) && (allowsLines || !text.includes('\n')) ? text : undefined;
}

/** @type {(text: string) => object[]} */
function headerLines(text) {
  return text.split('\n').filter(one => one.trim()).map(one => {
    if (!one.includes('=')) throw new Error(`Write headers as ${HEADERS}.`);
    return { key: one.slice(0, one.indexOf('=')), value: one.slice(one.indexOf('=') + 1) };
  });
}

// What is not edited is sent as the same bytes.
/** @type {(topic: string, record: TopicRecord) => Promise<void>} */
export async function sendAgain(topic, record) {
  if (isCut(record) || record.value?.size > MAX_BYTES) throw new Error('This record is too large to be sent from here. Use ottla consume --json.');
  const { topics } = await getOnce('topics');
  /** @type {(header: [Field, Field]) => unknown} */
  const isPlain = ([name, value]) => editable(name)?.includes('=') === false && editable(value);
  const others = record.headers.filter(one => !isPlain(one));
  /** @type {Values} */
  const old = {
    key: editable(record.key, true) ?? '', value: editable(record.value, true) ?? '',
    headers: record.headers.filter(isPlain).map(one => one.map(field => editable(field)).join('=')).join('\n'),
  };
  /** @type {(values: Values, part: string) => boolean} */
  const isEdited = (values, part) => values[part] !== old[part];
  /** @type {(part: 'key' | 'value', label: string, rows: number) => HTMLElement} */
  const field = (part, label, rows) => area(part, label, {
    rows, value: old[part],
    placeholder: !record[part] ? 'null' : !old[part] && `${record[part].decoded?.[0] ?? count(record[part].size, 'byte')}, sent unchanged. What you type replaces that as text.`,
  });
  const [subject, version] = record.value?.schema?.version ?? [];
  dialog('Send this record again', {
    fields: [
      input('name', 'To topic', { value: topic, required: true, list: 'topics' }), suggestions('topics', topics.map(one => one.name)),
      input('partition', 'Partition', { type: 'number', min: 0, placeholder: 'by key' }),
      field('key', 'Key', 1), field('value', 'Value', 9), area('headers', 'Headers', { rows: 2, value: old.headers, placeholder: HEADERS }),
      others.length > 0 && small(`Also sent: ${count(others.length, 'header')} that cannot be edited as text.`),
      session.overview.schemas && subjectFields({ 'key-subject': record.key?.schema?.version?.[0], subject, version, message: record.value?.schema?.message }, isEdited),
    ],
    confirm: 'Send',
    send: async values => {
      const { key, value, headers, ...rest } = values;
      /** @type {(name: 'key' | 'value', text: string, subject: string) => unknown} */
      const part = (name, text, given) => {
        if (!isEdited(values, name)) return jsonField(record[name]);
        const { schema } = record[name] ?? {};
        if (text && name === 'key' && schema?.message) throw new Error('A key in Protobuf cannot be edited here. Use ottla produce --key-message.');
        if (text && schema?.json && !schema.version && !given) throw new Error(`The ${name} has a schema. Enter its subject.`);
        return text || null;
      };
      const all = isEdited(values, 'headers') ? [...headerLines(headers), ...jsonHeaders(others)] : jsonHeaders(record.headers);
      if (isEdited(values, 'value') && !value) throw new Error('Enter a value. “Produce” can write a tombstone.');
      await post('produce', { ...rest, record: JSON.stringify({ key: part('key', key, rest['key-subject']), value: part('value', value, rest.subject), headers: all }) });
      if (rest.name === topic) reloadRecords();
      return `Wrote 1 record to ${rest.name}.`;
    },
  });
}
