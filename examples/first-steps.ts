import { writeFile } from 'node:fs/promises'
import { defineSchema, open } from 'cipherlog/app'

const schema = defineSchema({
  namespaces: { orders: { machine: 'kv', columns: { total: 'integer' } }, revenue: { machine: 'counter' } },
})
const app = await open(schema, { local: '.cipherlog' }) // or, with CIPHERLOG_SECRET, your real cluster

const { position } = await app.kv('orders').put('order-42', { total: 1999 }) // encrypted here, then replicated
const db = await app.sql() // a verified local copy
console.log(await db.query('select name, total from orders where total > ?', [1000])) // the servers see no query

await writeFile('order-42.disclosure', await app.disclose(position)) // proves this one record to an outsider

await app.counter('revenue').add(1999n) // the servers add it without seeing it
console.log('revenue', (await app.counter('revenue').read())?.value)
await app.close()
