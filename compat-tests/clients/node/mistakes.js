// A first application with KafkaJS, which prints all errors. rig/first_applications.py describes the input and the output.

const { readFileSync } = require('node:fs')
const { text } = require('node:stream/consumers')
const { CompressionCodecs, CompressionTypes, Kafka } = require('kafkajs')

const [action, address, topic, ...words] = process.argv.slice(2)
const settings = Object.fromEntries(words.map(word => word.split('=')))
const { SIZE = 4, KEY, PARTITION, TIMESTAMP, REPLICAS = 1, CODEC } = process.env
const inputHasEnded = text(process.stdin)

function connect () {
  const protocol = settings['security.protocol'] ?? ''
  const trust = settings['ssl.ca.location'] ? { ca: readFileSync(settings['ssl.ca.location']) } : true
  const login = { mechanism: settings['sasl.mechanism'], username: settings['sasl.username'], password: settings['sasl.password'] }
  // The default of one second is too short for a busy machine.
  const connectionTimeout = 20_000
  return new Kafka({ brokers: [address], ssl: protocol.endsWith('SSL') && trust, sasl: protocol.startsWith('SASL') ? login : undefined, connectionTimeout })
}

async function handle () {
  console.log('record')
  await inputHasEnded
}

async function create () {
  const admin = connect().admin()
  await admin.connect()
  await admin.createTopics({ topics: [{ topic, numPartitions: 1, replicationFactor: Number(REPLICAS) }] })
}

async function consume () {
  if (CODEC) CompressionCodecs[CompressionTypes.Snappy] = require('kafkajs-snappy')
  const consumer = connect().consumer({ groupId: settings['group.id'], sessionTimeout: Number(settings['session.timeout.ms'] ?? 30_000) })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.COMMIT_OFFSETS, resolve)
    consumer.run({ eachMessage: handle }).catch(reject)
  })
}

async function produce () {
  const producer = connect().producer({ transactionalId: settings['transactional.id'] })
  await producer.connect()
  const sender = action === 'transact' ? await producer.transaction() : producer
  await sender.send({ topic, messages: [{ key: KEY, value: 'x'.repeat(SIZE), partition: PARTITION && Number(PARTITION), timestamp: TIMESTAMP }] })
  if (action === 'transact') {
    await handle()
    await sender.commit()
  }
}

({ create, consume, produce, transact: produce })[action]().then(() => console.log('done'))
