/**
 * A small service that keeps the audit logs, consents and attachments of its tenants. Servers cannot read them. A tenant gets an
 * export, and can check without any key that it lacks nothing. A tenant who leaves is erased, and every replica signs for that.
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
import { z } from 'zod'

const namespaces = ['activity', 'consents', 'attachments'] as const
const schema = defineSchema({
  namespaces: {
    activity: {
      machine: 'log',
      partitioned: true,
      value: z.strictObject({ action: z.string(), target: z.string() }),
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

/** The service as one tenant sees it. A web server would call this with the tenant of each request. */
function serviceFor(partition: string) {
  const events = app.log('activity', { partition })
  const consents = app.kv('consents', { partition })
  const attachments = app.files('attachments', { partition })
  const record = (actor: string, action: string, target: string) =>
    events.append({ action, target }, { tags: { actor } })
  return {
    record,
    /** The consent and its event are both written, or neither. */
    consent: (user: string, purpose: string) =>
      app.transaction((tx) => {
        tx.put(consents, `${user}/${purpose}`, { user, purpose })
        tx.append(events, { action: 'consent', target: purpose }, { tags: { actor: user } })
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
    export: () => events.exportWithProof(),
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

// The customer also needs the address of a node, but no key.
const known = { trustPolicy: app.trustPolicy, partitionId: await acme.id() }
async function check(file: string): Promise<string> {
  try {
    return `complete, with ${(await auditExport(file, app.replicas.preferred, known)).records} events`
  } catch (error) {
    if (!(error instanceof CipherlogError) || error.code !== 'ERR_EXPORT_INCOMPLETE') throw error
    return `${Number(error.details['missing'])} event is missing`
  }
}
console.log('the export:', await check(exported))
const altered = join(scratch, 'altered.jsonl')
await writeFile(altered, (await readFile(exported, 'utf8')).replace(/^.*"download".*\n/m, ''))
console.log('without the download:', await check(altered))

console.log('Acme has left, and every replica has signed:', (await acme.leave()).isDone)
await show('Globex', globex)
await show('Acme', acme)
