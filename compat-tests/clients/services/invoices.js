// Consumers that store an invoice for each order, with a pool of connections to PostgreSQL. The argument chooses one.
// Correct: `retries` repeats a failed statement, while a health check uses the same pool.
// With a bug: `logs` goes on after an error, and `does-not-wait` commits an order while its statement is on its way.

const { setTimeout } = require('node:timers/promises')
const { Pool } = require('pg')
const { parseOrder, serve } = require('./common')

const kind = process.argv[2]
const pool = new Pool({ connectionString: process.env.DATABASE_URL }).on('error', console.error)

async function store (order) {
  for (;;) {
    try {
      return await pool.query('INSERT INTO invoices VALUES ($1, $2) ON CONFLICT DO NOTHING', [order.order, order.cents])
    } catch (error) {
      console.error(error.message)
      if (kind === 'logs') return
      await setTimeout(200)
    }
  }
}

setInterval(() => pool.query('SELECT count(*) FROM invoices').catch(console.error), 150)
serve('invoices', async message => {
  const order = parseOrder(message.value)
  const stored = order && store(order)
  if (kind !== 'does-not-wait') await stored
})
