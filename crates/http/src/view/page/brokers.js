// The list of brokers, and the page of one.
import { link } from './address.js';
import { get } from './api.js';
import { anchor, badge, element, facts, heading } from './elements.js';
import { settingsTable } from './settings.js';
import { table } from './tables.js';
import { number, size } from './values.js';

/** @type {Page} */
export async function brokers() {
  const { clusterId, version, topics, partitions, controllerId, nodeId, brokers: all } = await get('overview');
  // Only a controller fences a broker that has stopped.
  /** @type {(id: number) => Content} */
  const unfenced = id => controllerId === null && id !== nodeId ? badge('unknown', 'warning') : badge('running', 'good');
  return [
    heading('Brokers'),
    facts(['Topics', number(topics)], ['Partitions', number(partitions)], ['Version', `Ottla ${version}`], ['Cluster id', clusterId]),
    table('brokers', [
      ['Broker', 'id', '', one => [anchor(link('brokers', one.id), `Broker ${one.id}`), one.id === controllerId && badge('active controller')]],
      ['State', 'fenced', '', one => one.fenced ? badge('fenced', 'alert') : unfenced(one.id)],
      ['Leader partitions', 'leads', 'number'],
      ['Listeners', 'listeners', '', one => one.listeners.join(' ')],
      all.some(one => one.rack) && ['Rack', 'rack', 'wide'],
    ], all),
  ];
}

/** @type {Page} */
export async function broker([id], query) {
  const { directories, settings } = await get('broker', { id });
  return [
    heading(`Broker ${id}`, { above: [link('brokers'), 'Brokers'] }),
    table('directories', [
      ['Log directory', 'path', '', one => [one.path, one.failed && badge('failed', 'alert')]],
      ['Partitions', 'replicas', 'number wide', one => number(one.failed ? null : one.replicas)],
      ['Size', 'size', 'number', one => size(one.failed ? null : one.size)],
      ['Free', 'free', 'number', one => size(one.failed || one.free < 0 ? null : one.free)],
    ], directories),
    element('h2', {}, 'Settings'),
    ...settingsTable('broker', id, settings, query),
  ];
}
