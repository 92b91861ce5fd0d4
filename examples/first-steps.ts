import { writeFile } from 'node:fs/promises'
import { Cipherlog } from 'cipherlog'

const log = await Cipherlog.open('.cipherlog') // the passphrase is in CIPHERLOG_PASSPHRASE

const { position } = await log.kv('orders').put('order-42', { total: 1999 }) // encrypted here, then replicated
const db = await log.sql(['orders'], { columns: { orders: { total: 'integer' } } }) // a verified local copy
console.log(await db.query('select name, total from orders where total > ?', [1000])) // the servers see no query

await writeFile('order-42.disclosure', await log.disclose(position)) // proves this one record to an outsider

await log.counter('revenue').add(1999n) // the servers add it without seeing it
console.log('revenue', (await log.counter('revenue').read())?.value)
await log.close()
