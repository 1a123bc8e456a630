// Row confluent-kafka-javascript (MIT), through its API with promises. The one with callbacks does what that lacks.

const { promisify } = require('node:util')
const { AdminClient, KafkaJS: { ConsumerGroupStates, ErrorCodes, Kafka, logLevel } } = require('@confluentinc/kafka-javascript')
const { RECORDS, REPLICAS, Skip, TOO_LARGE, expect, fill, run, settle, until, values, waitForOtherBrokers } = require('./operations.js')

const TIMEOUT = { timeout: 20_000 }

const keyOf = (constants, wanted) => Object.keys(constants).find(key => constants[key] === wanted)
const texts = messages => messages.map(each => each.value.toString())
const toFirstPartition = sent => sent.map(value => ({ partition: 0, value }))

/** librdkafka's name of an error, which this client may wrap. */
function nameOf (error) {
  const inner = error.errors?.[0] ?? error.groups?.[0].error ?? error.partitions?.[0].error
  if (inner) return nameOf(inner)
  if (typeof error.code !== 'number') throw error
  return keyOf(ErrorCodes, error.code).replace('ERR_', '')
}

/** The name of the error with which a call ends. */
const refusal = call => call.then(answer => answer === false ? 'false' : 'NO_ERROR', nameOf)

class Client {
  constructor (address) {
    this.address = address
    this.kafka = new Kafka({ kafkaJS: { clientId: 'row', brokers: [address], logLevel: logLevel.NOTHING } })
    this.admin = this.kafka.admin()
    this.readers = 0
  }

  // ---- helpers

  async create (topic, partitions = 1) {
    await this.admin.createTopics({ topics: [{ topic, numPartitions: partitions, replicationFactor: REPLICAS }], ...TIMEOUT })
    await waitForOtherBrokers()
  }

  /** Returns the first offset of each partition. */
  async produce (topic, messages, settings = {}) {
    const producer = this.kafka.producer({ 'message.max.bytes': 2_000_000, ...settings })
    await producer.connect()
    try {
      return (await producer.send({ topic, messages })).map(each => each.baseOffset)
    } finally {
      await producer.disconnect()
    }
  }

  async consumer (groupId, topics, eachMessage, { settings, start } = {}) {
    const consumer = this.kafka.consumer({
      'heartbeat.interval.ms': 200, 'fetch.wait.max.ms': 100, ...settings, kafkaJS: { groupId, fromBeginning: true, autoCommit: false },
    })
    await consumer.connect()
    await consumer.subscribe({ topics })
    if (start) consumer.seek(start)
    await consumer.run({ eachMessage })
    return consumer
  }

  /** The messages of a partition from an offset on. It uses a group because this API has no other way. */
  async read (topic, count, partition = 0, offset = 0) {
    const messages = []
    const keep = it => { if (it.partition === partition) messages.push(it.message) }
    const consumer = await this.consumer(`reader-${this.readers++}`, [topic], keep, { start: { topic, partition, offset: String(offset) } })
    await until(() => messages.length >= count, () => `read ${messages.length} of ${count}`)
    await consumer.disconnect()
    return messages.slice(0, count)
  }

  async member (group, topics, { instance, strategy } = {}) {
    const seen = []
    const changes = []
    const consumer = await this.consumer(group, topics, it => seen.push(`${it.partition}:${it.message.offset.padStart(3, '0')}`), {
      settings: {
        rebalance_cb: ({ code }, partitions) => {
          if (partitions.length) changes.push(`${code === ErrorCodes.ERR__ASSIGN_PARTITIONS ? '+' : '-'}${partitions.length}`)
        },
        ...instance && { 'group.instance.id': instance },
        ...strategy && { 'partition.assignment.strategy': strategy },
      },
    })
    return {
      consumer,
      seen,
      changes,
      owned: () => consumer.assignment().map(each => `${each.topic}:${each.partition}`).sort(),
      commit: async (topic, offsets) => {
        const partitions = Object.entries(offsets).map(([partition, offset]) => ({ topic, partition: Number(partition), offset, metadata: 'a note' }))
        // `commitOffsets` does not wait for the broker's response.
        const outcome = await refusal(Promise.try(() => consumer._getInternalClient().commitSync(partitions)))
        // If a heartbeat is fenced before the commit, librdkafka fails the commit itself.
        return ['FENCED_INSTANCE_ID', '_FATAL'].includes(outcome) ? 'FENCED_INSTANCE_ID or _FATAL' : outcome
      },
      close: () => consumer.disconnect(),
    }
  }

