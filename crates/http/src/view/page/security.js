// ACLs, users and quotas.
import { encoded, link, setQuery } from './address.js';
import { post, session } from './api.js';
import { action, dialog, planDialog } from './dialogs.js';
import { anchor, badge, button, empty, heading, input, quiet, select, small, suggestions, tabs } from './elements.js';
import { list } from './tables.js';
import { readable } from './units.js';

const RESOURCES = ['TOPIC', 'GROUP', 'CLUSTER', 'TRANSACTIONAL_ID', 'DELEGATION_TOKEN', 'USER'];
const OPERATIONS = ['READ', 'WRITE', 'DESCRIBE', 'CREATE', 'DELETE', 'ALTER', 'DESCRIBE_CONFIGS', 'ALTER_CONFIGS', 'CLUSTER_ACTION',
  'IDEMPOTENT_WRITE', 'CREATE_TOKENS', 'DESCRIBE_TOKENS', 'TWO_PHASE_COMMIT', 'ALL'];
/** @type {Values} */
const QUOTA_UNITS = {
  producer_byte_rate: 'bytes/s', consumer_byte_rate: 'bytes/s', request_percentage: '% of a thread',
  controller_mutation_rate: 'partitions/s', connection_creation_rate: 'connections/s',
};
const ENTITY_TYPES = [['user', 'User'], ['client', 'Client id'], ['ip', 'IP address']];
const DEFAULT_ENTITY = '<default>';
const NO_SCRAM = 'SCRAM users cannot log in to this broker, because no SASL listener has SCRAM in sasl.enabled.mechanisms.';

/** @type {(term: string) => string} */
const termName = term => term[0] + term.slice(1).toLowerCase().replaceAll('_', ' ');
/** @type {(name: string, label: string, values: string[]) => HTMLElement} */
const term = (name, label, values) => select(name, label, values.map(value => [value, termName(value)]));

// The last column of a table. The dialog names the row, because rows can move while the pointer is over them.
/** @type {(route: string, request?: (row: Values) => Values) => Column<Values>} */
const removal = (route, request = row => row) => ['', null, 'actions', row => action('Remove', () => planDialog('Remove', route, {
  request: () => request(row), note: 'This takes effect at once.', confirm: 'Remove', isDestructive: true, done: () => 'Removed.',
}))];

/** @type {Page} */
export async function security([tab = 'acls'], query) {
  /** @type {[string, string, (query: Values) => Promise<Content[]>, string, () => void][]} */
  const pages = [['acls', 'ACLs', acls, 'Add ACL', addAcl], ['users', 'Users', users, 'Add user', addUser], ['quotas', 'Quotas', quotas, 'Set quota', setQuota]];
  const [, , page, label, add] = pages.find(([path]) => path === tab) ?? [];
  if (!page) throw new Error('There is no such page.');
  // The tabs need different rights, so they stay if one is refused.
  const content = await page(query).catch(error => {
    if (error.status !== 403) throw error;
    return [empty(`This requires the ${tab === 'quotas' ? 'DescribeConfigs' : 'Describe'} permission on the cluster.`)];
  });
  const { authorizer, scramMechanisms } = session.overview;
  const obstacle = tab === 'acls' ? !authorizer && 'This broker has no authorizer.' : tab === 'users' && !scramMechanisms.length && NO_SCRAM;
  return [
    heading('Security', { actions: action(label, add, { kind: 'primary', obstacle }) }),
    tabs('Security', pages.map(([path, title]) => [link('security', path), title, path === tab])),
    ...content,
  ];
}

/** @type {(query: Values) => Promise<Content[]>} */
async function acls({ user }) {
  if (!session.overview.authorizer) return [empty('This broker has no authorizer.', 'Every client may do everything. Set authorizer.class.name to use ACLs.')];
  /** @type {(acl: Values) => string} */
  const resource = one => `${termName(one.resource)} ${one.pattern === 'PREFIXED' ? 'prefix ' : ''}`;
  return list('ACLs', [
    ['Principal', 'principal', '', one => [one.principal, one.host !== '*' && small(`from ${one.host}`)]],
    ['Permission', 'operation', '', one => badge(`${termName(one.permission)} ${termName(one.operation).toLowerCase()}`, one.permission === 'DENY' ? 'alert' : 'good')],
    ['Resource', 'name', '', one => [quiet(resource(one)), one.name]],
    removal('delete-acl'),
  ], empty(user ? `No ACL applies to ${user}.` : 'No ACLs.'), {
    more: { user },
    key: ['principal', 'host', 'permission', 'operation', 'resource', 'pattern', 'name'],
    controls: user && [quiet(`Only the ACLs that apply to the user ${user}.`), button('Show all', () => setQuery({ user: '', skip: '' }))],
  });
}

