// The list of groups, the page of one, and the reset of its offsets.
import { link } from './address.js';
import { get, getHistory, getOnce, onlyPermitted, post, topicNames } from './api.js';
import { charts, goneBadge, hints, lagSum } from './charts.js';
import { action, dialog } from './dialogs.js';
import { anchor, badge, element, empty, facts, heading, input, select, small, suggestions, tabs } from './elements.js';
import { list, table } from './tables.js';
import { LAST_TIME, ZONE, count, millisOf, number, sum, time } from './values.js';

const PREVIEWED = 100; // partitions that a reset lists
const OTHER_TOPIC = '*'; // no topic has this name

/** @type {(group: { state: string }) => HTMLElement} */
const stateOf = ({ state }) => badge(state, { Stable: 'good', Empty: '' }[state] ?? 'warning');

/** @type {(lag: Lag) => string} */
function lagText({ lag, unknown, uncommitted, beyond, topics }) {
  return topics === 0 ? 'unknown' : lagSum(lag, unknown + beyond, uncommitted);
}

/** @type {(lag: Lag) => Content} */
const lagBadges = ({ unknown, beyond, uncommitted, gone }) => [
  goneBadge(gone),
  unknown > 0 && badge(`${number(unknown)} offline`, 'alert'),
  beyond > 0 && badge('beyond the end', 'alert'),
  uncommitted > 0 && badge(`no commit in ${count(uncommitted, 'partition')}`, 'warning'),
];

/** @type {(position: Position) => Content} */
function partitionLag(one) {
  if (one.unknown) return badge('offline', 'alert');
  if (isBeyond(one)) return badge('beyond the end', 'alert');
  return [one.uncommitted > 0 && '≤ ', number(one.lag ?? one.uncommitted), one.gone > 0 && ' ', goneBadge(one.gone)];
}

/** @type {(partitions: Position[]) => string[]} */
const topicsOf = partitions => [...new Set(partitions.map(one => one.topic))];

/** @type {Column<GroupRow>[]} */
export const groupColumns = [
  ['Group', 'name', '', one => anchor(link('groups', one.name), one.name)],
  ['Type', 'type', 'wide'],
  ['State', 'state', '', stateOf],
  ['Members', 'members', 'number'],
  ['Topics', 'topics', 'number wide'],
  ['Lag', 'lag', 'number', one => [lagText(one), one.gone > 0 && ' ', goneBadge(one.gone)]],
  ['', null, 'wide', one => lagBadges({ ...one, gone: 0 })],
];

/** @type {Page} */
export async function groups() {
  const [history, rows] = await Promise.all([getHistory(), list('groups', groupColumns,
    empty('No groups yet.', onlyPermitted('groups'),
      ['A group appears when a consumer joins it: ', element('code', {}, 'ottla consume greetings --group readers')]))]);
  return [heading('Groups'), hints(history && { hints: history.hints.filter(one => one.group) }), ...rows];
}

/** @type {Page} */
export async function group([name, tab]) {
  const [found, history] = await Promise.all([get('group', { name }), getHistory({ group: name })]);
  const { type, assignor, coordinator, epochs, members, partitions } = found;
  const obstacle = members.length > 0 && 'Stop the members of the group first.';
  const lag = {
    lag: sum(partitions, one => one.lag ?? one.uncommitted),
    unknown: sum(partitions, one => one.unknown),
    uncommitted: sum(partitions, one => one.uncommitted > 0),
    beyond: sum(partitions, isBeyond),
    gone: sum(partitions, one => one.gone),
    topics: topicsOf(partitions).length,
  };
  /** @type {Record<string, () => Content>} */
  const content = { members: () => memberTable(found), rebalances: () => rebalances(history) };
  return [
    heading([name, stateOf(found)], {
      above: [link('groups'), 'Groups'],
      actions: [
        obstacle && small(`To reset or delete it, stop its ${members.length > 1 ? 'members' : 'member'}.`),
        action('Reset offsets', () => reset(name, partitions), { obstacle }),
        action('Delete', () => deleteGroup(name), { kind: 'danger', obstacle }),
      ],
    }),
    facts(['Lag', [lagText(lag), ' ', lagBadges(lag)]], ['Type', type], ['Members', members.length], ['Epoch', epochs?.[0]], ['Assignment epoch', epochs?.[1]], ['Assignor', assignor], ['Coordinator', coordinator]),
    lag.gone > 0 && element('p', {}, `${count(lag.gone, 'offset')} of this lag cannot be read any more, because those records are gone. `,
      'The topic was emptied, or its retention has deleted them. A consumer goes on where its auto.offset.reset says.'),
    charts(history, 'lag', 'reads'),
    hints(history),
    tabs('Group', [['Offsets'], ['Members', 'members'], ['Rebalances', 'rebalances']].map(([title, ...path]) => [link('groups', name, ...path), title, tab === path[0]])),
    Object.hasOwn(content, tab) ? content[tab]() : offsetTable(name, found, obstacle),
  ];
}

