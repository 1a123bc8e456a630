// Keys and values as text, as coloured JSON, and in hex.
import { element } from './elements.js';
import { foldable } from './folding.js';
import { number } from './values.js';

const DUMP = 65536; // bytes that are shown in hex
export const COLOURED = 100000; // characters of JSON that get colours
export const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"?|[{}[\],:]|\s+|[^\s"{}[\],:]+/g;

/** @type {(field: Field) => Uint8Array} */
export const bytesOf = field => Uint8Array.from(atob(field.base64), character => character.charCodeAt(0));

/** @type {(field: Field) => string} */
export const textOf = field => field && new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytesOf(field));

// Nothing if the bytes are not UTF-8.
/** @type {(field: Field) => string | undefined} */
export function exactText(field) {
  try {
    return new TextDecoder('utf-8', { ignoreBOM: true, fatal: true }).decode(bytesOf(field));
  } catch {
    return undefined;
  }
}

// Text and hex show the bytes as they are stored.
/** @type {(field: Field, as?: string) => Field} */
export const shown = (field, as) => as !== 'text' && as !== 'hex' && (field?.schema?.json ?? field?.decoded?.[1]) || field;

// True if the broker has sent only the first part of something.
/** @type {(record: TopicRecord) => boolean} */
export const isCut = ({ key, value, headers, header_count: all, columns }) => headers.length < all
  || [key, value, shown(key), shown(value), ...headers.flat(), ...columns].some(field => field && atob(field.base64).length < field.size);

// Many serializers write each letter outside of ASCII as an escape. What would not be seen stays one.
/** @type {(json: string) => string} */
const readable = json => json.replace(/\\\\|\\ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|\\u[\da-f]{4}/gi, escape => {
  const character = escape[1] === 'u' && !escape.includes('U') && JSON.parse(`"${escape}"`);
  return character && !/[\p{C}\p{Z}"\\]/u.test(character) ? character : escape;
});

// The text may end anywhere.
/** @type {(json: string) => Content} */
export function coloured(json) {
  const tokens = json.length <= COLOURED && json.match(TOKENS);
  return !tokens ? json : tokens.map((token, at) => {
    const kind = token[0] === '"' ? (tokens[at + 1] === ':' ? 'name' : 'string') : /^[-\w]/.test(token) && 'literal';
    return kind ? element('span', { class: `json-${kind}` }, token) : token;
  });
}

// A key or value in one line.
/** @type {(field: Field, as: string) => Content} */
export function line(field, as) {
  const bytes = bytesOf(shown(field, as)).subarray(0, 300);
  if (as === 'hex') return hex(bytes.subarray(0, 64));
  const plain = new TextDecoder().decode(bytes).replace(/\s+/g, ' ');
  return as !== 'text' && /^ ?["[{]/.test(plain) ? coloured(readable(plain)) : plain;
}

/** @type {(field: Field, as: string) => Content} */
export function whole(field, as) {
  const part = shown(field, as);
  const bytes = bytesOf(part).subarray(0, as === 'hex' ? DUMP : undefined);
  const rest = bytes.length < part.size && `\n… the first ${number(bytes.length)} of ${number(part.size)} bytes`;
  if (as === 'hex') return [dump(bytes), rest];
  const json = as !== 'text' && indented(textOf(part));
  return [json ? foldable(json) : textOf(part), rest];
}

// What "Copy" takes: all of it, with the control characters that the page shows as symbols.
/** @type {(field: Field, as: string) => string} */
export function copyText(field, as) {
  const part = shown(field, as);
  if (bytesOf(part).length < part.size) throw new Error('The record is too large to copy here. Use ottla consume.');
  const text = as === 'hex' ? undefined : exactText(part);
  return text === undefined ? hex(bytesOf(part)) : as !== 'text' && indented(text) || text;
}

/** @type {(bytes: Uint8Array) => string} */
const hex = bytes => Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join(' ');

/** @type {(bytes: Uint8Array) => string} */
function dump(bytes) {
  const lines = [];
  for (let at = 0; at < bytes.length; at += 16) {
    const part = bytes.subarray(at, at + 16);
    const characters = Array.from(part, byte => byte > 31 && byte < 127 ? String.fromCharCode(byte) : '.').join('');
    lines.push(`${at.toString(16).padStart(6, '0')}  ${hex(part).padEnd(47)}  ${characters}`);
  }
  return lines.join('\n');
}

/** @type {(json: string) => unknown} */
export function parsed(json) {
  try {
    return JSON.parse(json);
  } catch {
    return undefined;
  }
}

// JSON with line breaks, or nothing if it is none. Its values stay as they are written, because JavaScript would
// round long numbers.
/** @type {(json: string) => string | undefined} */
export function indented(json) {
  if (parsed(json) === undefined) return undefined;
  let out = '', depth = 0, last = '';
  const newLine = () => `\n${'  '.repeat(Math.min(depth, 50))}`;
  for (const token of json.match(TOKENS).filter(one => one.trim())) {
    const wasOpened = last === '{' || last === '[';
    if (token === '}' || token === ']') {
      depth -= 1;
      out += wasOpened ? token : newLine() + token;
    } else {
      out += (wasOpened || last === ',' ? newLine() : '') + token + (token === ':' ? ' ' : '');
      if (token === '{' || token === '[') depth += 1;
    }
    last = token;
  }
  return readable(out);
}
