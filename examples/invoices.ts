/**
 * Invoices that are joined, sorted and searched with SQL, and an attachment that is too large for a value. The servers see
 * neither the records nor the queries. When a buyer is erased, her invoices leave the results, and her attachment is gone.
 *
 *     npx node examples/invoices.ts
 */
import { randomBytes } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { openOwnLog } from './own-log.ts'

interface Invoice {
  buyer: string
  /** Cents. */
  total: number
  due: string
  text: string
}

await using own = await openOwnLog({ buyers: 'kv', invoices: 'kv', attachments: 'kv' })
const { log } = own
const attachments = log.files('attachments')

const db = await log.sql(['buyers', 'invoices'], {
  columns: { buyers: { email: 'text' }, invoices: { buyer: 'text', total: 'integer', due: 'date' } },
  search: { invoices: ['text'] },
  schema: 'create index by_due on invoices (due)',
})

async function printOverdue(today: Date): Promise<void> {
  const { rows } = await db.table(
    'select i.name, email, total from invoices i join buyers b on b.name = buyer where due < ? order by total desc',
    [today],
  )
  for (const row of rows) console.log('overdue:', row.join(' '))
}

async function search(words: string): Promise<string> {
  const rows = await db.search<{ name: string }>('invoices', words)
  return rows.map(({ name }) => name).join(', ')
}

const invoices: Record<string, Invoice> = {
  'inv-1': { buyer: 'ida', total: 9_500, due: '2026-10-15', text: 'Repair of the garden gate' },
  'inv-2': { buyer: 'tom', total: 120_000, due: '2026-11-01', text: 'Two new windows' },
  'inv-3': { buyer: 'tom', total: 48_000, due: '2027-01-10', text: 'Repair of the roof after the storm' },
}
for (const name of ['ida', 'tom']) await log.kv('buyers').put(name, { email: `${name}@example.com` }, { subject: name })
for (const [name, invoice] of Object.entries(invoices)) {
  await log.kv<Invoice>('invoices').put(name, invoice, { subject: invoice.buyer })
}

await printOverdue(new Date('2026-12-01'))
console.log('about repairs:', await search('repair'))

// A stream works too, such as createReadStream('scan.pdf') or the body of a request.
const scan = randomBytes(9_000_000)
await attachments.put('inv-1/scan.pdf', scan, { subject: 'ida' })
const stored = (await attachments.get('inv-1/scan.pdf'))!
console.log(`attachment: ${stored.size} bytes, unchanged: ${scan.equals(await buffer(stored.stream()))}`)

await log.eraseSubject('ida')
console.log('about repairs, after Ida is erased:', await search('repair'))
console.log('her attachment:', await attachments.get('inv-1/scan.pdf'))
await db.close()
