// Row kafka-node (MIT), which uses message format 1 and ListOffsets 0. Its snappy is a native module that needs an install script, so
// snappyjs (MIT) takes its place.

const { promisify } = require('node:util')
const Module = require('node:module')
const snappy = require('snappyjs')
const { RECORDS, REPLICAS, Skip, TOO_LARGE, expect, run, sleep, until, values, waitForOtherBrokers } = require('./operations.js')

const load = Module._load
const later = work => (buffer, ...rest) => setImmediate(rest.at(-1), null, work(buffer))
Module._load = (name, ...rest) => name === 'snappy' ? { compress: later(snappy.compress), uncompress: later(snappy.uncompress) } : load(name, ...rest)
const kafka = require('kafka-node')

const ATTRIBUTES = { none: 0, gzip: 1, snappy: 2 }
const call = (object, method, ...parameters) => promisify(object[method]).call(object, ...parameters)
const skip = reason => () => { throw new Skip(reason) }

class Client {
  constructor (address) {
    this.address = address
  }

  // ---- helpers

  /** Runs `work` with a new connection, whose metadata are current. */
  async connected (work) {
    const client = new kafka.KafkaClient({ kafkaHost: this.address })
    await new Promise((resolve, reject) => client.once('ready', resolve).on('error', reject))
    try {
      return await work(client)
    } finally {
      await call(client, 'close')
    }
  }

  createTopics (topics) {
    return this.connected(client => call(client, 'createTopics', topics))
  }

  async create (topic, partitions = 1) {
    expect('errors', await this.createTopics([{ topic, partitions, replicationFactor: REPLICAS }]), [])
    // This client does not retry a request for a partition whose leader is not ready.
    for (let partition = 0; partition < partitions; partition++) {
      while (!await this.offsets(topic, -1, 1, partition).catch(() => null)) await sleep(50)
    }
    await waitForOtherBrokers()
  }

  async offsets (topic, time, maxNum, partition = 0) {
    const found = await this.connected(client => call(new kafka.Offset(client), 'fetch', [{ topic, partition, time, maxNum }]))
    return found[topic][partition].length > 0 ? found[topic][partition] : null
  }

  /** Sends the records of one partition in one request, and returns the first offset. */
  produce (topic, records, { acks = -1, codec = 'none' } = {}) {
    const partition = records[0].partition ?? 0
    const messages = records.map(({ key = null, value }) => new kafka.KeyedMessage(key, value))
    return this.connected(async client => {
      const sent = await call(new kafka.Producer(client, { requireAcks: acks, ackTimeoutMs: 20_000 }), 'send', [{ topic, partition, messages, attributes: ATTRIBUTES[codec] }])
      return sent[topic]?.[partition]
    })
  }

  read (topic, count, offset = 0) {
    return this.connected(async client => {
      const seen = []; const errors = []
      const consumer = new kafka.Consumer(client, [{ topic, partition: 0, offset }], { fromOffset: true, autoCommit: false, encoding: 'buffer', keyEncoding: 'buffer' })
      consumer.on('message', message => seen.push(message)).on('error', error => errors.push(error)).on('offsetOutOfRange', error => errors.push(error))
      await until(() => seen.length >= count || errors.length > 0, () => `read ${seen.length} of ${count}`)
      consumer.pause()
      if (errors.length > 0) throw new Error(errors[0].message)
      return seen
    })
  }

  async readValues (topic, count) {
    return (await this.read(topic, count)).map(message => String(message.value))
  }

  async member (group, topics, { instance, strategy } = {}) {
    if (instance) throw new Skip('no group.instance.id')
    if (strategy) throw new Skip('no incremental rebalance')
    const options = { kafkaHost: this.address, groupId: group, protocol: ['range'], fromOffset: 'earliest', autoCommit: false, heartbeatInterval: 200, retryMinTimeout: 200 }
    const consumer = new kafka.ConsumerGroup(options, topics)
    const member = { seen: [], changes: [] }
    consumer.on('message', message => member.seen.push(`${message.partition}:${String(message.offset).padStart(3, '0')}`))
    consumer.on('error', error => console.error(group, error))
    member.owned = () => consumer.ready ? consumer.topicPayloads.map(each => `${each.topic}:${each.partition}`).sort() : []
    member.commit = async (topic, offsets) => {
      const commits = Object.entries(offsets).map(([partition, offset]) => ({ topic, partition: Number(partition), offset, metadata: 'a note' }))
      return `error ${(await call(consumer, 'sendOffsetCommitRequest', commits))[topic].errorCode}`
    }
    member.close = () => call(consumer, 'close', false)
    return member
  }

