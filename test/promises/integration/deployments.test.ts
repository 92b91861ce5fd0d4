/** Promise to those who deploy: a start is cheap, a standby takes over, and instances of the newest release run beside new ones. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cipherlog, CommandFacts, ConsumeOptions } from '@cipherlog/client'
import { systemClock, timed } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, describe, test } from 'vitest'
import { defineSchema, open } from '../../../packages/app/src/index.ts'
import { newestRelease } from '../../released/releases.ts'
import { unpackSoftware, type ReleasedSoftware } from '../../released/software.ts'
import { interceptedDial } from '../../support/intercept.ts'
import { createWorld, type World } from '../../support/world.ts'

let world: World
let folder: string
let released: ReleasedSoftware
const releasedLogs: Cipherlog[] = []

beforeAll(async () => {
  world = await createWorld({ nodes: 1, rulesVersion: 5 })
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-deployments-'))
  released = await unpackSoftware(newestRelease, folder)
})
afterAll(async () => {
  await Promise.all(releasedLogs.map((each) => each.close()))
  await world?.close()
  await rm(folder, { recursive: true })
})

async function connectReleased(): Promise<Cipherlog> {
  const { Cipherlog, Keyring } = released.client
  const { endpoints, trustPolicy } = world.cluster
  const keyring = new Keyring(world.keyring.entries)
  releasedLogs.push(await Cipherlog.connect({ endpoints, trustPolicy, keyring }))
  return releasedLogs.at(-1)!
}

const createLog = (name: string) =>
  world.operator.createNamespace({ name, machine: 'log', suite: suites.hpkeXwing, keyset: world.keysets.values })

const options = { snapshots: 'orders' }
const counter = { version: 1, initial: () => ({ count: 0 }), apply: (state: { count: number }) => ++state.count }
const wait = { timeout: 60_000 }

describe('the cost of a start', () => {
  async function writeOthers(leaves: number): Promise<void> {
    for (let i = 0; i < leaves; i++) await world.log.kv('orders').put('busy', i)
    await (await world.log.kv('orders').put('busy', 0)).receipt({ published: true })
  }

  /** Starts an instance and kills it. @returns its count, and the leaves that its stream has read. */
  async function startOnce(namespace: string): Promise<{ count: number; leaves: number }> {
    let leaves = 0
    const dial = interceptedDial(({ method, args }, send) => {
      if (!['watch', 'readLeaves'].includes(method) || (args[0] as { namespace?: string }).namespace) return send()
      return (async function* () {
        for await (const leaf of send() as AsyncIterable<unknown>) yield (leaves++, leaf)
      })()
    })
    await using log = await world.connect({ dial })
    const machine = await log.log(namespace).replicate(counter, options)
    return { count: await machine.read(({ count }) => count), leaves }
  }

  test('leaves out the history before the namespace, and what a closed instance has passed', async ({ expect }) => {
    await writeOthers(400)
    await createLog('quiet')
    expect((await startOnce('quiet')).leaves).toBeLessThan(300)
    const first = await world.log.log('quiet').replicate(counter, options)
    await first.propose('count')
    await first.close()
    const idle = await world.log.log('quiet').replicate(counter, options)
    await writeOthers(200)
    await idle.close()
    const { count, leaves } = await startOnce('quiet')
    expect([count, leaves > 0 && leaves < 50]).toEqual([1, true])
    const other = world.log.log('quiet').replicate({ ...counter, hashVersion: 2 }, options)
    await expect(other).rejects.toMatchObject({ code: 'ERR_DIVERGED' })
  })

  test('leaves out what a killed instance had passed, with or without a new command', async ({ expect }) => {
    const [real, minutes] = [timed(systemClock), new Set<() => void>()]
    const after = (ms: number, run: () => void) =>
      ms === 60_000 ? (minutes.add(run), () => void minutes.delete(run)) : real.after(ms, run)
    const log = await world.connect({ clock: { ...real, after } as typeof real, proposeMsMax: 50_000 })
    for (const name of ['idle', 'used']) await createLog(name)
    const pair = await Promise.all(['idle', 'used'].map((name) => log.log(name).replicate(counter, options)))
    await pair[1]!.propose('count')
    await writeOthers(1300)
    for (const each of pair) await each.read(() => 0)
    const due = [...minutes]
    minutes.clear()
    for (const run of due) run()
    // Each instance sets its next timer when its work is done.
    await expect.poll(() => minutes.size, wait).toBe(2)
    await log.close()
    const starts = [await startOnce('idle'), await startOnce('used')]
    expect(starts.map(({ count, leaves }) => [count, leaves < 700])).toEqual([
      [0, true],
      [1, true],
    ])
  })

  test('a large state is stored again only after commands that outweigh it', async ({ expect }) => {
    await createLog('large')
    const large = { ...counter, initial: () => ({ count: 0, text: 'x'.repeat(5_000_000) }) }
    const records = world.log.log('large', { partition: 'one' })
    const machine = await records.replicate(large, options)
    const files = world.log.files('orders', { partition: `replicate/large/${await records.partitionId()}` })
    const reports = async () => (await records.read({ tags: { replicate: 'report' } })).entries.length
    for (const expected of [2, 3]) {
      await Promise.all(Array.from({ length: 10_000 }, () => machine.propose(0)))
      await expect.poll(reports, wait).toBe(expected)
    }
    await expect.poll(() => files.get('1-20000'), wait).toBeDefined()
    const { entries } = await world.log.read({ namespace: 'orders', backwards: true, limit: 300 })
    expect(entries.filter(({ name }) => /^1-1\d{4}$/.test(name!))).toEqual([])
    await machine.close()
  })
})

