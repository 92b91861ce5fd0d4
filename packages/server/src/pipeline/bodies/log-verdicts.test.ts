/** Compares the verdicts of a real ledger and trail with a twin that knows only what the test has written, and when. */
import { encode } from '@cipherlog/core'
import { commandArguments, verdicts, type BodyVerdict, type CommandArguments } from '@cipherlog/format'
import { createMemoryState, Ledger, type Leaf, type Proposal } from '@cipherlog/machine'
import { bundlePath, tileWidthMax } from '@cipherlog/merkle/verify'
import { retentionFromEndSince } from '@cipherlog/registry'
import { createMemoryDisk, openMemoryTrail, type TrailReader } from '@cipherlog/storage'
import { Prng } from '@cipherlog/testkit'
import type { Command } from '@cipherlog/testkit/paper-cluster'
import { seed } from '@cipherlog/testkit/seed'
import { describe, expect, test } from 'vitest'
import { createdAt, ledgerOptions, TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import { readLeaf } from '../trail-leaves.ts'
import { MemoryRecords } from '../trail-index/trail.fixture.ts'
import { askedBodiesOf, judgeInLog } from './log-verdicts.ts'
import { ValueEnds } from './value-ends.ts'

const minuteMs = 60_000

/** All times of the test are minutes since genesis. */
interface Step {
  readonly kind: 'put' | 'delete' | 'rejected' | 'append'
  readonly name: string
  readonly expiresAfter?: number
}

interface Written extends Step {
  readonly leaf: number
  readonly command: number
  readonly at: number
}

const put = (name: string, expiresAfter?: number): Step => ({ kind: 'put', name, expiresAfter })

/** Drops each body at the first moment that allows it, by looking at all of them whenever something has happened. */
class Twin {
  readonly written: Written[] = []
  readonly keeps = { orders: Infinity, events: Infinity }
  readonly #dropped = new Set<Written>()
  now = 0

  sweep(): void {
    for (const [number, body] of this.written.entries()) {
      const next = this.written
        .slice(number + 1)
        .find(({ kind, name }) => name === body.name && (kind === 'put' || kind === 'delete'))
      const end =
        body.kind === 'put' ? Math.min(next?.at ?? Infinity, body.at + (body.expiresAfter ?? Infinity)) : body.at
      if (this.now - end >= this.keeps[body.kind === 'append' ? 'events' : 'orders']) this.#dropped.add(body)
    }
  }

  verdicts(bodies: readonly Written[]): BodyVerdict[] {
    return bodies.map((body) => (this.#dropped.has(body) ? 'expired' : 'required'))
  }
}

function commandOf(writer: Writer, { kind, name, expiresAfter }: Step): Command {
  if (kind === 'append') return writer.append()
  const { head, bodies } = writer.put(name)
  const withArgs = (args: CommandArguments) => ({ head: { ...head, args: encode(commandArguments, args) }, bodies })
  if (kind === 'rejected') return withArgs({ condition: { position: { generation: 0, leaf: 0, command: 0 } } })
  if (expiresAfter !== undefined) return withArgs({ expiry: { type: 'after', ms: expiresAfter * minuteMs } })
  return { head: { ...head, op: kind }, bodies }
}

async function started() {
  const cluster = await TestCluster.build(['r1'], 'all', retentionFromEndSince)
  const [twin, alice, disk] = [new Twin(), new Writer(cluster), createMemoryDisk()]
  const { ledger, ...first } = await Ledger.create(createMemoryState(), cluster.signedGenesis, ledgerOptions)
  const trail = await openMemoryTrail(0, disk)
  const store = ({ leafIndex, record, signed, trailBody, tiles }: Leaf) =>
    trail.append({ index: leafIndex, entry: record, signed, body: trailBody, tiles })
  const nextStamp = () => ({ logIndex: ledger.appliedIndex + 1, logTime: createdAt + twin.now * minuteMs })
  const apply = async (proposal: Proposal): Promise<Leaf> => {
    const stamp = nextStamp()
    const plan = ledger.plan(proposal, stamp)
    if (plan.outcome !== 'accepted') throw new Error('The ledger has not accepted a proposal.', { cause: plan })
    const leaf = ledger.apply(proposal.kind, plan, [], stamp)
    store(leaf)
    store((await ledger.close(stamp))!.leaf)
    return leaf
  }
  const write = async (...steps: Step[]): Promise<Written[]> => {
    const leaf = await apply(alice.bundle(...steps.map((step) => commandOf(alice, step))))
    expect(leaf.verdicts).toEqual(steps.map(({ kind }) => (kind === 'rejected' ? verdicts.changed : verdicts.applied)))
    const written = steps.map((step, command) => ({ ...step, leaf: leaf.leafIndex, command, at: twin.now }))
    twin.written.push(...written)
    twin.sweep()
    return written
  }
  const keep = async (minutes: number, namespace: keyof Twin['keeps'] = 'orders'): Promise<void> => {
    const retention = minutes === Infinity ? {} : { keepMs: minutes * minuteMs }
    await apply(cluster.event({ type: 'setRetention', namespace, retention }))
    twin.keeps[namespace] = minutes
    twin.sweep()
  }
  const pass = async (minutes: number): Promise<void> => {
    twin.now += minutes
    await write(put('clock'))
  }
  const index = new MemoryRecords().openIndex()
  /** @param readable - the trail in which the judge searches. */
  const judge = async (bodies: readonly Written[], ends = new ValueEnds(index), readable: TrailReader = trail) => {
    await trail.flush({ sync: true })
    const asked = []
    for (const { leaf, command } of bodies) {
      const { record: entry, bundle } = await readLeaf(trail, leaf)
      asked.push(...askedBodiesOf({ leaf, entry, bundle: bundle!, commands: [command] }, ledger))
    }
    const log = { ledger, caughtUp: () => Promise.resolve(), trails: () => new Map([[0, readable]]) }
    return (await judgeInLog(log, 0, asked, ends)).map(({ verdict }) => verdict)
  }
  for (const leaf of [first.leaf, first.closed.leaf]) store(leaf)
  for (const proposal of [...cluster.setup, alice.open(), alice.bundle(alice.envelope())]) await apply(proposal)
  return { ledger, alice, twin, trail, disk, index, write, keep, pass, judge }
}

describe('the verdicts of a log on missing bodies', () => {
  test('count from the end of a value, and from the write of any other body', async () => {
    const { write, keep, pass, judge } = await started()
    await keep(10)
    await keep(10, 'events')
    const live = await write(put('live'))
    const ending = await write(put('replaced'), put('deleted'), put('expiring', 20))
    const others = await write({ kind: 'append', name: '' }, { kind: 'rejected', name: 'replaced' })
    await pass(9)
    expect(await judge(others)).toEqual(['required', 'required'])
    await pass(1)
    expect(await judge(others)).toEqual(['expired', 'expired'])
    await pass(10)
    await write(put('replaced'), { kind: 'delete', name: 'deleted' })
    await pass(9)
    expect(await judge(ending)).toEqual(['required', 'required', 'required'])
    await pass(1)
    expect(await judge([...ending, ...live])).toEqual(['expired', 'expired', 'expired', 'required'])
  })

  test('include a value without a key, which only a faulty peer asks about', async () => {
    const { ledger, alice, trail, index, keep, pass } = await started()
    await pass(1)
    await keep(10)
    const log = { ledger, caughtUp: () => Promise.resolve(), trails: () => new Map([[0, trail]]) }
    const body = { leaf: 1, command: 0, head: { ...alice.put('a').head, key: undefined }, writtenAt: 0 }
    expect(await judgeInLog(log, 0, [body], new ValueEnds(index))).toMatchObject([{ verdict: 'required' }])
  })

  test('follow a shorter retention at once, and stay expired under a longer one', async () => {
    const { write, keep, pass, judge } = await started()
    await keep(100)
    const values = await write(put('early'), put('late'))
    await write(put('early'))
    await pass(5)
    await write(put('late'))
    await pass(5)
    expect(await judge(values)).toEqual(['required', 'required'])
    await keep(10)
    expect(await judge(values)).toEqual(['expired', 'required'])
    await keep(Infinity)
    await pass(200)
    expect(await judge(values)).toEqual(['expired', 'required'])
  })

  test.each([seed, seed + 1, seed + 2])('equal those of the twin in a random log (seed %i)', async (each) => {
    const { twin, index, write, keep, pass, judge } = await started()
    const [random, remembering] = [new Prng(each), new ValueEnds(index)]
    const step = (): Step => {
      const name = `name ${random.between(0, random.pick([2, 30]))}`
      if (random.chance(0.4)) return { kind: random.pick(['delete', 'rejected', 'append'] as const), name }
      return put(name, random.chance(0.3) ? random.between(1, 20) : undefined)
    }
    for (let round = 1; round <= 70; round++) {
      // The judge compares times, so a write at the very time of a change would still count under the former retention.
      await pass(random.between(1, 3))
      await write(...Array.from({ length: random.between(1, 4) }, step))
      if (random.chance(0.15)) await keep(random.pick([0, 3, 10, 30, Infinity]))
      if (random.chance(0.1)) await keep(random.pick([3, 30, Infinity]), 'events')
      if (round % 7 !== 0) continue
      const some = random.shuffle(twin.written).slice(0, 20)
      expect(await judge(some, remembering)).toEqual(twin.verdicts(some))
      expect(await judge(twin.written)).toEqual(twin.verdicts(twin.written))
    }
  })

  test('are unknown only where leaves that cannot be read could decide', async () => {
    const { trail, disk, write, keep, pass, judge } = await started()
    const fillTiles = async (tiles: number): Promise<void> => {
      while (trail.size < tiles * tileWidthMax) await pass(0)
    }
    await keep(10)
    const values = await write(put('live'), put('before'), put('within'), put('behind'), put('recently'))
    await write({ kind: 'delete', name: 'before' })
    await fillTiles(1)
    await write({ kind: 'delete', name: 'within' })
    await fillTiles(2)
    await write({ kind: 'delete', name: 'behind' })
    await pass(10)
    await write(put('recently'))
    expect(await judge(values)).toEqual(['required', 'expired', 'expired', 'expired', 'required'])

    await disk.remove(bundlePath(1))
    const [ends, damaged] = [new ValueEnds(new MemoryRecords().openIndex()), await openMemoryTrail(trail.size, disk)]
    expect(await judge(values, ends, damaged)).toEqual(['required', 'expired', 'unknown', 'expired', 'unknown'])
  })
})
