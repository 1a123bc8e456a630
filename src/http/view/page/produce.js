// The form that writes records. It uses the elements of view.js.
'use strict';

// Closed, the form is an empty place, so that the elements after it stay where they are.
async function produceForm(topic, partitions, query) {
  if (!overview?.writable || !query.has('produce')) return element('div');
  const area = (name, label, rows) => element('textarea', { name, rows, 'aria-label': label, spellcheck: 'false' });
  const prepare = ({ mode, value, ...values }) => {
    if (mode !== 'tombstone' && !value) throw new Error('Enter a value, or choose a tombstone.');
    return { ...values, value: mode === 'tombstone' ? null : value, lines: mode === 'lines' };
  };
  const done = ({ value, lines }) => `Wrote ${count(lines ? value.split('\n').filter(line => line.trim()).length : 1, 'record')}.`;
  return change('produce', 'Produce', { given: { name: topic }, layout: 'panel', prepare, done, fields: [
    element('div', { class: 'contents' },
      labelled(input('key', 'Key'), 'null'),
      labelled(area('value', 'Value', 5)),
      labelled(area('headers', 'Headers', 2), 'name=value, one on each line')),
    labelled(select('mode', 'Write', [['one', 'One record'], ['lines', 'A record for each line'], ['tombstone', 'A tombstone']])),
    labelled(select('partition', 'Partition', [['', 'By key'], ...partitions.map(({ index }) => [index, index])])),
    overview.schemas && await schemaFields(topic),
  ] });
}

// The topic's own subjects are filled in, since plain text would break its consumers.
async function schemaFields(topic) {
  let problem;
  const [key, value] = await Promise.all([`${topic}-key`, `${topic}-value`].map(async name => {
    try {
      await get('subject', { name });
      return name;
    } catch (error) {
      if (error.status !== 404) problem = error.message;
      return undefined;
    }
  }));
  return [
    labelled(input('key-subject', 'Subject of the key', { value: key }), 'none: plain text'),
    labelled(input('subject', 'Subject of the value', { value }), 'none: plain text'),
    labelled(input('version', 'Version', { type: 'number', min: 1 }), 'latest'),
    labelled(input('message', 'Protobuf message'), 'the first'),
    element('p', { class: 'alert', hidden: !problem }, problem),
  ];
}

const produceButton = query => overview?.writable && element('button', {
  class: 'last', 'aria-expanded': String(query.has('produce')),
  onclick: async () => {
    setQuery({ produce: !query.has('produce') });
    await show();
    main.querySelector('[name=value]')?.focus();
  },
}, query.has('produce') ? 'Close form' : 'Produce…');