test('instances of the newest release and new ones share a machine, its snapshots and its versions', async ({
  expect,
}) => {
  const [old, present] = [await connectReleased(), await world.connect()]
  const shared = { tags: new Set(['a']) }
  const diary = {
    version: 1,
    initial: () => new Array<object>(),
    load: (data: unknown) => data as object[],
    apply: (state: object[], text: string, facts: CommandFacts) =>
      state.push({ ...facts, text, shared, byDate: new Map([[new Date(facts.time), [1n, -0, shared]]]) }),
  }
  const start = (log: Cipherlog, changes: object = {}) =>
    log.log<string>('audit', { partition: 'mixed' }).replicate({ ...diary, ...changes }, { ...options, every: 2 })
  const pair = [await start(old), await start(present)]
  for (let i = 0; i < 6; i++) {
    for (const each of [pair[i % 2]!, pair[1 - (i % 2)]!])
      expect(await each.propose(`${i}`, { idempotencyKey: `${i}` })).toBe(i + 1)
  }
  await pair[1]!.propose('last')
  for (let i = 0; i < 50; i++) await (await present.kv('orders').put('busy', i)).receipt({ published: i === 49 })
  await pair[1]!.close()
  const apply = () => expect.unreachable('the snapshot has every command')
  for (const log of [old, present]) expect(await (await start(log, { apply })).read(({ length }) => length)).toBe(7)

  const second = await start(present, { version: 2, hashVersion: 2, keyLifeMs: 3_600_000 })
  expect(await pair[0]!.stopped).toMatchObject({ code: 'ERR_MACHINE_STOPPED', details: { version: 2 } })
  expect(await second.propose('new', { idempotencyKey: 'new' })).toBe(8)
  const rollback = await start(old, { version: 3 })
  expect(await rollback.propose('new', { idempotencyKey: 'new' })).toBe(8)
  expect(await (await start(present, { version: 3 })).propose('back')).toBe(9)
})

