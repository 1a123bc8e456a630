// The bug: it inserts a row for each order that it reads, even if it has read that order before.

const { DatabaseSync } = require('node:sqlite')
const { parseOrder, serve } = require('./common')

const database = new DatabaseSync('service.db', { timeout: 5000 })

serve('payments', async message => {
  const order = parseOrder(message.value)
  if (order) database.prepare('INSERT INTO payments VALUES (:order, :cents)').run(order)
})
