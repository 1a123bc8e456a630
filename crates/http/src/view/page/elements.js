// Elements are made of values and never of markup, so names and records cannot add any.

const GRAPHICS = new Set(['svg', 'g', 'path', 'rect', 'text', 'title', 'svg:a']);

// Control characters get a visible form, because some change the text around them.
/* eslint-disable no-control-regex */
/** @type {(text: string) => string} */
export const visible = text => text.replace(/[\u0000-\u0008\u000b-\u001f]/g, one => String.fromCharCode(0x2400 + one.charCodeAt(0)))
  .replace(/[\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g, '\ufffd');

/** @type {<Name extends string>(name: Name, properties?: Attributes, ...children: Content[]) => Name extends keyof HTMLElementTagNameMap ? HTMLElementTagNameMap[Name] : Element} */
export function element(name, properties, ...children) {
  const made = GRAPHICS.has(name) ? document.createElementNS('http://www.w3.org/2000/svg', name.replace('svg:', '')) : document.createElement(name);
  for (const [key, value] of Object.entries(properties ?? {})) {
    if (key.startsWith('on')) Object.assign(made, { [key]: value });
    else if (value === true) made.setAttribute(key, '');
    else if (value !== false && value != null) made.setAttribute(key, String(value));
  }
  /** @type {(child: Content) => void} */
  const add = child => Array.isArray(child) ? child.forEach(add) : made.append(nodeOf(child));
  add(children);
  return /** @type {never} */ (made);
}

// What is left out keeps its place, so that the elements after it are not made anew when it appears.
/** @type {(child: Content) => Node} */
export const nodeOf = child => child instanceof Node ? child : new Text(child == null || child === false ? '' : visible(String(child)));

// Only its key tells which row an element stands for. Its text can change, and can be that of another.
/** @type {(node: Node) => string | null} */
const keyOf = node => node instanceof Element ? node.getAttribute('data-row') : null;

// Gives each new row the element that has shown it so far, so that focus and selection stay with a row when others come or go.
/** @type {(body: Element, rows: ChildNode[]) => void} */
function alignRows(body, rows) {
  const byKey = Map.groupBy(body.childNodes, keyOf);
  const matches = rows.map(row => byKey.get(keyOf(row))?.shift());
  const free = [...byKey.values()].flat();
  free.forEach(row => row.remove());
  const focused = document.activeElement;
  let next = body.firstChild;
  for (const row of rows.map((one, at) => matches[at] ?? one)) {
    if (row === next) next = next.nextSibling;
    else body.insertBefore(row, next);
  }
  // A row that is moved loses the focus.
  if ((focused instanceof HTMLElement || focused instanceof SVGElement) && body.contains(focused)) focused.focus({ preventScroll: true });
}

// Makes the children of an element equal to others. It changes those that exist, which keeps focus, selection and scroll
// position. One with `isKept` looks after itself.
/** @type {(parent: Node, children: Content[]) => void} */
export function update(parent, children) {
  const present = [...parent.childNodes];
  children.map(nodeOf).forEach((child, at) => {
    const old = present[at];
    if (old === child) return;
    if (!old) return parent.appendChild(child);
    if (old.nodeName !== child.nodeName || old.isKept || child.isKept) return old.replaceWith(child);
    if (!(old instanceof Element && child instanceof Element)) {
      if (old.nodeValue !== child.nodeValue) old.nodeValue = child.nodeValue;
      return;
    }
    for (const { name } of [...old.attributes]) if (!child.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of child.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    for (const name of ['onclick', 'oninput', 'onchange', 'onsubmit']) Reflect.set(old, name, Reflect.get(child, name));
    const chosen = child instanceof HTMLSelectElement && child.value;
    const inner = [...child.childNodes];
    if (inner.some(keyOf)) alignRows(old, inner);
    update(old, inner);
    // A select that was used ignores its attributes.
    if (old instanceof HTMLSelectElement && old.value !== chosen) old.value = String(chosen);
  });
  present.slice(children.length).forEach(node => node.remove());
}

/** @type {(href: string, ...text: Content[]) => HTMLElement} */
export const anchor = (href, ...text) => element('a', { href }, text);
/** @type {(...text: Content[]) => HTMLElement} */
export const small = (...text) => element('small', {}, text);
/** @type {(...text: Content[]) => HTMLElement} */
export const quiet = (...text) => element('span', { class: 'quiet' }, text);
/** @type {(...text: Content[]) => HTMLElement} */
export const problem = (...text) => element('p', { class: 'notice alert' }, text);
/** @type {(...text: Content[]) => HTMLElement} */
export const bar = (...items) => element('div', { class: 'bar' }, items);
/** @type {(label: Content, onclick: (event: Event) => unknown, more?: Attributes) => HTMLElement} */
export const button = (label, onclick, more) => element('button', { type: 'button', onclick, ...more }, label);

// `kind` is good, warning or alert.
/** @type {(text: string, kind?: string) => HTMLElement} */
export const badge = (text, kind = '') => element('span', { class: `badge ${kind}` }, text);

// The title of a page, the link to the list that it belongs to, and what can be done here.
/** @type {(title: Content, more?: { above?: [string, string], actions?: Content }) => HTMLElement} */
export const heading = (title, { above, actions = [] } = {}) => element('header', {},
  element('div', {}, above && small(anchor(...above)), element('h1', {}, title)), bar(actions));

// Pairs of a name and a value. Those without a value are left out.
/** @type {(...pairs: [string, Content][]) => HTMLElement} */
export const facts = (...pairs) => element('dl', {}, pairs.map(([name, value]) =>
  value != null && value !== '' && element('div', {}, element('dt', {}, name), element('dd', {}, value))));

// Each tab is an address, a title, and whether it is shown.
/** @type {(label: string, all: [string, string, boolean][]) => HTMLElement} */
export const tabs = (label, all) => element('nav', { 'aria-label': label },
  all.map(([href, title, isShown]) => element('a', { href, 'aria-current': isShown && 'page' }, title)));

/** @type {(title: string, ...advice: Content[]) => HTMLElement} */
export const empty = (title, ...advice) => element('div', { class: 'card empty' }, element('b', {}, title), advice.map(one => one && element('p', {}, one)));

// A field with its label. With `when`, a dialog shows it only while that holds for the values.
/** @type {(label: string, field: HTMLElement, options: FieldOptions) => HTMLElement} */
const labelled = (label, field, { when, wide }) =>
  Object.assign(element('label', { class: wide && 'whole' }, small(label), field), { isShown: when });

/** @type {(name: string, label: string, options?: FieldOptions) => HTMLElement} */
export const input = (name, label, { when, wide, ...more } = {}) =>
  labelled(label, element('input', { name, autocomplete: 'off', spellcheck: 'false', ...more }), { when, wide });

/** @type {(name: string, label: string, options?: FieldOptions) => HTMLElement} */
export function area(name, label, { when, value = '', ...more } = {}) {
  return labelled(label, Object.assign(element('textarea', { name, spellcheck: 'false', ...more }), { value }), { when, wide: true });
}

// An option is a value, or a value and its text.
/** @type {(name: string, label: string, options: (string | number | (string | number)[])[], more?: FieldOptions) => HTMLElement} */
export function select(name, label, options, { when, value, ...more } = {}) {
  const made = options.map(one => [one].flat()).map(([key, text = key]) => element('option', { value: key, selected: String(key) === String(value) }, text));
  return labelled(label, element('select', { name, ...more }, made), { when });
}

/** @type {(id: string, values: string[]) => HTMLElement} */
export const suggestions = (id, values) => element('datalist', { id }, values.map(value => element('option', { value })));

// Unlike FormData, this leaves line ends as they were typed.
/** @type {(form: HTMLFormElement) => Values} */
export const valuesOf = form => Object.fromEntries([...form.querySelectorAll('[name]:enabled')].map(one => [one.getAttribute('name'), Reflect.get(one, 'value')]));
