// Subjects, their versions, and the differences between two.
import { link, setQuery } from './address.js';
import { get, getOnce, onlyPermitted, post, session } from './api.js';
import { action, dialog, opener } from './dialogs.js';
import { anchor, area, bar, element, empty, facts, heading, input, problem, quiet, select, tabs } from './elements.js';
import { coloured, indented } from './fields.js';
import { schemaPicker } from './schema-files.js';
import { list, table } from './tables.js';
import { count, number } from './values.js';

/** @type {Values} */
const FORMATS = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' };
const MAX_DIFF_CELLS = 16e6; // lines of one text times lines of the other, without a common start and end
const CONTEXT_LINES = 8; // unchanged lines that are shown around a change

/** @type {(format: string) => string} */
export const formatName = format => FORMATS[format] ?? format ?? '–';
/** @type {(subject: string, version: number) => HTMLElement} */
export const versionLink = (subject, version) => anchor(`${link('schemas', subject)}?version=${version}`, `${subject}, version ${version}`);

/** @type {Page} */
export async function subjects() {
  if (session.overview?.schemas === false) {
    return [heading('Schemas'), empty('There is no schema registry.',
      ['Start the broker with ', element('code', {}, '--schema-registry'), ', or set ', element('code', {}, 'ottla.http.view.schema.registry.url'), '.'])];
  }
  const register = () => action('Register schema', () => edit('Register'), { kind: 'primary' });
  return [heading('Schemas', { actions: register() }), ...await list('subjects', /** @type {Column<SubjectRow>[]} */ ([
    ['Subject', 'name', '', one => anchor(link('schemas', one.name), one.name)],
    ['Format', 'format', '', one => one.problem ? quiet(one.problem) : formatName(one.format)],
    ['Latest version', 'version', 'number'],
    ['Schema id', 'id', 'number wide', one => one.id ?? '–'],
  ]), empty('No subjects yet.', onlyPermitted('subjects of topics'), 'A serializer registers its schema with its first record. You can also do that here.', register()))];
}

/** @type {Page} */
export async function subject([name, tab], query) {
  const { versions, compatibility, compatibility_problem: failure, shown } = await get('subject', { name, version: query.version });
  const others = versions.filter(one => one !== shown.version);
  const base = others.find(one => String(one) === query.base) ?? others.findLast(one => one < shown.version) ?? others[0];
  const compares = tab === 'differences' && base !== undefined;
  /** @type {(key: string, label: string, all: number[], value: number) => HTMLElement} */
  const choose = (key, label, all, value) => select(key, label, all.toReversed().map(one => [one, one === versions.at(-1) ? `${one}, latest` : one]), {
    value, onchange: event => setQuery({ base: '', [key]: event.target.value }),
  });
  return [
    heading(name, { above: [link('schemas'), 'Schemas'], actions: [
      action('New version', () => edit('Register', name, shown), { kind: 'primary' }),
      opener('Check compatibility', () => edit('Check', name, shown)),
      action('Delete', () => remove(name, versions, shown.version), { kind: 'danger' }),
    ] }),
    facts(['Format', formatName(shown.schemaType)], ['Versions', versions.length], ['Compatibility', compatibility ?? 'unknown'], ['Schema id', shown.id], ['GUID', shown.guid]),
    failure && problem(`The compatibility level cannot be read: ${failure}.`),
    others.length > 0 && tabs('Subject', [['Schema'], ['Compare versions', 'differences']]
      .map(([title, ...path]) => [`${link('schemas', name, ...path)}?version=${shown.version}`, title, compares === path.length > 0])),
    bar(choose('version', 'Version', versions, shown.version), compares && choose('base', 'Compared with', others, base)),
    ...(compares ? differences((await get('subject', { name, version: base })).shown, shown) : schemaAndReferences(name, shown)),
  ];
}

/** @type {(plan: { steps?: string[], warnings?: string[] }) => Content} */
const planned = ({ steps, warnings }) => [steps.length ? steps.map(one => element('p', {}, one)) : 'The subject has this schema already.', warnings.map(one => problem(one))];

// Registers a schema, or only checks it. It begins as the version `from`.
/** @type {(verb: 'Register' | 'Check', subjectName?: string, from?: Version) => void} */
function edit(verb, subjectName, from) {
  const picker = schemaPicker();
  const isTyped = () => !picker.isUsed();
  /** @type {(values: Values) => Values} */
  const typedForm = ({ name, format, schema, references }) => ({ name: subjectName ?? name.trim(), schema: JSON.stringify({
    schemaType: format, schema, references: references.split('\n').filter(line => line.trim()).map(line => {
      const [, reference, other, version] = line.trim().match(/^(.+?)=(.+):(\d+)$/) ?? [];
      if (!version) throw new Error('Write each reference as name=subject:version.');
      return { name: reference, subject: other, version: Number(version) };
    }),
  }) });
  /** @type {(values: Values) => Promise<Values>} */
  const form = async values => isTyped() ? typedForm(values) : { name: values.name?.trim() ?? subjectName, files: await picker.read(values) };
  /** @type {(values: Values) => Promise<Content>} */
  const check = async values => {
    if (verb === 'Register' && isTyped()) return null;
    const fields = await form(values);
    if (!fields.name) return null;
    if (verb === 'Register') return planned(await post('register-schema', { ...fields, check: true }));
    /** @type {{ problems?: string[], subjects?: string[], warnings?: string[] }} */
    const { problems, subjects: all = [], warnings = [] } = await post('check-schema', fields);
    if (problems) throw new Error(['The schema is not compatible.', ...problems].join('\n'));
    return ['The schema is compatible.', all.length > 1 && ` Its references have the subjects ${all.slice(0, -1).join(', ')}.`, warnings.map(one => problem(one))];
  };
  dialog(subjectName ? `${verb} a schema for ${subjectName}` : 'Register a schema', {
    fields: [
      !subjectName && input('name', 'Subject', { required: true, placeholder: 'orders-value' }),
      select('format', 'Format', Object.entries(FORMATS), { value: from?.schemaType, when: picker.isJson }),
      area('schema', 'Schema', { when: isTyped, rows: 12, required: true, autofocus: Boolean(from), value: from && schemaText(from) }),
      area('references', 'References', { when: isTyped, rows: 1, placeholder: 'name=subject:version, one per line', value: from?.references?.map(one => `${one.name}=${one.subject}:${one.version}`).join('\n') }),
      picker.fields,
    ],
    preview: check,
    confirm: verb === 'Check' ? 'Done' : verb,
    send: async values => {
      if (verb === 'Check') return undefined;
      const fields = await form(values);
      /** @type {{ id?: number, version?: number, added?: boolean, warnings?: string[] }} */
      const { id, version, added, warnings } = await post('register-schema', fields);
      location.assign(link('schemas', fields.name) + (added === false ? `?version=${version}` : ''));
      if (added === null) return `The subject has this schema, with the id ${id}.`;
      return added ? [`Registered version ${version} with the id ${id}.`, ...warnings].join(' ') : `No version was added, because this schema is already version ${version}.`;
    },
  });
}

