// Correct: an outbox whose relay never polls. NOTIFY wakes it up, and it publishes each batch in a Kafka transaction.

const http = require('node:http')
const { on } = require('node:events')
const { text } = require('node:stream/consumers')
const { setTimeout } = require('node:timers/promises')
const { URLSearchParams } = require('node:url')
const { Partitioners } = require('kafkajs')
const { Client, Pool } = require('pg')
const { kafka } = require('./common')

const settings = { connectionString: process.env.DATABASE_URL }
const pool = new Pool(settings).on('error', console.error)

const CREATE = `WITH created AS (INSERT INTO orders (ref) VALUES ($1) RETURNING ref),
  stored AS (INSERT INTO outbox (event) SELECT json_build_object('ref', ref) FROM created) SELECT pg_notify('outbox', '')`

async function relay (database, producer) {
  const notifications = on(database, 'notification')
  await Promise.all([database.connect(), producer.connect()])
  await database.query('LISTEN outbox')
  do {
    await database.query('BEGIN')
    const { rows } = await database.query('DELETE FROM outbox RETURNING event')
    if (rows.length > 0) {
      const transaction = await producer.transaction()
      await transaction.send({ topic: 'orders', messages: rows.map(row => ({ value: row.event })) })
      await transaction.commit()
    }
    await database.query('COMMIT')
  } while (await notifications.next())
}

// After any error, new connections roll both transactions back, and the first round finds what was missed.
async function keepRelaying () {
  for (;;) {
    const database = new Client(settings).on('error', console.error)
    const producer = kafka.producer({ transactionalId: 'relay', idempotent: true, maxInFlightRequests: 1, retry: { retries: 3 }, createPartitioner: Partitioners.DefaultPartitioner })
    await relay(database, producer).catch(error => console.error(error.message))
    await Promise.allSettled([database.end(), producer.disconnect()])
    await setTimeout(300)
  }
}

http.createServer(async (request, response) => {
  try {
    await pool.query(CREATE, [new URLSearchParams(await text(request)).get('ref')])
    response.writeHead(201).end()
  } catch (error) {
    response.writeHead(500).end(error.message)
  }
}).listen(process.env.PORT, 'localhost')
keepRelaying()
