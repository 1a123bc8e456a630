// The rules of failures on demand, and recent requests.
import { encoded, link } from './address.js';
import { get } from './api.js';
import { anchor, badge, bar, element, empty, heading, quiet, small } from './elements.js';
import { search, stacked, table } from './tables.js';
import { ZONE, count, number, time } from './values.js';

/** @type {Values} */
const EFFECTS = { disconnect: 'disconnect', lose_response: 'lose the response', hold: 'hold' };

// A broker keeps only its latest requests.
/** @type {(id: string, hits: number, kept?: number) => Content} */
const requestsOf = (id, hits, kept = 0) => [
  kept > 0 && anchor(`${link('faults')}?${encoded({ filter: `rule ${id}` })}`, 'Requests'),
  kept < hits && small(`${count(hits - kept, 'request is', 'requests are')} no longer listed`),
];

/** @type {(request: Values) => Content} */
const result = ({ pending, error, responded, rule }) => [
  pending ? badge('waiting', 'warning') : error ? badge(error, 'alert') : quiet(responded && 'ok'),
  small([rule && `rule ${rule}`, !responded && !pending && 'no response'].filter(Boolean).join(', ')),
];

/** @type {Page} */
export async function faults(_, { filter }) {
  const { rules, requests, matching, kept, cluster } = await get('faults', { filter });
  /** @type {(rule: Values, names: string[]) => HTMLElement} */
  const given = (rule, names) => small(names.filter(name => name in rule).map(name => `${name} ${rule[name]}`).join(', '));
  return [
    heading('Faults'),
    element('h2', {}, 'Rules'),
    stacked(table('rules', [
      ['Rule', 'id', '', one => one.id ?? quiet('only on this node')],
      ['API', 'api', '', one => [one.api, given(one, ['topic', 'partition', 'group', 'transactional_id', 'client_id', 'node'])]],
      ['Effect', 'effect', '', one => [
        one.effect === 'error_after' ? `carry out, then ${one.error}` : one.error ?? EFFECTS[one.effect] ?? `delay by ${number(one.delay_ms)} ms`, given(one, ['skip', 'probability']),
      ]],
      ['Hits', 'hits', 'number', one => one.times && cluster && !('node' in one) ? [number(one.hits), small(`at most ${number(one.times)} on each node`)]
        : [number(one.hits), one.times && ` of ${number(one.times)}`]],
      ['', null, '', one => one.id && requestsOf(one.id, one.hits, kept[one.id])],
    ], rules, empty('No rules.', [element('code', {}, 'ottla faults --help'), ' explains how to add one.']))),
    element('h2', {}, 'Recent requests'),
    bar(search('Search by API, client, topic, group, error or “rule 1”', filter)),
    stacked(table('requests', [
      [`Time in ${ZONE}`, 'time_ms', 'wide', one => time(one.time_ms).slice(11)],
      ['Client', 'client_id', 'short', one => [one.client_id, small(one.address, cluster && ` to node ${one.node}`)]],
      ['API', 'api', '', one => `${one.api} v${one.version}`],
      ['Topics', 'topics', 'short wide', one => [one.topics.join(', '), one.group !== null && small(`group ${one.group}`)]],
      ['Result', 'error', '', result],
      ['Duration', 'duration_ms', 'number', one => `${one.duration_ms.toFixed(1)} ms`],
    ], requests, empty(filter ? `No recent request matches “${filter}”.` : 'No requests.', filter && 'Only the latest requests are kept.'), ['time_ms', 'address', 'api'])),
    matching > requests.length && small(`These are the latest ${number(requests.length)} of ${count(matching, 'request')}.`),
  ];
}
