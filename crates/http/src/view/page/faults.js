// The rules of failures on demand, and recent requests.
import { get } from './api.js';
import { badge, bar, element, empty, heading, quiet, small } from './elements.js';
import { search, table } from './tables.js';
import { ZONE, number, time } from './values.js';

/** @type {Values} */
const EFFECTS = { disconnect: 'disconnect', lose_response: 'lose the response' };

/** @type {Page} */
export async function faults(_, { filter }) {
  const { rules, requests } = await get('faults', { filter });
  /** @type {(rule: Values, names: string[]) => HTMLElement} */
  const given = (rule, names) => small(names.filter(name => name in rule).map(name => `${name} ${rule[name]}`).join(', '));
  return [
    heading('Faults'),
    element('h2', {}, 'Rules'),
    table('rules', [
      ['Rule', 'id'],
      ['API', 'api', '', one => [one.api, given(one, ['topic', 'partition', 'group', 'transactional_id', 'client_id', 'node'])]],
      ['Effect', 'effect', '', one => [
        one.effect === 'error_after' ? `carry out, then ${one.error}` : one.error ?? EFFECTS[one.effect] ?? `delay by ${number(one.delay_ms)} ms`, given(one, ['skip', 'probability']),
      ]],
      ['Hits', 'hits', 'number', one => one.times ? `${number(one.hits)} of ${number(one.times)}` : number(one.hits)],
    ], rules, empty('No rules.', [element('code', {}, 'ottla faults --help'), ' explains how to add one.'])),
    element('h2', {}, 'Recent requests'),
    bar(search('Search by API, client, topic, group or error', filter)),
    table('requests', [
      [`Time in ${ZONE}`, 'time_ms', 'wide', one => time(one.time_ms).slice(11)],
      ['Client', 'client_id', 'short', one => [one.client_id, small(one.address)]],
      ['API', 'api', '', one => `${one.api} v${one.version}`],
      ['Topics', 'topics', 'short wide', one => [one.topics.join(', '), one.group !== null && small(`group ${one.group}`)]],
      ['Result', 'error', '', one => [
        one.error ? badge(one.error, 'alert') : quiet(one.responded && 'ok'), small([one.rule && `rule ${one.rule}`, !one.responded && 'no response'].filter(Boolean).join(', ')),
      ]],
      ['Duration', 'duration_ms', 'number', one => `${one.duration_ms.toFixed(1)} ms`],
    ], requests, empty('No requests.')),
  ];
}
