// Shortens a name by what it has in common with others, so that what tells them apart stays.

const MAX_LETTERS = 500; // that are compared, from both ends of a name

// With the separators before them. A capital or a number begins a word too, and a long word counts as several.
/** @type {(name: string) => string[]} */
function wordsOf(name) {
  const text = name.length > MAX_LETTERS ? `${name.slice(0, MAX_LETTERS / 2)}…${name.slice(-MAX_LETTERS / 2)}` : name;
  return text.match(/[^\p{L}\p{N}]?(?:\p{Lu}?\p{Ll}{1,14}|\p{N}{1,8}|\p{L}{1,8})|./gsu) ?? [];
}

// The places of the words, the least telling first.
/** @type {(words: string[], others: string[][]) => number[]} */
function byWorth(words, others) {
  const forks = new Set(others.map(other => words.findIndex((word, at) => word !== other[at])));
  const sets = others.map(other => new Set(other));
  const sharers = words.map(word => sets.filter(one => one.has(word)).length);
  // Among equals, the neighbours of a difference stay, as "region" before "-07". A name that is like no other loses its middle.
  const anchors = [...forks].some(at => at > 0) ? [...forks].filter(at => at > 0) : [0, words.length - 1];
  const distances = words.map((_, at) => Math.min(...anchors.map(one => Math.abs(one - at))));
  return [...words.keys()].sort((a, b) => Number(forks.has(a)) - Number(forks.has(b)) || sharers[b] - sharers[a] || distances[b] - distances[a]);
}

/** @type {(name: string, others: string[], fits: (text: string) => boolean) => string} */
export function shortened(name, others, fits) {
  if (fits(name)) return name;
  const words = wordsOf(name);
  let shown = name;
  for (const at of byWorth(words, others.map(wordsOf))) {
    words[at] = '…';
    shown = words.join('').replace(/…+[._-]?/g, '…');
    if (fits(shown)) break;
  }
  return shown;
}
