/**
 * The order of writes that nobody awaits (docs/coding/failures.md "Keep writes in order"). One handle writes at random
 * while others change keys, split its log, lock its names and erase its subjects.
 *
 * `CIPHERLOG_SEED` repeats the choices of a run, but not its keys and timers. `CIPHERLOG_ORDER_SEEDS` sets the number of seeds.
 */
import { setImmediate } from 'node:timers/promises'
import type { Proposal, ProposalAnswer } from '@cipherlog/api'
import { decode, errorCode, Semaphore } from '@cipherlog/core'
import { applied, entryKinds, signedApplied, suites } from '@cipherlog/format'
import { rangeContains, routingKeyOf } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { seed as firstSeed } from '@cipherlog/testkit/seed'
import { describe, expect, onTestFinished, test } from 'vitest'
import { endLocksBeforeReads } from '../../../../packages/client/src/fixtures/test-bank.fixture.ts'
import { testGenesis } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import type { Kv } from '../../../../packages/client/src/values/kv.ts'
import type { Done } from '../../../../packages/client/src/write/done.ts'

const seedCount = Number(process.env['CIPHERLOG_ORDER_SEEDS'] ?? 1)
const seeds = Array.from({ length: seedCount }, (_, i) => firstSeed + i)

const subjects = ['ada', 'bob']

type Disturbance = 'rotateKey' | 'replaceNameKey' | 'split' | 'lock' | 'eraseSubject'

interface Scenario {
  readonly title: string
  readonly disturbances: readonly Disturbance[]
  readonly nameCount: number
  /** Whether some callers give up at once. If their write brought an envelope, the log lacks it. */
  readonly hasAborts?: boolean
  /** Whether writes to different names must keep their order too. */
  readonly isTotal?: boolean
}

const all: Disturbance[] = ['rotateKey', 'replaceNameKey', 'split', 'lock', 'eraseSubject']
const scenarios: Scenario[] = [
  { title: 'all writes, in one log', disturbances: [], nameCount: 4, isTotal: true },
  { title: 'all writes, across new keys', disturbances: ['rotateKey', 'replaceNameKey'], nameCount: 4, isTotal: true },
  { title: 'each name, across failed envelopes', disturbances: ['eraseSubject'], nameCount: 2, hasAborts: true },
  { title: 'each name, across splits and locks', disturbances: ['split', 'lock'], nameCount: 4 },
  { title: 'one name, across everything', disturbances: all, nameCount: 1, hasAborts: true },
  { title: 'each name, across everything', disturbances: all, nameCount: 4, hasAborts: true },
]

interface Name {
  readonly kv: Kv<number>
  readonly name: string
}

/** A call of the handle, and its result. */
interface Call {
  readonly description: string
  readonly names: readonly Name[]
  /** Undefined for a deletion. */
  readonly value: number | undefined
  readonly ifAbsent: boolean
  readonly isAborted: boolean
  readonly result: Promise<{ readonly done?: Done; readonly error?: unknown }>
}

async function start(random: Prng, { disturbances, nameCount }: Scenario) {
  const { testLog, operator, keyset, keyring, connect } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  await operator.createNamespace({ name: 'savings', machine: 'kv', suite: suites.hpkeXwing, keyset })
  const liveGroups = () => testLog.groups.filter(({ ledger }) => !ledger.hasEnded)
  const groupAt = (key: Uint8Array) => liveGroups().find(({ ledger }) => rangeContains(ledger.range!, key))!
  // The test log takes one entry at a time.
  const entries = new Semaphore(1)
  const splitAt = (key: Uint8Array) =>
    entries.take(async () => {
      const group = groupAt(key)
      if (Buffer.compare(group.ledger.range!.from, key) === 0) return
      await group.split(key)
      await group.record()
    })
  if (disturbances.includes('split')) {
    await operator.enableGroups()
    await splitAt(routingKeyOf('savings'))
  }
  const pause = async (turnsMax: number): Promise<void> => {
    for (let turns = random.between(0, turnsMax); turns > 0; turns--) await setImmediate()
  }

  /** Numbers the bundles of all logs in the order in which they were applied. */
  const bundles = new Map<string, number>()
  const endLocks = endLocksBeforeReads(testLog)
  const endingLocks = testLog.intercept
  testLog.intercept = async (call, next) => {
    const propose = async (): Promise<ProposalAnswer> => {
      const answer = (await next()) as ProposalAnswer
      const { origin, leaf } = decode(applied, decode(signedApplied, answer.applied)[0])
      if (!bundles.has(`${origin}#${leaf}`)) bundles.set(`${origin}#${leaf}`, bundles.size)
      if ((call.args[0] as Proposal).kind === entryKinds.keyEvent)
        for (const group of liveGroups()) await group.follow()
      return answer
    }
    await pause(2)
    const answer = await (call.method === 'propose' ? entries.take(propose) : endingLocks(call, next))
    await pause(2)
    return answer
  }

  const patient = { readMsMax: 20_000, proposeMsMax: 20_000 }
  const [log, other] = [await connect(patient), await connect(patient)]
  onTestFinished(async () => void (await Promise.all([log.close(), other.close()])))
  const [inPartition, outside] = [log.kv<number>('orders', { partition: 'p' }), log.kv<number>('orders')]
  const names = ['a', 'b', 'c', 'd'].slice(0, nameCount).map((name, i) => ({ kv: i < 2 ? inPartition : outside, name }))
  const ofOther = ({ kv }: Name) => other.kv<number>('orders', { partition: kv.partition })

  const disturb: Record<Disturbance, () => Promise<unknown>> = {
    rotateKey: () => operator.rotateKey({ keyset, readers: [keyring], graceMs: 0 }),
    replaceNameKey: () => operator.replaceNameKey(),
    eraseSubject: () => other.eraseSubject(random.pick(subjects)),
    split() {
      const { kv, name } = random.pick(names)
      return splitAt(routingKeyOf('orders', kv.toPut(name, 0).place.key!.subarray(0, 3)))
    },
    async lock() {
      const locked = random.pick(names)
      const transaction = other.transaction(async (tx) => {
        await tx.get(ofOther(locked), locked.name)
        tx.put(other.kv('savings'), 'eur', 1)
      })
      await transaction
      await pause(20)
      await endLocks()
    },
  }
  const rankOf = ({ position, command }: Done) => 256 * bundles.get(position.replace(/\.\d+$/, ''))! + command
  return { log, names, ofOther, disturb, pause, rankOf }
}

