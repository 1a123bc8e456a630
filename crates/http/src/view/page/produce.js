// The dialogs that write records: new ones, one again, and the tombstone of one.
import { explain, getOnce, ifMissing, post, session, topicNames } from './api.js';
import { recordWriter } from './consent.js';
import { dialog } from './dialogs.js';
import { area, button, element, input, problem, select, small, suggestions, valuesOf, visible } from './elements.js';
import { bytesOf, exactText, indented, isCut, line, textOf } from './fields.js';
import { reloadRecords } from './records.js';
import { originsOf } from './resend.js';
import { fileName, schemaFiles } from './schema-files.js';
import { count } from './values.js';

const MAX_BYTES = 1e6; // of the records in a form
const FILE_FIELDS = [['key', 'key-schema'], ['value', 'schema']];
const HEADERS = 'name=value, one per line';
// In place of a message. With several to choose from, the broker then asks, and does not take the first.
const OUTERMOST = '*';

// A key or value as `ottla produce --json` reads it.
/** @type {(field: Field) => string | { base64: string }} */
const jsonField = field => field && (exactText(field) ?? { base64: field.base64 });

/** @type {(headers: [Field, Field][]) => object[]} */
const jsonHeaders = headers => headers.map(([key, value]) => ({ key: jsonField(key), value: jsonField(value) }));

// What was last written to each topic, as the start of the next record.
const drafts = new Map();

// Without a subject, the broker uses the topic's own, which `values` name as `own-key` and `own-value`.
/** @type {(values: Record<string, string | number>, isUsed: (values: Values, part: string) => unknown) => Content} */
function subjectFields(values, isUsed) {
  /** @type {(name: string, label: string, placeholder: string | number, when: (all: Values) => unknown) => HTMLElement} */
  const field = (name, label, placeholder, when) => input(name, label, { value: values[name], placeholder, when });
  /** @type {(all: Values, part: string) => unknown} */
  const hasSubject = (all, part) => isUsed(all, part) && (all[part === 'key' ? 'key-subject' : 'subject'] || values[`own-${part}`] && all.raw !== 'true');
  return [
    field('key-subject', 'Key subject', values['own-key'] || 'automatic', all => isUsed(all, 'key')),
    field('key-message', 'Key message type', 'automatic', all => hasSubject(all, 'key')),
    field('subject', 'Value subject', values['own-value'] || 'automatic', all => isUsed(all, 'value')),
    field('version', 'Version', 'latest', all => isUsed(all, 'value') && all.subject),
    field('message', 'Message type', 'automatic', all => hasSubject(all, 'value')),
    (values['own-key'] || values['own-value']) && select('raw', 'Encoding', [['false', 'Automatic'], ['true', 'Plain text']], { value: values.raw }),
  ];
}

// The fields of a request that come after those of the form: the schema files, and the messages of subjects.
/** @type {(topic: string, values: Values, isUsed: (values: Values, part: string) => unknown) => Values} */
export const usedFiles = (topic, values, isUsed) => ({
  ...Object.fromEntries(FILE_FIELDS.filter(([part]) => isUsed(values, part)).map(([, name]) => [name, schemaFiles(topic)[name]])),
  message: values.message || values.subject && OUTERMOST,
  'key-message': values['key-message'] || values['key-subject'] && OUTERMOST,
});

// A schema file takes the place of a subject.
/** @type {(topic: string, values: Record<string, string | number>, isUsed: (values: Values, part: string) => unknown) => Content} */
export function schemaFields(topic, values, isUsed) {
  const withFile = FILE_FIELDS.filter(([, name]) => schemaFiles(topic)[name]);
  return [
    withFile.map(([part, name]) => input(null, `Schema file for the ${part}`, { value: fileName(schemaFiles(topic)[name]), readonly: true, when: all => isUsed(all, part) })),
    withFile.some(([part]) => values[`own-${part}`] || values[part === 'key' ? 'key-subject' : 'subject'])
      && problem('The registry has a schema for this topic, but a schema file writes no schema id, so consumers may fail.'),
    values.mixed && !withFile.length && problem(`The topic has several messages: ${values.mixed}. Check which one you write.`),
    session.overview.schemas && subjectFields(values, (all, part) => isUsed(all, part) && !withFile.some(([other]) => other === part)),
  ];
}

