// A consumer of KafkaJS with its default timers. rig/default_clients.py describes the input and the output.

const { once } = require('node:events')
const { Kafka, logLevel } = require('kafkajs')

async function handle (consumer, { topic, partition, message }) {
  const value = String(message.value)
  console.log(String(partition))
  if (value !== 'record') console.log(value)
  if (value !== 'breakpoint') return
  if (!process.env.SKIP_BREAKPOINT) process.kill(process.pid, 'SIGSTOP')
  process.env.SKIP_BREAKPOINT = '1'
  const commit = consumer.commitOffsets([{ topic, partition, offset: String(Number(message.offset) + 1) }])
  console.log(await commit.then(() => 'committed', String))
}

async function main (address, name) {
  const consumer = new Kafka({ brokers: address.split(','), logLevel: logLevel.NOTHING }).consumer({ groupId: name })
  console.log('ready')
  const ended = once(process.stdin, 'end')
  await once(process.stdin, 'data')
  await consumer.connect()
  await consumer.subscribe({ topic: name })
  await consumer.run({ eachMessage: record => handle(consumer, record) })
  await ended
  await consumer.disconnect()
  console.log('closed')
}

main(...process.argv.slice(2))
