// ACLs, users and quotas. It uses the elements of view.js.
'use strict';

const RESOURCES = ['TOPIC', 'GROUP', 'CLUSTER', 'TRANSACTIONAL_ID', 'DELEGATION_TOKEN', 'USER'];
const OPERATIONS = ['READ', 'WRITE', 'DESCRIBE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS', 'CLUSTER_ACTION',
  'IDEMPOTENT_WRITE', 'CREATE_TOKENS', 'DESCRIBE_TOKENS', 'TWO_PHASE_COMMIT', 'ALL'];
const QUOTA_UNITS = {
  producer_byte_rate: 'bytes/s', consumer_byte_rate: 'bytes/s', request_percentage: '% of a thread',
  controller_mutation_rate: 'partitions/s', connection_creation_rate: 'connections/s',
};
const DEFAULT_ENTITY = '<default>';

const termName = term => term[0] + term.slice(1).toLowerCase().replaceAll('_', ' ');
const choice = (name, label, values, text = value => value) => labelled(select(name, label, values.map(value => [value, text(value)])));

// The last column of a table. The question names the row, because rows can move while the pointer is over them.
const removal = (path, describe, prepare) => overview?.writable && ['', row => change(path, 'Remove', {
  given: { name: visible(describe(row)) }, warning: 'This takes effect at once.', prepare: () => prepare(row), sendsEmpty: true, layout: 'action',
}), 'number'];

async function security([tab = 'acls'], query) {
  const pages = [['acls', 'ACLs', acls], ['users', 'Users', users], ['quotas', 'Quotas', quotas]];
  const page = pages.find(([path]) => path === tab);
  if (!page) throw new Error('There is no such page.');
  overview ??= await get('overview');
  const tabs = element('nav', { 'aria-label': 'Security' },
    pages.map(([path, title]) => element('a', { href: link('security', path), 'aria-current': path === tab && 'page' }, title)));
  // The tabs need different rights, so they stay if one is refused.
  const content = await page[2](query).catch(error => {
    if (error.status !== 403) throw error;
    return [element('p', { class: 'alert' }, `This needs the right ${tab === 'quotas' ? 'DescribeConfigs' : 'Describe'} on the cluster.`)];
  });
  return [element('h1', {}, 'Security'), tabs, ...content];
}

async function acls(query) {
  if (!overview.authorizer) return [element('p', { class: 'quiet' }, 'This broker has no authorizer, so every client may do everything. Set authorizer.class.name to use ACLs.')];
  const resource = one => `${termName(one.resource)} ${one.pattern === 'PREFIXED' ? 'prefix ' : ''}`;
  const prepare = values => {
    if (!values.name && values.resource !== 'CLUSTER') throw new Error('Enter the name of the resource, or * for all.');
    return { ...values, name: values.name || 'kafka-cluster' };
  };
  return [
    change('create-acl', 'Add', { layout: 'panel', prepare, fields: [
      labelled(input('principal', 'Principal', { required: true }), 'User:alice'),
      choice('permission', 'Permission', ['ALLOW', 'DENY'], termName),
      choice('operation', 'Operation', OPERATIONS, termName),
      choice('resource', 'Resource', RESOURCES, termName),
      choice('pattern', 'Pattern', ['LITERAL', 'PREFIXED'], termName),
      labelled(input('name', 'Name'), '* for all'),
      labelled(input('host', 'Host', { required: true, value: '*' })),
    ] }),
    ...await listPage('ACLs', query, [
      ['Principal', one => [visible(one.principal), one.host !== '*' && element('small', {}, visible(`from ${one.host}`))]],
      ['Permission', one => element('span', { class: one.permission === 'DENY' && 'alert' }, `${termName(one.permission)} ${termName(one.operation).toLowerCase()}`)],
      ['Resource', one => [element('span', { class: 'quiet' }, resource(one)), visible(one.name)]],
      removal('delete-acl', one => `${one.permission} ${one.operation} on ${resource(one)}${one.name} for ${one.principal} from ${one.host}`, one => one),
    ]),
  ];
}

async function users(query) {
  return [
    change('set-user', 'Save', { layout: 'panel', warning: 'If this user exists, the password is replaced.', fields: [
      labelled(input('name', 'User', { required: true, autocomplete: 'off' })),
      labelled(input('password', 'Password', { type: 'password', required: true, autocomplete: 'new-password' })),
      choice('mechanism', 'Mechanism', ['SCRAM-SHA-256', 'SCRAM-SHA-512']),
    ] }),
    ...await listPage('users', query, [
      ['User', one => element('a', { href: `${link('security', 'acls')}?${encoded({ filter: `User:${one.name}` })}` }, visible(one.name))],
      ['Mechanism', one => one.mechanism],
      ['Iterations', one => number(one.iterations), 'number wide'],
      removal('delete-user', one => `the ${one.mechanism} password of ${one.name}`, one => one),
    ]),
    element('p', { class: 'quiet' }, 'The cluster stores only SCRAM users. Those of PLAIN, OAuth and certificates are not listed.'),
  ];
}

async function quotas(query) {
  const types = [['user', 'User'], ['client', 'Client id'], ['ip', 'IP address']];
  const entity = one => types.filter(([type]) => one[type] !== null).map(([type, title]) => `${title} ${one[type] || DEFAULT_ENTITY}`).join(', ');
  const prepare = values => {
    if (!types.some(([type]) => values[type])) throw new Error(`Enter a user, a client id or an IP address, or ${DEFAULT_ENTITY} in one of these.`);
    return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, value === DEFAULT_ENTITY ? '' : value || null]));
  };
  return [
    change('set-quota', 'Set', { layout: 'panel', prepare, sendsEmpty: true, fields: [
      types.map(([type, title]) => labelled(input(type, title, { list: 'default' }))),
      element('datalist', { id: 'default' }, element('option', { value: DEFAULT_ENTITY })),
      choice('key', 'Quota', Object.keys(QUOTA_UNITS)),
      labelled(input('value', 'Limit', { type: 'number', min: 0, step: 'any', required: true })),
    ] }),
    ...await listPage('quotas', query, [
      ['Applies to', one => visible(entity(one))],
      ['Quota', one => one.key],
      ['Limit', one => [one.value?.toLocaleString('en', { maximumFractionDigits: 20 }), element('span', { class: 'quiet wide' }, ` ${QUOTA_UNITS[one.key] ?? ''}`)], 'number'],
      removal('set-quota', one => `${one.key} of ${entity(one)}`, one => ({ ...one, value: null })),
    ]),
    element('p', { class: 'quiet' }, `A limit holds on each broker. ${DEFAULT_ENTITY} stands for each user, client or address without its own.`),
  ];
}
