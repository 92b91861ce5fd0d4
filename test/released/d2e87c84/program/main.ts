/** A program that follows the manual of 0.6.0, on the data of that release. */
import { createReadStream } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Cipherlog, Keyring } from 'cipherlog'
import { checkData } from 'cipherlog/app'
import { auditExport } from 'cipherlog/audit'
import { readProfile } from 'cipherlog/cluster'
import { createCopy, set, type MergingSet } from 'cipherlog/merging'
import { Operator } from 'cipherlog/operator'
import { decodeTrustPolicy, matchExportedEvents } from 'cipherlog/verify'
import { all, codeOf, finish, Folder, has, movePorts, part, same, type Json } from '../../harness/kit.ts'
import { addJanuary, mailer, openNotes, openShop, patience, schema, type Shop } from './application.ts'
import type { Expected } from './expected.ts'

const [data, expectedFile] = process.argv.slice(2) as [string, string]
const expected = JSON.parse(await readFile(expectedFile, 'utf8')) as Expected
const local = (name: string) => new Folder(join(data, name), null)
const [me, damaged, unaccepted, restored] = [local('shop'), local('damaged'), local('unaccepted'), local('restored')]
const files = join(data, 'files')
const exported = join(files, 'acme.jsonl')
const auditOptions = {
  trustPolicy: decodeTrustPolicy(await readFile(join(files, 'trust-policy.cbor'))),
  partitionId: expected.partitionId,
}

const cartOf = (shop: Shop, partition: string) => shop.kv('carts', { partition })
const lampsOf = (shop: Shop) =>
  Promise.all(['ada', 'bob', 'cy'].map(async (partition) => (await cartOf(shop, partition).get('lamp'))?.value))

async function first<T>(items: AsyncIterable<T>): Promise<T | undefined> {
  for await (const item of items) return item
  return undefined
}

async function checkExportOffline(): Promise<void> {
  const events: unknown[] = []
  const matched = await matchExportedEvents(createReadStream(exported), {
    ...auditOptions,
    onEvent: ({ value }) => void events.push(value),
  })
  same('the events', [events, matched.checkedForMissing], [['sign up', 'order', 'pay'], false])
  const cut = join(files, 'cut.jsonl')
  await writeFile(cut, (await readFile(exported, 'utf8')).replace(/^.*"order".*\n/m, ''))
  same(
    'a copy that lacks an event',
    await codeOf(matchExportedEvents(createReadStream(cut), auditOptions)),
    'ERR_EXPORT_FORMAT',
  )
}

async function useSubjects(shop: Shop): Promise<void> {
  same('the carts', await lampsOf(shop), [1, undefined, 1])
  has('the declared expiry', await cartOf(shop, 'ada').get('lamp'), { expiresAt: expected.expiresAt })
  await cartOf(shop, 'cy').put('desk', 2)
  await shop.untilErased(await shop.eraseSubject('cy'), { timeoutMs: 120_000 })
  same('an old and a new value of an erased subject', await all(cartOf(shop, 'cy').list()), [])
}

async function readStatistics(shop: Shop): Promise<void> {
  const flights = await shop.statistics('flights').read()
  has('the delays', flights.of('delay'), { count: 3, missing: 1, sum: '30', mean: 10, variance: 225 })
  has('their median', flights.of('delay').quantile(0.5), { min: 0, max: 14, count: 1 })
  same('a group', flights.by('origin').get('LAX')?.of('distance').sum, '900.0')
  has('a regression', flights.regression('delay', ['distance']), { count: 3, intercept: -20, slopes: [0.05] })
}

async function addStatistics(shop: Shop): Promise<void> {
  const flights = shop.statistics('flights')
  await addJanuary(shop)
  await flights.add([{ delay: 50, distance: 100, origin: null }], { cell: '2027-01' })
  const after = await flights.read({ cells: await flights.cells() })
  same('a repeated and a new contribution', [after.contributions, after.rows, after.of('delay').sum], [2, 5, '80'])
}

async function continueChanges(shop: Shop): Promise<void> {
  const activity = shop.log('activity', { partition: 'acme' })
  has('the change after a saved one', await first(activity.changes({ after: expected.resume })), { value: 'order' })
  has('the change at the stored offset', await first(activity.changes(mailer)), { value: 'pay' })
}

async function readStreets(shop: Shop): Promise<void> {
  const streets = shop.kv('streets')
  const { entries } = await streets.page({ after: expected.page.next })
  same('the pages around a cursor', [expected.page.name, ...entries.map(({ name }) => name)].sort(), ['a', 'b', 'c'])
  const before = await all(streets.listAt(new Date(expected.beforeChanges)))
  has(
    'an earlier value',
    before.find(({ name }) => name === 'c'),
    { value: { street: 'Zeppelin' } },
  )

  const view = await shop.sql(['streets'], { file: join(files, 'streets.db') })
  try {
    const search = async (words: string) => (await view.search('streets', words)).map((row) => row['name'])
    same(
      'searches',
      [await search('hauptstrasse'), await search('ελλαδα'), await search('zeppelin'), await search('kurze')],
      [['a'], ['b'], [], ['c']],
    )
    same('a live query', await first(view.live('select count(*) streets from streets')), [{ streets: 3 }])
  } finally {
    await view.close()
  }
}

async function syncCopy(): Promise<void> {
  const merged = await me.use((log) => createCopy(set, expected.savedCopy).sync(log.kv<MergingSet>('shopping'), 'list'))
  same('the set', set.values(merged).sort(), ['milk', 'tea'])
}

async function useSecret(): Promise<void> {
  const secret = await readFile(join(files, 'reporter.secret'), 'utf8')
  await using log = await Cipherlog.fromSecret(secret, {
    endpoints: (await readProfile(me.path)).endpoints,
    ...patience,
  })
  has('a read', await log.kv('streets').get('a'), { value: { street: 'Hauptstraße' } })
  same('a write', await codeOf(log.kv('streets').put('d', {})), 'ERR_POLICY_GRANT')
}

