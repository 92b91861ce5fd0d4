/** Reads the data of 88f56cd7, and goes on with each feature where that release had stopped. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { decodeTrustPolicy } from 'cipherlog'
import { auditExport } from 'cipherlog/audit'
import { billOf, namespaces, openNotes, openShop, signUp, type Shop } from './application.ts'
import type { Expected } from './expected.ts'
import { all, codeOf, finish, Folder, has, movePorts, part, same, type Json } from '../../harness/kit.ts'

const [data, expectedFile] = process.argv.slice(2) as [string, string]
const expected = JSON.parse(await readFile(expectedFile, 'utf8')) as Expected
const [me, damaged] = [new Folder(join(data, 'shop'), null), new Folder(join(data, 'damaged'), null)]
const files = join(data, 'files')
const acme = { partition: 'acme' }

async function recordsOf(shop: Shop, partition: string) {
  const bills = shop.kv('bills', { partition })
  return {
    events: (await shop.log('activity', { partition }).read()).entries.map(
      ({ value, problem }) => problem ?? value?.action,
    ),
    bills: (await all(bills.list())).map(({ name }) => name).sort(),
    versions: (await all(bills.history('b-1'))).length,
    ofAda: (await bills.findPage('buyer', 'ada')).entries.map(({ value }) => value.cents),
    files: (await all(shop.files('attachments', { partition }).list())).map(({ name }) => name),
  }
}
const erased = { events: ['ERR_ERASED', 'ERR_ERASED'], bills: [], versions: 0, ofAda: [], files: [] }

async function useSchema(shop: Shop): Promise<void> {
  // Idempotency keys belong to a client, so this also shows that `as` has found the stored one.
  has('a repeated append', await signUp(shop, 'acme'), { position: expected.signUp })
  same('a wrong value', await codeOf(shop.kv('bills', acme).put('b-9', billOf('ada', -1))), 'ERR_SCHEMA_VALUE')
  await using reporter = await openShop(me.path, 'reporter')
  has('a read of the reporter', await reporter.kv('bills', acme).get('b-3'), {
    value: billOf('bob', 700, 'A new engine'),
  })
  same(
    'an erasure by the reporter',
    await codeOf(reporter.erasePartition('acme', { namespaces: ['bills'] })),
    'ERR_POLICY_GRANT',
  )
}

async function readTenants(shop: Shop): Promise<void> {
  same('the tenant that has stayed', await recordsOf(shop, 'acme'), {
    events: ['sign up', 'order'],
    bills: ['b-1', 'b-3'],
    versions: 2,
    ofAda: [1999],
    files: ['terms.txt'],
  })
  same(
    'its file',
    await new Response((await shop.files('attachments', acme).get('terms.txt'))?.stream()).text(),
    'The terms for acme',
  )
  same('the erased tenant, with a later write', await recordsOf(shop, 'globex'), { ...erased, bills: ['b-4'] })
  has(
    'the signatures of the erasure',
    await shop.untilErased(
      expected.erasure.map((position) => ({ position })),
      { timeoutMs: 120_000 },
    ),
    { isDone: true },
  )
}

async function queryView(shop: Shop): Promise<void> {
  const file = join(files, 'bills.db')
  const hasErasedText = async () => (await readFile(file)).includes('zeppelin')
  same('erased text in the stored file', await hasErasedText(), true)
  const view = await shop.sql(['bills'], { file })
  try {
    const due = '2027-03-01T09:30:00.000Z'
    same(
      'the rows',
      await view.query('select partition, name, cents, due from bills order by cents', [], { allPartitions: true }),
      [
        { partition: 'globex', name: 'b-4', cents: 80, due },
        { partition: 'acme', name: 'b-3', cents: 700, due },
        { partition: 'acme', name: 'b-1', cents: 1999, due },
      ],
    )
    const search = async (words: string, partition: string) =>
      (await view.search('bills', words, { partition })).map((row) => row['name']).sort()
    same(
      'searches',
      [await search('ENGINE', 'acme'), await search('lodz', 'acme'), await search('engine', 'globex')],
      [['b-1', 'b-3'], ['b-1'], []],
    )
  } finally {
    await view.close()
  }
  same('erased text in the file after its use', await hasErasedText(), false)
}

async function auditExports(shop: Shop): Promise<void> {
  const trustPolicy = decodeTrustPolicy(await readFile(join(files, 'trust-policy.cbor')))
  const audit = (name: string, tenant = name) =>
    auditExport(join(files, `${name}.jsonl`), shop.replicas.preferred, {
      trustPolicy,
      partitionId: expected.partitionIds[tenant]!,
    })
  for (const tenant of ['acme', 'globex']) has(`the export of ${tenant}`, await audit(tenant), { records: 2 })
  await writeFile(
    join(files, 'cut.jsonl'),
    (await readFile(join(files, 'acme.jsonl'), 'utf8')).replace(/^.*"sign up".*\n/m, ''),
  )
  same('an export that lacks an event', await codeOf(audit('cut', 'acme')), 'ERR_EXPORT_INCOMPLETE')
}

async function eraseTenant(shop: Shop): Promise<void> {
  await shop.untilErased(await shop.erasePartition('acme', { namespaces }), { timeoutMs: 120_000 })
  same('the records', await recordsOf(shop, 'acme'), erased)
}

async function readAroundLoss(): Promise<void> {
  await using app = await openNotes(damaged.path)
  const { losses } = await damaged.cli('cluster', 'losses')
  same(
    'the losses',
    losses.map(({ origin, positions, isAccepted }: Json) => [`${origin}#${positions}`, isAccepted]),
    [[expected.lost, true]],
  )
  await damaged.cli('cluster', 'status', '--wait')
  const notes = app.kv('notes')
  await notes.put('lost', 4)
  same('the values', (await all(notes.list())).map(({ name, value }) => [name, value]).sort(), [
    ['after', 3],
    ['before', 1],
    ['lost', 4],
  ])
}

for (const { path } of [me, damaged]) await movePorts(path)
// This comes first, because `open` would take the steps.
await part('a command that starts the node', async () =>
  has('the plan', await me.cli('apply', join(import.meta.dirname, 'application.ts'), '--plan'), { steps: [] }),
)
await part('a local node', async () => {
  await using shop = await openShop(me.path, 'service')
  await part('rules', () => me.reachRules())
  await part('schema', () => useSchema(shop))
  await part('tenants', () => readTenants(shop))
  await part('view', () => queryView(shop))
  await part('exports', () => auditExports(shop))
  await part('a new erasure', () => eraseTenant(shop))
})
await part('audit', () => me.stopAndAudit())
await part('an accepted loss', () => readAroundLoss().finally(() => damaged.cli('down')))
finish()