/** @type {(topic: string, ownSubject: string) => HTMLElement} */
function sampleButton(topic, ownSubject) {
  // Inside a label, a button gets no name from its own text.
  const label = 'Insert a sample';
  const insert = button(label, async () => {
    const form = insert.closest('form');
    const { subject: named, version, message } = valuesOf(form);
    const subject = schemaFiles(topic).schema ? undefined : named || ownSubject;
    try {
      const { sample } = await getOnce('sample', { subject, version, message: subject && (message || OUTERMOST), schema: schemaFiles(topic).schema });
      const field = form.querySelector('textarea');
      field.focus();
      field.select();
      // Unlike a new value, this can be undone.
      document.execCommand('insertText', false, valuesOf(form).mode === 'lines' ? sample : indented(sample));
    } catch (error) {
      form.querySelector('[role=alert]').replaceChildren(problem(explain(error)));
    }
  }, { 'aria-label': label });
  /** @type {(values: Values) => unknown} */
  const when = ({ mode, subject }) => mode !== 'tombstone' && (subject || ownSubject || schemaFiles(topic).schema);
  return Object.assign(element('label', { class: 'sample' }, insert), { isShown: when });
}

// The Protobuf messages of a topic's newest records. A user who may only write learns none.
/** @type {(topic: string) => Promise<Values>} */
async function newestMessages(topic) {
  const page = await getOnce('records', { topic, from: 'newest' }).catch(error => {
    if (error.status !== 403) throw error;
    return { records: /** @type {TopicRecord[]} */ ([]) };
  });
  const [keys, values] = /** @type {const} */ (['key', 'value']).map(part =>
    [...new Set(page.records.map(one => one[part]?.schema).filter(one => one?.json && one.message).map(one => one.message))]);
  return { 'key-message': keys[0], message: values[0], mixed: [keys, values].filter(all => all.length > 1).flat().join(', ') };
}

// The topic's own subjects, and the messages that its records have.
/** @type {(name: string) => Promise<Values>} */
export async function ownSubjects(name) {
  /** @type {string} */
  let failure;
  /** @type {(error: Error) => undefined} */
  const note = error => {
    failure = error.message;
  };
  /** @type {(part: string) => Promise<string>} */
  const format = part => session.overview.schemas && getOnce('subject', { name: `${name}-${part}` }).then(found => found.shown.schemaType, ifMissing).catch(note);
  const [key, value] = await Promise.all([format('key'), format('value')]);
  const messages = [key, value].includes('PROTOBUF') && await newestMessages(name).catch(note);
  return { 'own-key': key && `${name}-key`, 'own-value': value && `${name}-value`, ...messages, failure };
}