const lossesIn = ({ losses }: Json) =>
  losses.map(({ origin, positions, isAccepted }: Json) => [`${origin}#${positions}`, isAccepted])

/** Its `trail-open` has version 2, which names the leaves that keep a tile open. */
async function acceptLoss(): Promise<void> {
  const report = JSON.parse((await unaccepted.outcome(['cluster', 'losses'])).out) as Json
  same('the losses', lossesIn(report), [[expected.lost, false]])
  await unaccepted.cli('cluster', 'accept-loss', report['losses'][0].name)
  await unaccepted.cli('cluster', 'status', '--wait')
  await unaccepted.cli('down')
}

async function readAroundLoss(): Promise<void> {
  const eventsAfter = async (value: number) => {
    await using app = await openNotes(damaged.path)
    same('the losses', lossesIn(await damaged.cli('cluster', 'losses')), [[expected.lost, true]])
    await app.log('events').append(value)
    return (await app.log('events').read()).entries.map(({ problem, value }) => problem ?? value)
  }
  same('the events', await eventsAfter(5), [1, 'ERR_DECODE_BODY', 3, 4, 5])
  await damaged.stopAndAudit('--accept-loss', expected.lost)
  await rm(join(damaged.path, 'nodes'), { recursive: true })
  await damaged.cli('restore', join(files, 'backup-with-loss'), '--force', '--nodes', '1', '--yes')
  await rm(join(damaged.path, 'application.memory'), { force: true })
  same('the events of the backup', await eventsAfter(6), [1, 'ERR_DECODE_BODY', 3, 4, 6])
  await damaged.cli('down')
}

async function readAfterRestore(): Promise<void> {
  {
    await using app = await openNotes(restored.path)
    await app.kv('notes').put('new', 1)
    same('the names', (await all(app.kv('notes').list())).map(({ name }) => name).sort(), ['kept', 'new'])
  }
  await restored.stopAndAudit('--older', join(restored.path, 'nodes/1/data/trail-0'))
}

/** That release kept the secret of a sole reader's key version off the log. */
async function changeKeys(): Promise<void> {
  await using app = await openNotes(restored.path)
  const notes = app.kv('notes')
  const sharesOf = ({ view }: Cipherlog) => {
    const { registry } = view.current
    const { versions } = registry.keyset(registry.namespace('notes')!.keyset)!
    return [...versions.values()].map(({ version }) => version.shares?.length ?? 0)
  }
  await restored.use(async (log) => {
    const { keyset } = (await log.view.refresh()).registry.namespace('notes')!
    same('the shares of the old version', sharesOf(log), [0])
    const temporary = new Keyring(log.keyring.entries)
    const { warnings } = await new Operator(log).rotateKey({ keyset, readers: [temporary], graceMs: 0 })
    same('a rotation with a temporary keyring', [warnings, sharesOf(log)], [[], [0, 1]])
  })
  await notes.put('rotated', 2)
  const { secret } = await restored.cli('clients', 'add', 'guest', '--read', '--grant', 'notes', '--secret')
  const valuesOf = (log: Cipherlog, names: readonly string[]) =>
    Promise.all(names.map(async (name) => (await log.kv('notes').get(name))?.value))
  await using guest = await Cipherlog.fromSecret(secret, patience)
  same('the values of a new reader', await valuesOf(guest, ['kept', 'rotated']), ['kept', 2])
  has('its revocation', await restored.cli('clients', 'revoke', 'guest', '--reason', 'left'), {
    rotated: [{ keyEpoch: 3 }],
  })
  await notes.put('revoked', 3)
  await using former = await Cipherlog.fromSecret(secret, patience)
  same('a later value for that reader', await codeOf(former.kv('notes').get('revoked')), 'ERR_KEY_MISSING')
  same('the values of the owner', await restored.use((log) => valuesOf(log, ['kept', 'rotated', 'revoked'])), [
    'kept',
    2,
    3,
  ])
}

for (const { path } of [me, damaged, unaccepted, restored]) await movePorts(path)
await part('a self-contained export', checkExportOffline)
await part('the plan', async () =>
  has('the steps', await me.cli('apply', join(import.meta.dirname, 'application.ts'), '--plan'), { steps: [] }),
)
await part('a local node', async () => {
  await using shop = await openShop(me.path)
  await part('rules', () => me.reachRules())
  await part('check of the data', async () =>
    has('the report', await me.use((log) => checkData(log, schema)), { problems: [] }),
  )
  await part('export', async () =>
    has('its audit', await auditExport(exported, shop.replicas.preferred, auditOptions), { records: 3 }),
  )
  for (const check of [useSubjects, readStatistics, addStatistics, continueChanges, readStreets, syncCopy, useSecret])
    await part(check.name, () => check(shop))
})
await part('audit', () => me.stopAndAudit())
await part('restore', async () => {
  await me.cli(
    'restore',
    join(files, 'backup'),
    '--nodes',
    '1',
    '--erasures',
    join(files, 'erasures.txt'),
    '--trust-clock',
  )
  await rm(join(me.path, 'application.memory'), { force: true })
  {
    await using shop = await openShop(me.path)
    same('the carts after the repeated erasures', await lampsOf(shop), [1, undefined, undefined])
    await readStatistics(shop)
  }
  await me.cli('down')
})
await part('a loss that nobody has accepted', acceptLoss)
await part('an accepted loss', readAroundLoss)
await part('a restore with many erasures', readAfterRestore)
await part('a key version that is not on the log', () => changeKeys().finally(() => restored.cli('down')))
finish()
