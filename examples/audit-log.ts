/**
 * An audit log: who did what and when. Servers cannot read it, nobody can change it, and each entry can be proven. A
 * search reads only the time that it asks for.
 *
 *     npx node examples/audit-log.ts
 */
import { openOwnLog } from './own-log.ts'

interface Event {
  readonly actor: string
  readonly action: string
  readonly target: string
}

await using own = await openOwnLog({ audit: 'log' })
const { log } = own
const audit = log.log<Event>('audit')

await audit.append({ actor: 'ann', action: 'login', target: 'shop' })
await audit.append({ actor: 'ben', action: 'export', target: 'customers' })
const lunch = new Date()
await new Promise((resolve) => setTimeout(resolve, 1_000))
await audit.append({ actor: 'ann', action: 'delete', target: 'order-17' })

// What happened since lunch.
const { entries } = await log.read({ namespace: 'audit', since: lunch })
for (const { value } of entries) console.log('since lunch:', value)

// The newest export, found from the end, with a receipt that an auditor can check offline.
const { entries: newest } = await log.read<Event>({ namespace: 'audit', backwards: true, limit: 100 })
const found = newest.find(({ value }) => value?.action === 'export')!
const { position } = await found.receipt()
console.log('the last export is proven:', position === found.position)
