// Writes an invoice and an audit record for each order, and parks the order if one of them fails.
// The bug is that it only logs a failed write to the topic that the argument names: audit or orders.dlt.

const { parseOrder, serve } = require('./common')

serve('billing', async (message, send) => {
  const write = (topic, value) => send(topic, value).catch(error => {
    if (topic !== process.argv[2]) throw error
    console.error(`Could not write to ${topic}:`, error.message)
  })
  const order = parseOrder(message.value)
  if (!order) return
  try {
    await write('invoices', order)
    await write('audit', { audited: order.order })
  } catch {
    await write('orders.dlt', order)
  }
})
