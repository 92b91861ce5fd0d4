/** `erasePartition` against a real node: its refusals, files and indexes, and the readers that keep state. */
import { globSync, readFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { utf8 } from '@cipherlog/core'
import { readPolicies, suites } from '@cipherlog/format'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { partBytes } from '../../../packages/value/src/file-manifest.ts'
import { Layout } from '../../../packages/client/src/files/layout.ts'
import { encodeContent } from '../../../packages/value/src/content.ts'
import type { Write } from '../../../packages/client/src/write/write.ts'
import { Writer } from '../../../packages/client/src/write/writer.ts'
import { createWorld, type World } from '../../support/world.ts'

let world: World
let log: Cipherlog
let operator: Operator
let companion: string

async function create(name: string, more: object = {}): Promise<void> {
  await operator.createNamespace({
    name,
    machine: 'kv',
    suite: suites.hpkeXwing,
    keyset: world.keysets.values,
    ...more,
  })
}

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
  log = world.log
  operator = new Operator(log, { signers: [world.cluster.operator], onWarning: () => undefined })
  for (const name of ['scans', 'people', 'snapshots']) await create(name)
  await operator.createIndex('people', 'mail', { fields: ['mail'], unique: true })
  companion = log.view.current.registry.indexesOf('people')!.companion
})
afterAll(() => world.close())

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

/** The beginnings of all parts that the log still serves, deleted ones too, if they begin with this word. */
async function partsOf(word: string, namespace = 'scans'): Promise<string[]> {
  const { entries } = await log.read({ namespace, limit: 10_000 })
  const parts = entries.flatMap(({ value }) => (value instanceof Uint8Array ? [Buffer.from(value).toString()] : []))
  return parts.map((text) => text.trim()).filter((text) => text.startsWith(word))
}

/** Runs `hook` before the first write that matches. If it throws, the write fails. */
function beforeWrite(matches: (write: Write) => boolean, hook: () => Promise<unknown>): void {
  const write = Reflect.get(Writer.prototype, 'write')
  const spy = vi.spyOn(Writer.prototype, 'write').mockImplementation(async function (this: Writer, given, options) {
    if (matches([given].flat()[0]!)) {
      spy.mockRestore()
      await hook()
    }
    return write.call(this, given, options)
  })
  onTestFinished(() => spy.mockRestore())
}
const erasureNumber = (left: number) => (write: Write) => write.place.op === 'erase' && --left === 0
const die = () => Promise.reject(new Error('killed'))

/** Releases up to 0.4.0 differ only in that they register no upload. */
async function asOldRelease(work: () => Promise<unknown>): Promise<void> {
  const spy = vi.spyOn(Layout.prototype, 'hasPartition', 'get').mockReturnValue(false)
  await work().finally(() => spy.mockRestore())
}

test('every refusal comes before the first erasure', async () => {
  await create('sorted', { ordered: true })
  await create('private', { readPolicy: readPolicies.granted })
  const events = log.log('audit', { partition: 'kept' })
  await events.append('stays')
  await log.files('scans', { partition: 'kept' }).put('a', utf8('kept'))
  const erase = (partition: unknown, namespaces?: unknown, by = log) =>
    by.erasePartition(partition as string, { namespaces: namespaces as string[] })
  await expect(erase(undefined, ['audit'])).rejects.toThrow('the partition must be a string')
  for (const partition of ['', 'cipherlog/files/'])
    await expect(erase(partition, ['scans'])).rejects.toThrow(RangeError)
  for (const wrong of [undefined, [], 'audit', ['audit', 1]])
    await expect(erase('kept', wrong)).rejects.toThrow(TypeError)
  for (const wrong of ['sorted', 'audti', companion])
    await expect(erase('kept', ['audit', wrong])).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })

  const keyring = new Keyring(world.keyring.nameKeys(log.cluster))
  const grants = ['audit', 'scans', 'people', 'private'].map((namespaces) => ({ namespaces, operations: ['erase'] }))
  const officer = await world.connect({ keyring, identity: await operator.addClient({ grants, keyring }) })
  for (const [namespace, operation] of Object.entries({ orders: 'erase', private: 'read', people: 'delete' }))
    await expect(erase('kept', ['audit', namespace], officer)).rejects.toMatchObject({
      details: { namespace, operation },
    })
  await expect(erase('kept', ['audit', 'scans'], officer)).rejects.toMatchObject({ code: 'ERR_KEY_MISSING' })
  expect((await events.read()).entries).toMatchObject([{ value: 'stays' }])

  await erase('kept', ['audit'], officer)
  expect((await events.read()).entries).toMatchObject([{ problem: 'ERR_ERASED' }])
  await erase('x'.repeat(1024), ['scans'])
})

