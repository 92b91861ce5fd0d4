/** The proven streams of a connection share the heads of a log, and none of them depends on the pace of another. */
import type { WatchedLeaf } from '@cipherlog/api'
import type { Cipherlog, WatchEntry } from '@cipherlog/client'
import { CipherlogError } from '@cipherlog/core'
import { readPolicies, suites } from '@cipherlog/format'
import { eventually } from '@cipherlog/testkit/eventually'
import { Prng } from '../../../packages/testkit/src/prng.ts'
import { setTimeout as sleep } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { backlogBytesMax } from '../../../packages/client/src/watch/proven/shared-leaves.ts'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld, everything, type World } from '../../support/world.ts'

let world: World
let log: Cipherlog

beforeAll(async () => {
  world = await createWorld({ nodes: 1 })
  const { operator, keysets } = world
  const kind = { machine: 'log', suite: suites.hpkeXwing, keyset: keysets.values } as const
  await operator.createNamespace({ ...kind, name: 'closed', readPolicy: readPolicies.granted })
  const identity = await operator.addClient({ grants: [everything, { namespaces: '*', operations: ['read'] }] })
  log = await world.connect({ identity })
})
afterAll(() => world?.close())

/** A handle that counts what its streams receive. @param check - may throw in place of a leaf. */
async function countingReader(check?: (leaf: WatchedLeaf) => void) {
  const traffic = {
    open: 0,
    proofs: 0,
    heads: new Array<number>(),
    bodyBytes: 0,
    bodies: new Array<WeakRef<Uint8Array>>(),
  }
  async function* counted(leaves: AsyncIterable<WatchedLeaf>) {
    for await (const leaf of leaves) {
      check?.(leaf)
      if (leaf.signed.length > 0) traffic.heads.push(leaf.leaf)
      traffic.bodyBytes += leaf.body.length
      traffic.bodies.push(new WeakRef(leaf.body))
      yield leaf
    }
  }
  const dial = interceptedDial(({ method, args: [, signal] }, send) => {
    if (method === 'newestReceipt') traffic.proofs++
    if (method === 'watch') {
      traffic.open++
      ;(signal as AbortSignal).addEventListener('abort', () => traffic.open--)
    }
    return method === 'watch' || method === 'readLeaves' ? counted(send() as never) : send()
  })
  const reader = await world.connect({ identity: log.identity!, dial })
  onTestFinished(() => reader.close())
  return { reader, traffic }
}

const present = async (): Promise<string> => (await log.kv('orders').put('start', 0)).position
const nextValue = async (entries: AsyncGenerator<{ value?: unknown }>) =>
  ((await entries.next()).value as WatchEntry).value

test('thirty streams fetch and prove each head once, get no foreign body, and leave no request open', async () => {
  const { reader, traffic } = await countingReader()
  const after = await present()
  const tenants = Array.from({ length: 30 }, (_, i) => ({ partition: `tenant-${i}` }))
  const streams = tenants.map((tenant, i) =>
    i % 2 === 0 ? reader.log('audit', tenant).watch({ after }) : reader.log('audit', tenant).changes({ after }),
  )
  async function reachAll(round: number): Promise<void> {
    const arriving = Promise.all(streams.map(nextValue))
    for (const [i, tenant] of tenants.entries()) await log.log('audit', tenant).append([round, i])
    expect(await arriving).toEqual(tenants.map((_, i) => [round, i]))
  }
  for (const round of [0, 1]) await reachAll(round)
  await eventually(() => expect(traffic.open).toBe(1))
  Object.assign(traffic, { heads: [], proofs: 0, bodyBytes: 0 })
  for (let i = 0; i < 20; i++) await log.kv('orders').put('other', new Uint8Array(20_000))
  await log.log('audit', { partition: 'not followed' }).append(new Uint8Array(20_000))
  await reachAll(2)
  expect(traffic.heads).toEqual([...new Set(traffic.heads)])
  expect(traffic.proofs).toBeLessThanOrEqual(tenants.length)
  expect(traffic.bodyBytes).toBeLessThan(20_000)
  await Promise.all(streams.map((each) => each.return(undefined)))
  expect(traffic.open).toBe(0)
})

