// The worker behind the site's search box. It replaces Zensical's, which needs every word of a query in one section and cannot rank pages.
// This one scores sections with BM25, and puts guides above reference pages. packages/site-theme/searches.tsv has the searches that must work.

const SETUP = 0, READY = 1, QUERY = 2, RESULT = 3;
const MAX_RESULTS = 30;
const WEIGHTS = { title: 3, page: 0.8, reference: 0.6, phrase: 2, guess: 0.7 };
const FILLERS = new Set("a an and are can do does for how i in is it my of on or the to what why with".split(" "));
// The words of a line find each other, because readers do not know which one the manual uses.
const SYNONYMS = ["record message event", "delete remove purge clear wipe empty", "change another different", "large big larger size", "add increase",
  "setting config configuration", "authentication authenticate login", "tls ssl", "dlq dlt", "duplicate twice", "lose lost", "ui gui dashboard",
  "replay resend reprocess", "reset rewind", "produce send publish write", "consume read", "get receive", "search find filter", "tail watch follow",
  "slow latency delay", "down outage", "poison bad", "disable off", "auto automatic automatically", "create creation", "remote production staging", "no not"];

/** Removes the endings that make "delete", "deletes" and "deleting" different words. */
function stem(word) {
  const root = word.replace(/ies$/, "y").replace(/(?<!s)s$/, "").replace(/(?<=.{3})(ing|ed)$/, "").replace(/(?<=.{3})e$/, "").replace(/([^ls])\1$/, "$1");
  return root.length > 1 ? root : word;
}

/** The words of a piece of HTML, with their positions in it. */
function words(html) {
  return [...html.matchAll(/<[^>]*>|&#?\w+;|([\p{L}\p{N}]+)/gu)].filter(found => found[1])
    .map(found => ({ term: stem(found[0].toLowerCase()), start: found.index, end: found.index + found[0].length }));
}

const terms = html => words(html).map(word => word.term);
const phrase = list => ` ${list.join(" ")} `;

function indexed(items) {
  const sections = items.map(item => {
    const title = terms(item.title), text = terms(item.text), counts = new Map();
    for (const term of text) counts.set(term, (counts.get(term) ?? 0) + 1);
    return { item, title, page: terms(item.path.slice(1).join(" ")), counts, length: text.length, phrase: phrase([...title, ...text]) };
  });
  const sectionsWith = new Map();
  for (const section of sections) {
    for (const term of new Set([...section.title, ...section.counts.keys()])) sectionsWith.set(term, (sectionsWith.get(term) ?? 0) + 1);
  }
  return { sections, sectionsWith, averageLength: sections.reduce((sum, section) => sum + section.length, 0) / sections.length };
}

/** Whether two words are equal after at most one letter has been removed from each, which covers most typos. */
function isNear(one, other) {
  const shortened = word => [word, ...[...word].map((_, at) => word.slice(0, at) + word.slice(at + 1))];
  return Math.abs(one.length - other.length) < 2 && shortened(one).some(word => shortened(other).includes(word));
}

/** The terms that count for one term of a query, with their weights. An unknown term may be unfinished or mistyped. */
function readings(term, index) {
  let guesses = SYNONYMS.map(terms).find(line => line.includes(term)) ?? [];
  if (!index.sectionsWith.has(term) && !guesses.length) {
    const known = [...index.sectionsWith.keys()];
    guesses = known.filter(other => other.startsWith(term));
    if (!guesses.length && term.length > 3) guesses = known.filter(other => isNear(term, other));
  }
  return new Map([...guesses.map(guess => [guess, WEIGHTS.guess]), [term, 1]]);
}

function score(section, wanted, wholeQuery, index) {
  const saturation = 1.2 * (0.5 + 0.5 * section.length / index.averageLength);
  const strength = term => {
    const count = section.counts.get(term) ?? 0;
    return 2.2 * count / (count + saturation) + WEIGHTS.title * section.title.includes(term) + WEIGHTS.page * section.page.includes(term);
  };
  const scores = wanted.map(({ options, rarity }) => rarity * Math.max(...[...options].map(([term, weight]) => weight * strength(term))));
  const coverage = scores.filter(Boolean).length / scores.length;
  return scores.reduce((sum, each) => sum + each, 0) * coverage
    * (wanted.length > 2 && section.phrase.includes(wholeQuery) ? WEIGHTS.phrase : 1)
    * (section.item.path[0] === "Reference" ? WEIGHTS.reference : 1);
}

/** The best sections for a query, in the form that Zensical's dialog draws. */
function search(query, index) {
  const typed = query.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? [], meaningful = typed.filter(word => !FILLERS.has(word));
  const wanted = [...new Set((meaningful.length ? meaningful : typed).map(stem))].map(term => {
    const options = readings(term, index);
    const frequency = Math.max(...[...options.keys()].map(option => index.sectionsWith.get(option) ?? 0));
    return { options, rarity: Math.log(1 + index.sections.length / (1 + frequency)) };
  });
  const highlight = html => ({ ranges: words(html).filter(word => wanted.some(({ options }) => options.has(word.term)))
    .map(({ start, end }) => ({ start, end, value: end - start })) });
  const wholeQuery = phrase(typed.map(stem));
  return index.sections.map((section, id) => ({ id, score: score(section, wanted, wholeQuery, index) }))
    .filter(result => result.score > 0).sort((one, other) => other.score - one.score).slice(0, MAX_RESULTS)
    .map(({ id }) => ({ id, matches: ["title", "text"].map(field => ({ field, value: { highlight: highlight(index.sections[id].item[field]) } })) }));
}

let index;
self.onmessage = ({ data: { type, data } }) => {
  if (type === SETUP) {
    index = indexed(data.items);
    self.postMessage({ type: READY });
  } else if (type === QUERY) {
    const items = search(typeof data.input === "string" ? data.input : "", index);
    self.postMessage({ type: RESULT, data: { items, pagination: { total: items.length } } });
  }
};
