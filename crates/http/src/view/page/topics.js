// The list of topics, and the page of one.
import { link, setQuery, tabLink } from './address.js';
import { get, getHistory, onlyPermitted, session } from './api.js';
import { charts, hints, partialSum } from './charts.js';
import { action, planDialog } from './dialogs.js';
import { anchor, area, badge, element, empty, facts, heading, input, problem, select, small, tabs } from './elements.js';
import { groupColumns } from './groups.js';
import { produce } from './produce.js';
import { oneRecord, records, reloadRecords } from './records.js';
import { settingsTable } from './settings.js';
import { list, table } from './tables.js';
import { readable } from './units.js';
import { upload } from './upload.js';
import { count, number, size, sum } from './values.js';

const MAX_PARTITIONS = 5000; // that the broker describes
const HOUR = 3600000;
const DEFAULT = "the broker's default";
const CLEANUPS = [['', DEFAULT], ['delete', 'Delete old records'], ['compact', 'Compact: keep the latest value per key'], ['compact,delete', 'Compact and delete']];
const RETENTIONS = [['', DEFAULT], [HOUR, '1 hour'], [24 * HOUR, '1 day'], [7 * 24 * HOUR, '7 days'], [30 * 24 * HOUR, '30 days'], [-1, 'Forever']];

/** @type {Page} */
export async function topics(_, { internal }) {
  const create = () => action('Create topic', createTopic, { kind: 'primary' });
  const [history, rows] = await Promise.all([getHistory(), list('topics', /** @type {Column<TopicRow>[]} */ ([
    ['Topic', 'name', '', one => [anchor(link('topics', one.name), one.name), health(one)]],
    ['Partitions', 'partitions', 'number'],
    ['Replicas', 'replicas', 'number wide'],
    ['Offsets', 'records', 'number', one => partialSum(one.records, one.unknownRecords)],
    ['Size', 'size', 'number', one => partialSum(one.size, one.unknownSizes, size)],
  ]), empty('No topics yet.', onlyPermitted('topics'),
    ['Create one here, or write a first record: ', element('code', {}, 'echo hello | ottla produce greetings')], create()), {
    more: { internal, 'hide-schemas': !internal },
    controls: element('label', { class: 'check' }, element('input', {
      type: 'checkbox', checked: Boolean(internal), onchange: event => setQuery({ internal: event.target.checked ? 'true' : '', skip: '' }),
    }), 'Show internal topics'),
  })]);
  return [heading('Topics', { actions: create() }), charts(history, 'recordsIn', 'bytesIn', 'bytesOut', 'requests'), hints(history), ...rows];
}

/** @type {(topic: Pick<TopicRow, 'offline' | 'underReplicated'>) => Content} */
const health = ({ offline, underReplicated }) => offline > 0 ? badge(`${number(offline)} offline`, 'alert')
  : underReplicated > 0 && badge(`${number(underReplicated)} under-replicated`, 'warning');

const createTopic = () => planDialog('Create a topic', 'create-topic', {
  fields: [
    input('name', 'Name', { required: true, wide: true }),
    input('partitions', 'Partitions', { type: 'number', min: 1, placeholder: DEFAULT }),
    input('replicas', `Replication factor (${count(session.overview.brokers.length, 'broker')} in the cluster)`, { type: 'number', min: 1, placeholder: DEFAULT }),
    select('cleanup', 'Cleanup policy', CLEANUPS),
    select('retention', 'Retention', RETENTIONS, { when: ({ cleanup }) => cleanup !== 'compact' }),
    area('settings', 'Other settings, one per line', { rows: 3, placeholder: 'max.message.bytes=5 MB\nsegment.ms=12 hours' }),
  ],
  request: ({ name, partitions, replicas, cleanup, retention, settings }) => ({
    name, partitions: partitions || null, replicas: replicas || null,
    settings: [cleanup && `cleanup.policy=${cleanup}`, retention && `retention.ms=${retention}`, settings].filter(Boolean).join('\n'),
  }),
  confirm: 'Create',
  done: ({ name }) => `Created ${name.trim()}.`,
});