test.each(['beside a fast one', 'alone'])(
  'a stream that stalls %s holds a bounded backlog, and then gets every entry',
  async (how) => {
    setFlagsFromString('--expose-gc')
    const collectGarbage = runInNewContext('gc') as () => void
    const { reader, traffic } = await countingReader()
    const after = await present()
    const slow = reader.watch({ namespace: 'audit', after })
    const others = how === 'alone' ? [] : [reader.watch({ namespace: 'audit', after })]
    for (const value of ['first', 'shared']) {
      const arriving = Promise.all([slow, ...others].map(nextValue))
      await log.log('audit').append(value)
      await arriving
    }
    const filler = 'x'.repeat(250_000)
    const count = Math.ceil((5 * backlogBytesMax) / filler.length)
    for (let i = 0; i < count; i++) {
      await log.log('audit').append({ i, filler })
      for (const fast of others) expect(await nextValue(fast)).toMatchObject({ i })
    }
    // A stream that joins now must not wait for the stalled one either.
    const late = reader.watch({ namespace: 'orders', after: await present() })
    for (const value of [1, 2]) {
      await log.kv('orders').put('late', value)
      expect(await nextValue(late)).toBe(value)
    }
    await sleep(0)
    collectGarbage()
    const heldBytes = traffic.bodies.reduce((sum, body) => sum + (body.deref()?.length ?? 0), 0)
    expect(heldBytes).toBeLessThan(backlogBytesMax)
    for (let i = 0; i < count; i++) expect(await nextValue(slow)).toMatchObject({ i })
  },
)

test('a value that the node cannot send stops only the streams that want it', async () => {
  let lostLeaf = Infinity
  const { reader } = await countingReader(({ leaf, body }) => {
    if (leaf >= lostLeaf && body.length > 5000) throw new CipherlogError('ERR_UNAVAILABLE', 'It lacks a value.')
  })
  const after = await present()
  const [hit, other] = [reader.watch({ namespace: 'audit', after }), reader.watch({ namespace: 'orders', after })]
  for (const value of [1, 2]) {
    await Promise.all([log.log('audit').append(value), log.kv('orders').put('a', value)])
    expect([await nextValue(hit), await nextValue(other)]).toEqual([value, value])
  }
  const waiting = nextValue(hit)
  lostLeaf = 0
  await log.log('audit').append('x'.repeat(6000))
  for (const value of [3, 4]) {
    await log.kv('orders').put('a', value)
    expect(await nextValue(other)).toBe(value)
  }
  lostLeaf = Infinity
  expect(await waiting).toHaveLength(6000)
})

test.each([1, 2, 3])('streams that begin, pause and end at random get exactly their entries: seed %i', async (seed) => {
  const random = new Prng(seed)
  const { reader } = await countingReader()
  const targets = ['audit', 'closed'].flatMap((namespace) =>
    ['a', 'b', 'c'].map((partition) => ({ namespace, partition })),
  )
  const written = [{ namespace: 'orders', partition: '', position: await present() }]
  const [stop, readers] = [new AbortController(), new Array<Promise<void>>()]
  const checks: (() => void)[] = []
  function begin(): void {
    const [{ namespace, partition }, scope] = [
      random.pick(targets),
      random.pick(['all', 'namespace', 'partition', 'partition']),
    ]
    const from = random.between(0, written.length - 1)
    const [pauseMs, countMax] = [random.pick([0, 0, 20]), random.pick([3, 10, Infinity, Infinity])]
    const options = { after: written[from]!.position, signal: stop.signal }
    const entries =
      scope === 'partition'
        ? reader.log(namespace, { partition }).watch(options)
        : reader.watch({ ...options, namespace: scope === 'all' ? undefined : namespace })
    const seen: unknown[] = []
    const read = async (): Promise<void> => {
      for await (const { position, problem } of entries) {
        if (seen.push(problem ?? position) === countMax) break
        if (pauseMs > 0) await sleep(pauseMs)
      }
    }
    readers.push(read())
    const isOwed = (each: (typeof written)[number]): boolean =>
      scope === 'all' || (each.namespace === namespace && (scope === 'namespace' || each.partition === partition))
    checks.push(() =>
      expect(seen).toEqual(
        written
          .slice(from + 1)
          .filter(isOwed)
          .slice(0, countMax)
          .map(({ position }) => position),
      ),
    )
  }
  for (let step = 0; step < 60; step++) {
    if (random.between(0, 2) === 0) begin()
    const chosen = Array.from({ length: random.between(1, 4) }, () => random.pick(targets))
    const done = await Promise.all(
      chosen.map(async (target) => ({
        ...target,
        ...(await log.log(target.namespace, { partition: target.partition }).append(step)),
      })),
    )
    written.push(...done.toSorted((a, b) => a.leaf - b.leaf || a.command - b.command))
  }
  await eventually(() => checks.forEach((check) => check()))
  stop.abort()
  await Promise.all(readers)
})
