// The schema files that were chosen for topics. They are sent with each request, and a reload forgets them.
import { getOnce } from './api.js';
import { dialog } from './dialogs.js';
import { element, input, select, small, suggestions, update } from './elements.js';
import { coloured, indented } from './fields.js';
import { sum } from './values.js';

const MAX_BYTES = 500000;
const KINDS = [/\.(proto|avsc)$/i, /\.(desc|dsc|pb|binpb|protoset|protobin|fds|descriptor)$/i, /\.json$/i, /\.avdl$/i];

/** @type {Map<string, Values>} */
const chosen = new Map();

// The fields `schema` and `key-schema` of requests.
/** @type {(topic: string) => Values} */
export const schemaFiles = topic => chosen.get(topic) ?? {};

/** @type {(schema: string) => string} */
export function fileName(schema) {
  const { files, message } = /** @type {SchemaFiles} */ (JSON.parse(schema));
  return message ?? [...new Set(files.map(file => file.name.split('/')[0]))].join(', ');
}

/** @type {(file: File) => Promise<SchemaFiles['files'][number]>} */
async function packed(file) {
  const bytes = new Uint8Array(await file.arrayBuffer());
  return { name: file.webkitRelativePath || file.name, base64: btoa(Array.from(bytes, byte => String.fromCharCode(byte)).join('')) };
}

// A project's folder has much else. Of the kinds of schema files, the first that it has counts.
/** @type {(files: File[]) => File[]} */
function schemasIn(files) {
  const own = files.filter(file => !/\/(\.|node_modules\/)/.test(file.webkitRelativePath));
  return KINDS.map(kind => own.filter(file => kind.test(file.name))).find(found => found.length) ?? [];
}

// The fields that choose files or a folder, and a type in them. The broker reads the files.
/** @type {() => { fields: Content[], isUsed: () => boolean, isJson: () => boolean, read: (values: Values) => Promise<string> }} */
export function schemaPicker() {
  const pickers = [['files', 'Schema files, or a descriptor set'], ['folder', 'Or a folder']].map(([name, label], at) =>
    input(name, label, { type: 'file', multiple: true, wide: true, oninput: () => {
      (at ? files : folder).value = '';
    } }));
  /** @type {HTMLInputElement[]} */
  const [files, folder] = pickers.map(one => one.querySelector('input'));
  folder.webkitdirectory = true;
  const types = suggestions('schema-types', []);
  const isUsed = () => files.files.length + folder.files.length > 0;
  const picked = () => [...files.files, ...schemasIn([...folder.files])];
  return {
    fields: [pickers, input('message', 'Message type', { placeholder: 'top-level type', list: types.id, when: isUsed }), types],
    isUsed,
    isJson: () => picked().every(file => /\.json$/i.test(file.name)),
    read: async ({ message, format }) => {
      if (sum(picked(), file => file.size) > MAX_BYTES) throw new Error('The files have more than 500 kB. Choose fewer, or a descriptor set of protoc --include_imports -o.');
      const upload = { files: await Promise.all(picked().map(packed)), folder: true, format };
      const found = await getOnce('schema-types', { schema: JSON.stringify(upload) });
      update(types, found.types.map(value => element('option', { value })));
      return JSON.stringify({ ...upload, message: message.trim() || undefined });
    },
  };
}

/** @type {(topic: string) => void} */
export function chooseSchemaFile(topic) {
  const picker = schemaPicker();
  dialog(`Schema file for ${topic}`, {
    fields: [
      picker.fields, select('part', 'Use for', [['schema', 'Values'], ['key-schema', 'Keys']]),
      small('Records are read and written with it until you reload the page.'),
    ],
    preview: async (values, shown) => {
      const old = schemaFiles(topic)[values.part];
      if (!picker.isUsed()) return old && `Without a new file, this ends the use of ${fileName(old)}.`;
      shown.schema = await picker.read(values);
      const { sample } = await getOnce('sample', shown);
      return [small('Its records look like this:'), element('pre', { class: 'card code' }, coloured(indented(sample)))];
    },
    confirm: 'Apply',
    send: ({ part }, { schema }) => {
      chosen.set(topic, { ...schemaFiles(topic), [part]: schema });
    },
  });
}
