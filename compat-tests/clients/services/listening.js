// Correct: a second instance binds the host and the three ports that it is given, as a web service does.

const { createServer } = require('node:net')
const { parseOrder, serve } = require('./common')

if (process.env.OTTLA_INSTANCE === '2') {
  for (const name of ['PORT', 'SERVER_PORT', 'METRICS_PORT']) createServer().listen(Number(process.env[name]), process.env.HOSTNAME)
}

serve('billing', async (message, send) => {
  const order = parseOrder(message.value)
  if (order) await send('invoices', order)
})
