import { Cipherlog } from 'cipherlog'

const log = await Cipherlog.open('.cipherlog') // the passphrase is in CIPHERLOG_PASSPHRASE

const done = await log.kv('orders').put('order-42', { total: 1999 }) // encrypted here, then replicated
console.log('applied at', done.position)
const receipt = await done.receipt() // a proof that anyone can verify offline
console.log('proven at', receipt.position)
console.log(await log.kv('orders').get('order-42'))

await log.counter('revenue').add(1999n) // the servers add it without seeing it
console.log('revenue', (await log.counter('revenue').read())?.value)
await log.close()