test('values, histories, proven watches and exports lose the earlier records, and no repetition writes one back', async () => {
  const [partition, namespaces] = ['søren ä', ['audit', 'orders']]
  const [events, orders] = [log.log('audit', { partition }), log.kv('orders', { partition })]
  const first = await events.append('old', { idempotencyKey: 'job', tags: { actor: 'a' } })
  for (const name of ['a', 'a', 'b']) await orders.put(name, 'old')
  await orders.delete('b')
  await log.kv('orders', { partition: 'other' }).put('a', 'other')
  const counts = async () => (await log.countPartition(partition, { namespaces })).map(({ records }) => records)
  expect(await counts()).toEqual([1, 4])

  await log.transaction(async (tx) => {
    const read = await tx.get(orders, 'a')
    if (read === undefined) return
    await log.erasePartition(partition.normalize('NFD'), { namespaces })
    tx.put(orders, 'copy', read.value)
  })
  expect(await events.append('old', { idempotencyKey: 'job', tags: { actor: 'a' } })).toMatchObject({ duplicate: true })
  await events.append('later')
  expect(await counts()).toEqual([1, 0])
  for (const how of [{}, { confirmed: true }, { replicas: 'all' } as const])
    expect(await orders.get('a', how)).toBeUndefined()
  expect([await all(orders.list()), await all(orders.history('a')), await all(orders.history('b'))]).toEqual([
    [],
    [],
    [],
  ])
  await expect(log.disclose(first.position)).rejects.toMatchObject({ code: 'ERR_ERASED' })

  const seen: unknown[] = []
  for await (const entry of log.watch({ from: first.leaf, proven: true, caughtUp: true })) {
    if (entry.caughtUp === true) break
    if (entry.verdictName === 'applied' && entry.op !== 'erase') seen.push(entry.problem ?? entry.value)
  }
  expect(seen).toEqual([...new Array<string>(5).fill('ERR_ERASED'), 'other', 'later'])
  for (const backwards of [false, true]) expect((await events.read({ backwards })).entries).toHaveLength(2)
  expect((await all(events.exportWithProof())).at(-1)).toMatch(/"records":1,"leftOut":1/)
})

test.each([
  ['partition', (name: string) => log.erasePartition(name, { namespaces: ['audit'] })],
  ['subject', (name: string) => log.eraseSubject(name)],
])('an export that meets the erasure of a %s halfway fails, and can be repeated', async (kind, erase) => {
  const name = `raced ${kind}`
  const events = log.log('audit', { partition: name })
  const subject = kind === 'subject' ? name : undefined
  // The stream's buffers must not hold all records.
  for (let i = 0; i < 40; i++) await events.append(new Uint8Array(1_000_000), { subject })
  const lines = events.exportWithProof()
  for (const start of ['{"cipherlogExport"', '{"position"'])
    expect((await lines.next()).value).toSatisfy((line: string) => line.startsWith(start))
  await erase(name)
  await expect(all(lines)).rejects.toMatchObject({
    code: 'ERR_EXPORT_INCOMPLETE',
    message: expect.stringContaining('repeat the export') as string,
  })
  expect((await all(events.exportWithProof())).at(-1)).toMatch(/"records":0,"leftOut":40/)
})

