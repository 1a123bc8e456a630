// Subjects, their versions, and the differences between two. It uses the elements of view.js.
'use strict';

const FORMATS = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' };
const MAX_DIFF_CELLS = 16e6; // lines of one text times lines of the other, without a common start and end
const CONTEXT_LINES = 8; // unchanged lines that are shown around a change

const formatName = format => FORMATS[format] ?? format ?? '–';
const versionLink = (subject, version, text = `${subject}, version ${version}`) =>
  element('a', { href: `${link('schemas', subject)}?version=${version}` }, visible(text));

async function subjects(_, query) {
  if (overview?.schemas === false) {
    return [element('p', { class: 'quiet' }, 'There is no schema registry. Start the broker with --schema-registry, or set ottla.http.view.schema.registry.url.')];
  }
  return listPage('subjects', query, [
    ['Subject', one => element('a', { href: link('schemas', one.name) }, visible(one.name))],
    ['Format', one => formatName(one.format)],
    ['Latest version', one => one.version ?? '–', 'number'],
    ['Schema id', one => one.id ?? '–', 'number wide'],
  ]);
}

async function subject([name, tab], query) {
  const { versions, compatibility, shown } = await get('subject', { name, version: query.get('version') });
  const others = versions.filter(one => one !== shown.version);
  const base = others.find(one => String(one) === query.get('base')) ?? others.findLast(one => one < shown.version) ?? others[0];
  const compares = tab === 'differences' && base !== undefined;
  const choose = (key, label, all, chosen) => element('label', { class: 'choice' }, label, element('select', {
    name: key,
    onchange: async event => {
      setQuery({ base: '', [key]: event.target.value });
      // A select that was used ignores its attributes, so the page is made anew.
      await show(true);
      main.querySelector(`[name=${key}]`)?.focus();
    },
  }, all.toReversed().map(one => element('option', { value: one, selected: one === chosen }, one === versions.at(-1) ? `${one}, latest` : one))));
  const tabLink = (title, ...path) => element('a', {
    href: `${link('schemas', name, ...path)}?version=${shown.version}`, 'aria-current': compares === path.length > 0 && 'page',
  }, title);
  return [
    element('h1', {}, visible(name)),
    facts(formatName(shown.schemaType), count(versions.length, 'version'), compatibility && `Compatibility ${compatibility}`),
    others.length > 0 && element('nav', { 'aria-label': 'Subject' }, tabLink('Schema'), tabLink('Differences', 'differences')),
    element('div', { class: 'bar' },
      choose('version', 'Version', versions, shown.version),
      compares ? choose('base', 'compared with', others, base) : facts(`Schema id ${shown.id}`, shown.guid && `GUID ${shown.guid}`)),
    ...(compares ? differences((await get('subject', { name, version: base })).shown, shown) : schemaAndReferences(name, shown)),
  ];
}

// Small objects and lists below the second level stay on one line, as people write the fields of a schema.
function schemaText({ schema }) {
  const inOneLine = part => {
    const line = part.replace(/,\n */g, ', ').replace(/\n */g, '');
    return line.length <= 100 ? line : part;
  };
  // A line of `indented` ends in a bracket only outside of strings.
  const compact = text => text?.replace(/[{[]\n(?: {6,}[^ \]}\n].*(?<![{[])\n){1,20} *[\]}]/g, inOneLine);
  return visible(compact(compact(indented(schema))) ?? schema.trimEnd());
}

function schemaAndReferences(name, version) {
  const context = name.match(/^:\.[^:]*:/)?.[0] ?? '';
  return [
    element('pre', { class: 'code', tabindex: 0 }, schemaText(version)),
    version.references?.length > 0 && table([
      ['Reference', one => visible(one.name)],
      ['Subject', one => versionLink((one.subject.startsWith(':.') ? '' : context) + one.subject, one.version)],
    ], version.references, ''),
  ];
}

function differences(before, after) {
  const lines = version => [
    ...schemaText(version).split('\n'),
    ...(version.references ?? []).map(one => visible(`reference ${one.name}: ${one.subject}, version ${one.version}`)),
  ];
  const edits = diff(lines(before), lines(after));
  const total = kind => edits.filter(edit => edit.kind === kind).length;
  if (total('span') === edits.length) return [element('p', { class: 'quiet' }, 'The texts and references of these versions are equal.')];
  const isShown = edits.map((_, at) => edits.slice(Math.max(at - CONTEXT_LINES, 0), at + CONTEXT_LINES + 1).some(edit => edit.kind !== 'span'));
  const code = element('pre', { class: 'code diff', tabindex: 0 });
  edits.forEach(({ kind, line }, at) => {
    if (isShown[at]) code.append(element(kind, {}, line));
    else if (at === 0 || isShown[at - 1]) code.append(element('span', { class: 'quiet' }, '⋯'));
  });
  return [facts(`${count(total('ins'), 'line')} added, ${number(total('del'))} removed`), code];
}

// The lines of both texts by their longest common subsequence, each with the name of its element: del, ins, or span if it stays.
function diff(before, after) {
  // JSON adds a comma to the line before a new last one, which is no change of that line.
  const [a, b] = [before, after].map(lines => lines.map(line => line.replace(/,$/, '')));
  let start = 0, endA = a.length, endB = b.length;
  while (start < endA && start < endB && a[start] === b[start]) start++;
  for (; start < endA && start < endB && a[endA - 1] === b[endB - 1]; endA--) endB--;
  // Above the limit, all between the first and the last change counts as replaced.
  const width = endB - start + 1;
  const cells = width * (endA - start + 1);
  const lengths = new Uint16Array(cells <= MAX_DIFF_CELLS ? cells : 0);
  const cell = (i, j) => (i - start) * width + j - start;
  const common = (i, j) => lengths[cell(i, j)] ?? 0;
  for (let i = endA - 1; lengths.length && i >= start; i--) {
    for (let j = endB - 1; j >= start; j--) lengths[cell(i, j)] = a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
  }
  const edits = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (i < endA === j < endB && a[i] === b[j]) {
      edits.push({ kind: 'span', line: after[j++] });
      i++;
    } else if (i < endA && (j >= endB || common(i + 1, j) >= common(i, j + 1))) edits.push({ kind: 'del', line: before[i++] });
    else edits.push({ kind: 'ins', line: after[j++] });
  }
  return edits;
}