const addAcl = () => planDialog('Add an ACL', 'create-acl', {
  fields: [
    input('principal', 'Principal', { required: true, placeholder: 'User:alice' }), input('host', 'From host', { required: true, value: '*' }),
    term('permission', 'Permission', ['ALLOW', 'DENY']), term('operation', 'Operation', OPERATIONS),
    term('resource', 'Resource', RESOURCES), term('pattern', 'Pattern', ['LITERAL', 'PREFIXED']),
    input('name', 'Name', { required: true, placeholder: '* for all', wide: true, when: ({ resource }) => resource !== 'CLUSTER' }),
  ],
  request: values => ({ name: 'kafka-cluster', ...values }),
  confirm: 'Add',
  done: () => 'Saved the ACL.',
});

const users = async () => [...await list('users', [
  ['User', 'name', '', one => anchor(`${link('security', 'acls')}?${encoded({ user: one.name })}`, one.name)],
  ['Mechanism', 'mechanism', '', one => [one.mechanism, !session.overview.scramMechanisms.includes(one.mechanism) && small('not enabled')]],
  ['Iterations', 'iterations', 'number wide'],
  removal('delete-user'),
], empty('No users.', !session.overview.scramMechanisms.length && NO_SCRAM), { key: ['name', 'mechanism'] }),
small('The cluster stores only SCRAM users. Those of PLAIN, OAuth and certificates are not listed.')];

/** @type {(enabled: string[]) => (string | string[])[]} */
const mechanismOptions = enabled => enabled.length > 1 ? [['', enabled.join(' and ')], ...enabled] : enabled;

// It has no preview, which would send each part of a password.
const addUser = () => dialog('Add a user', {
  fields: [
    input('name', 'User', { required: true }), input('password', 'Password', { type: 'password', required: true, autocomplete: 'new-password' }),
    select('mechanism', 'Mechanism', mechanismOptions(session.overview.scramMechanisms)),
    small('If this user exists, the password is replaced for all mechanisms.'),
  ],
  confirm: 'Save',
  send: values => post('set-user', values).then(() => `Saved ${values.name.trim()}.`),
});

/** @type {(quota: Values) => Content} */
function quotaLimit({ key, value }) {
  // Kafka stores quotas as floating-point numbers, so this is the largest long too.
  if (Number(value) >= 2 ** 63) return 'unlimited';
  const exact = `${Number(value).toLocaleString('en', { maximumFractionDigits: 20 })} ${QUOTA_UNITS[key] ?? ''}`;
  const size = Number(value) >= 1000 && readable(key, String(value));
  return size ? [`${size}/s`, small(exact)] : exact;
}

async function quotas() {
  /** @type {(quota: Values) => string} */
  const entity = one => ENTITY_TYPES.filter(([type]) => one[type] !== null).map(([type, title]) => `${title} ${one[type] || DEFAULT_ENTITY}`).join(', ');
  return [...await list('quotas', [
    ['Applies to', 'entity', '', entity],
    ['Quota', 'key'],
    ['Limit', 'value', 'number', quotaLimit],
    removal('set-quota', one => ({ ...one, value: null })),
  ], empty('No quotas.'), { key: ['user', 'client', 'ip', 'key'] }),
  small(`A limit holds on each broker. ${DEFAULT_ENTITY} stands for each user, client or address without its own.`)];
}

const setQuota = () => planDialog('Set a quota', 'set-quota', {
  fields: [
    ENTITY_TYPES.map(([type, title]) => input(type, title, { list: 'default' })), suggestions('default', [DEFAULT_ENTITY]),
    select('key', 'Quota', Object.entries(QUOTA_UNITS).map(([key, unit]) => [key, `${key}, ${unit}`])),
    input('value', 'Limit', { required: true, placeholder: 'a number, or a size such as 10 MB' }),
  ],
  request: values => ({ ...values, ...Object.fromEntries(ENTITY_TYPES.map(([type]) => [type, values[type].trim() === DEFAULT_ENTITY ? '' : values[type] || null])) }),
  confirm: 'Set',
  done: () => 'Set the quota.',
});
