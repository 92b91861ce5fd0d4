/** The erasures in a trail, as a restore reads them from old nodes and newer backups. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { trailFiles } from '@cipherlog/audit'
import { emptyBytes, encode, toHex, utf8 } from '@cipherlog/core'
import { commandArguments, erasuresOf, suites } from '@cipherlog/format'
import { loggedChanges } from '@cipherlog/storage'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { Remarks } from '../../../packages/audit/src/report.ts'
import { TrailCopy } from '../../../packages/recovery/src/rescued-logs/trail-copy.ts'
import { TrailReader } from '../../../packages/audit/src/trail-reader.ts'
import { lostChanges } from '../../../packages/recovery/src/restore/lost-changes.ts'
import { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { endOf, newReplicas } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { firstReplicas, noteOf, plainLeaf, storeTrail } from './rich-trail.ts'

let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-erasures-'))))
afterEach(() => rm(folder, { recursive: true }))

async function write(driver: LedgerDriver): Promise<void> {
  for (const [path, bytes] of await storeTrail(driver.leaves.map(plainLeaf), [])) {
    await mkdir(dirname(join(folder, path)), { recursive: true })
    await writeFile(join(folder, path), bytes)
  }
}

const keyOf = (name: string) => opaque(`key ${name}`, 33)

test('a trail lists the erasures from a given leaf on, without rejected ones', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const driver = await LedgerDriver.start(cluster)
  await driver.apply(keyEvent(cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }]))))
  const [alice, dpo] = [new Writer(cluster), new Writer(cluster, 'dpo')]
  for (const writer of [alice, dpo]) await driver.apply(writer.open())
  const head = { namespace: 'orders', op: 'erase', keyset: idOf('records'), suite: suites.hpkeXwing }
  const erase = (writer: Writer, name: string) => writer.command({ ...head, key: keyOf(name) }, {})
  const forget = dpo.command({ ...head, args: encode(commandArguments, { subject: utf8('ada') }) }, {})
  const leaf = driver.ledger.treeSize
  await driver.apply(dpo.bundle([erase(dpo, 'a'), forget]))
  // Without the right.
  await driver.apply(alice.bundle([erase(alice, 'b')]))
  // More than one tile.
  for (let i = 0; i < 300; i++) await driver.apply(alice.bundle([erase(alice, `${i}`)]))
  const later = driver.ledger.treeSize
  await driver.apply(dpo.bundle([erase(dpo, 'c')]))
  await driver.mark()
  await write(driver)
  const both = [
    { leaf, names: [['orders', keyOf('a')]], subjects: [utf8('ada')] },
    { leaf: later, names: [['orders', keyOf('c')]], subjects: [] },
  ]
  expect(await loggedErasures(folder, 0)).toEqual(both)
  const scope = { namespace: 'orders', keyset: idOf('records'), client: idOf('dpo') }
  expect((await loggedChanges(folder, 0))!.erasures.map(({ scopes }) => scopes)).toEqual([[scope], []])
  expect(await loggedErasures(folder, leaf)).toEqual(both)
  expect(await loggedErasures(folder, leaf + 1)).toEqual(both.slice(1))
  expect(await loggedErasures(folder, later + 50)).toEqual([])
  await rm(join(folder, 'tile', 'entries', '000'))
  expect([await loggedErasures(folder, 0), await loggedErasures(folder, later)]).toEqual([undefined, both.slice(1)])
})

test('the trail of a restored log also names what the restore did not bring back', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const old = await LedgerDriver.start(cluster)
  const erasures = { names: [['orders', keyOf('a')] as [string, Uint8Array]], subjects: [utf8('ada')] }
  await write(await old.restored(cluster.groupStart(old.ledger, endOf(old), newReplicas, { erasures })))
  const found = (await loggedErasures(folder, 0))!
  expect(found.map(({ leaf, names }) => [leaf, names.map(([namespace, key]) => `${namespace} ${toHex(key)}`)])).toEqual(
    [[0, [`orders ${toHex(keyOf('a'))}`]]],
  )
})

/** A published trail in which a name is erased, a client is revoked, and another name is erased. */
async function publishedErasures() {
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const driver = await LedgerDriver.start(cluster)
  await driver.apply(keyEvent(cluster.event(cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }]))))
  const dpo = new Writer(cluster, 'dpo')
  await driver.apply(dpo.open())
  const head = { namespace: 'orders', op: 'erase', keyset: idOf('records'), suite: suites.hpkeXwing }
  const from = driver.ledger.treeSize
  await driver.apply(dpo.bundle([dpo.command({ ...head, key: keyOf('a') }, {})]))
  await driver.apply(keyEvent(cluster.event({ type: 'revokeClient', client: idOf('alice'), reason: 'left' })))
  const last = driver.ledger.treeSize
  await driver.apply(dpo.bundle([dpo.command({ ...head, key: keyOf('b') }, {})]))
  const { size, rootHash } = (await driver.mark())!
  const { origin } = driver.ledger
  const checkpoint = noteOf(origin, { treeSize: size, rootHash }, { cosigners: firstReplicas })
  const files = await storeTrail(driver.leaves.map(plainLeaf), [{ size, checkpoint, policyChain: Uint8Array.of(1) }])
  const store = async (node: number, edit: Edit): Promise<void> => {
    for (const [path, bytes] of files) {
      const [file, edited] = [join(folder, `nodes/${node}/data/trail`, path), edit(path, Buffer.from(bytes))]
      await mkdir(dirname(file), { recursive: true })
      if (edited !== undefined) await writeFile(file, edited)
    }
  }
  /** Searches three nodes, as the restore of a backup from before the erasures does. */
  const search = async (...edits: Edit[]) => {
    for (const node of [1, 2, 3]) await store(node, edits[node % edits.length]!)
    const log = { origin, range: { from: emptyBytes }, predecessors: [], held: from, logTime: 0 }
    const lost = await lostChanges(folder, { logs: [log], serving: [origin], erasures: [] }, driver.ledger, {})
    return { ...lost, erased: lost.repeats.map(({ erasure }) => erasure.position!.leaf).sort((a, b) => a - b) }
  }
  return { from, last, origin, leaves: driver.leaves, files, search }
}

