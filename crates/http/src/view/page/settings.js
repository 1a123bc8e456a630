// The settings of a topic or a broker.
import { action, planDialog } from './dialogs.js';
import { badge, bar, element, empty, input, quiet, select, small } from './elements.js';
import { isFound, search, table } from './tables.js';
import { editableValue, readable, unitExample } from './units.js';

// Such as "7 days (604800000)".
/** @type {(key: string, value: string) => string} */
const bothForms = (key, value) => readable(key, value) ? `${readable(key, value)} (${value})` : value;

/** @type {(setting: Setting) => Content} */
function valueCell({ name, value, secret }) {
  if (secret) return quiet('hidden');
  const text = readable(name, value);
  return text ? [text, !text.startsWith(`${value} `) && element('small', { class: 'wide' }, value)] : value;
}

// An empty field removes a value. But the field of a secret always begins empty, so its removal is a choice of its own.
/** @type {(kind: string, name: string, setting: Setting) => void} */
function edit(kind, name, { name: key, value: old, secret, own, description }) {
  const fallback = kind === 'topic' ? 'the default' : 'the static or default value';
  const isRemovedIfEmpty = own && !secret;
  const initial = editableValue(key, old);
  // Two numbers can both be shown as "unlimited".
  /** @type {(values: Values) => string} */
  const newValue = ({ value = '' }) => secret ? value : value === initial ? old : value.trim();
  planDialog(`Edit ${key}`, `set-${kind}-setting`, {
    fields: [
      secret && own && select('change', 'Change', [['replace', 'Replace the value'], ['remove', 'Remove the value']]),
      input('value', isRemovedIfEmpty ? `Value (leave empty for ${fallback})` : 'Value', {
        value: initial, wide: true, type: secret && 'password', required: !isRemovedIfEmpty, autofocus: true, when: ({ change }) => change !== 'remove',
      }),
      unitExample(key) && small(`Enter a plain number, or a value such as ${unitExample(key)}.`),
      description && small(description),
    ],
    request: values => ({ name, key, value: newValue(values) || null, old: old ?? '' }),
    confirm: 'Save',
    done: values => newValue(values) ? `Saved ${key}.` : `Removed the value of ${key}.`,
  });
}

/** @type {(kind: string, name: string, settings: Setting[], query: Values) => Content[]} */
export function settingsTable(kind, name, settings, { filter = '' }) {
  // Settings of a listener are listed only when they are set.
  const add = () => planDialog('Add a setting', `set-${kind}-setting`, {
    fields: [input('key', 'Setting', { required: true, wide: true }), input('value', 'Value', { required: true, wide: true })],
    request: values => ({ name, ...values }),
    confirm: 'Save',
    done: ({ key }) => `Saved ${key.trim()}.`,
  });
  return [
    bar(search('Search settings', filter), kind === 'broker' && action('Add setting', add)),
    element('div', { class: 'settings' }, table('settings', [
      ['Setting', 'name', '', one => [one.name, small(one.description)]],
      ['Value', 'value', 'short', valueCell],
      ['Source', 'origin', '', one => one.origin === 'default' ? quiet(one.origin) : badge(one.origin)],
      ['', null, 'actions', one => one.editable ? action('Edit', () => edit(kind, name, one)) : quiet('read-only')],
    ], settings.filter(one => isFound(`${one.name} ${bothForms(one.name, one.value)} ${one.origin}`, filter)),
    settings.length ? empty(`No settings match “${filter}”.`) : empty('No settings.', 'To see them, you need the DescribeConfigs permission.'))),
  ];
}
