// Stores each order as a job, and commits. A worker polls for jobs, leases them for eight seconds, and charges each.
// It is correct, unless the argument `new-keys` gives each attempt a new idempotency key.

const { randomUUID } = require('node:crypto')
const { setTimeout } = require('node:timers/promises')
const { Pool } = require('pg')
const { parseOrder, serve } = require('./common')

const pool = new Pool({ connectionString: process.env.DATABASE_URL }).on('error', console.error)

const LEASE = "UPDATE jobs SET leased_until = now() + interval '8 seconds' WHERE NOT is_done AND leased_until < now() RETURNING order_id, cents"
const FINISH = `WITH done AS (UPDATE jobs SET is_done = true WHERE order_id = $1 AND NOT is_done RETURNING order_id, cents)
  INSERT INTO payments (order_id, cents) SELECT * FROM done`

async function work () {
  for (;;) {
    try {
      for (const job of (await pool.query(LEASE)).rows) {
        const key = process.argv[2] === 'new-keys' ? randomUUID() : job.order_id
        const request = { method: 'POST', headers: { 'Idempotency-Key': key }, body: JSON.stringify(job) }
        if ((await globalThis.fetch(`${process.env.PAYMENTS_URL}/charges`, request)).ok) await pool.query(FINISH, [job.order_id])
      }
    } catch (error) {
      console.error(error.message)
    }
    await setTimeout(250)
  }
}

serve('jobs', async message => {
  const order = parseOrder(message.value)
  if (order) await pool.query('INSERT INTO jobs VALUES ($1, $2) ON CONFLICT DO NOTHING', [order.order, order.cents])
})
work()
