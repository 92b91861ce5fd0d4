/** `backup --follow` against nodes in this process, of which one may alter its answers. */
import { readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { decode, emptyBytes, encode, plainBytes } from '@cipherlog/core'
import { backedUpEnvelopes, backedUpEnvelopesBytesMax } from '@cipherlog/format'
import {
  connectCluster,
  cosignerMemberOf,
  followHeads,
  followLeaves,
  followWraps,
  readNodeKeys,
} from '@cipherlog/server'
import { bodiesOfLeaf, bundleOfLeaf, openFileTrail, zeroedInLeaf } from '@cipherlog/storage'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { readManifest } from '@cipherlog/storage/backup-folder'
import { followCluster, type FollowOptions } from '../../../packages/recovery/src/follow/follow-cluster.ts'
import type { FollowedNode } from '../../../packages/recovery/src/follow/nodes.ts'
import { openTrails } from '../../../packages/auditor/src/trails.ts'
import { createWorld, type World } from '../../support/world.ts'

/** Returns other bytes, or a status. */
type Lie = (path: string, bytes: Uint8Array) => Uint8Array | number
const honest: Lie = (_, bytes) => bytes

let world: World
beforeAll(async () => {
  world = await createWorld({ nodes: 3 })
  for (const name of ['ada', 'bob', 'eve']) await world.log.kv('orders').put(name, name, { subject: name })
})
afterAll(() => world.close())

const pathOf = (name: string): string => join(world.cluster.directory, name)

async function connectTo(lie: Lie, i: number): Promise<FollowedNode> {
  const keys = await readNodeKeys(pathOf(`${i + 1}/node.keys`))
  const address = world.cluster.replicas[i]!.node!.peersAddress
  const client = await connectCluster({ address, keys, accept: [cosignerMemberOf(keys).tlsKey] })
  return {
    ...client,
    async backup(path, options) {
      const answer = await client.backup(path, options)
      if (answer.status !== 200) return answer
      const told = lie(path, plainBytes(await buffer(answer.body)))
      return typeof told === 'number'
        ? { ...answer, status: told, body: Readable.from([]) }
        : { ...answer, body: Readable.from([told]) }
    },
  }
}

/** @param lies - one for each node that can be reached. */
function follow(name: string, lies = [honest, honest, honest], options: Partial<FollowOptions> = {}): Promise<void> {
  return followCluster(pathOf(name), {
    cluster: world.log.cluster,
    connect: () => Promise.all(lies.map(connectTo)),
    once: true,
    signal: new AbortController().signal,
    onCurrent() {},
    warn() {},
    ...options,
  })
}

/** Follows only the first node, for a few rounds. */
function followAlone(name: string, lie: Lie): Promise<void> {
  const stop = new AbortController()
  let rounds = 0
  const counted: Lie = (path, bytes) => (path.endsWith('heads') && ++rounds > 2 && stop.abort(), lie(path, bytes))
  return follow(name, [counted], { once: false, signal: stop.signal })
}

/** For each value in order whether its body is there, and the number of wraps. */
async function contentOf(name: string) {
  const { size } = (await readManifest(pathOf(name)))!.logs[0]!
  const trail = await openFileTrail(pathOf(`${name}/trail`), size)
  const bodies: boolean[] = []
  for (let leaf = 0; leaf < size; leaf++) {
    const bundle = bundleOfLeaf({ entry: await trail.readEntry(leaf), signed: await trail.readSigned(leaf) })
    if (bundle?.heads.some(({ op }) => op === 'put') !== true) continue
    const body = await trail.readBody(leaf)
    const zeroed = zeroedInLeaf(bundle, body)
    bodiesOfLeaf(bundle, body, undefined, zeroed)
    bodies.push(zeroed.length === 0)
  }
  await trail.close()
  const files = await Promise.all(
    (await readdir(pathOf(`${name}/envelopes`))).map((file) => readFile(pathOf(`${name}/envelopes/${file}`))),
  )
  return {
    bodies,
    wraps: files.flatMap((file) => decode(backedUpEnvelopes, plainBytes(file), backedUpEnvelopesBytesMax)).length,
  }
}

const inLeaves =
  (part: 'entry' | 'signed' | 'body', alter: (bytes: Uint8Array) => Uint8Array): Lie =>
  (path, bytes) => {
    if (!path.includes('/leaves/')) return bytes
    const { leaves, consistency } = decode(followLeaves, bytes, bytes.length)
    const altered = leaves.map((leaf) => (leaf.body.length === 0 ? leaf : { ...leaf, [part]: alter(leaf[part]) }))
    return encode(followLeaves, { consistency, leaves: altered })
  }
const inWraps =
  (alter: (bytes: Uint8Array) => Uint8Array): Lie =>
  (path, bytes) =>
    path.includes('/wraps/') ? encode(followWraps, decode(followWraps, bytes, bytes.length).map(alter)) : bytes
const flip = (bytes: Uint8Array): Uint8Array => bytes.with(-1, bytes.at(-1)! ^ 1)

test.concurrent.each<[string, Lie]>([
  ['alters a verdict', inLeaves('entry', flip)],
  ['alters a signature', inLeaves('signed', flip)],
  ['alters a body', inLeaves('body', flip)],
  ['serves zeros for bodies', inLeaves('body', (bytes) => new Uint8Array(bytes.length))],
  ['alters wraps', inWraps(flip)],
  ['denies wraps', inWraps(() => emptyBytes)],
])('nothing is taken from a node that %s, and the others supply it', async (name, lie) => {
  await follow(`published before it ${name}`)
  await followAlone(name, lie)
  expect((await readManifest(pathOf(name)))!.logs).toEqual([])
  await follow(name, [lie, honest, honest])
  expect(await contentOf(name)).toEqual({ bodies: [true, true, true], wraps: 3 })
})

/** The node has lost all bodies, and serves no packs. */
const lossy =
  (alter: (bytes: Uint8Array) => Uint8Array): Lie =>
  (path, bytes) =>
    path.includes('/tile/body/') ? 404 : inLeaves('body', alter)(path, bytes)

test.concurrent.each([
  ['zeros', lossy((bytes) => new Uint8Array(bytes.length))],
  ['flipped bits', lossy(flip)],
])('%s on all nodes excuse nothing: each run fails until one node has the values', async (name, lie) => {
  const failure = { code: 'ERR_BACKUP_TRAIL', message: expect.stringMatching(/#\d+\.\d+ and 2 more/) }
  await expect(follow(name, [lie, lie, lie])).rejects.toMatchObject(failure)
  if (name === 'zeros') await rm(pathOf(`${name}/.index`), { recursive: true })
  await expect(follow(name, [lie, lie, lie])).rejects.toMatchObject(failure)
  await follow(name, [lie, honest, lie])
  expect((await contentOf(name)).bodies).toEqual([true, true, true])
})

test('a node that repeats an old checkpoint neither freezes the folder nor makes it look current', async () => {
  await follow('frozen')
  let first: Uint8Array | undefined
  const frozen: Lie = (path, bytes) => (path.endsWith('heads') ? (first ??= bytes) : bytes)
  const { time } = (await readManifest(pathOf('frozen')))!
  await followAlone('frozen', frozen)
  expect((await readManifest(pathOf('frozen')))!.time).toBe(time)
  await (await world.log.kv('orders').put('ada', 'again', { subject: 'ada' })).receipt({ published: true })
  await follow('frozen', [frozen, honest, honest])
  expect((await contentOf('frozen')).bodies).toHaveLength(4)
})

test('members that could not catch up do not make the folder look current', async () => {
  await follow('lagging')
  const { time } = (await readManifest(pathOf('lagging')))!
  const stop = new AbortController()
  let answers = 0
  const lagging: Lie = (path, bytes) => {
    if (!path.endsWith('heads')) return bytes
    if (++answers > 4) stop.abort()
    const heads = decode(followHeads, bytes, bytes.length)
    return encode(followHeads, { ...heads, trails: heads.trails.map((head) => ({ ...head, mayLag: true })) })
  }
  await follow('lagging', [lagging, honest, lagging], { once: false, signal: stop.signal })
  expect((await readManifest(pathOf('lagging')))!.time).toBe(time)
})

test('nodes that cannot confirm their heads are followed too', async () => {
  const unconfirmed: Lie = (path, bytes) => (path.endsWith('confirmed-heads') ? 409 : bytes)
  await follow('of-unconfirmed-nodes', [unconfirmed, unconfirmed, unconfirmed])
  expect((await contentOf('of-unconfirmed-nodes')).bodies).toHaveLength(4)
})

test('erasures remove bodies and wraps, also without the index, and a new folder does without them', async () => {
  await follow('erased')
  await rm(pathOf('erased/.index'), { recursive: true })
  await world.log.kv('orders').erase('bob')
  await world.log.eraseSubject('eve')
  for (const name of ['erased', 'late']) {
    await follow(name)
    expect(await contentOf(name)).toEqual({ bodies: [true, false, false, true], wraps: 2 })
  }
})

test('replaced values and wraps stay for the period of history, and then go', async () => {
  await follow('history')
  await world.operator.rotateKey({ keyset: world.keysets.values, readers: [world.keyring], graceMs: 0 })
  expect(await world.log.rewrap(world.keysets.values)).toMatchObject({ done: 2 })
  await world.operator.submit({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } })
  await follow('history', undefined, { historyMs: 3_600_000 })
  expect(await contentOf('history')).toEqual({ bodies: [true, false, false, true], wraps: 4 })
  // The retention explains the value that the nodes may have dropped, but no live one.
  const lie = lossy((bytes) => new Uint8Array(bytes.length))
  await expect(follow('retained', [lie, lie, lie])).rejects.toThrow(/#\d+\.\d+, no node/)
  // A negative period stands for time that has passed.
  await follow('history', undefined, { historyMs: -3_600_000 })
  expect(await contentOf('history')).toEqual({ bodies: [false, false, false, true], wraps: 2 })
})

test('the history stays when all clocks are ahead for a moment, and clients continue afterwards', async () => {
  const [epochMs, aheadMs] = [Date.now() - performance.now(), 40 * 86_400_000]
  const clock = { now: () => Math.floor(epochMs + performance.now()), monotonic: () => performance.now() }
  const orders = (await world.connect({ identity: world.identity, clock })).kv('orders')
  for (const value of [1, 2]) await (await orders.put('ian', value)).receipt({ published: true })
  await follow('jump')
  const before = await contentOf('jump')
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + aheadMs, shouldAdvanceTime: true })
  onTestFinished(() => void vi.useRealTimers())
  await orders.put('ian', 3)
  // Only a checkpoint from the future lets a client with this clock connect.
  const early = await world.connect()
  await follow('jump')
  vi.useRealTimers()
  expect(await contentOf('jump')).toEqual({ ...before, bodies: [...before.bodies, true] })
  expect(early.view.freshOrUndefined).toBeUndefined()
  expect((await (await world.connect({ identity: world.identity })).kv('orders').get('ian'))?.value).toBe(3)
})

test('it refuses a folder with other files, and the folder of another cluster', async () => {
  await follow('old')
  await expect(follow('1')).rejects.toThrow('neither empty nor a followed backup')
  await expect(follow('old', [], { cluster: new Uint8Array(32) })).rejects.toThrow('another cluster')
})

test('an audit refuses a followed folder, and names the command that checks it', async () => {
  await follow('audited')
  for (const trail of [pathOf('audited'), pathOf('audited/trail')])
    await expect(openTrails({ trail }, world.cluster.trustPolicy)).rejects.toThrow('cipherlog backup test')
})

test('the other logs are copied while no node serves one group, and the lag shows it', async () => {
  await world.operator.enableGroups({})
  await world.log.kv('orders').put('zoe', 1)
  await follow('down')
  const manifest = async () => (await readManifest(pathOf('down')))!
  const sizes = async () =>
    (await manifest()).logs.toSorted((a, b) => a.folder.length - b.folder.length).map(({ size }) => size)
  const [{ time }, [ofRoot, ofGroup]] = [await manifest(), await sizes()]
  await (await world.log.kv('orders').put('zoe', 2)).receipt({ published: true })
  await world.operator.rotateKey({ keyset: world.keysets.values, readers: [world.keyring], graceMs: 0 })
  let isDown = true
  const lie: Lie = (path, bytes) => (isDown && path.includes('/groups/') ? 409 : bytes)
  const stop = new AbortController()
  const following = follow('down', [lie, lie, lie], { once: false, signal: stop.signal })
  onTestFinished(() => (stop.abort(), following))
  await expect.poll(async () => (await sizes())[0]).toBeGreaterThan(ofRoot!)
  expect([(await manifest()).time, (await sizes())[1]]).toEqual([time, ofGroup])
  isDown = false
  await expect.poll(async () => (await manifest()).time).toBeGreaterThan(time)
  expect((await sizes())[1]).toBeGreaterThan(ofGroup!)
})

test('a running follower names a value that a group has lost, keeps copying, and is current once it has the value', async () => {
  await follow('running')
  const { position } = await world.log.kv('orders').put('una', 1)
  let isLost = true
  const zeros = lossy((bytes) => new Uint8Array(bytes.length))
  const lie: Lie = (path, bytes) => (isLost ? zeros(path, bytes) : bytes)
  const [stop, warn, onCurrent] = [new AbortController(), vi.fn<FollowOptions['warn']>(), vi.fn<() => void>()]
  const following = follow('running', [lie, lie, lie], { once: false, signal: stop.signal, warn, onCurrent })
  onTestFinished(() => (stop.abort(), following))
  await expect.poll(() => warn.mock.calls.join()).toContain(`it lacks the value at ${position}`)
  await expect.poll(async () => (await readManifest(pathOf('running')))!.time).toBeGreaterThan(Date.now())
  expect(onCurrent).not.toHaveBeenCalled()
  isLost = false
  await expect.poll(() => onCurrent.mock.calls.length, { timeout: 60_000 }).toBe(1)
})

test('a single run has a write that was acknowledged just before, and that only the leader has applied', async () => {
  const own = await createWorld({ nodes: 3 })
  const shared = world
  world = own
  onTestFinished(() => ((world = shared), own.close()))
  for (let round = 0; round < 5; round++) {
    await follow('fresh')
    let leaf = 0
    // The connections are open before the write, so that the followers have no time to apply it.
    const connect = async () => {
      const nodes = await Promise.all([honest, honest, honest].map(connectTo))
      leaf = (await own.log.kv('orders').put('last', round)).leaf
      return nodes
    }
    await follow('fresh', undefined, { connect })
    expect((await readManifest(pathOf('fresh')))!.logs[0]!.size).toBeGreaterThan(leaf)
  }
})