describe('files', () => {
  const namespaces = ['scans']

  test('go with their replaced, deleted and unfinished uploads, also those of older releases', async () => {
    const files = log.files('scans', { partition: 'north' })
    const store = async (release: string) => {
      for (const name of ['replaced', 'replaced', 'deleted']) await files.put(release + name, utf8('north'))
      await files.delete(`${release}deleted`)
    }
    await asOldRelease(() => store('old'))
    await store('new')
    await log.files('scans', { partition: 'south' }).put('newreplaced', utf8('south'))
    // A writer tries to direct the erasure at another tenant.
    const [north, south] = ['north', 'south'].map((partition) => new Layout(log, { namespace: 'scans', partition }))
    for await (const { name, value } of south!.registered.list()) await north!.registered.put(name, value)
    async function* unfinished() {
      yield utf8('north'.padEnd(partBytes))
      await expect.poll(() => partsOf('north'), { timeout: 30_000 }).toHaveLength(7)
      expect(await log.countPartition('north', { namespaces })).toMatchObject([{ uploads: 7 }])
      await log.erasePartition('north', { namespaces })
      yield utf8('north')
    }
    await expect(files.put('unfinished', unfinished())).rejects.toMatchObject({ code: 'ERR_FILE_ABANDONED' })
    expect([await partsOf('north'), await all(files.list()), await partsOf('south')]).toEqual([[], [], ['south']])
    const { entries } = await log.read({ namespace: 'scans', limit: 10_000 })
    for (const name of ['olddeleted', 'newdeleted', 'unfinished']) {
      const left = JSON.stringify(entries.map((each) => [each.name, each.partition, each.value]))
      expect(left).not.toMatch(new RegExp(`${name}|${north!.fileOf(name)}`))
    }
  })

  test.each([2, 3, 6])('are finished by a second call, if the first one dies at its command %i', async (number) => {
    const partition = `dies ${number}`
    const files = log.files('scans', { partition })
    await asOldRelease(() => files.put('a', utf8(partition)))
    beforeWrite(erasureNumber(number), die)
    await expect(log.erasePartition(partition, { namespaces })).rejects.toThrow('killed')
    await log.erasePartition(partition, { namespaces })
    expect([await partsOf(partition), await files.get('a')]).toEqual([[], undefined])
  })

  test.each([0, 1025])(
    'are erased although a faulty writer has stored a name of %i bytes among them',
    async (bytes) => {
      const partition = `faulty ${bytes}`
      await log.files('scans', { partition }).put('a', utf8(partition))
      const { manifests } = new Layout(log, { namespace: 'scans', partition })
      const name = 'x'.repeat(bytes)
      const key = Cipherlog.contextOf(log).reader.names.keyOf('scans', name, manifests.partition)
      const place = { namespace: 'scans', machine: 'kv', op: 'put', key } as const
      const write = Reflect.get(Writer.prototype, 'write')
      const spy = vi.spyOn(Writer.prototype, 'write').mockImplementation(function (this: Writer) {
        return write.call(this, [{ place, content: encodeContent(name, null, manifests.partition) }], {})
      })
      await manifests.put('any', null).finally(() => spy.mockRestore())
      expect((await all(manifests.list())).map((each) => each.name)).toContain(name)
      await log.erasePartition(partition, { namespaces })
      expect([await partsOf(partition), await all(manifests.list())]).toEqual([[], []])
    },
  )

  test('leave no part behind if they are stored during the call', async () => {
    const files = log.files('scans', { partition: 'busy' })
    beforeWrite(erasureNumber(2), () => files.put('a', utf8('busy')))
    await log.erasePartition('busy', { namespaces })
    expect([await partsOf('busy'), await files.get('a')]).toEqual([[], undefined])
  })
})

test('index entries go, also after an interruption, and a later record keeps its own', async () => {
  const [people, others] = [log.kv('people', { partition: 'east' }), log.kv('people', { partition: 'west' })]
  const erase = () => log.erasePartition('east', { namespaces: ['people'] })
  for (const kv of [people, others]) for (const mail of ['a', 'b']) await kv.put(mail, { mail })
  beforeWrite(erasureNumber(2), () => people.put('later', { mail: 'a' }))
  await erase()
  expect((await people.findOne('mail', 'a'))?.name).toBe('later')
  expect(await operator.checkIndexes('people')).toMatchObject({ indexed: 3, stale: 0, missing: 0 })

  beforeWrite(({ place }) => place.namespace === companion, die)
  await expect(erase()).rejects.toThrow('killed')
  await erase()
  expect(await operator.checkIndexes('people')).toMatchObject({ indexed: 2, stale: 0, missing: 0 })
})

