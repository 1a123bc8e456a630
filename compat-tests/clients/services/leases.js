// Correct: an outbox whose relay leases each event for eight seconds, so that later events overtake one whose relay was killed.

const http = require('node:http')
const { text } = require('node:stream/consumers')
const { setTimeout } = require('node:timers/promises')
const { URLSearchParams } = require('node:url')
const { Partitioners } = require('kafkajs')
const { Pool } = require('pg')
const { kafka } = require('./common')

const pool = new Pool({ connectionString: process.env.DATABASE_URL }).on('error', console.error)
const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })

const CREATE = `WITH created AS (INSERT INTO orders (ref) VALUES ($1) RETURNING id, ref)
  INSERT INTO outbox (event) SELECT json_build_object('order', id, 'ref', ref) FROM created`
const LEASE = "UPDATE outbox SET leased_until = now() + interval '8 seconds' WHERE leased_until < now() RETURNING id, event"

async function relay () {
  for (;;) {
    try {
      await producer.connect()
      for (const { id, event } of (await pool.query(LEASE)).rows) {
        await producer.send({ topic: 'orders', messages: [{ value: event }] })
        await pool.query({ name: 'sent', text: 'DELETE FROM outbox WHERE id = $1', values: [id] })
      }
    } catch (error) {
      console.error(error.message)
    }
    await setTimeout(250)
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
relay()