describe.concurrent('a standby', () => {
  const append = (namespace: string, value: number) => world.log.log(namespace).append(value)

  /** Runs a consumer until its log is closed. */
  function consume(log: Cipherlog, namespace: string, more: Partial<ConsumeOptions> = {}) {
    const seen: unknown[] = []
    const ended = (async () => {
      for await (const { value } of log.consume(namespace, { namespace, offsets: 'orders', ...more })) seen.push(value)
    })().catch((error: unknown) => error)
    return { log, seen, ended }
  }

  async function begin(namespace: string, log: Cipherlog, more?: Partial<ConsumeOptions>) {
    await createLog(namespace)
    await append(namespace, 1)
    const active = consume(log, namespace, more)
    while (active.seen.length === 0) await Promise.race([sleep(20), active.ended])
    return active
  }

  const standBy = async (namespace: string) => consume(await world.connect(), namespace, { standby: true })

  test.for(['closes', 'dies'])(
    'waits beside an idle consumer, and one of two continues when it %s',
    async (ends, { expect }) => {
      const active = await begin(ends, await world.connect())
      const standbys = [await standBy(ends), await standBy(ends)]
      await sleep(12_000)
      await append(ends, 2)
      await expect.poll(() => active.seen, wait).toEqual([1, 2])
      await sleep(1500)
      if (ends === 'dies') active.log.replicas.close()
      await active.log.close()
      let isMarked = false
      for await (const { value } of world.log.kv<{ ended?: true }>('orders').history(ends)) isMarked ||= !!value?.ended
      expect(isMarked).toBe(ends === 'closes')
      for (const value of [3, 4]) await append(ends, value)
      await expect.poll(() => standbys.map(({ seen }) => seen.join()).sort(), wait).toEqual(['', '3,4'])
      for (const { log, ended } of standbys) expect(await log.close().then(() => ended)).toBeUndefined()
    },
  )

  test('waits again when another start has taken its name', async ({ expect }) => {
    const standby = await begin('again', await world.connect(), { standby: true })
    await sleep(1500)
    const other = consume(await world.connect(), 'again')
    await sleep(1500)
    await append('again', 2)
    await expect.poll(() => other.seen, wait).toEqual([2])
    await sleep(1500)
    await other.log.close()
    await append('again', 3)
    await expect.poll(() => standby.seen, wait).toEqual([1, 3])
  })

  test('of the newest release waits beside a new consumer, and each takes over from the other', async ({ expect }) => {
    const first = await begin('both', await world.connect(), { standby: true })
    const old = consume(await connectReleased(), 'both', { standby: true })
    await sleep(12_000)
    await append('both', 2)
    await expect.poll(() => first.seen, wait).toEqual([1, 2])
    await first.log.close()
    await append('both', 3)
    await expect.poll(() => old.seen, wait).toEqual([3])
    const last = await standBy('both')
    await old.log.close()
    await append('both', 4)
    await expect.poll(() => last.seen, wait).toEqual([4])
  })

  test('fails at once for a namespace that does not exist', async ({ expect }) => {
    const { log } = await begin('typo', await world.connect())
    const standby = log.consume('typo', { namespace: 'tpyo', offsets: 'orders', standby: true })
    await expect(standby.next()).rejects.toMatchObject({ code: 'ERR_POLICY_NAMESPACE' })
  })
})

test('a service rolls forward and back without a changed answer or a lost mail', async ({ expect }) => {
  const schema = defineSchema({
    namespaces: {
      calendar: { machine: 'log' },
      confirmed: { machine: 'log' },
      snapshots: { machine: 'files', keep: 'newest' },
      offsets: { machine: 'kv', keep: 'newest' },
      mails: { machine: 'kv' },
    },
  })
  await using app = await open(schema, { temporary: true })
  const log: Cipherlog = app

  async function startInstance(version: number, hasLimit: (governing: number) => boolean) {
    const db = await log.sql(['mails'])
    const calendar = await log.log<{ slot: string; patient: string }>('calendar').replicate(
      {
        version,
        hashVersion: 2,
        keyLifeMs: 3_600_000,
        initial: () => new Map<string, string>(),
        load: (data) => data as Map<string, string>,
        apply(slots, { slot, patient }, facts) {
          if (slots.has(slot)) return 'taken'
          if (hasLimit(facts.version) && [...slots.values()].includes(patient)) return 'one each'
          slots.set(slot, patient)
          return 'booked'
        },
      },
      { snapshots: 'snapshots' },
    )
    const stop = new AbortController()
    const consumer = { consumer: 'mailer', offsets: 'offsets', standby: true, signal: stop.signal, finishOnAbort: true }
    const mailing = (async () => {
      for await (const { value } of log.log<string>('confirmed').changes(consumer))
        await log.kv('mails').put(value, 'sent')
    })()
    return {
      async book(slot: string, patient: string) {
        const idempotencyKey = `${slot} ${patient}`
        const result = await calendar.propose({ slot, patient }, { idempotencyKey })
        if (result === 'booked') await log.log('confirmed').append(slot, { idempotencyKey })
        return result
      },
      mails: () => db.query('select name from mails order by name'),
      async close() {
        stop.abort()
        await Promise.all([mailing, calendar.close(), db.close()])
      },
    }
  }

  const first = await startInstance(1, () => false)
  await first.book('09:00', 'ada')
  expect(await first.book('10:00', 'ada')).toBe('booked')

  const second = await startInstance(2, (governing) => governing >= 2)
  await first.close()
  expect(await second.book('10:00', 'ada')).toBe('booked')
  expect(await second.book('11:00', 'ada')).toBe('one each')

  // A rollback is a further version, which keeps the limit for the commands of version 2.
  const third = await startInstance(3, (governing) => governing === 2)
  await second.close()
  expect(await third.book('11:00', 'ada')).toBe('one each')
  expect(await third.book('12:00', 'ada')).toBe('booked')
  await expect.poll(third.mails, wait).toEqual([{ name: '09:00' }, { name: '10:00' }, { name: '12:00' }])
  await third.close()
})
