// Correct: each invoice has a random id, a timestamp and a serial number, none of which can be compared between runs.

const { randomUUID } = require('node:crypto')
const { parseOrder, serve } = require('./common')

let serial = 0

serve('billing', async (message, send) => {
  const order = parseOrder(message.value)
  if (order) await send('invoices', { serial: ++serial, ...order, meta: { id: randomUUID(), createdAt: Date.now() } })
})