/** @type {Page} */
export async function topic([name, tab, partition, offset], query) {
  const [{ id, partition_count: total, partitions, settings, broker_defaults: defaults, internal }, history, readers] = await Promise.all([
    get('topic', { name }), getHistory({ topic: name }), tab === 'consumers' && get('consumers', { name }),
  ]);
  /** @type {Record<string, () => Content[]>} */
  const pages = {
    undefined: () => [records(name, { id, partitions, internal }, query)],
    record: () => [oneRecord(name, { id, partitions, internal }, partition, offset, query)],
    partitions: () => [partitionTable(name, partitions), ...tiers(partitions.filter(one => one.tiers)), small(`Topic id ${id}`)],
    consumers: () => [
      table('groups', groupColumns, readers.groups, empty('No groups for this topic.', onlyPermitted('groups'), 'A group appears here when it has joined or committed an offset.')),
      readers.unsearched > 0 && problem(`Not searched: ${count(readers.unsearched, 'more group')}.`),
    ],
    settings: () => settingsTable('topic', name, settings, query),
  };
  if (!Object.hasOwn(pages, tab)) throw new Error('There is no such page.');
  const obstacle = internal && 'Internal topics cannot be changed.';
  const [cleanup, millis, bytes] = ['cleanup.policy', 'retention.ms', 'retention.bytes'].map(key => settings.find(one => one.name === key)?.value);
  const offline = partitions.filter(one => one.leader === null).length;
  return [
    heading([name, health({ offline, underReplicated: partitions.filter(one => one.isr.length < one.replicas.length).length })], {
      above: [link('topics'), 'Topics'],
      actions: [
        action('Produce', () => produce(name, partitions), { kind: 'primary', obstacle }),
        action('Upload', () => upload(name), { obstacle }),
        action('Add partitions', () => addPartitions(name, total), { obstacle }),
        action('Empty', () => emptyTopic(name), { kind: 'danger', obstacle: obstacle || obstacleToEmptying(partitions) }),
        action('Delete', () => deleteTopic(name), { kind: 'danger', obstacle }),
      ],
    }),
    facts(['Offsets', partialSum(recordsIn(partitions), total - sum(partitions, hasOffsets))],
      ['Size', session.overview?.counters && partialSum(sum(partitions, one => one.size), total - sum(partitions, one => one.size != null), size)],
      ['Partitions', number(total)], ['Replicas', partitions[0].replicas.length], ['Cleanup', cleanup],
      ['Retention', cleanup?.includes('delete') ? retention(millis, bytes) : null]),
    defaults.length > 0 && problem(`Some replicas may have other settings than those shown here: ${defaults.map(([id, key]) => `broker ${id} has its own ${key}`).join(', ')}.`),
    charts(history, 'recordsIn', 'bytesIn', 'bytesOut'),
    hints(history),
    tabs('Topic', [['Records'], ['Partitions', 'partitions'], ['Consumers', 'consumers'], ['Settings', 'settings']]
      .map(([title, ...path]) => [tabLink('topics', name, ...path), title, tab === path[0]])),
    ...pages[tab](),
  ];
}

// Whichever limit is reached first deletes records.
/** @type {(millis: string, bytes: string) => string} */
function retention(millis, bytes) {
  const [age, room] = [readable('retention.ms', millis) ?? `${millis} ms`, readable('retention.bytes', bytes) ?? `${bytes} bytes`];
  return [age !== 'unlimited' && age, room !== 'unlimited' && `${room} per partition`].filter(Boolean).join(' or ') || 'unlimited';
}

/** @type {(partition: Partition) => boolean} */
const hasOffsets = one => one.start != null && one.end != null;

/** @type {(partitions: Partition[]) => number} */
const recordsIn = partitions => sum(partitions.filter(hasOffsets), one => one.end - one.start);

/** @type {(name: string, partitions: Partition[]) => Content} */
const partitionTable = (name, partitions) => table('partitions', [
  ['Partition', 'index', '', one => anchor(`${link('topics', name)}?partition=${one.index}`, one.index)],
  ['Leader', 'leader', '', one => one.leader ?? badge('none', 'alert')],
  ['Replicas', 'replicas', 'wide', one => one.replicas.join(', ')],
  ['In sync', 'isr', '', one => one.isr.length < one.replicas.length ? badge(one.isr.join(', ') || 'none', 'warning') : one.isr.join(', ')],
  ['Start offset', 'start', 'number wide'],
  ['End offset', 'end', 'number'],
  ['Size', 'size', 'number', one => size(one.size)],
], partitions);

/** @type {(partitions: Partition[]) => Content[]} */
function tiers(partitions) {
  /** @type {(first: number, last: number) => string} */
  const range = (first, last) => first != null && last != null && first <= last ? `${number(first)} to ${number(last)}` : '–';
  return !partitions.length ? [] : [element('h2', {}, 'Tiered storage'), table('tiers', [
    ['Partition', 'index', '', one => [one.index, element('small', { class: 'alert' }, one.error)]],
    ['Remote offsets', 'last_remote', 'number', one => range(one.start, one.last_remote)],
    ['Remote size', 'remote_size', 'number', one => size(one.remote_size)],
    ['Local offsets', 'first_local', 'number', one => range(one.first_local, one.end - 1)],
  ], partitions.map(one => ({ ...one, ...one.tiers })))];
}

/** @type {(name: string, old: number) => void} */
const addPartitions = (name, old) => planDialog(`Add partitions to ${name}`, 'add-partitions', {
  fields: [input('partitions', 'Total partitions', { type: 'number', min: old + 1, value: old + 1, required: true })],
  request: values => ({ name, old, ...values }),
  note: 'This cannot be undone. New records can then go to another partition than earlier ones with their key.',
  confirm: 'Add partitions',
  done: ({ partitions }) => `${name} has ${partitions} partitions.`,
});

/** @type {(partitions: Partition[]) => string | undefined} */
function obstacleToEmptying(partitions) {
  if (partitions.length >= MAX_PARTITIONS) return 'The topic has too many partitions for this page. Use ottla topics empty.';
  const offline = partitions.find(one => one.leader === null);
  return offline && `Partition ${offline.index} is offline.`;
}

/** @type {(name: string) => void} */
const emptyTopic = name => planDialog(`Empty ${name}`, 'empty-topic', {
  request: () => ({ name }),
  note: 'This cannot be undone. The topic, its settings and newer records are kept.',
  confirm: 'Delete records',
  isDestructive: true,
  done: () => {
    reloadRecords();
    return `Emptied ${name}.`;
  },
});

/** @type {(name: string) => void} */
const deleteTopic = name => planDialog(`Delete ${name}`, 'delete-topic', {
  request: () => ({ name }),
  note: 'This cannot be undone. It also deletes any newer records, and the committed offsets for this topic.',
  confirm: 'Delete topic',
  isDestructive: true,
  done: () => {
    location.assign(link('topics'));
    return `Deleted ${name}.`;
  },
});