/** @type {(position: Position) => boolean} */
const isBeyond = one => one.end != null && one.committed > one.end;

/** @type {(name: string, group: Group, obstacle: string | false) => Content} */
function offsetTable(name, { type, members, partitions }, obstacle) {
  const clients = new Map(members.map(one => [one.id, one.instance ?? one.client]));
  /** @type {(position: Position) => string} */
  const next = one => `${link('topics', one.topic)}?partition=${one.index}${one.committed == null ? '' : `&from=offset&at=${one.committed}`}`;
  return table('offsets', [
    ['Topic', 'topic', '', one => anchor(next(one), one.topic)],
    ['Partition', 'index', 'number'],
    [type === 'Share' ? 'Start offset' : 'Committed', 'committed', 'number'],
    ['End offset', 'end', 'number wide'],
    ['Lag', 'lag', 'number', partitionLag],
    obstacle ? ['Consumer', 'reader', 'wide'] : ['', null, 'actions wide', one => action('Reset', () => reset(name, partitions, one))],
  ], partitions.map(one => ({ ...one, reader: one.readers > 1 ? count(one.readers, 'member') : clients.get(one.member) })),
  empty('No offsets yet.', onlyPermitted('topics') || 'The group has no commit and no assignment in any existing partition.', !obstacle && 'A reset sets where it begins in a topic.'),
  ['topic', 'index']);
}

/** @type {(group: Group) => Content} */
const memberTable = ({ type, epochs, members }) => table('members', [
  ['Client', 'client', '', one => [one.client, small(one.id), one.process && small(`process ${one.process}`), one.classic && small('classic protocol')]],
  members.some(one => one.instance) && ['Instance id', 'instance', 'wide'],
  ['Host', 'host', 'wide', one => one.host.replace('/', '')],
  epochs && ['Epoch', 'epoch', 'number'],
  [type === 'Streams' ? 'Tasks' : 'Partitions', 'partitions', '', one => [
    one.assignment.map(line => element('div', {}, line)), one.target && small(`changing to ${one.target.join('; ') || 'none'}`),
  ]],
], members, empty('No members.', 'A consumer that assigns partitions to itself can commit offsets without being a member.'), ['id']);

/** @type {(history: Minutes) => Content} */
const rebalances = history => table('rebalances', [[`Time in ${ZONE}`, 'at', 'line', one => time(one.at)], ['Event', 'text', 'long']],
  history?.notices.map(([at, text]) => ({ at, text })).sort((a, b) => b.at - a.at) ?? [],
  history ? empty('No recent rebalances.', 'A broker remembers them until it is restarted.') : empty('This requires the Describe permission on the cluster.'),
  ['at', 'text']);

/** @type {(name: string) => void} */
const deleteGroup = name => dialog(`Delete ${name}`, {
  preview: async (_, shown) => {
    /** @type {{ steps?: string[], partitions?: number }} */
    const { steps, partitions } = await post('delete-group', { name, check: true });
    shown.partitions = String(partitions ?? '');
    return [steps.join(' '), ' This cannot be undone.'];
  },
  confirm: 'Delete group',
  isDestructive: true,
  send: async (_, shown) => {
    await post('delete-group', { name, ...shown });
    location.assign(link('groups'));
    return `Deleted ${name}.`;
  },
});

