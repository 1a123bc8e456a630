// The group columns of platformatic. rig/group_columns.py describes the input and the output.

const { createInterface } = require('node:readline')
const { Consumer } = require('@platformatic/kafka')
const { Skip, sleep } = require('./operations.js')

class Member {
  constructor (protocol, address, group, topic, pattern, instance, assignor) {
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

/** The innermost error, which this client may wrap several times. */
function describe (error) {
  const inner = error.errors?.at(-1) ?? error.cause
  return inner ? describe(inner) : `${error.apiId ?? error.name}: ${error.serverErrorMessage ?? error.message}`
}

async function main () {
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
