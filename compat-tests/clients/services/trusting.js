// The bug: it takes every record for an order, so a bad record ends it again after each restart.

const { serve } = require('./common')

serve('billing', async (message, send) => {
  const { order, cents } = JSON.parse(message.value.toString())
  await send('invoices', { order, cents, label: `${cents.toLocaleString('en')} cents` })
})