/** @type {(name: string, partitions: Position[], chosen?: Position) => Promise<void>} */
async function reset(name, partitions, chosen) {
  const topics = topicsOf(partitions);
  // A group that has stopped before its first commit in a topic has left no trace of that topic.
  const existing = await topicNames();
  /** @type {(values: Values) => boolean} */
  const isOther = ({ topic = OTHER_TOPIC }) => topic === OTHER_TOPIC;
  /** @type {(values: Values) => Query} */
  const asked = values => {
    const { partition, to, nearest } = values;
    const topic = isOther(values) ? values.other.trim() : values.topic;
    if (isOther(values) && !topic) throw new Error('Enter the topic.');
    const at = values[to];
    if (at === '') throw new Error(`Enter the ${to === 'shift' ? 'number of offsets' : to}.`);
    return { name, topic, partition, to, nearest, at: to === 'time' ? millisOf(at) : at };
  };
  /** @type {(target: string) => FieldOptions} */
  const only = target => ({ when: ({ to }) => to === target, 'data-sent-as': 'at' });
  dialog(`Reset the offsets of ${name}`, {
    fields: [
      topics.length > 0 && select('topic', 'Topic', [...(topics.length > 1 ? [['', 'All topics']] : []), ...topics, [OTHER_TOPIC, 'Another topic']], { value: chosen?.topic }),
      input('other', 'Topic name', { list: 'existing-topics', when: isOther }),
      suggestions('existing-topics', existing),
      input('partition', 'Partition', { type: 'number', min: 0, placeholder: 'all', value: chosen?.index, when: ({ topic }) => topic !== '' }),
      select('to', 'Reset to', [['earliest', 'Earliest'], ['latest', 'Latest'], ['offset', 'Offset'], ['time', 'Timestamp'], ['shift', 'Shift by']]),
      input('offset', 'Offset', { type: 'number', min: 0, ...only('offset') }),
      input('time', `Time in ${ZONE}`, { type: 'datetime-local', step: 1, max: LAST_TIME, ...only('time') }),
      input('shift', 'Shift by (negative goes back)', { type: 'number', placeholder: '-10', ...only('shift') }),
      select('nearest', 'Outside a partition', [['false', 'Refuse a likely mistake'], ['true', 'Use its start or end']], { when: ({ to }) => !['earliest', 'latest'].includes(to) }),
    ],
    preview: async (values, shown) => {
      const { partitions: moves, notes } = await getOnce('reset-offsets', asked(values));
      shown.offsets = moves.map(one => `${one.topic}:${one.index}:${one.old ?? ''}:${one.new}`).join();
      const first = sum(moves, one => one.old === null);
      /** @type {(sign: number) => number} */
      const moved = sign => sum(moves, one => Math.max(0, sign * (one.new - (one.old ?? one.new))));
      return [
        element('p', {}, first < moves.length && `The group goes back by ${count(moved(-1), 'offset')}, and skips ${number(moved(1))}. `,
          first > 0 && `The group has no offset yet in ${count(first, 'partition')}.`),
        values.to === 'latest' && small(`These were the latest offsets at ${time(Date.now()).slice(11, 19)}. The group will still read the records that have arrived since.`),
        table('preview', [['Partition', null, '', one => `${one.topic}-${one.index}`], ['Old offset', null, 'number', one => number(one.old)],
          ['New offset', null, 'number', one => number(one.new)]], moves.slice(0, PREVIEWED)),
        moves.length > PREVIEWED && small(`and ${count(moves.length - PREVIEWED, 'more partition')}`),
        notes.slice(0, PREVIEWED).map(note => element('p', {}, note)),
      ];
    },
    confirm: 'Reset offsets',
    isDestructive: true,
    send: (_, { offsets }) => post('reset-offsets', { name, to: 'offsets', offsets }).then(() => `Reset the offsets of ${name}.`),
  });
}