/** @type {(name: string, versions: number[], shown: number) => void} */
const remove = (name, versions, shown) => dialog(`Delete from ${name}`, {
  fields: [select('version', 'Delete', [...versions.toReversed().map(one => [one, `Version ${one}`]), ['', 'The subject, with all versions']], { value: shown })],
  preview: async ({ version }, promised) => {
    /** @type {{ steps?: string[], versions?: string }} */
    const plan = await post('delete-schema', { name, version, check: true });
    promised.versions = plan.versions;
    return planned(plan);
  },
  confirm: 'Delete',
  isDestructive: true,
  send: async ({ version }, promised) => {
    await post('delete-schema', { name, version, ...promised });
    // The deletion has happened, whatever becomes of this request.
    location.assign(await getOnce('subject', { name }).catch(() => false) ? link('schemas', name) : link('schemas'));
    return `Deleted ${version ? `version ${version} of ` : ''}${name}.`;
  },
});

// Small objects and lists below the second level stay on one line, as people write the fields of a schema.
/** @type {(version: Version) => string} */
function schemaText({ schema }) {
  /** @type {(part: string) => string} */
  const inOneLine = part => {
    const line = part.replace(/,\n */g, ', ').replace(/\n */g, '');
    return line.length <= 100 ? line : part;
  };
  // A line of `indented` ends in a bracket only outside of strings.
  /** @type {(text: string) => string} */
  const compact = text => text?.replace(/[{[]\n(?: {6,}[^ \]}\n].*(?<![{[])\n){1,20} *[\]}]/g, inOneLine);
  return compact(compact(indented(schema))) ?? schema.trimEnd();
}

/** @type {(name: string, version: Version) => Content[]} */
function schemaAndReferences(name, version) {
  const context = name.match(/^:\.[^:]*:/)?.[0] ?? '';
  return [
    element('pre', { class: 'card code', tabindex: 0 }, version.schemaType === 'PROTOBUF' ? schemaText(version) : coloured(schemaText(version))),
    table('references', [
      ['Reference', 'name'],
      ['Subject', 'subject', '', one => versionLink((one.subject.startsWith(':.') ? '' : context) + one.subject, one.version)],
    ], version.references ?? []),
  ];
}

/** @type {(before: Version, after: Version) => Content[]} */
function differences(before, after) {
  /** @type {(version: Version) => string[]} */
  const lines = version => [
    ...schemaText(version).split('\n'),
    ...(version.references ?? []).map(one => `reference ${one.name}: ${one.subject}, version ${one.version}`),
  ];
  const edits = diff(lines(before), lines(after));
  /** @type {(kind: string) => number} */
  const total = kind => edits.filter(edit => edit.kind === kind).length;
  if (total('span') === edits.length) return [empty('The texts and references of these versions are equal.')];
  const isShown = edits.map((_, at) => edits.slice(Math.max(at - CONTEXT_LINES, 0), at + CONTEXT_LINES + 1).some(edit => edit.kind !== 'span'));
  const code = element('pre', { class: 'card code diff', tabindex: 0 });
  edits.forEach(({ kind, line }, at) => {
    if (isShown[at]) code.append(element(kind, {}, line));
    else if (at === 0 || isShown[at - 1]) code.append(quiet('⋯'));
  });
  return [quiet(`${count(total('ins'), 'line')} added, ${number(total('del'))} removed`), code];
}

// The lines of both texts by their longest common subsequence, each with the name of its element: del, ins, or span if it stays.
/** @type {(before: string[], after: string[]) => { kind: string, line: string }[]} */
export function diff(before, after) {
  // JSON adds a comma to the line before a new last one, which is no change of that line.
  const [a, b] = [before, after].map(lines => lines.map(line => line.replace(/,$/, '')));
  let start = 0, endA = a.length, endB = b.length;
  while (start < endA && start < endB && a[start] === b[start]) start++;
  for (; start < endA && start < endB && a[endA - 1] === b[endB - 1]; endA--) endB--;
  // Above the limit, all between the first and the last change counts as replaced.
  const width = endB - start + 1;
  const cells = width * (endA - start + 1);
  const lengths = new Uint16Array(cells <= MAX_DIFF_CELLS ? cells : 0);
  /** @type {(i: number, j: number) => number} */
  const cell = (i, j) => (i - start) * width + j - start;
  /** @type {(i: number, j: number) => number} */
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
