// The .proto and .avsc files that were chosen for topics. They are sent with each request, and a reload forgets them.
import { getOnce } from './api.js';
import { dialog } from './dialogs.js';
import { element, input, select, small, update } from './elements.js';
import { coloured, indented } from './fields.js';
import { sum } from './values.js';

const MAX_BYTES = 500000;

/** @type {Map<string, Values>} */
const chosen = new Map();

// The fields `schema` and `key-schema` of requests.
/** @type {(topic: string) => Values} */
export const schemaFiles = topic => chosen.get(topic) ?? {};

/** @type {(schema: string) => string} */
export const fileName = schema => /** @type {SchemaFiles} */ (JSON.parse(schema)).files[0].name;

// UTF-8, or UTF-16 with a byte-order mark, which Windows PowerShell writes.
/** @type {(file: File) => Promise<string>} */
export async function readText(file) {
  const bytes = new Uint8Array(await file.arrayBuffer());
  const mark = bytes[0] << 8 | bytes[1];
  try {
    return new TextDecoder(mark === 0xfffe ? 'utf-16le' : mark === 0xfeff ? 'utf-16be' : 'utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw new Error(`${file.name} is not text in UTF-8 or UTF-16.`);
  }
}

// The position of the first file that no other imports.
/** @type {(files: File[]) => Promise<number>} */
async function outermost(files) {
  // The preview tells what is wrong with a file.
  const texts = await Promise.all(files.map(file => file.size > MAX_BYTES ? '' : readText(file).catch(() => '')));
  const imported = [...texts.join('\n').matchAll(/\bimport\s+(?:\w+\s+)?["']([^"']+)/g)].map(([, path]) => path.split('/').at(-1));
  return Math.max(0, files.findIndex(file => !imported.includes(file.name)));
}

/** @type {(topic: string) => void} */
export function chooseSchemaFile(topic) {
  const picker = input('files', 'A .proto or .avsc file, and those that it uses', { type: 'file', multiple: true, accept: '.proto,.avsc,.json', wide: true,
    oninput: async () => {
      const choice = main.querySelector('select');
      update(choice, picked().map((file, value) => element('option', { value }, file.name)));
      choice.selectedIndex = await outermost(picked());
      choice.dispatchEvent(new Event('input', { bubbles: true }));
    } });
  /** @type {() => File[]} */
  const picked = () => [...picker.querySelector('input').files];
  const main = select('main', 'File with the type of the records', [], { when: () => picked().length > 1 });
  dialog(`Schema file for ${topic}`, {
    fields: [
      picker, select('part', 'For', [['schema', 'Values'], ['key-schema', 'Keys']]), main,
      input('message', 'Protobuf message', { placeholder: 'the outermost', when: () => picked().some(file => /\.proto$/i.test(file.name)) }),
      small('Records are read and written with it until you reload the page.'),
    ],
    preview: async ({ part, main: first = '0', message }, shown) => {
      const old = schemaFiles(topic)[part];
      if (!picked().length) return old && `Without a new file, this ends the use of ${fileName(old)}.`;
      if (sum(picked(), file => file.size) > MAX_BYTES) throw new Error('The files have more than 500 kB.');
      const files = await Promise.all(picked().map(async file => ({ name: file.name, text: await readText(file) })));
      files.unshift(...files.splice(Number(first), 1));
      shown.schema = JSON.stringify({ files, message: message || undefined });
      const { sample } = await getOnce('sample', shown);
      return [small('Its records look like this:'), element('pre', { class: 'card code' }, coloured(indented(sample)))];
    },
    confirm: 'Apply',
    send: ({ part }, { schema }) => {
      chosen.set(topic, { ...schemaFiles(topic), [part]: schema });
    },
  });
}
