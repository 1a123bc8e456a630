// Shows durations and sizes in settings as people write them: "7 days" for 604800000. Only the broker reads what the user types.
// All arithmetic uses BigInt, because settings go up to 2^63 - 1.

/** @typedef {{ name: string, plural: string, factor: bigint }} Unit */
/** @typedef {{ units: Unit[], base: bigint, example: string }} Measure */

const LARGEST = 2n ** 63n - 1n;
// In these settings, -1 means that there is no limit.
const RETENTION = /^(log\.)?(local\.)?retention\./;

/** @type {(name: string, factor: number, plural?: string) => Unit} */
const unit = (name, factor, plural = name) => ({ name, plural, factor: BigInt(factor) });

// The largest unit comes first.
const DURATIONS = [unit('day', 86400000, 'days'), unit('hour', 3600000, 'hours'), unit('minute', 60000, 'minutes'), unit('second', 1000, 'seconds'), unit('ms', 1)];
const SIZES = [
  unit('TiB', 2 ** 40), unit('TB', 1e12), unit('GiB', 2 ** 30), unit('GB', 1e9), unit('MiB', 2 ** 20), unit('MB', 1e6), unit('KiB', 1024), unit('kB', 1000),
  unit('byte', 1, 'bytes'),
];

// The name of a setting or quota tells its unit.
/** @type {(key: string) => Measure | undefined} */
function measureOf(key) {
  if (/(\.bytes|\.buffer\.size|_byte_rate)$/.test(key)) return { units: SIZES, base: 1n, example: '500 MB or 1 GiB' };
  const base = DURATIONS.find(one => one.name !== 'day' && key.replace(/\.secs$/, '.seconds').endsWith(`.${one.plural}`));
  return base && { units: DURATIONS, base: base.factor, example: '7 days, 12h or 1h 30m' };
}

/** @type {(amount: string, unit: Unit) => string} */
const withUnit = (amount, { name, plural }) => `${amount} ${amount === '1' ? name : plural}`;

// Such as "7 days", or "about 2.1 hours" if no unit gives a round number. It is undefined if the value is no duration or size.
/** @type {(key: string, value: string) => string | undefined} */
export function readable(key, value) {
  const measure = measureOf(key);
  if (!measure || !/^-?\d+$/.test(value)) return undefined;
  if (BigInt(value) === LARGEST || value === '-1' && RETENTION.test(key)) return 'unlimited';
  const total = BigInt(value) * measure.base;
  if (total <= 0n) return undefined;
  const exact = measure.units.find(one => total % one.factor === 0n);
  if (total / exact.factor < 1000n || exact === measure.units[0]) return withUnit(String(total / exact.factor), exact);
  const nearest = measure.units.find(one => total >= one.factor);
  const amount = Number((Number(total) / Number(nearest.factor)).toFixed(1));
  const isExact = BigInt(Math.round(amount * 10)) * nearest.factor === total * 10n;
  return `${isExact ? '' : 'about '}${withUnit(String(amount), nearest)}`;
}

// The text with which a form begins. It is never rounded.
/** @type {(key: string, value: string) => string} */
export function editableValue(key, value) {
  const text = readable(key, value);
  return text && !text.startsWith('about') ? text : value;
}

// An example for a form, if the setting is a duration or a size.
/** @type {(key: string) => string | undefined} */
export const unitExample = key => measureOf(key)?.example;