/** Returns the bytes of a file, or undefined to leave it out. */
type Edit = (path: string, bytes: Buffer) => Uint8Array | undefined
const flipEndOf =
  (part: Uint8Array): Edit =>
  (_, bytes) => {
    const at = bytes.indexOf(part)
    if (at >= 0) bytes[at + part.length - 1]! ^= 1
    return bytes
  }

test.each([
  ['the verdict of an erasure', 0, 'record'],
  ['the signed bytes of an erasure', 0, 'signed'],
  ['a revocation', 1, 'signed'],
] as const)('a restore warns if %s is damaged on every node, and repeats the other erasures', async (_, at, part) => {
  const { from, last, origin, leaves, search } = await publishedErasures()
  expect(await search(flipEndOf(leaves[from + at]![part]))).toMatchObject({
    erased: at === 0 ? [last] : [from, last],
    unverified: [`${origin}#${from + at}`],
    mayHaveReturned: ['revocations', 'erasures'],
  })
})

test.each<[string, Edit]>([
  ['lost their records', (path, bytes) => (path.includes('entries') ? undefined : bytes)],
  ['zeros for a pack', (path, bytes) => (path.includes('bundle') ? bytes.fill(0) : bytes)],
  ['a short pack', (path, bytes) => (path.includes('bundle') ? bytes.subarray(0, -5) : bytes)],
])('a restore warns if all nodes have %s', async (_, edit) => {
  expect((await (await publishedErasures()).search(edit)).mayHaveReturned).toContain('erasures')
})

test('nodes with damage in different leaves supply all erasures together', async () => {
  const { from, last, leaves, search } = await publishedErasures()
  const found = await search(flipEndOf(leaves[from]!.signed), flipEndOf(leaves[last]!.record))
  expect(found).toMatchObject({ erased: [from, last], unverified: [], mayHaveReturned: [] })
})

test.each([3, Infinity])('a trail with a damaged origin supplies no erasure under that name (%d)', async (length) => {
  const { origin, search } = await publishedErasures()
  const edit: Edit = (path, bytes) =>
    path === 'checkpoint' ? flipEndOf(utf8(origin.slice(0, length)))(path, bytes) : bytes
  expect(await search(edit)).toMatchObject({ erased: [], mayHaveReturned: ['revocations', 'erasures'] })
})

test('a rescue finds the erasures among the leaves that it leaves out, although their pack of bodies is lost', async () => {
  const { from, last, origin, files } = await publishedErasures()
  const left = trailFiles(new Map([...files].filter(([path]) => !path.includes('body'))))
  const of = {
    source: 'a node',
    group: '',
    origin,
    note: undefined,
    isPublished: false,
    isCurrent: true,
    held: undefined,
  }
  const copy = new TrailCopy(await TrailReader.open(left, new Remarks()), of)
  const erasing: number[] = []
  for await (const { index, verified } of copy.leavesFrom(from))
    if (erasuresOf(verified).names.length > 0) erasing.push(index)
  expect(erasing).toEqual([from, last])
})

/** Undefined if the trail is empty, or if a leaf from there on is unread. */
async function loggedErasures(trail: string, from: number) {
  const { erasures, unread, size } = await loggedChanges(trail, from)
  if (size === 0 || unread.length > 0) return undefined
  return erasures.map(({ leaf, names, subjects, partitions }) => ({ leaf, names, subjects, partitions }))
}