test('an open view drops the rows, and keeps none of their text in its files', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-view-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const namespaces = ['audit', 'orders']
  const write = async (partition: string, note: string | string[]) => {
    await log.log('audit', { partition }).append({ note })
    await log.kv('orders', { partition }).put(String(note), { note })
  }
  await write('qzleaver', 'qzloaded')
  await write('stayer', 'remaining')
  const search = { audit: ['note'], orders: ['note'] }
  await using view = await log.sql(namespaces, { file: join(folder, 'view.db'), search, onProblem: () => undefined })
  await write('qzleaver', 'qzfollowed')
  await write('qzleaver', ['qzmisfit'])
  const notes = async () => {
    const query = 'select * from (select note from audit union all select note from orders) where note not null'
    return (await view.table(query)).rows.flat()
  }
  const stored = () =>
    globSync(join(folder, 'view.db{,-wal}')).flatMap(
      (file) => readFileSync(file, 'latin1').match(/qz(?:leaver|loaded|followed|misfit)/g) ?? [],
    )
  expect(await notes()).toHaveLength(6)
  expect(new Set(stored()).size).toBe(4)
  await log.erasePartition('qzleaver', { namespaces })
  expect(await notes()).toEqual(['remaining', 'remaining'])
  await expect.poll(stored, { timeout: 30_000 }).toEqual([])
  await write('qzleaver', 'later')
  expect(await notes()).toHaveLength(4)
})

test('a replicated machine stops, does not start again, and names the partition of its snapshots', async () => {
  const machine = {
    version: 1,
    initial: () => new Array<string>(),
    apply: (state: string[], word: string) => state.push(word),
  }
  const start = () => log.log<string>('audit', { partition: 'seats' }).replicate(machine, { snapshots: 'snapshots' })
  const erase = () => log.erasePartition('seats', { namespaces: ['audit'] })
  await erase()
  const first = await start()
  await first.propose('secret')
  await first.close()
  const running = await start()
  await erase()
  const snapshotPartition = `replicate/audit/${await log.log('audit', { partition: 'seats' }).partitionId()}`
  const stopped = { code: 'ERR_MACHINE_STOPPED', details: { snapshotPartition } }
  expect(await running.stopped).toMatchObject(stopped)
  await expect(running.read((state) => state)).rejects.toThrow('its partition was erased')
  await expect(start()).rejects.toMatchObject(stopped)
  expect(String(await partsOf('', 'snapshots'))).toContain('secret')
  await log.erasePartition(snapshotPartition, { namespaces: ['snapshots'] })
  await expect(start()).rejects.toMatchObject(stopped)
  expect(await partsOf('', 'snapshots')).toEqual([])
})

test.each([[[['audit', 'snapshots']]], [[['audit'], ['snapshots']]], [[['snapshots'], ['audit']]]])(
  'the erasures in %j take the snapshots of a machine, and leave those of other tenants',
  async (calls) => {
    const [leaver, other] = [`leaver by ${calls.join(' then ')}`, 'staying']
    const machine = {
      version: 1,
      initial: (): string[] => [],
      apply: (words: string[], word: string) => words.push(word),
    }
    const start = (partition: string) =>
      log.log<string>('audit', { partition }).replicate(machine, { snapshots: 'snapshots' })
    for (const partition of [leaver, other]) {
      const instance = await start(partition)
      await instance.propose(partition)
      await instance.close()
    }
    const uploads = async () => (await log.countPartition(leaver, { namespaces: ['snapshots'] }))[0]!.uploads
    const stored = async () => String(await partsOf('', 'snapshots'))
    await log.erasePartition(leaver, { namespaces: ['snapshots'], except: ['audit'] })
    expect(await stored()).toContain(leaver)
    expect(await uploads()).toBeGreaterThan(0)

    for (const namespaces of calls) await log.erasePartition(leaver, { namespaces })
    expect(await stored()).not.toContain(leaver)
    expect(await stored()).toContain(other)
    expect(await uploads()).toBe(0)
    await expect(start(leaver)).rejects.toThrow('its partition was erased')
  },
)

test('the search for machines needs no right to read their logs', async () => {
  await create('diary', { machine: 'log', readPolicy: readPolicies.granted })
  await log.log('diary', { partition: 'writer' }).append('dear diary')
  await log.kv('scans', { partition: 'writer' }).put('note', 1)
  await log.erasePartition('writer', { namespaces: ['scans'] })
  expect(await log.kv('scans', { partition: 'writer' }).get('note')).toBeUndefined()
})