  async committed (groupId, topic, count = 1) {
    const topics = [{ topic, partitions: [...Array(count).keys()] }]
    const [{ partitions }] = await this.admin.fetchOffsets({ groupId, topics, requireStableOffsets: true, ...TIMEOUT })
    // The scenarios ask again after -1.
    return partitions.map(each => each.error?.code === ErrorCodes.ERR_UNSTABLE_OFFSET_COMMIT ? -1 : each.offset).join(' ')
  }

  async transactional (transactionalId) {
    const producer = this.kafka.producer({ kafkaJS: { transactionalId } })
    await producer.connect()
    return {
      begin: () => producer.transaction(),
      send: (topic, value) => producer.send({ topic, messages: toFirstPartition([value]) }),
      sendOffset: ({ consumer }, topic, offset) => producer.sendOffsets({ consumer, topics: [{ topic, partitions: [{ partition: 0, offset: String(offset) }] }] }),
      commit: () => refusal(producer.commit()),
      abort: () => producer.abort(),
      close: () => producer.disconnect(),
    }
  }

  /** Reads partition 0 from its beginning. */
  async reader (topic, committed) {
    const seen = []
    const settings = { 'isolation.level': committed ? 'read_committed' : 'read_uncommitted' }
    const consumer = await this.consumer(`reader-${this.readers++}`, [topic], ({ message }) => seen.push(`${message.offset}:${message.value}`), { settings })
    return { seen, close: () => consumer.disconnect() }
  }

  // ---- operations

  async connect () {
    await this.admin.connect()
    return `cluster ${await this.admin.clusterId(TIMEOUT)}`
  }

  async createTopic () {
    const create = (topic, numPartitions = 1, replicationFactor = 1, ...configEntries) =>
      refusal(this.admin.createTopics({ topics: [{ topic, numPartitions, replicationFactor, configEntries }], ...TIMEOUT }))
    expect('created', await create('matrix', 3, 1, { name: 'retention.ms', value: '3600000' }), 'NO_ERROR')
    await waitForOtherBrokers()
    const errors = [await create('matrix', 3), await create('too.many', 1, 3), await create('bad name'), await create('none', 0),
      await create('config', 1, 1, { name: 'retention.ms', value: 'soon' }), await create('key', 1, 1, { name: 'no.such.key', value: '1' })]
    return `refused ${errors.join(' ')}`
  }

  async describe () {
    const [topic] = await this.admin.fetchTopicMetadata({ topics: ['matrix'], ...TIMEOUT })
    const partitions = topic.partitions.toSorted((a, b) => a.partitionId - b.partitionId).map(each => [each.partitionId, each.leader, each.replicas, each.isr])
    const unknown = await refusal(this.admin.fetchTopicMetadata({ topics: ['no.where'], ...TIMEOUT }))
    return `partitions ${JSON.stringify(partitions)}, unknown ${unknown}, listed ${(await this.admin.listTopics(TIMEOUT)).sort()}`
  }

  async acks () {
    await this.create('acks')
    const sent = []
    for (const acks of [-1, 1, 0]) {
      const some = values(`acks ${acks}`, 10)
      await this.produce('acks', toFirstPartition(some), { acks })
      sent.push(...some)
    }
    expect('read', texts(await this.read('acks', 30)), sent)
    return '30 records'
  }

  async codec (codec) {
    await this.create(codec)
    const sent = values(codec, 1000)
    const first = await this.produce(codec, toFirstPartition(sent), { 'compression.codec': codec })
    expect('read', texts(await this.read(codec, 1000)), sent)
    return `1000 records from ${first}`
  }

  async idempotent () {
    await this.create('idempotent', 3)
    const sent = Array.from({ length: 10_000 }, (_, number) => ({ partition: number % 3, value: String(number) }))
    await this.produce('idempotent', sent, { 'enable.idempotence': true })
    for (const [partition, wanted] of Map.groupBy(sent, each => each.partition)) {
      expect('read', texts(await this.read('idempotent', wanted.length, partition)), texts(wanted))
    }
    return '10000 records, none twice, in order'
  }

