/**
 * A small service that keeps the audit logs, consents and attachments of its tenants. Servers cannot read them. A tenant gets an
 * export that opens offline, and can check without any key that it lacks nothing. A tenant who leaves is erased, and every replica
 * signs for that.
 *
 *     npx node examples/audit-log.ts [FOLDER]
 *
 * FOLDER gets the customer's files. With `CIPHERLOG_DIR`, the example uses that cluster instead of a temporary one.
 */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CipherlogError, encodeTrustPolicy } from 'cipherlog'
import { defineSchema, open } from 'cipherlog/app'
import { auditExport } from 'cipherlog/audit'
import { matchExportedEvents } from 'cipherlog/verify'
import { z } from 'zod'

const namespaces = ['activity', 'consents', 'attachments'] as const
const schema = defineSchema({
  namespaces: {
    activity: {
      machine: 'log',
      partitioned: true,
      value: z.strictObject({
        action: z.string(),
        actor: z.strictObject({ id: z.string(), name: z.string() }),
        target: z.string(),
      }),
      search: ['action', 'target'],
    },
    consents: {
      machine: 'kv',
      partitioned: true,
      value: z.strictObject({ user: z.string(), purpose: z.string() }),
      indexes: { purpose: { fields: ['purpose'] } },
    },
    attachments: { machine: 'files', partitioned: true },
  },
  clients: { service: { read: namespaces, write: namespaces, erase: namespaces } },
})

const local = process.env['CIPHERLOG_DIR']
await using app = await open(schema, { as: 'service', local, temporary: local === undefined })
const view = await app.sql(['activity'])

const userNames: Record<string, string> = { 'user-1': 'Zoë Martin', 'user-2': 'Omar Haddad', 'user-9': 'Mei Tanaka' }
const eventOf = (id: string, action: string, target: string) => ({
  action,
  actor: { id, name: userNames[id]! },
  target,
})

/** The service as one tenant sees it. A web server would call this with the tenant of each request. */
function serviceFor(partition: string) {
  const events = app.log('activity', { partition })
  const consents = app.kv('consents', { partition })
  const attachments = app.files('attachments', { partition })
  const record = (actor: string, action: string, target: string) =>
    events.append(eventOf(actor, action, target), { tags: { actor } })
  return {
    record,
    /** The consent and its event are both written, or neither. */
    consent: (user: string, purpose: string) =>
      app.transaction((tx) => {
        tx.put(consents, `${user}/${purpose}`, { user, purpose })
        tx.append(events, eventOf(user, 'consent', purpose), { tags: { actor: user } })
      }),
    async attach(actor: string, name: string, content: Blob) {
      await attachments.put(name, content)
      await record(actor, 'upload', name)
    },
    async actionsOf(actor: string) {
      const { entries } = await events.read({ tags: { actor }, backwards: true, limit: 50 })
      return entries.flatMap(({ value }) => value?.action ?? [])
    },
    async search(words: string) {
      const rows = await view.search<{ action: string }>('activity', words, { partition })
      return rows.map(({ action }) => action).sort()
    },
    async consentingTo(purpose: string) {
      const { entries } = await consents.findPage('purpose', purpose)
      return entries.map(({ value }) => value.user)
    },
    async files() {
      const names: string[] = []
      for await (const { name } of attachments.list()) names.push(name)
      return names
    },
    id: () => events.partitionId(),
    export: () => events.exportWithProof({ selfContained: true }),
    leave: async () => app.untilErased(await app.erasePartition(partition, { namespaces }), { timeoutMs: 120_000 }),
  }
}

const [acme, globex] = [serviceFor('tenant-7f3a'), serviceFor('tenant-c901')]
const first = await acme.record('user-1', 'sign up', 'shop')
await acme.consent('user-1', 'newsletter')
await acme.attach('user-1', 'contract.pdf', new Blob(['The terms for Acme']))
await acme.record('user-2', 'login', 'shop')
await acme.record('user-2', 'download', 'contract.pdf')
await acme.record('user-1', 'delete', 'order-17')
await globex.consent('user-9', 'newsletter')
await globex.attach('user-9', 'draft contract.pdf', new Blob(['The terms for Globex']))

async function show(name: string, tenant: typeof acme): Promise<void> {
  const [events, consents, files] = await Promise.all([
    tenant.search('contract'),
    tenant.consentingTo('newsletter'),
    tenant.files(),
  ])
  console.log(`${name}: ${JSON.stringify({ events, consents, files })}`)
}
console.log('user-1, newest first:', (await acme.actionsOf('user-1')).join(', '))
await show('Globex', globex)
await show('Acme', acme)

// Acme gets its export, the trust policy, and the receipt of its first event, which shows its partition id.
await using scope = new AsyncDisposableStack()
const scratch = scope.adopt(await mkdtemp(join(tmpdir(), 'export-')), (path) => rm(path, { recursive: true }))
const folder = process.argv[2] ?? scratch
const exported = join(folder, 'acme.jsonl')
const receipt = await first.receipt()
await mkdir(folder, { recursive: true })
await writeFile(exported, acme.export())
await writeFile(join(folder, 'trust-policy.cbor'), encodeTrustPolicy(app.trustPolicy))
await writeFile(join(folder, 'first.receipt'), receipt.bytes)
await writeFile(join(folder, 'first.receipt.bundle'), receipt.bundle)

// The file and the trust policy prove each event. To find a missing one, the customer also needs the address of a node, but no key.
const known = { trustPolicy: app.trustPolicy, partitionId: await acme.id() }
const file = await readFile(exported)
console.log('offline:', (await matchExportedEvents(file, known)).records, 'events match the log')
console.log(
  'the export: complete, with',
  (await auditExport(exported, app.replicas.preferred, known)).records,
  'events',
)
try {
  await matchExportedEvents(Buffer.from(file.toString().replace('order-17', 'order-18')), known)
} catch (error) {
  if (!(error instanceof CipherlogError)) throw error
  console.log('with a changed event:', error.code)
}

console.log('Acme has left, and every replica has signed:', (await acme.leave()).isDone)
await show('Globex', globex)
await show('Acme', acme)
