/** The cost of a client's calls in a cluster with many groups, in requests and in entries of the directory. */
import type { PublishedGroups } from '@cipherlog/api'
import { utf8 } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { rangeContains, routingKeyOf } from '@cipherlog/registry'
import { expect, onTestFinished, test } from 'vitest'
import type { ConnectOptions } from '../../../../packages/client/src/connect-options.ts'
import { allOf, dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testGenesis, type TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import { Directory } from '../../../../packages/client/src/trust/directory.ts'
import { groupsSynced } from '../../../../packages/client/src/trust/following.ts'

const nameOf = (number: number): string => `n${String(number).padStart(2, '0')}`
const keyOf = (name: string): Uint8Array => routingKeyOf('jobs', utf8(name))

/** Halves the groups `depth` times. Each then has one of the names `n00`, `n01` and so on. */
async function started(depth: number) {
  const world = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const { testLog, operator, keyset } = world
  await operator.createNamespace({ name: 'jobs', machine: 'kv', suite: suites.hpkeXwing, keyset, ordered: true })
  await operator.enableGroups()
  const serving = (): TestLog[] => testLog.groups.filter(({ ledger }) => !ledger.hasEnded)
  const groupOf = (name: string): TestLog => serving().find(({ ledger }) => rangeContains(ledger.range!, keyOf(name)))!
  const split = async (name: string): Promise<void> => {
    const group = groupOf(name)
    await group.split(keyOf(name))
    await group.record()
  }
  for (let step = 2 ** (depth - 1); step >= 1; step /= 2) {
    for (let at = step; at < 2 ** depth; at += 2 * step) await split(nameOf(at))
  }
  const connect = async (options: Partial<ConnectOptions> = {}) => {
    const log = await world.connect({ dial: dialManyValues(testLog), ...options })
    onTestFinished(() => log.close())
    return log
  }
  /** The number of entries in each directory that was sent. */
  const sent: number[] = []
  testLog.intercept = async ({ method }, next) => {
    if (method !== 'groups') return next()
    const answer = (await next()) as PublishedGroups
    sent.push((answer.entryProofs ?? answer.entries).length)
    return answer
  }
  const callsOf = async (work: () => Promise<unknown>) => {
    const from = testLog.calls.length
    await work()
    return testLog.calls.slice(from)
  }
  return { ...world, serving, groupOf, split, connect, sent, callsOf }
}

test.each([3, 5])('a client of one group in 2^%i fetches only its lineage, at first and later', async (depth) => {
  const { testLog, connect, groupOf, sent } = await started(depth)
  const jobs = (await connect()).kv('jobs')
  await Promise.all(['n05', 'n05a', 'n05b'].map(async (name) => (await jobs.put(name, 1)).receipt()))
  testLog.clock.time += 120_000
  await groupOf('n05').follow()
  expect((await jobs.get('n05'))?.value).toBe(1)
  // The root log and the first group are in every lineage.
  expect(sent).toEqual([depth + 2, depth + 2])
})

test('a client with a part of the directory follows splits, and finds all other groups', async () => {
  const { connect, split, sent } = await started(4)
  const [writer, reader, lister] = await Promise.all([1, 2, 3].map(async () => (await connect()).kv('jobs')))
  await writer!.put('n03x', 'old')
  await Promise.all([reader!.get('n03'), lister!.get('n03')])
  await split('n03m')
  expect((await reader!.get('n03x'))?.value).toBe('old')
  expect(Math.max(...sent)).toBe(8)

  const names = ['n00', 'n03x', 'n06', 'n08', 'n09', 'n12', 'n15']
  const done = await Promise.all(names.map((name) => writer!.put(name, name)))
  expect((await reader!.get('n03x', { at: (await writer!.put('n15', 0)).position }))?.position).toBe(done[1]!.position)
  expect((await allOf(lister!.list())).map(({ name }) => name)).toEqual(names)
})

test('a part of the directory counts only if it has exactly the proven lineage of the requested keys', async () => {
  const { testLog, connect, groupOf } = await started(4)
  const left = groupOf('n07')
  await left.merge(groupOf('n08'))
  await left.record()
  const { view } = await connect()
  const honest = testLog.dial(testLog.endpoints[0]!, () => undefined)
  const proofsOf = async (...names: string[]) => (await honest.groups(names.map(keyOf))).entryProofs!
  const fetch = (entryProofs: readonly Uint8Array[] | undefined) => {
    const groups = async () => ({ ...(await honest.groups()), entryProofs })
    return Directory.fetch({ ...honest, groups }, view, [keyOf('n07')])
  }
  const proofs = await proofsOf('n07')
  expect((await fetch(proofs)).isWhole).toBe(false)
  // Each half of the merge has four logs of its own, which alternate in the directory.
  const halves = [0, 1].map((half) => proofs.filter((_, i) => i < 2 || i === 10 || i % 2 === half))
  const lacking = proofs.map((_, i) => proofs.toSpliced(i, 1))
  // An older node sends no proofs.
  for (const other of [undefined, [], await proofsOf('n01'), await proofsOf('n07', 'n06'), ...halves, ...lacking]) {
    expect((await fetch(other)).entries).toHaveLength(33)
  }
  await expect(fetch(proofs.toReversed())).rejects.toMatchObject({ code: 'ERR_VERIFY_GROUP' })
  const forged = proofs.with(-1, proofs.at(-1)!.with(-1, proofs.at(-1)!.at(-1)! ^ 1))
  await expect(fetch(forged)).rejects.toMatchObject({ code: 'ERR_VERIFY_INCLUSION' })
})

test('all groups that are awaited for a key event share one directory in each second', async () => {
  const { testLog, operator, identity, connect, serving, sent } = await started(3)
  const event = await operator.submit(
    { type: 'revokeClient', client: identity.client, reason: 'left' },
    { published: false },
  )
  const { view, clock: real } = await connect()
  await view.logs.renew()
  sent.length = 0
  // Timers fire, but no time passes.
  const clock = { now: () => real.now(), monotonic: () => 0, after: real.after.bind(real) }
  const told = allOf(groupsSynced({ view, clock }, event, { timeoutMs: 120_000 }))
  for (const log of serving()) {
    await expect.poll(() => testLog.calls.filter(({ group }) => group === log).length).toBeGreaterThan(4)
    await log.follow()
  }
  expect((await told).map(({ follows }) => follows)).toEqual(serving().map(() => true))
  expect(sent).toHaveLength(1)
})

test('a new idempotency key costs one question to each group, and its repetition asks only its own group', async () => {
  const { connect, groupOf, callsOf } = await started(3)
  const put = async () => (await connect()).kv('jobs').put('n02', 1, { idempotencyKey: 'once' })
  expect((await callsOf(put)).filter(({ method }) => method === 'findCommand')).toHaveLength(8)
  const again = await callsOf(async () => expect((await put()).duplicate).toBe(true))
  expect(again.filter(({ group }) => group !== undefined && group !== groupOf('n02'))).toHaveLength(0)
})
