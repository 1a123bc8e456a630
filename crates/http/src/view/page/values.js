// Numbers, times and reasons as text.

/** @type {(value: number) => string} */
export const number = value => value == null ? '–' : Math.round(value).toLocaleString('en');

// A few records a minute are not none.
/** @type {(value: number) => string} */
export const rate = value => value > 0 && value < 10 ? String(Number(value.toPrecision(2))) : number(value);

/** @type {(value: number, one: string, many?: string) => string} */
export const count = (value, one, many = `${one}s`) => `${number(value)} ${value === 1 ? one : many}`;

/** @type {<Item>(all: Item[], value: (item: Item) => number | boolean) => number} */
export const sum = (all, value) => all.reduce((total, one) => total + Number(value(one) ?? 0), 0);

/** @type {(bytes: number) => string} */
export function size(bytes) {
  if (bytes == null) return '–';
  const power = bytes < 1000 ? 0 : Math.min(4, Math.floor(Math.log10(bytes) / 3));
  const value = bytes / 1000 ** power;
  return `${value.toFixed(power && value < 100 ? 1 : 0)} ${['B', 'kB', 'MB', 'GB', 'TB'][power]}`;
}

// Times are shown in the browser's zone, and are in milliseconds in links.
export const ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** @type {(text: string) => number} */
export const millisOf = text => /^-?\d+$/.test(text) ? Number(text) : new Date(text || 0).getTime();

/** @type {(millis: number) => string} */
export function time(millis) {
  if (millis < 0) return 'no time';
  const local = new Date(millis - new Date(millis).getTimezoneOffset() * 60000);
  return isNaN(local.getTime()) ? String(millis) : local.toISOString().slice(0, -1).replace('T', ' ');
}

// The time of day for today, and the date for any other day.
/** @type {(millis: number) => string} */
export function shortTime(millis) {
  const [, day, clock] = time(millis).match(/^(\S+) (\d\d:\d\d:\d\d)/) ?? [];
  if (!day) return time(millis);
  return time(Date.now()).startsWith(day) ? clock : day;
}

// A plan gives its reasons as clauses. One that begins with a name keeps its spelling.
/** @type {(clause: string) => string} */
export const sentence = clause => clause.replace(/^(an?|the|this|no|without) /, word => word[0].toUpperCase() + word.slice(1)).replace(/(?<=[^.?])$/, '.');

// Without a maximum, a field for a time takes years of six digits.
export const LAST_TIME = '9999-12-31T23:59:59';