type World = Awaited<ReturnType<typeof start>>

function write(random: Prng, { log, names }: World, number: number, hasAborts: boolean): Call {
  const first = random.pick(names)
  const isAtomic = first.kv.partition !== undefined && random.chance(0.2)
  const written = isAtomic ? names.filter(({ kv }) => kv === first.kv) : [first]
  const value = random.chance(0.2) ? undefined : number
  const ifAbsent = value !== undefined && random.chance(0.15)
  const subject = random.chance(0.3) ? random.pick(subjects) : undefined
  const idempotencyKey = random.chance(0.3) ? `call ${number}` : undefined
  const aborted = hasAborts && random.chance(0.1) ? new AbortController() : undefined
  const [ofValue, ofCall] = [
    { subject, ifAbsent },
    { idempotencyKey, signal: aborted?.signal },
  ]
  const toWrite = ({ kv, name }: Name, i: number) =>
    value === undefined ? kv.toDelete(name) : kv.toPut(name, value, i === 0 ? ofValue : {})
  const done = isAtomic
    ? log.atomic(written.map(toWrite), ofCall).then(([each]) => each!)
    : value === undefined
      ? first.kv.delete(first.name, { ...ofValue, ...ofCall })
      : first.kv.put(first.name, value, { ...ofValue, ...ofCall })
  aborted?.abort()
  const op = `${isAtomic ? 'atomic ' : ''}${value === undefined ? 'delete' : 'put'}`
  return {
    description: `${number}: ${op} ${written.map(({ name }) => name).join()} ${JSON.stringify({ ...ofValue, idempotencyKey })}`,
    names: written,
    value,
    ifAbsent,
    isAborted: aborted !== undefined,
    result: done.then(
      (each) => ({ done: each }),
      (error: unknown) => ({ error }),
    ),
  }
}

async function run(seed: number, scenario: Scenario): Promise<void> {
  const random = new Prng(seed)
  const world = await start(new Prng(random.uint32()), scenario)
  const { disturbances, hasAborts = false, isTotal = false } = scenario
  const calls: Call[] = []
  const burst = async (): Promise<void> => {
    for (let count = random.between(6, 14); count > 0; count--) {
      calls.push(write(random, world, calls.length, hasAborts))
      if (random.chance(0.4)) await world.pause(6)
    }
  }
  await burst()
  for (const disturbance of random.shuffle([...disturbances, ...disturbances])) {
    // The handle learns of the disturbance from a rejection, or from a refresh while its writes are in flight.
    await Promise.all([burst(), world.disturb[disturbance]()])
    await Promise.all([burst(), random.chance(0.5) && world.log.view.refresh()])
    // A write is sealed again only once for a new key version, so it must not meet two.
    await Promise.all(calls.map(({ result }) => result))
  }
  await burst()

  const mayBeErased = disturbances.includes('eraseSubject')
  const newest = new Map<Name | 'any', { readonly call: Call; readonly rank: number }>()
  for (const call of calls) {
    const { done, error } = await call.result
    const isAbsent = newest.get(call.names[0]!)?.call.value === undefined
    if (done === undefined) {
      // Under a new name key, a condition is checked against a read that may not show the writes in flight.
      const mayFail = call.ifAbsent && (!isAbsent || disturbances.includes('replaceNameKey'))
      const expected = call.isAborted ? 'ERR_ABORTED' : mayFail ? 'ERR_REJECTED_CHANGED' : 'no error'
      expect(errorCode(error) ?? error, call.description).toBe(expected)
      continue
    }
    if (call.ifAbsent && !mayBeErased) expect(isAbsent, call.description).toBe(true)
    const rank = world.rankOf(done)
    for (const name of isTotal ? [...call.names, 'any' as const] : call.names) {
      const before = newest.get(name)
      expect(rank, `${call.description} overtook ${before?.call.description}`).toBeGreaterThan(before?.rank ?? -1)
      newest.set(name, { call, rank })
    }
  }
  for (const name of world.names) {
    const read = await world.ofOther(name).get(name.name)
    if (read !== undefined || !mayBeErased) expect(read?.value, name.name).toBe(newest.get(name)?.call.value)
  }
}

describe.each(seeds)('unawaited writes keep the order of their calls (CIPHERLOG_SEED=%i)', (seed) => {
  for (const scenario of scenarios) test(scenario.title, () => run(seed, scenario))
})
