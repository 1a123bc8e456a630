// A consumer of KafkaJS with its default timers. rig/default_clients.py describes the input and the output.

const { once } = require('node:events')
const { Kafka, logLevel } = require('kafkajs')

async function main (address, name) {
  const consumer = new Kafka({ brokers: address.split(','), logLevel: logLevel.NOTHING }).consumer({ groupId: name })
  console.log('ready')
  const ended = once(process.stdin, 'end')
  await once(process.stdin, 'data')
  await consumer.connect()
  await consumer.subscribe({ topic: name })
  await consumer.run({ eachMessage: async ({ partition }) => console.log(String(partition)) })
  await ended
  await consumer.disconnect()
  console.log('closed')
}

main(...process.argv.slice(2))
