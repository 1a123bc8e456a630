// The settings of a topic or a broker.
import { post } from './api.js';
import { action, dialog } from './dialogs.js';
import { badge, bar, element, empty, input, quiet, small } from './elements.js';
import { search, table } from './tables.js';

/** @type {(kind: string, name: string, settings: Setting[], query: Values) => Content[]} */
export function settingsTable(kind, name, settings, { filter = '' }) {
  /** @type {(setting: Setting) => void} */
  const edit = ({ name: key, value: old, secret, description }) => dialog(`Change ${key}`, {
    fields: [input('value', 'Value; empty for the default', { value: old, wide: true, type: secret && 'password' })],
    preview: ({ value }) => [element('p', {}, secret ? 'The value is replaced.' : `${old || 'empty'} → ${value || 'the default'}`), small(description)],
    confirm: 'Save',
    send: ({ value }) => post(`set-${kind}-setting`, { name, key, value }).then(() => `Changed ${key}.`),
  });
  // Settings of a listener are listed only when they are set.
  const add = () => dialog('Add a setting', {
    fields: [input('key', 'Setting', { required: true, wide: true }), input('value', 'Value', { required: true, wide: true })],
    confirm: 'Save',
    send: values => post(`set-${kind}-setting`, { name, ...values }).then(() => `Set ${values.key}.`),
  });
  return [
    bar(search('Find settings', filter), kind === 'broker' && action('Add setting', add)),
    table('settings', [
      ['Setting', 'name', '', one => [one.name, small(one.description)]],
      ['Value', 'value', 'short', one => one.secret ? quiet('hidden') : one.value],
      ['Origin', 'origin', '', one => one.origin === 'default' ? quiet(one.origin) : badge(one.origin)],
      ['', null, 'actions', one => action('Change', () => edit(one))],
    ], settings.filter(one => `${one.name} ${one.value} ${one.origin}`.toLowerCase().includes(filter.toLowerCase())),
    settings.length ? empty(`No settings match “${filter}”.`) : empty('No settings.', 'To see them, you need the right DescribeConfigs.')),
  ];
}
