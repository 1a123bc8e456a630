// The settings of a topic or a broker.
import { post } from './api.js';
import { action, dialog } from './dialogs.js';
import { badge, bar, element, empty, input, quiet, small } from './elements.js';
import { search, table } from './tables.js';
import { editableValue, plainValue, readable, unitExample } from './units.js';

// Such as "7 days (604800000)".
/** @type {(key: string, value: string) => string} */
const bothForms = (key, value) => readable(key, value) ? `${readable(key, value)} (${value})` : value;

/** @type {(setting: Setting) => Content} */
function valueCell({ name, value, secret }) {
  if (secret) return quiet('hidden');
  const text = readable(name, value);
  return text ? [text, !text.startsWith(`${value} `) && element('small', { class: 'wide' }, value)] : value;
}

/** @type {(kind: string, name: string, settings: Setting[], query: Values) => Content[]} */
export function settingsTable(kind, name, settings, { filter = '' }) {
  /** @type {(setting: Setting) => void} */
  const edit = ({ name: key, value: old, secret, description }) => dialog(`Edit ${key}`, {
    fields: [
      input('value', 'Value (leave empty for the default)', { value: editableValue(key, old), wide: true, type: secret && 'password' }),
      unitExample(key) && small(`Enter a plain number, or a value such as ${unitExample(key)}.`),
    ],
    preview: ({ value }) => [
      element('p', {}, secret ? 'The value is replaced.' : `${bothForms(key, old) || 'empty'} → ${bothForms(key, plainValue(key, value)) || 'the default'}`),
      small(description),
    ],
    confirm: 'Save',
    send: ({ value }) => post(`set-${kind}-setting`, { name, key, value: plainValue(key, value) }).then(() => `Changed ${key}.`),
  });
  // Settings of a listener are listed only when they are set.
  const add = () => dialog('Add a setting', {
    fields: [input('key', 'Setting', { required: true, wide: true }), input('value', 'Value', { required: true, wide: true })],
    confirm: 'Save',
    send: ({ key, value }) => post(`set-${kind}-setting`, { name, key, value: plainValue(key.trim(), value) }).then(() => `Set ${key}.`),
  });
  return [
    bar(search('Search settings', filter), kind === 'broker' && action('Add setting', add)),
    table('settings', [
      ['Setting', 'name', '', one => [one.name, small(one.description)]],
      ['Value', 'value', 'short', valueCell],
      ['Source', 'origin', '', one => one.origin === 'default' ? quiet(one.origin) : badge(one.origin)],
      ['', null, 'actions', one => action('Edit', () => edit(one))],
    ], settings.filter(one => `${one.name} ${bothForms(one.name, one.value)} ${one.origin}`.toLowerCase().includes(filter.toLowerCase())),
    settings.length ? empty(`No settings match “${filter}”.`) : empty('No settings.', 'To see them, you need the DescribeConfigs permission.')),
  ];
}