  async committed (group, topic, partitions) {
    const asked = Array.from({ length: partitions }, (_, partition) => ({ topic, partition }))
    const found = await this.connected(client => call(new kafka.Offset(client), 'fetchCommits', group, asked))
    return Object.values(found[topic]).join(' ')
  }

  // ---- operations

  connect () {
    return this.connected(async client => `${Object.keys(client.brokerMetadata).length} node`)
  }

  async createTopic () {
    const topic = { topic: 'matrix', partitions: 3, replicationFactor: 1, configEntries: [{ name: 'retention.ms', value: '3600000' }] }
    expect('errors', await this.createTopics([topic]), [])
    await sleep(1000)
    return `again: ${(await this.createTopics([topic]))[0].error}`
  }

  async describe () {
    const [, { metadata }] = await this.connected(client => call(client, 'loadMetadataForTopics', ['matrix']))
    return Object.values(metadata.matrix).map(each => `${each.partition}: leader ${each.leader} replicas ${each.replicas} isr ${each.isr}`).join('; ')
  }

  async acks () {
    await this.create('acks')
    const wanted = []
    for (const acks of [-1, 1, 0]) {
      const sent = values(acks, 10)
      await this.produce('acks', sent.map(value => ({ value })), { acks })
      wanted.push(...sent)
    }
    expect('read', await this.readValues('acks', 30), wanted)
    return '30 records'
  }

  async codec (codec) {
    if (!(codec in ATTRIBUTES)) throw new Skip('no such codec')
    await this.create(codec)
    const sent = values(codec, 1000)
    expect('offset', await this.produce(codec, sent.map(value => ({ value })), { codec }), 0)
    expect('read', await this.readValues(codec, 1000), sent)
    return '1000 records'
  }

  async records () {
    await this.create('records')
    await this.produce('records', RECORDS)
    const seen = await this.read('records', RECORDS.length)
    expect('read', seen.map(({ key, value }) => [key?.toString(), value?.toString()]), RECORDS.map(({ key, value }) => [key, value]))
    const tooLarge = await this.produce('records', [{ value: TOO_LARGE }]).catch(error => error.message)
    return `${RECORDS.length} records, too large: ${tooLarge}`
  }

  async seek () {
    await this.create('seek')
    await this.produce('seek', values('seek', 100).map(value => ({ value })))
    await sleep(1100)
    const looked = []
    for (const [time, count] of [[-2, 1], [-1, 1], [-1, 5], [1, 5], [Date.now() - 50, 5], [Date.now() + 60_000, 5]]) looked.push(await this.offsets('seek', time, count))
    const [first] = await this.read('seek', 1, 50)
    const beyond = await this.read('seek', 1, 1000).catch(error => error.message)
    return `looked up ${JSON.stringify(looked)}, at 50 ${first.offset}, beyond the end ${beyond}`
  }

  async groupsAdmin () {
    await this.create('admin')
    const member = await this.member('admin', ['admin'])
    await until(() => member.owned().length === 1, () => 'no partition')
    const [listed, { admin }] = await this.connected(async client => [await call(client, 'getListGroups'), await call(client, 'getDescribeGroups', ['admin'])])
    await member.close()
    return `listed as ${listed.admin}; ${admin.state} ${admin.protocol} ${JSON.stringify(admin.members.map(each => each.memberAssignment.partitions))}`
  }

  async configs () {
    const resources = [{ resourceType: 'topic', resourceName: 'matrix', configNames: ['retention.ms', 'cleanup.policy'] }]
    const [{ configEntries }] = await this.connected(client => call(client, 'describeConfigs', { resources }))
    return configEntries.map(each => `${each.configName}=${each.configValue}`).sort().join(' ')
  }

  idempotent = skip('no idempotent producer')
  transactional = skip('no transactions')
  addPartitions = skip('no such request')
  deleteRecords = skip('no such request')
  deleteTopic = skip('no such request')
}

run(new Client(process.argv[2]))
