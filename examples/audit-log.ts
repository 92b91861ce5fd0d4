/**
 * An audit log for many customers. Servers cannot read it, and each tenant's events are found without decrypting the others.
 * A customer gets an export, and can check without any key that it lacks nothing.
 *
 *     npx node examples/audit-log.ts
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CipherlogError } from 'cipherlog'
import { auditExport } from 'cipherlog/audit'
import { openOwnLog } from './own-log.ts'

interface Event {
  readonly action: string
  readonly target: string
}

await using own = await openOwnLog({ audit: 'log' })
const { log } = own
const eventsOf = (tenant: string) => log.log<Event>('audit', { partition: tenant })

const tenants = Array.from({ length: 20 }, (_, i) => `tenant-${i}`)
await Promise.all(tenants.map((each) => eventsOf(each).append({ action: 'sign up', target: 'shop' })))
const events = eventsOf('tenant-7')
await events.append({ action: 'login', target: 'shop' }, { tags: { actor: 'user-1' } })
await events.append({ action: 'download', target: 'customers' }, { tags: { actor: 'user-2' } })
await events.append({ action: 'delete', target: 'order-17' }, { tags: { actor: 'user-1' } })

// The customer notes this id once. The receipt of its first event shows it too.
const partitionId = await events.partitionId()

const { entries } = await events.read({ tags: { actor: 'user-1' }, backwards: true, limit: 50 })
console.log('user-1, newest first:', entries.map(({ value }) => value?.action).join(', '))

// The provider makes an export. A large one is streamed: pipeline(events.exportWithProof(), createWriteStream(file)).
const lines: string[] = []
for await (const line of events.exportWithProof()) lines.push(line)

// The customer needs only the file, its id, the trust policy and the address of a node.
await using scope = new AsyncDisposableStack()
const folder = scope.adopt(await mkdtemp(join(tmpdir(), 'export-')), (path) => rm(path, { recursive: true }))
async function check(received: readonly string[]): Promise<string> {
  const file = join(folder, 'events.jsonl')
  await writeFile(file, received)
  try {
    const { records } = await auditExport(file, log.replicas.preferred, { trustPolicy: log.trustPolicy, partitionId })
    return `complete, with ${records} events`
  } catch (error) {
    if (!(error instanceof CipherlogError) || error.code !== 'ERR_EXPORT_INCOMPLETE') throw error
    return `${Number(error.details['missing'])} event is missing`
  }
}
console.log('the export:', await check(lines))
console.log('without the download:', await check(lines.filter((line) => !line.includes('"download"'))))
