// The list of groups, the page of one, and the reset of its offsets.
'use strict';

const PREVIEWED = 12; // partitions that a question lists

async function groups(_, query) {
  const { total, groups } = await get('groups', { filter: query.get('filter'), skip: query.get('skip') });
  return [
    element('div', { class: 'bar' }, filter('filter', query, 'Find groups')),
    table([
      ['Group', group => element('a', { href: link('groups', group.name) }, group.name)],
      ['Type', group => group.type, 'wide'],
      ['State', group => group.state],
      ['Members', group => number(group.members), 'number'],
      ['Topics', group => number(group.topics), 'number wide'],
      ['Lag', lagOf, 'number'],
    ], groups, 'No groups.'),
    pager(query, groups.length, total),
  ];
}

async function group([name]) {
  const { type, state, assignor, coordinator, epochs, members, partitions } = await get('group', { name });
  const lag = partitions.reduce((sum, one) => sum + (one.lag ?? 0), 0);
  const clients = new Map(members.map(one => [one.id, one.instance ?? one.client]));
  const isShare = type === 'Share';
  const lines = all => all.map(line => element('div', {}, line));
  return [
    element('h1', {}, name),
    facts(`${type} group`, state, ['Lag ', lagOf({ lag, unknown: partitions.filter(one => one.unknown).length })],
      epochs && `Epoch ${epochs[0]}`, epochs && `Assignment epoch ${epochs[1]}`, assignor && `Assignor ${assignor}`, `Coordinator ${coordinator}`),
    element('h2', {}, 'Partitions'),
    table([
      ['Topic', one => element('a', { href: `${link('topics', one.topic)}?partition=${one.index}` }, one.topic)],
      ['Partition', one => one.index, 'number'],
      [isShare ? 'Start offset' : 'Committed', one => [
        number(one.committed), one.end != null && one.committed > one.end && element('small', { class: 'alert' }, 'beyond the end'),
      ], 'number'],
      ['End', one => number(one.end), 'number wide'],
      ['Lag', one => one.unknown ? element('span', { class: 'alert' }, 'offline') : number(one.lag), 'number'],
      ['Read by', one => one.readers > 1 ? count(one.readers, 'member') : clients.get(one.member) ?? '', 'wide'],
    ], partitions, isShare ? 'No start offsets.' : 'No committed offsets.'),
    !members.length && partitions.length > 0 && resetForm(name, partitions),
    element('h2', {}, 'Members'),
    table([
      ['Client', one => [
        one.client,
        element('small', {}, one.id),
        one.process && element('small', {}, `process ${one.process}`),
        one.classic && element('small', {}, 'classic protocol'),
      ]],
      !isShare && ['Static id', one => one.instance ?? '', 'wide'],
      ['Host', one => one.host.replace('/', ''), 'wide'],
      epochs && ['Epoch', one => number(one.epoch), 'number'],
      [type === 'Streams' ? 'Tasks' : 'Partitions', one => [
        lines(one.assignment),
        one.target && element('small', {}, `changing to ${one.target.join('; ') || 'none'}`),
      ]],
    ].filter(Boolean), members, 'No members.'),
    !members.length && change('delete-group', 'Delete group', {
      given: { name }, back: 'groups', warning: `Its offsets in ${count(partitions.length, 'partition')} are deleted for ever.`,
    }),
  ];
}

function resetForm(name, partitions) {
  const target = select('to', 'Reset to', [['earliest', 'To the first record'], ['latest', 'To the end'], ['offset', 'To offset'], ['time', 'To time']]);
  const prepare = values => {
    const at = { offset: values.offset, time: new Date(values.time).getTime() || '' }[values.to];
    if (at === '') throw new Error(`Enter the ${values.to}.`);
    return { name, topic: values.topic, to: values.to, at };
  };
  return change('reset-offsets', 'Reset offsets', {
    given: { name }, prepare, warning: resetPreview, layout: 'bar reset',
    fields: [
      select('topic', 'Topic', [['', 'All topics'], ...[...new Set(partitions.map(one => one.topic))].map(topic => [topic, topic])]),
      target,
      input('offset', 'Offset', { type: 'number' }),
      input('time', 'Time', { type: 'datetime-local', step: 1 }),
      element('small', { class: 'zone' }, ZONE),
    ],
  });
}

async function resetPreview(values) {
  // Not with the page's signal: the page is drawn again every few seconds.
  const { partitions } = await get('reset-offsets', values, AbortSignal.timeout(30000));
  const sum = sign => partitions.reduce((total, one) => total + Math.max(0, sign * (one.new - (one.old ?? one.new))), 0);
  const lines = partitions.slice(0, PREVIEWED).map(one => `${one.topic}-${one.index}: ${number(one.old)} → ${number(one.new)}`);
  if (partitions.length > PREVIEWED) lines.push(`and ${count(partitions.length - PREVIEWED, 'further partition')}`);
  return [`The group goes back by ${count(sum(-1), 'offset')}, and skips ${number(sum(1))}.`, ...lines].join('\n');
}
