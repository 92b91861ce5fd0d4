/**
 * Drops expired bodies from the trails of ended logs where their owner runs on other nodes (docs/operating/erasure.md
 * "Set retention"). Every node has the root log, so it has values of groups that it is no member of.
 *
 * Invariant: a body is dropped only if the judge calls it expired, which takes a quorum of a group that runs elsewhere.
 */
import { errorCode } from '@cipherlog/core'
import { appendOperation, type CommandHead } from '@cipherlog/format'
import { retentionOf } from '@cipherlog/registry'
import type { AskedBodies, BodyJudge, ErasedBodies } from '@cipherlog/storage'
import type { Successor } from '../bodies/node-judge.ts'
import { packLeaves } from '../erase/erased-leaves.ts'
import type { GroupMember } from '../group-member.ts'
import { logTimeAt } from '../trail-leaves.ts'
import { transientCodes } from '../erase/earlier-logs.ts'
import type { ErasableTrail } from '../erase/erasable-trail.ts'
import { restFactor, waitMs } from './retention-sweep.ts'
import type { SweepProgress } from './sweep-progress.ts'
import { groupByLeaf, isUnreadable, SweptPack } from './swept-pack.ts'

/** The owner judges by its state, so a drop waits this long for the checkpoint that shows the reason to an audit. */
const publishTicks = 300
const lookTicks = 100
/** A round that lacked a verdict or a pack is repeated after this time. */
const retryMs = 3_600_000
/** The number of bodies that wait in memory, beyond those of one pack. */
const bodiesMax = 250_000

export interface EndedTrail {
  readonly generation: number
  readonly trail: ErasableTrail
  /** Its published leaves up to the end of its log. */
  readonly size: number
  readonly successors: readonly Successor[]
}

export interface ForeignSweepOptions {
  readonly root: () => GroupMember
  readonly endedTrails: () => readonly EndedTrail[]
  readonly judge: BodyJudge
  readonly progress: SweepProgress
  readonly now: () => number
  readonly onFatal: (error: unknown) => void
}

interface Pack {
  readonly generation: number
  readonly number: number
}

export class ForeignSweep {
  readonly #options: ForeignSweepOptions
  /** The packs that the round has yet to read. */
  #packs: Pack[] = []
  readonly #expired: (Pack & { readonly bodies: readonly ErasedBodies[] })[] = []
  #round = { at: -Infinity, hasFailed: false }
  #ticks = 0
  #nextTick = lookTicks
  #stopped = false

  constructor(options: ForeignSweepOptions) {
    this.#options = options
  }

  tick(): void {
    if (++this.#ticks < this.#nextTick) return
    const began = this.#ticks
    this.#nextTick = Infinity
    void this.#attempt(() => this.#step()).then(() => {
      const pause = this.#expired.length > 0 ? publishTicks : lookTicks
      this.#nextTick = this.#ticks + Math.max(pause, restFactor * (this.#ticks - began))
    })
  }

  async #attempt(work: () => Promise<void>): Promise<void> {
    try {
      if (!this.#stopped) await work()
    } catch (error) {
      this.#round.hasFailed = true
      const isTransient = isUnreadable(error) || [...transientCodes, 'ERR_BUSY'].includes(errorCode(error) ?? '')
      if (!isTransient && !this.#stopped) this.#options.onFatal(error)
    }
  }

  async #step(): Promise<void> {
    const { root, endedTrails, progress, now } = this.#options
    const keepMs = root().ledger.retention.keepMsMin
    const isDue =
      keepMs !== undefined && Math.abs(now() - this.#round.at) > (this.#round.hasFailed ? retryMs : waitMs(keepMs))
    if (!isDue && this.#packs.length + this.#expired.length === 0) return
    const foreign = endedTrails().filter(({ successors }) => successors.some(({ local }) => local === undefined))
    const trails = new Map(foreign.map((each) => [each.generation, each]))
    for (const { generation, number, bodies } of this.#expired.splice(0)) {
      const ended = trails.get(generation)
      // A snapshot may have replaced the trail since the verdict.
      if (ended === undefined || number * packLeaves < ended.trail.trailFrom || bodies.at(-1)!.leaf >= ended.size)
        this.#round.hasFailed = true
      else await this.#attempt(() => progress.of(root().ledger.origin).drop(generation, ended.trail, bodies, now()))
    }
    if (this.#packs.length === 0 && isDue && foreign.length > 0) {
      this.#round = { at: now(), hasFailed: false }
      this.#packs = foreign.flatMap(({ generation, size }) =>
        Array.from({ length: Math.ceil(size / packLeaves) }, (_, number) => ({ generation, number })),
      )
    }
    if (this.#packs.length === 0 || this.#stopped) return
    // This node may have missed a longer retention.
    await root().replica.caughtUp()
    for (let count = 0; count < bodiesMax && this.#packs.length > 0;) {
      const pack = this.#packs.pop()!
      const ended = trails.get(pack.generation)
      if (ended === undefined || pack.number * packLeaves < ended.trail.trailFrom) {
        this.#round.hasFailed = true
        continue
      }
      await this.#attempt(async () => {
        const bodies = await this.#findExpired(ended, pack.number)
        if (bodies.length > 0) this.#expired.push({ ...pack, bodies })
        for (const { commands } of bodies) count += commands.length
      })
    }
  }

  async #findExpired({ generation, trail, size, successors }: EndedTrail, number: number): Promise<ErasedBodies[]> {
    const [{ root, judge }, now] = [this.#options, this.#options.now()]
    if (number * packLeaves >= size) return []
    if ((await logTimeAt(trail, number * packLeaves)) + (root().ledger.retention.keepMsMin ?? Infinity) > now) return []
    const pack = new SweptPack(trail, number)
    const isSweptHere = (head: CommandHead): boolean =>
      successors.some(({ local }) => local?.ledger.retention.knows(head, generation))
    const candidates = (await pack.bundles(size)).flatMap(({ leaf, record, bundle }) =>
      bundle.heads.flatMap((head, command) =>
        this.#mayBeDue(head, record.logTime, now) && !isSweptHere(head) ? [{ leaf, command }] : [],
      ),
    )
    const asked: AskedBodies[] = []
    for (const [leaf, bodies] of Map.groupBy(await pack.present(candidates), (body) => body.leaf)) {
      const commands = bodies.map(({ command }) => command)
      asked.push({ leaf, entry: await trail.readEntry(leaf), bundle: bodies[0]!.bundle, commands })
    }
    const verdicts = await judge(asked)
    if (verdicts.flat().includes('unknown')) this.#round.hasFailed = true
    return groupByLeaf(
      asked.flatMap(({ leaf, commands }, at) =>
        commands.filter((_, each) => verdicts[at]![each] === 'expired').map((command) => ({ leaf, command })),
      ),
    )
  }

  /** The judge also excuses what a former retention or former rules allowed. Its verdict must imply the present retention. */
  #mayBeDue(head: CommandHead, writtenAt: number, now: number): boolean {
    const { registry, retention } = this.#options.root().ledger
    const keepMs = retention.wasLimited(head) ? registry.namespace(head.namespace)!.retention!.keepMs : undefined
    if (keepMs === undefined || writtenAt + keepMs > now) return false
    if (head.op === appendOperation || head.key === undefined) return true
    return !retentionOf(registry).allowsDrop(head.namespace, { writtenAt, endedAt: now - keepMs + 1 }, true, now)
  }

  stop(): void {
    this.#stopped = true
  }
}