/** @type {(name: string, partitions: Partition[]) => Promise<void>} */
export async function produce(name, partitions) {
  // The topic may have got its schema since the last record.
  const { failure, ...own } = await ownSubjects(name);
  const draft = { ...own, ...drafts.get(name) };
  /** @type {(values: Values) => boolean} */
  const hasValue = ({ mode }) => mode !== 'tombstone';
  /** @type {(values: Values, part: string) => unknown} */
  const isUsed = (values, part) => part === 'key' ? values.key : hasValue(values);
  const writer = recordWriter();
  dialog(`Produce to ${name}`, {
    fields: [
      input('key', 'Key', { placeholder: 'null', value: draft.key, wide: true }),
      area('value', 'Value', { rows: 7, required: true, autofocus: true, value: draft.value, when: hasValue }),
      area('headers', 'Headers', { rows: 2, placeholder: HEADERS, value: draft.headers }),
      select('mode', 'Mode', [['one', 'One record'], ['lines', 'One record per line'], ['tombstone', 'Tombstone']], { value: draft.mode }),
      select('partition', 'Partition', [['', 'By key'], ...partitions.map(one => one.index)], { value: draft.partition }),
      schemaFields(name, draft, isUsed), sampleButton(name, own['own-value']),
      failure && problem(failure), writer.field,
    ],
    confirm: 'Produce',
    send: async ({ mode, ...values }) => {
      const { count: written, choices } = await writer.write({ name, ...values, ...usedFiles(name, { mode, ...values }, isUsed), lines: mode === 'lines' });
      // A subject whose field was hidden still counts for the next record. So does the mode of the value that a tombstone has hidden.
      drafts.set(name, { ...drafts.get(name), ...values, ...(mode !== 'tombstone' && { mode }) });
      reloadRecords();
      return [`Wrote ${count(mode === 'lines' ? written : 1, 'record')}.`, ...choices].join(' ');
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
  if (isCut(record) || record.value?.size > MAX_BYTES) throw new Error('This record is too large to be edited here. “Resend all” can send it, if the topic takes it uncompressed.');
  const topics = await topicNames();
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
  /** @type {(values: Values) => object[]} */
  const headersOf = values => isEdited(values, 'headers') ? [...headerLines(values.headers), ...jsonHeaders(others)] : jsonHeaders(record.headers);
  /** @type {(part: 'key' | 'value', label: string, rows: number) => HTMLElement} */
  const field = (part, label, rows) => area(part, label, {
    rows, value: old[part],
    placeholder: !record[part] ? 'null' : !old[part] && `${record[part].decoded?.[0] ?? count(record[part].size, 'byte')}, sent unchanged. What you type replaces that as text.`,
  });
  const [subject, version] = record.value?.schema?.version ?? [];
  const writer = recordWriter();
  dialog('Resend this record', {
    fields: [
      input('name', 'Target topic', { value: originsOf(record)[0]?.topic ?? topic, required: true, list: 'topics' }), suggestions('topics', topics),
      input('partition', 'Partition', { type: 'number', min: 0, placeholder: 'automatic' }),
      field('key', 'Key', 1), field('value', 'Value', 9), area('headers', 'Headers', { rows: 2, value: old.headers, placeholder: HEADERS }),
      others.length > 0 && small(`Also sent: ${count(others.length, 'header')} that cannot be edited as text.`),
      schemaFields(topic, { 'key-subject': record.key?.schema?.version?.[0], 'key-message': record.key?.schema?.message, subject, version, message: record.value?.schema?.message }, isEdited),
      writer.field,
    ],
    preview: async values => {
      if (values.partition || !values.name || isEdited(values, 'key')) return null;
      const placed = { key: record.key && { base64: record.key.base64 }, value: /** @type {null} */ (null), headers: headersOf(values), partition: record.partition };
      const { partition, outage } = await post('produce', { name: values.name, from: topic, record: JSON.stringify(placed), check: true });
      const returns = originsOf(record).some(one => one.topic === values.name && one.partition === partition);
      return [small(`It ${partition === record.partition ? 'stays in' : returns ? 'returns to' : 'goes to'} partition ${partition}.`), outage && problem(outage)];
    },
    writesRecords: true,
    confirm: 'Send',
    send: async values => {
      const { key, value, ...rest } = values;
      delete rest.headers;
      /** @type {(name: 'key' | 'value', text: string, subject: string) => unknown} */
      const part = (name, text, given) => {
        if (!isEdited(values, name)) return record[name] && { base64: record[name].base64 };
        const { schema } = record[name] ?? {};
        if (text && schema?.file === 'framed') throw new Error(`The ${name} begins with the id of its schema, which a schema file cannot write.`);
        if (schema?.file) return text || null;
        if (text && schema?.json && !schema.version && !given) throw new Error(`The ${name} has a schema. Enter its subject.`);
        return text || null;
      };
      if (isEdited(values, 'value') && !value) throw new Error('Enter a value. “Produce” can write a tombstone.');
      const fields = { key: part('key', key, rest['key-subject']), value: part('value', value, rest.subject), headers: headersOf(values), partition: isEdited(values, 'key') ? null : record.partition };
      const { choices } = await writer.write({ ...rest, ...usedFiles(topic, values, isEdited), from: topic, record: JSON.stringify(fields) });
      if (rest.name === topic) reloadRecords();
      return [`Wrote 1 record to ${rest.name}.`, ...choices].join(' ');
    },
  });
}

// The tombstone has the stored bytes of the key, whatever their format.
/** @type {(topic: string, record: TopicRecord) => void} */
export function deleteKey(topic, { key, headers, partition }) {
  if (bytesOf(key).length < key.size) throw new Error('This key is too large for this page.');
  // Consumers cannot decode the key without the id of its schema.
  const ids = jsonHeaders(headers.filter(([name]) => textOf(name) === '__key_schema_id'));
  const record = JSON.stringify({ key: { base64: key.base64 }, value: null, headers: ids, partition });
  const fields = { name: topic, from: topic, record, delete: true };
  const writer = recordWriter();
  dialog('Delete this key', {
    fields: [writer.field],
    preview: async () => {
      const [{ settings }, { outage }] = await Promise.all([getOnce('topic', { name: topic }), post('produce', { ...fields, check: true })]);
      const cleanup = settings.find(one => one.name === 'cleanup.policy')?.value;
      return [
        element('p', {}, 'A tombstone for the key ', element('code', {}, line(key, '')), ` will be written to ${topic}.`),
        cleanup && (cleanup.includes('compact') ? element('p', {}, 'Other partitions in which the key still has a value get one too. Compaction will later remove the records with this key.')
          : problem('The topic is not compacted, so the records with this key stay. Consumers only get the tombstone.')),
        outage && problem(outage),
      ];
    },
    writesRecords: true,
    confirm: 'Write tombstone',
    isDestructive: true,
    send: async () => {
      const { choices } = await writer.write(fields);
      reloadRecords();
      return ['Wrote the tombstone.', ...choices].join(' ');
    },
  });
}
