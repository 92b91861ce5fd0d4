/** A proven stream delivers the true entries or fails, whatever its replicas send. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { WatchedLeaf } from '@cipherlog/api'
import type { Cipherlog, Identity, SqlView, WatchOptions } from '@cipherlog/client'
import { emptyBytes, errorCode, systemClock, timed } from '@cipherlog/core'
import { readPolicies, suites } from '@cipherlog/format'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { timeOfEvent } from '../../../packages/client/src/watch/proven/batch-records.ts'
import { lyingStreams, streamLies, type StreamLie } from '../../support/dishonest/streams.ts'
import { dialThrough, refusal } from '../../support/false-answers/lies.ts'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld, everything, type World } from '../../support/world.ts'

let world: World
let identity: Identity
let log: Cipherlog
const positions: string[] = []

beforeAll(async () => {
  world = await createWorld({ nodes: 3 })
  const { operator, keysets } = world
  const kv = { machine: 'kv', suite: suites.hpkeXwing, keyset: keysets.values } as const
  await operator.createNamespace({ ...kv, name: 'notes', readPolicy: readPolicies.granted })
  await operator.createNamespace({ ...kv, name: 'newest', retention: { keepMs: 0 } })
  identity = await operator.addClient({ grants: [everything, { namespaces: 'notes', operations: ['read'] }] })
  log = await world.connect({ identity })
  for (const value of [1, 2, 3]) {
    positions.push((await log.log('audit').append(value)).position)
    await log.kv('orders').put('large', new Uint8Array(50_000))
  }
})
afterAll(() => world?.close())

async function contents(reader: Cipherlog, options: WatchOptions, seen: unknown[] = []): Promise<unknown[]> {
  for await (const entry of reader.watch({ ...options, caughtUp: true })) {
    if (entry.caughtUp) break
    if (entry.op !== 'erase') seen.push(entry.problem ?? entry.value)
  }
  return seen
}

describe.each(Object.keys(streamLies) as StreamLie[])('if a replica %s', (lie) => {
  test('the stream continues with another', async () => {
    let lies = 0
    const reader = await world.connect({ identity, dial: lyingStreams(lie, 'one', () => lies++) })
    expect(await contents(reader, { namespace: 'audit' })).toEqual([1, 2, 3])
    expect(lies).toBeGreaterThan(0)
  })

  test('and all others do too, no wrong entry is delivered', async () => {
    const reader = await world.connect({ identity, dial: lyingStreams(lie, 'all') })
    const seen: unknown[] = []
    const code = await contents(reader, { namespace: 'audit' }, seen).then(() => undefined, errorCode)
    // Some lies leave the first leaf of each request as it is, so the stream may also reach its end.
    expect(seen).toEqual([1, 2, 3].slice(0, code === undefined ? 3 : seen.length))
    const codes = lie === 'claims a restore' ? ['ERR_POLICY_GENERATION'] : ['ERR_VERIFY_STREAM', 'ERR_VERIFY_BODY']
    expect([undefined, ...codes]).toContain(code)
  })
})

describe('acceptedLosses', () => {
  const range = () => ({ namespace: 'audit', until: positions[2], onWarning: () => undefined })

  test.each(['sends no body', 'calls a body erased'] as const)('costs no value if only one replica %s', async (lie) => {
    const reader = await world.connect({ identity, dial: lyingStreams(lie, 'one') })
    expect(await contents(reader, { ...range(), acceptedLosses: positions })).toEqual([1, 2, 3])
  })

  test.each(['sends no body', 'calls a body erased'] as const)('excuses only its positions if each %s', async (lie) => {
    const [reader, seen] = [await world.connect({ identity, dial: lyingStreams(lie, 'all') }), []]
    const reading = contents(reader, { ...range(), acceptedLosses: [positions[0]!] }, seen)
    await expect(reading).rejects.toMatchObject({ code: 'ERR_VERIFY_BODY', details: { position: positions[1] } })
    expect(seen).toEqual(['ERR_DECODE_BODY'])
  })

  test('rejects an unproven stream, a malformed position, a whole leaf and a position of another cluster', () => {
    const watching = (position: string) => () => log.watch({ acceptedLosses: [position] })
    expect(() => log.watch({ proven: false, acceptedLosses: [] })).toThrow('leave out proven: false')
    expect(watching('17.0')).toThrow(RangeError)
    expect(watching(positions[0]!.replace(/\.\d+$/, ''))).toThrow('names a whole leaf')
    expect(watching(`other.${positions[0]}`)).toThrow(expect.objectContaining({ code: 'ERR_POLICY_ORIGIN' }))
  })

  function withoutBodyOf(lost: number): Promise<Cipherlog> {
    async function* lossy(leaves: AsyncIterable<WatchedLeaf>) {
      for await (const leaf of leaves) yield leaf.leaf === lost ? { ...leaf, body: emptyBytes } : leaf
    }
    const dial = interceptedDial(({ method }, send) =>
      method === 'watch' || method === 'readLeaves' ? lossy(send() as never) : send(),
    )
    return world.connect({ identity, dial })
  }

  test('removes the row that a lost put has replaced, when a view continues from its file', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-lossy-view-'))
    onTestFinished(() => rm(folder, { recursive: true }))
    const file = join(folder, 'view')
    await log.kv('orders').put('lossy', 1)
    await (await log.sql(['orders'], { file })).close()
    const { position, leaf } = await log.kv('orders').put('lossy', 2)
    const options = { file, acceptedLosses: [position], onWarning: vi.fn<() => void>() }
    await using view = await (await withoutBodyOf(leaf)).sql(['orders'], options)
    expect(await view.query("select value from orders where name = 'lossy'")).toEqual([])
    expect(options.onWarning).toHaveBeenCalledOnce()
  })

  test('is the skip of a replicated machine', async () => {
    const counter = { version: 1, initial: () => ({ count: 0 }), apply: (state: { count: number }) => ++state.count }
    const records = (by: Cipherlog) => by.log('machines', { partition: 'lossy' })
    const { keysets, operator } = world
    await operator.createNamespace({
      name: 'machines',
      machine: 'log',
      suite: suites.hpkeXwing,
      keyset: keysets.values,
    })
    const { position, leaf: lost } = await records(log).append('lost')
    const reader = await withoutBodyOf(lost)
    await expect(records(reader).replicate(counter)).rejects.toMatchObject({ code: 'ERR_VERIFY_BODY' })
    const machine = await records(reader).replicate({ ...counter, skip: [position] })
    expect(await machine.read(({ count }) => count)).toBe(0)
  })
})

test('a stream keeps to its range, and downloads no body of another namespace', async () => {
  let bytes = 0
  async function* counted(leaves: AsyncIterable<{ body: Uint8Array }>) {
    for await (const leaf of leaves) yield ((bytes += leaf.body.length), leaf)
  }
  const dial = interceptedDial(({ method }, send) => (method === 'readLeaves' ? counted(send() as never) : send()))
  const range = { namespace: 'audit', after: positions[0], until: positions[1] }
  expect(await contents(await world.connect({ identity, dial }), range)).toEqual([2])
  expect(bytes).toBeGreaterThan(0)
  expect(bytes).toBeLessThan(5000)
})

test('a new entry arrives after leaves of other namespaces', async () => {
  const entries = log.watch({ namespace: 'audit', after: positions[2], caughtUp: true })
  expect((await entries.next()).value).toMatchObject({ caughtUp: true })
  const next = entries.next()
  await log.kv('orders').put('other', 0)
  await log.log('audit').append(4)
  expect((await next).value).toMatchObject({ value: 4 })
  await entries.return(undefined)
})

test('an erasure explains the bodies that it covers, and no other', async () => {
  const notes = log.kv('notes')
  await notes.put('name', 'gone')
  await notes.put('ada', 'gone', { subject: 'ada' })
  const erased = await notes.erase('name')
  const again = await notes.put('name', 'new')
  await notes.put('bob', 'kept', { subject: 'bob' })
  await log.eraseSubject('ada')
  const seen = await contents(await world.connect({ identity }), { namespace: 'notes' })
  expect(seen).toEqual(['ERR_ERASED', 'ERR_ERASED', 'new', 'kept'])
  const deceived = await world.connect({ identity, dial: lyingStreams('calls a body erased', 'all') })
  const ranges = [{ after: erased.position, until: again.position }, { after: again.position }]
  const codes = ranges.map((range) => contents(deceived, { namespace: 'notes', ...range }).catch(errorCode))
  expect(await Promise.all(codes)).toEqual(['ERR_VERIFY_BODY', 'ERR_VERIFY_BODY'])
})

test('a replica that ends the search for an erasure early does not end the stream', async () => {
  let faulty: string | undefined
  const dial = interceptedDial(({ address, method, args: [query, ...rest] }, send) => {
    const range = query as { fromLeaf: number; bodies?: { commands?: number[] } }
    const lies = method === 'readLeaves' && range.bodies?.commands !== undefined && address === (faulty ??= address)
    return lies ? send([{ ...range, lastLeaf: range.fromLeaf }, ...rest]) : send()
  })
  expect(await contents(await world.connect({ identity, dial }), { namespace: 'notes' })).toHaveLength(4)
  expect(faulty).toBeDefined()
})

test('a reader without the grant learns that, and not that the value is erased', async () => {
  const writer = await world.operator.addClient({ grants: [{ namespaces: 'notes', operations: ['put'] }] })
  const seen = await contents(await world.connect({ identity: writer }), { namespace: 'notes' })
  expect(new Set(seen)).toEqual(new Set(['ERR_POLICY_READ']))
})

test('a reader that gets its grant while a withheld value waits in its stream gets that value from the same replica', async () => {
  const late = await world.operator.addClient({ grants: [everything] })
  const { position: after } = await log.kv('notes').put('before', 0)
  await log.kv('notes').put('late', 'granted')
  let granting: Promise<unknown> | undefined
  async function* delayed(leaves: AsyncIterable<WatchedLeaf>, isSigned: boolean) {
    for await (const leaf of leaves) {
      if (isSigned && leaf.withheld?.length) await (granting ??= grant())
      yield leaf
    }
  }
  const grant = () => world.operator.setGrants(late.client, [everything, { namespaces: 'notes', operations: ['read'] }])
  const dial = interceptedDial(({ method, args }, send) =>
    method === 'readLeaves' ? delayed(send() as never, args[2] !== undefined) : send(),
  )
  const reader = await world.connect({ identity: late, dial })
  vi.spyOn(reader.replicas, 'addresses', 'get').mockReturnValue([reader.replicas.preferred])
  expect(await contents(reader, { namespace: 'notes', after })).toEqual(['granted'])
  expect(granting).toBeDefined()
})

test('retention explains a replaced value, but not the newest', async () => {
  await log.kv('newest').put('rate', 1)
  const { position } = await log.kv('newest').put('rate', 2)
  const deceived = await world.connect({ identity, dial: lyingStreams('calls a body erased', 'all') })
  const seen: unknown[] = []
  const failure = { code: 'ERR_VERIFY_BODY', details: { position } }
  await expect(contents(deceived, { namespace: 'newest' }, seen)).rejects.toMatchObject(failure)
  expect(seen).toEqual(['ERR_ERASED'])
})

test('a retention time that was lifted explains no body that it had not reached', async () => {
  await world.operator.createNamespace({
    name: 'lifted',
    machine: 'log',
    suite: suites.hpkeXwing,
    keyset: world.keysets.values,
    retention: { keepMs: 4000 },
  })
  const { leafRecord: record } = await (await log.log('lifted').append('kept')).receipt({ published: true })
  const lifting = await world.operator.submit({ type: 'setRetention', namespace: 'lifted', retention: {} })
  const { logTime: liftedAt } = (await world.log.view.refresh()).batchRecord
  for (let i = 0; i < 5; i++) await (await log.log('lifted').append(i)).receipt({ published: true })
  await world.log.view.refresh()
  expect(await timeOfEvent(world.log.view.logs.root, lifting.number, new AbortController().signal)).toBeLessThanOrEqual(
    liftedAt,
  )
  await sleep(record.logTime + 4100 - Date.now())
  const reader = await world.connect({ identity, dial: lyingStreams('calls a body erased', 'one') })
  // On a very busy machine, the retention may have reached the first record.
  const first = liftedAt < record.logTime + 4000 ? 0 : 1
  expect((await contents(reader, { namespace: 'lifted' })).slice(first)).toEqual(['kept', 0, 1, 2, 3, 4].slice(first))
})

describe('a follower beside one faulty replica', () => {
  const valuesOf = async (view: SqlView, name: string) =>
    (await view.table('select value from orders where name = ?', [name], { timeoutMs: 60_000 })).rows.flat()

  test.each(['ERR_POLICY_RESTORED', 'ERR_ERASED', 'ERR_REQUEST_INVALID', 'ERR_BUSY'])(
    'outlasts its %s while the others are down',
    async (code) => {
      let isAlone = false
      let refused = 0
      const dial = dialThrough((call, send) => {
        if (!isAlone) return send(call)
        const isFaulty = call.address === world.cluster.endpoints[0]
        if (isFaulty && ++refused > 12) isAlone = false
        return refusal(isFaulty ? code : 'ERR_UNAVAILABLE').answer(call, send, undefined as never)
      })
      await using view = await (await world.connect({ identity, dial })).sql(['orders'])
      await log.kv('orders').put(code, 1)
      isAlone = true
      expect(await valuesOf(view, code)).toEqual(['1'])
      expect(refused).toBeGreaterThan(12)
    },
  )

  test.each(['down', 'up'])('keeps a machine whose comparisons it refuses, while the others are %s', async (others) => {
    const real = timed(systemClock)
    const after = (ms: number, run: () => void) => real.after(ms === 60_000 ? 20 : ms, run)
    let [faulty, refused]: [string | undefined, number] = [undefined, 0]
    const dial = dialThrough((call, send) => {
      if (faulty === undefined || call.method !== 'propose') return send(call)
      if (call.address !== faulty && others === 'up') return send(call)
      if (call.address === faulty) refused++
      return refusal(call.address === faulty ? 'ERR_GATE' : 'ERR_UNAVAILABLE', true).answer(
        call,
        send,
        undefined as never,
      )
    })
    const clock = { ...real, after } as typeof real
    await using by = await world.connect({ identity, dial, clock, proposeMsMax: 50_000 })
    const counter = { version: 1, initial: () => ({ count: 0 }), apply: (state: { count: number }) => ++state.count }
    const start = (each: Cipherlog) => each.log('audit', { partition: others }).replicate(counter)
    const [machine, other] = [await start(by), await start(log)]
    await machine.propose(0)
    faulty = by.replicas.events.leader
    await other.propose(0)
    await expect
      .poll(() => machine.read(() => refused, { linearizable: false }), { timeout: 30_000 })
      .toBeGreaterThan(8)
    faulty = undefined
    expect(await machine.propose(0)).toBe(3)
    await other.close()
  })

  test('does not take copies of an idle leaf for the writes that its handle has verified', async () => {
    let faulty = ''
    let lies = 0
    const idle = { ...(await log.replicas.connection().leaf(0)), signed: emptyBytes }
    async function* altered(address: string, leaves: AsyncIterable<WatchedLeaf>) {
      for await (const leaf of leaves) {
        const isHidden = address === faulty && leaf.record.length > 0
        if (isHidden) lies++
        yield isHidden ? { ...idle, leaf: leaf.leaf } : leaf
      }
    }
    const dial = interceptedDial(({ address, method }, send) =>
      method === 'watch' ? altered(address, send() as never) : send(),
    )
    const reader = await world.connect({ identity, dial })
    await reader.kv('orders').put('consent', true)
    await using view = await reader.sql(['orders'])
    faulty = reader.replicas.preferred
    await (await reader.kv('orders').put('consent', false)).receipt()
    expect(await valuesOf(view, 'consent')).toEqual(['false'])
    expect(lies).toBeGreaterThan(0)
  })
})
