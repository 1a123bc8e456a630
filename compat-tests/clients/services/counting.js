// Upserts each order, and counts in the column that the argument names how often it has done so.
// A count of attempts is correct. With a count of charges, the bug is that an order that is read again is charged again.

const { DatabaseSync } = require('node:sqlite')
const { parseOrder, serve } = require('./common')

const column = process.argv[2]
const database = new DatabaseSync('service.db', { timeout: 5000 })

serve('payments', async message => {
  const order = parseOrder(message.value)
  if (order) database.prepare(`INSERT INTO payments VALUES (:order, :cents, 1) ON CONFLICT (id) DO UPDATE SET ${column} = ${column} + 1`).run(order)
})
