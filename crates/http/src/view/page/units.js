// Durations and sizes in settings, as people write them: "7 days" for 604800000. The server converts what the user types into
// a setting, so parsing here serves only previews and quotas.
// All arithmetic uses BigInt, because settings go up to 2^63 - 1.

/** @typedef {{ name: string, factor: bigint, spellings: string[] }} Unit */
/** @typedef {{ units: Unit[], base: bigint, example: string }} Measure */

const LARGEST = 2n ** 63n - 1n;
const UNLIMITED = 'unlimited';
// In these settings, -1 means that there is no limit.
const RETENTION = /^(log\.)?(local\.)?retention\./;

/** @type {(name: string, factor: number, ...spellings: string[]) => Unit} */
const unit = (name, factor, ...spellings) => ({ name, factor: BigInt(factor), spellings: [name.toLowerCase(), ...spellings] });

// The largest unit comes first.
const DURATIONS = [
  unit('day', 86400000, 'days', 'd'), unit('hour', 3600000, 'hours', 'hr', 'hrs', 'h'), unit('minute', 60000, 'minutes', 'min', 'mins', 'm'),
  unit('second', 1000, 'seconds', 'sec', 'secs', 's'), unit('ms', 1, 'millisecond', 'milliseconds'),
];
// Weeks are accepted but never shown, because Kafka's users say "7 days".
const WEEK = unit('week', 604800000, 'weeks', 'w');
const SIZES = [
  unit('TiB', 2 ** 40), unit('TB', 1e12), unit('GiB', 2 ** 30), unit('GB', 1e9), unit('MiB', 2 ** 20), unit('MB', 1e6), unit('KiB', 1024), unit('kB', 1000),
  unit('byte', 1, 'bytes', 'b'),
];

// The name of a setting or quota tells its unit.
/** @type {(key: string) => Measure | undefined} */
function measureOf(key) {
  if (/(\.bytes|\.buffer\.size|_byte_rate)$/.test(key)) return { units: SIZES, base: 1n, example: '500 MB or 1 GiB' };
  const ending = key.match(/\.(ms|secs|seconds|minutes|hours)$/)?.[1];
  const base = DURATIONS.find(one => one.spellings.includes(ending));
  return base && { units: DURATIONS, base: base.factor, example: '7 days, 12h or 1h 30m' };
}

/** @type {(amount: string, unit: Unit) => string} */
const withUnit = (amount, { name, spellings }) => `${amount} ${amount !== '1' && spellings.includes(`${name}s`) ? `${name}s` : name}`;

// Such as "7 days", or "about 2.1 hours" if no unit gives a round number. It is undefined if the value is no duration or size.
/** @type {(key: string, value: string) => string | undefined} */
export function readable(key, value) {
  const measure = measureOf(key);
  if (!measure || !/^-?\d+$/.test(value)) return undefined;
  if (BigInt(value) === LARGEST || value === '-1' && RETENTION.test(key)) return UNLIMITED;
  const total = BigInt(value) * measure.base;
  if (total <= 0n) return undefined;
  const exact = measure.units.find(one => total % one.factor === 0n);
  if (total / exact.factor < 1000n || exact === measure.units[0]) return withUnit(String(total / exact.factor), exact);
  const nearest = measure.units.find(one => total >= one.factor);
  const amount = Number((Number(total) / Number(nearest.factor)).toFixed(1));
  const isExact = BigInt(Math.round(amount * 10)) * nearest.factor === total * 10n;
  return `${isExact ? '' : 'about '}${withUnit(String(amount), nearest)}`;
}

// The value that the broker gets for what the user has typed. Text that does not begin with a digit is left for the broker to check.
// `largest` is given for a setting of less than 64 bits.
/** @type {(key: string, typed: string, largest?: number) => string} */
export function plainValue(key, typed, largest) {
  const value = withoutUnits(key, typed, BigInt(largest ?? LARGEST));
  if ((largest || measureOf(key)) && /^\s*\d+\s*$/.test(value) && BigInt(value) > BigInt(largest ?? LARGEST)) throw new Error(`${key} can be at most ${largest ?? LARGEST}.`);
  return value;
}

/** @type {(key: string, typed: string, largest: bigint) => string} */
function withoutUnits(key, typed, largest) {
  const measure = measureOf(key);
  const text = typed.trim().toLowerCase();
  if (!measure) return typed;
  if ([UNLIMITED, 'forever'].includes(text)) return RETENTION.test(key) ? '-1' : String(largest);
  if (!/^\d/.test(text) || /^\d+(\.\d+)?$/.test(text)) return typed;
  const invalid = new Error(`“${typed.trim()}” is not valid for ${key}. Enter a plain number, or a value such as ${measure.example}.`);
  const units = measure.units === DURATIONS ? [WEEK, ...DURATIONS] : measure.units;
  const parts = [...text.matchAll(/(\d+)(?:\.(\d+))?\s*([a-z]+)\s*/gy)];
  if (parts.map(([part]) => part).join('') !== text) throw invalid;
  const decimals = Math.max(...parts.map(([, , fraction = '']) => fraction.length));
  let total = 0n;
  for (const [, whole, fraction = '', spelling] of parts) {
    const found = units.find(one => one.spellings.includes(spelling));
    if (!found) throw invalid;
    total += BigInt(whole + fraction.padEnd(decimals, '0')) * found.factor;
  }
  const divisor = measure.base * 10n ** BigInt(decimals);
  const smallest = measure.units.find(one => one.factor === measure.base);
  if (total % divisor !== 0n) throw new Error(`“${typed.trim()}” is not a whole number of ${withUnit('', smallest).trim()}, which ${key} requires.`);
  return String(total / divisor);
}

// The text with which a form begins. It always stands for exactly the same value.
/** @type {(key: string, value: string) => string} */
export function editableValue(key, value) {
  const text = readable(key, value);
  return text && !text.startsWith('about') && plainValue(key, text) === value ? text : value;
}

// An example for a form, if the setting is a duration or a size.
/** @type {(key: string) => string | undefined} */
export const unitExample = key => measureOf(key)?.example;
