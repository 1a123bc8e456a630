// The group columns of the Node rows; the argument is the row. rig/group_columns.py describes the input and the output.

const { createInterface } = require('node:readline')
const { promisify } = require('node:util')
const { Skip, sleep } = require('./operations.js')

class Platformatic {
  constructor (protocol, address, group, topic, pattern, instance, assignor) {
    const { Consumer } = require('@platformatic/kafka')
    if (pattern) throw new Skip('no subscription by pattern')
    this.consumer = new Consumer({
      clientId: 'row',
      bootstrapBrokers: [address],
      groupId: group,
      groupProtocol: protocol,
      autocommit: false,
      maxWaitTime: 100,
      ...protocol === 'classic' && { heartbeatInterval: 200 },
      ...instance && { groupInstanceId: instance },
      ...assignor && { groupRemoteAssignor: assignor },
    })
    this.arrived = []
    this.last = new Map()
    const fail = error => { this.failure ??= error }
    this.consumer.on('error', fail)
    this.consumer.consume({ topics: [topic], mode: 'committed', fallbackMode: 'earliest' })
      .then(stream => stream.on('data', message => this.arrived.push(message)).on('error', fail), fail)
  }

  async poll () {
    await sleep(100)
    if (this.failure) throw this.failure
    const messages = this.arrived.splice(0)
    for (const message of messages) this.last.set(message.partition, message)
    return messages.map(each => `${each.topic}:${each.partition}:${each.offset}:0`)
  }

  assignment () {
    return (this.consumer.assignments ?? []).flatMap(({ topic, partitions }) => partitions.map(partition => `${topic}:${partition}`))
  }

  async commit () {
    for (const message of this.last.values()) await message.commit()
  }

  async close () {
    await this.consumer.close(true)
  }
}

/** Uses the API with callbacks, because the other one only logs a consumer's errors. */
class Confluent {
  constructor (protocol, address, group, topic, pattern, instance, assignor) {
    const { KafkaConsumer } = require('@confluentinc/kafka-javascript')
    this.consumer = new KafkaConsumer({
      'bootstrap.servers': address,
      'group.id': group,
      'group.protocol': protocol,
      'enable.auto.commit': false,
      'fetch.wait.max.ms': 100,
      ...protocol === 'classic' && { 'heartbeat.interval.ms': 200 },
      ...instance && { 'group.instance.id': instance },
      ...assignor && { 'group.remote.assignor': assignor },
    }, { 'auto.offset.reset': 'earliest' })
    this.consumer.setDefaultConsumeTimeout(100)
    this.subscribed = this.call('connect', {}).then(() => this.consumer.subscribe([pattern || topic]))
  }

  call (method, ...values) {
    return promisify(this.consumer[method]).apply(this.consumer, values)
  }

  async poll () {
    await this.subscribed
    return (await this.call('consume', 100)).map(each => `${each.topic}:${each.partition}:${each.offset}:0`)
  }

  async assignment () {
    await this.subscribed
    return this.consumer.assignments().map(each => `${each.topic}:${each.partition}`)
  }

  commit () {
    this.consumer.commitSync(null)
  }

  async close () {
    await this.call('disconnect')
  }
}

/** The innermost error, which these clients may wrap several times. */
function describe (error) {
  const inner = error.errors?.at(-1) ?? error.cause
  return inner ? describe(inner) : `${error.apiId ?? error.name}: ${error.serverErrorMessage ?? error.message}`
}

async function main () {
  const Member = { platformatic: Platformatic, 'confluent-kafka-javascript': Confluent }[process.argv[2]]
  const members = new Map()
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, name, ...fields] = line.split('\t')
    try {
      if (command === 'join') members.set(name, new Member(...fields))
      const words = command === 'join' ? [] : await members.get(name)[command]()
      console.log(`ok\t${(words ?? []).join(' ')}`)
    } catch (error) {
      console.log(error instanceof Skip ? `skip\t${error.message}` : `error\t${describe(error).replace(/\s+/g, ' ')}`)
    }
  }
}

main()
