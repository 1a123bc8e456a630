// The bug: it only logs a failed write, and commits the order anyway.

const { parseOrder, serve } = require('./common')

serve('billing', async (message, send) => {
  const order = parseOrder(message.value)
  if (order) await send('invoices', order).catch(error => console.error('Could not write an invoice:', error.message))
})
