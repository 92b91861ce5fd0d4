/** Reads the data of ac55792, raises its rules, writes to it, and audits it. */
import { cp, mkdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Cipherlog, fileMemory, type Done } from 'cipherlog'
import { connectAs, readProfile, readTrustPolicy } from 'cipherlog/cluster'
import { codeOf, execute, finish, Folder, has, movePorts, part, same } from '../../harness/kit.ts'
import { fromTagged } from '../../harness/tagged.ts'
import { recordsOf, registryOf } from '../../read-back.ts'
import type { Expected, ExpectedReceipt } from '../../releases.ts'

const [data, expectedFile] = process.argv.slice(2) as [string, string]
const expected = JSON.parse(await readFile(expectedFile, 'utf8')) as Expected
const [me, restored] = [new Folder(join(data, 'cluster')), new Folder(join(data, 'restored'))]
const earlier = ['--earlier', join(data, 'checkpoint')]

async function as(folder: Folder, use: (log: Cipherlog) => Promise<void>): Promise<void> {
  await using log = await connectAs(await readProfile(folder.path), folder.passphrase!)
  await use(log)
  if (log.keyring.unsaved) await log.keyring.save()
}

async function readValues(log: Cipherlog, { values, counters }: Pick<Expected, 'values' | 'counters'>): Promise<void> {
  for (const { namespace, name, value, position } of values) {
    const read = await log.kv(namespace).get(name)
    const what = `${namespace} ${name.slice(0, 40)}`
    same(what, read?.value, fromTagged(value))
    same(`position of ${what}`, read?.position, position)
  }
  for (const { namespace, cell, value, count } of counters) {
    const read = await log.counter(namespace).read({ cell })
    same(`sum ${namespace} ${cell ?? ''}`, [String(read?.value), read?.count], [value, count])
  }
}

async function verifyReceipt({ file, command, position, namespace, op }: ExpectedReceipt, folder = me): Promise<void> {
  const path = join(data, 'receipts', file)
  const read = await folder.cli('receipt', 'verify', path, '--bundle', `${path}.bundle`, '--command', String(command))
  has(`receipt ${file}`, read, { position, verdict: 'applied' })
  if (op !== undefined) has(`receipt ${file}`, read, { namespace, operation: op })
}

async function readAll(log: Cipherlog): Promise<void> {
  same('origin', log.origin, expected.origin)
  await readValues(log, expected)
  for (const { namespace, name } of expected.deleted)
    same(`${namespace} ${name}`, await log.kv(namespace).get(name), undefined)
  for (const { namespace, cell, values, count } of expected.vectors) {
    has(`vector ${namespace} ${cell ?? ''}`, await log.vector(namespace).read({ cell }), { values, count })
  }
  same('records', await recordsOf(log, expected.records.length), expected.records)
  const registry = registryOf(log)
  for (const table of ['clients', 'namespaces', 'keysets'] as const) same(table, registry[table], expected[table])
}

async function write(log: Cipherlog): Promise<void> {
  const written: Done[] = [
    await log.kv('orders').put('twice', 'a third time'),
    await log.kv('rotated').put('new', [1n, null]),
    await log.log('audit').append('new'),
    await log.counter('revenue').add(1n),
    await log.vector('latency').add([1]),
  ]
  same('a new value', (await log.kv('orders').get('twice'))?.value, 'a third time')
  const revenue = expected.counters.find(({ namespace, cell }) => namespace === 'revenue' && cell === undefined)!
  same('a new sum', (await log.counter('revenue').read())?.value, BigInt(revenue.value) + 1n)
  for (const done of written) await done.receipt()
}

const readShared = (log: Cipherlog): Promise<void> =>
  readValues(log, {
    values: expected.values.filter(({ namespace }) => namespace === 'shared/values'),
    counters: expected.counters.filter(({ namespace }) => namespace === 'shared/sums'),
  })

async function writeAsOthers(): Promise<void> {
  const put = (log: Cipherlog, namespace: string) => codeOf(log.kv(namespace).put('new', 1))
  await as(me.client('second'), async (log) => same('second writes', await put(log, 'shared/values'), 'no error'))
  await as(me.client('eu'), async (log) => {
    same('eu writes', await put(log, 'eu/orders'), 'no error')
    same('eu has no grant', await put(log, 'orders'), expected.notGranted)
  })
  await as(me.client('gone'), async (log) => same('gone is revoked', await put(log, 'orders'), 'ERR_POLICY_REVOKED'))
  const { endpoints, trustPolicyFile } = await readProfile(me.path)
  const trustPolicy = await readTrustPolicy(trustPolicyFile)
  await using log = await Cipherlog.connect({ endpoints, trustPolicy, memory: fileMemory(join(data, 'sdk.memory')) })
  same('the tree grows', log.view.trusted.head!.treeSize > expected.root.treeSize, true)
}

async function continueRestored(folder: Folder, contents: Pick<Expected, 'values' | 'counters'>): Promise<void> {
  await folder.up()
  await as(folder, (log) => readValues(log, contents))
  await folder.reachRules()
  await as(folder, async (log) => same('it takes writes', await codeOf(log.kv('orders').put('new', 1)), 'no error'))
  await folder.cli('down')
}

await movePorts(data)
await part('offline: receipts, and the copy of a trail', async () => {
  for (const receipt of expected.receipts) await verifyReceipt(receipt)
  await verifyReceipt(expected.restored.receipt, restored)
  has('audit of the copy', await me.cli('audit', 'verify', join(data, 'trail-copy'), ...earlier), {
    valid: true,
    complete: true,
  })
})
if (await part('start', () => me.up())) {
  await part('stored data', () => as(me, readAll))
  await part('a second reader', () => as(me.client('second'), readShared))
  await part('rules', () => me.reachRules(readAll))
  await part('writes', () => as(me, write))
  await part('other clients', writeAsOthers)
  await part('the command itself', async () =>
    has('get', await execute('cipherlog', ['get', 'orders', 'cli'], me.env), { code: 0, out: '{"total":1999}\n' }),
  )
  await part('audit', async () => {
    await me.cli('down')
    has('audit of a node', await me.cli('audit', 'verify', join(me.path, 'nodes/1/data/trail'), ...earlier), {
      valid: true,
      complete: true,
    })
  })
}
await part('a cluster that the release has restored', () => continueRestored(restored, expected.restored))
await part('its backup, restored now', async () => {
  const folder = new Folder(join(data, 'restored-now'))
  await mkdir(folder.path)
  for (const file of ['cipherlog.toml', 'genesis.cbor', 'trust-policy.cbor', 'me.keyring'])
    await cp(join(me.path, file), join(folder.path, file))
  await folder.cli('restore', join(data, 'backup'), '--nodes', '1', '--generation', '1', '--yes')
  await continueRestored(folder, { values: expected.restored.values.slice(0, 1), counters: [] })
})
finish()
