// What the Node services share.

const { Kafka, Partitioners, logLevel } = require('kafkajs')

const kafka = new Kafka({ brokers: process.env.KAFKA_BOOTSTRAP_SERVERS.split(','), logLevel: logLevel.WARN })

// Returns null for a record that is not an order.
function parseOrder (value) {
  try {
    const { order, cents } = JSON.parse(value)
    if (Number.isInteger(order) && Number.isInteger(cents)) return { order, cents }
  } catch (error) {
    console.error(error.message)
  }
  console.error('Skipping a bad record')
  return null
}

// Calls `handle(message, send)` for each order. KafkaJS commits an order only after `handle` has returned.
async function serve (groupId, handle) {
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  const consumer = kafka.consumer({ groupId })
  // After some errors, KafkaJS stops its consumer and lets the process live on.
  consumer.on(consumer.events.CRASH, () => process.exit(1))
  await Promise.all([producer.connect(), consumer.connect()])
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  await consumer.run({
    eachMessage: ({ message }) => handle(message, (topic, value) => producer.send({ topic, messages: [{ key: message.key, value: JSON.stringify(value) }] }))
  })
}

module.exports = { kafka, parseOrder, serve }
