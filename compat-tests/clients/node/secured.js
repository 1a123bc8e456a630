// The security columns of the Node rows; the argument is the row. rig/security_columns.py describes the input and the output.

const { readFileSync } = require('node:fs')
const { createInterface } = require('node:readline')
const { promisify } = require('node:util')
const { Skip } = require('./operations.js')

const FIELDS = ['action', 'address', 'tls', 'certificates', 'mechanism', 'user', 'password', 'token', 'topic', 'group', 'count', 'value']

const report = (kind, text = '') => console.log(`${kind}\t${String(text).replace(/\s+/g, ' ')}`)

function tlsOptions (job) {
  const file = name => readFileSync(`${job.certificates}/${name}`)
  if (!job.tls) return undefined
  return job.tls === 'mutual' ? { ca: file('ca.pem'), cert: file('client.pem'), key: file('client.key') } : { ca: file('ca.pem') }
}

function saslOptions (job, more) {
  return job.mechanism ? { mechanism: job.mechanism, username: job.user, password: job.password, ...more } : undefined
}

/** Reports the values that `start` passes to its first argument, until there are enough or it calls the second with an error. */
function read (job, start) {
  let count = 0
  return new Promise((resolve, reject) => start(value => {
    report('record', value)
    if (++count === job.count) resolve()
  }, reject))
}

async function kafkajs (job) {
  const { Kafka, logLevel } = require('kafkajs')
  const sasl = saslOptions(job, { oauthBearerProvider: async () => ({ value: job.token }) })
  const kafka = new Kafka({ brokers: [job.address], ssl: tlsOptions(job), sasl, logLevel: logLevel.NOTHING, connectionTimeout: 20_000 })
  const client = job.action === 'produce' ? kafka.producer() : kafka.consumer({ groupId: job.group, maxWaitTimeInMs: 100 })
  try {
    await client.connect()
    if (job.action === 'produce') {
      for (let sent = 0; sent < job.count; sent++) {
        report('record', (await client.send({ topic: job.topic, messages: [{ value: job.value }] }))[0].baseOffset)
      }
    } else {
      await client.subscribe({ topic: job.topic, fromBeginning: true })
      await read(job, (record, fail) => {
        client.on(client.events.CRASH, event => fail(event.payload.error))
        client.run({ autoCommit: false, eachMessage: async ({ message }) => record(message.value) }).catch(fail)
      })
    }
  } finally {
    await client.disconnect()
  }
}

async function platformatic (job) {
  const { Consumer, Producer } = require('@platformatic/kafka')
  const options = { clientId: 'row', bootstrapBrokers: [job.address], tls: tlsOptions(job), sasl: saslOptions(job, { token: job.token }), timeout: 20_000 }
  const client = job.action === 'produce' ? new Producer(options) : new Consumer({ ...options, groupId: job.group, autocommit: false, maxWaitTime: 100 })
  try {
    if (job.action === 'produce') {
      for (let sent = 0; sent < job.count; sent++) {
        report('record', (await client.send({ messages: [{ topic: job.topic, value: Buffer.from(job.value) }] })).offsets[0].offset)
      }
    } else {
      const stream = await client.consume({ topics: [job.topic], mode: 'earliest' })
      await read(job, (record, fail) => stream.on('data', message => record(message.value)).on('error', fail))
    }
  } finally {
    await client.close(true)
  }
}

async function confluent (job) {
  const { Kafka } = require('@confluentinc/kafka-javascript').KafkaJS
  // This client only logs that a login or a fetch was refused, and tries again.
  const refused = Promise.withResolvers()
  const ignore = () => {}
  const error = text => {
    const found = /SASL authentication error.*|\w+ authorization failed/.exec(text)
    if (found) refused.reject(new Error(found[0]))
  }
  const logger = { error, warn: ignore, info: ignore, debug: ignore, setLogLevel: ignore, namespace: () => logger }
  const oauthBearerProvider = async () => ({ value: job.token, principal: job.user, lifetime: Date.now() + 3_600_000 })
  const sasl = saslOptions(job, job.mechanism === 'OAUTHBEARER' && { oauthBearerProvider })
  const kafka = new Kafka({
    kafkaJS: { brokers: [job.address], ssl: Boolean(job.tls), ...sasl && { sasl }, logger },
    'ssl.ca.location': `${job.certificates}/ca.pem`,
    ...job.tls === 'mutual' && { 'ssl.certificate.location': `${job.certificates}/client.pem`, 'ssl.key.location': `${job.certificates}/client.key` },
  })
  const client = job.action === 'produce' ? kafka.producer() : kafka.consumer({ kafkaJS: { groupId: job.group, fromBeginning: true, autoCommit: false, maxWaitTimeInMs: 100 } })
  const transfer = async () => {
    await client.connect()
    if (job.action === 'produce') {
      for (let sent = 0; sent < job.count; sent++) {
        report('record', (await client.send({ topic: job.topic, messages: [{ value: job.value }] }))[0].baseOffset)
      }
    } else {
      await client.subscribe({ topic: job.topic })
      await read(job, (record, fail) => client.run({ eachMessage: ({ message }) => record(message.value) }).catch(fail))
    }
  }
  try {
    await Promise.race([transfer(), refused.promise])
  } finally {
    await client.disconnect()
  }
}

async function kafkaNode (job) {
  const { ConsumerGroup, KafkaClient, Producer } = require('kafka-node')
  if (job.mechanism && job.mechanism !== 'PLAIN') throw new Skip('PLAIN is its only mechanism')
  const options = { kafkaHost: job.address, sslOptions: tlsOptions(job), sasl: saslOptions(job), connectRetryOptions: { retries: 0 } }
  const client = job.action === 'produce'
    ? new KafkaClient(options)
    : new ConsumerGroup({ ...options, groupId: job.group, fromOffset: 'earliest', autoCommit: false }, [job.topic])
  try {
    if (job.action === 'produce') {
      await new Promise((resolve, reject) => client.once('ready', resolve).on('error', reject))
      const producer = new Producer(client)
      for (let sent = 0; sent < job.count; sent++) {
        report('record', (await promisify(producer.send).call(producer, [{ topic: job.topic, messages: job.value }]))[job.topic][0])
      }
    } else {
      await read(job, (record, fail) => client.on('message', message => record(message.value)).on('error', fail))
    }
  } finally {
    await new Promise(resolve => client.close(resolve))
  }
}

/** The innermost error, which these clients may wrap several times. */
function describe (error) {
  const inner = error.errors?.at(-1) ?? error.cause
  if (inner) return describe(inner)
  return [error.type ?? error.apiId ?? error.name, error.serverErrorMessage ?? error.message ?? error].filter(Boolean).join(': ')
}

async function main () {
  const run = { kafkajs, platformatic, 'confluent-kafka-javascript': confluent, 'kafka-node': kafkaNode }[process.argv[2]]
  for await (const line of createInterface({ input: process.stdin })) {
    const job = Object.fromEntries(FIELDS.map((name, index) => [name, line.split('\t')[index]]))
    await run({ ...job, count: Number(job.count) }).then(
      () => report('done'),
      error => error instanceof Skip ? report('skip', error.message) : report('error', describe(error)))
  }
}

main()