  async records () {
    await this.create('records')
    // The headers of this client are an object. Its values may be lists.
    const grouped = headers => headers.reduce((all, [name, value]) => ({ ...all, [name]: [...all[name] ?? [], value] }), {})
    await this.produce('records', RECORDS.map(({ key, value, headers = [] }) => ({ partition: 0, key, value, headers: grouped(headers) })))
    const shown = (key, value, headers) => [key?.toString() ?? null, value?.toString() ?? null, ...Object.entries(headers ?? {}).map(String)]
    const seen = (await this.read('records', RECORDS.length)).map(({ key, value, headers }) => shown(key, value, headers))
    expect('read', seen, RECORDS.map(({ key, value, headers = [] }) => shown(key, value, grouped(headers))))
    return `${RECORDS.length} records, too large: ${await refusal(this.produce('records', toFirstPartition([TOO_LARGE])))}`
  }

  async seek () {
    await this.create('seek')
    const first = (Math.floor(Date.now() / 1000) - 3600) * 1000
    await this.produce('seek', Array.from({ length: 100 }, (_, number) => ({ partition: 0, value: 'x', timestamp: String(first + number * 1000) })))
    expect('at 50', (await this.read('seek', 1, 0, 50))[0].timestamp, String(first + 50_000))
    const looked = []
    // These two calls change their options.
    for (const time of [0, first + 49_001, first + 99_000, first + 99_001]) {
      looked.push((await this.admin.fetchTopicOffsetsByTimestamp('seek', time, { ...TIMEOUT }))[0].offset)
    }
    const [{ high, low }] = await this.admin.fetchTopicOffsets('seek', { ...TIMEOUT })
    return `looked up ${looked}, high ${high}, low ${low}, out of range ${(await this.read('seek', 1, 0, 1000))[0].offset}`
  }

  async addPartitions () {
    const admin = AdminClient.create({ 'bootstrap.servers': this.address })
    const grow = count => refusal(promisify(admin.createPartitions).call(admin, 'matrix', count, TIMEOUT.timeout))
    const outcomes = [await grow(5), await grow(5), await grow(2)]
    admin.disconnect()
    await waitForOtherBrokers()
    await this.produce('matrix', [{ partition: 4, value: 'fifth' }])
    expect('read', texts(await this.read('matrix', 1, 4)), ['fifth'])
    return outcomes.join(' ')
  }

  configs () {
    throw new Skip('no calls for settings')
  }

  async deleteRecords () {
    const topic = 'delete.records'
    await fill(this, topic, 1, 100)
    const outcomes = []
    for (const offset of ['40', '1000', '-1']) {
      const outcome = await refusal(this.admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset }], ...TIMEOUT }))
      outcomes.push(`${offset} ${outcome} low ${(await this.admin.fetchTopicOffsets(topic, { ...TIMEOUT }))[0].low}`)
    }
    return outcomes.join(', ')
  }

  async deleteTopic () {
    const remove = () => refusal(this.admin.deleteTopics({ topics: ['matrix'], ...TIMEOUT }))
    const deleted = await remove()
    await waitForOtherBrokers()
    expect('still listed', (await this.admin.listTopics(TIMEOUT)).includes('matrix'), false)
    const again = await remove()
    await this.create('matrix')
    return `${deleted}, again ${again}, created anew, first offset ${await this.produce('matrix', toFirstPartition(['new']))}`
  }

  async groupsAdmin () {
    const groupId = 'admin'
    const topics = ['admin.one', 'admin.two']
    for (const topic of topics) await fill(this, topic, 1, 10)
    const member = await this.member(groupId, topics)
    await settle([member], 2)
    await member.commit('admin.one', { 0: 3 })
    await member.commit('admin.two', { 0: 4 })
    const described = async () => {
      const { groups: [it] } = await this.admin.describeGroups([groupId], TIMEOUT)
      return `${keyOf(ConsumerGroupStates, it.state)} ${it.protocolType} ${it.protocol} members ${it.members.length}`
    }
    const offsets = async () => (await this.admin.fetchOffsets({ groupId, ...TIMEOUT }))
      .map(each => `${each.topic} ${each.partitions.map(it => `${it.partition}:${it.offset}:${it.metadata}`)}`).sort()
    const remove = () => refusal(this.admin.deleteGroups([groupId], TIMEOUT))
    const seen = [`active ${await described()}`, `offsets ${await offsets()}`, `delete ${await remove()}`]
    await member.close()
    const listed = (await this.admin.listGroups(TIMEOUT)).groups.filter(each => each.groupId === groupId).map(each => keyOf(ConsumerGroupStates, each.state))
    seen.push(`left ${await described()}`, `listed ${listed}`, `delete ${await remove()}`, `again ${await remove()}`,
      `gone ${await described()}`, `offsets ${await offsets()}`)
    return seen.join('; ')
  }
}

run(new Client(process.argv[2]))
