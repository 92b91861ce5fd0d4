/**
 * Fetches missing parts of trails: the gap before the snapshot that the current trail began with, and the trails of generations
 * before a restore. Files on this disk are tried first, so it also works without a peer.
 */
import { doubledPause, errorCode, type CipherlogError, type Logger } from '@cipherlog/core'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import type { BodyJudge, TrailStore } from '@cipherlog/storage'
import type { OlderTrails, OlderTree } from './older-trails.ts'
import { copiesOf, olderHolders, type TrailHolders } from './trail-holders.ts'
import { unavailable } from '../unavailable.ts'
import { readLeaf } from '../trail-leaves.ts'

/** Ticks until the next attempt, after nobody had the next leaves. The pause doubles while the peers stay the same. */
const [retryTicksMin, retryTicksMax] = [10, 160]
/** A backfill of the oldest leaves fetches the newest once in this many ticks. */
const newestTicks = 100
/** Ticks before all peers are asked again for an older trail that none of them had. */
const olderRetryTicks = 600
/** A backfill waits this often for verdicts. */
const waitsMax = 3

export interface BackfillOptions extends TrailHolders {
  /** The current trail. It changes when a snapshot is installed. */
  readonly trail: () => TrailStore
  readonly olderTrails: OlderTrails | undefined
  /** Generations before the current one. */
  readonly olderTrees: () => readonly OlderTree[]
  /** Fetches the oldest leaves first, which an archive then takes off the disk. Default: the newest, which are read most. */
  readonly oldestFirst?: boolean | undefined
  /** Called when the gap has become smaller. */
  readonly onFilled: (trailFrom: number) => void
  /** Called with the leaves that came from a peer. `to` is exclusive. Default generation: that of the current trail. */
  readonly onFetched: (from: number, to: number, generation?: number) => void
  readonly onFatal: (error: unknown) => void
  readonly logger: Logger
}

export class Backfill {
  readonly #options: BackfillOptions
  #working: Promise<void> | undefined
  #pause = 0
  /** The attempts that have failed in a row, the peers of the last one, and the file that nobody had. */
  #failed: { readonly count: number; readonly peers: string; readonly path: string | undefined } | undefined
  /** While a tile holds up the backfill: the tiles before this leaf are still to be tried, and whether the last try failed. */
  #beyond: { end: number; isPaused: boolean } | undefined
  #newestIn = 0
  #waits = 0
  #olderPause = 0
  /** The pause ends when there are other peers than these. */
  #olderAsked = ''
  /** Peers that do not have the missing older trail. */
  #without = new Set<string>()
  /** By generation: the backfills of older trails that have a gap. */
  readonly #ofOlder = new Map<number, Backfill>()
  /** With this trail, no older one was missing. A snapshot replaces it, and brings a new replica into the present generation. */
  #checked: TrailStore | undefined
  /** This trail is about to be closed, and gets no more writes. */
  #left: TrailStore | undefined
  #stopped = false

  constructor(options: BackfillOptions) {
    this.#options = options
  }

  /** The file that holds up the backfill, because nobody who was asked has it intact. */
  get lacking(): string | undefined {
    const own = this.#options.trail().trailFrom > 0 ? this.#failed?.path : undefined
    return own ?? [...this.#ofOlder.values()].find(({ lacking }) => lacking !== undefined)?.lacking
  }

  /** The generations before a restore whose trails are not here. */
  get missingTrees(): readonly OlderTree[] {
    const { olderTrails, olderTrees, trail } = this.#options
    if (olderTrails?.begin === undefined || this.#checked === trail()) return []
    return olderTrees().filter(({ generation }) => !olderTrails.has(generation))
  }

  tick(): void {
    if (this.#failed !== undefined && this.#failed.peers !== this.#options.peers().join()) this.#pause = 0
    if (this.#pause > 0) this.#pause--
    if (this.#olderPause > 0)
      this.#olderPause = this.#olderAsked === this.#options.peers().join() ? this.#olderPause - 1 : 0
    this.#newestIn--
    this.#start()
    if (!this.#stopped) this.#tickOlder()
  }

  #tickOlder(): void {
    const { olderTrails, onFetched, oldestFirst, logger, onFatal } = this.#options
    for (const generation of olderTrails?.begin === undefined ? [] : olderTrails.keys()) {
      const store = olderTrails!.storeOf!(generation)!
      if (store.trailFrom === 0) continue
      const backfill =
        this.#ofOlder.get(generation) ??
        new Backfill({
          olderTrees: () => [],
          oldestFirst,
          logger,
          onFatal,
          ...olderHolders(this.#options, generation),
          trail: () => store,
          olderTrails: undefined,
          onFilled: () => this.#onOlderFilled(),
          onFetched: (from, to) => onFetched(from, to, generation),
        })
      this.#ofOlder.set(generation, backfill)
      backfill.tick()
    }
  }

  #onOlderFilled(): void {
    this.#options.onFilled(this.#options.trail().trailFrom)
  }

  /** Starts no further fetch. */
  stop(): void {
    this.#stopped = true
    for (const backfill of this.#ofOlder.values()) backfill.stop()
  }

  /** Resolves when no write to the current trail is in progress. None follows, so the trail may be closed. */
  async idle(): Promise<void> {
    this.#left = this.#options.trail()
    await this.#working
    if (this.#stopped) for (const backfill of this.#ofOlder.values()) await backfill.idle()
  }

  #start(): void {
    if (this.#working !== undefined || this.#stopped) return
    // The end of an older trail is small, and no value from before a restore can be read without it.
    const work = this.#older() ?? this.#leaves() ?? this.#others()
    this.#working = work?.finally(() => {
      this.#working = undefined
      this.#start()
    })
  }

  /** Fetches the next leaves of the gap. Undefined: there is nothing to do now. */
  #leaves(): Promise<void> | undefined {
    const { trail: present, peers, logger, onFilled } = this.#options
    const trail = present()
    if (trail.trailFrom === 0 || this.#pause > 0 || trail === this.#left) return undefined
    const asked = peers().join()
    // Commands that wait for a backfill give up unless `trailFrom` falls, so it does from time to time.
    const oldestFirst = this.#options.oldestFirst === true && this.#newestIn > 0
    if (!oldestFirst) this.#newestIn = newestTicks
    return this.#guarded(
      async () => {
        const first = oldestFirst ? trail.held : trail.trailFrom - tileWidthMax
        const { judge, ...copies } = copiesOf(this.#options, first)
        await trail.backfill({ ...copies, judge: judge && this.#patient(judge) }, oldestFirst)
        this.#options.onFetched(first, first + tileWidthMax)
        this.#failed = this.#beyond = undefined
        onFilled(trail.trailFrom)
        if (trail.trailFrom > 0) return
        this.#waits = 0
        logger.info(
          {},
          trail.marks.openLeaves === 0 ? 'the trail is whole' : 'the trail has all leaves, but may lack bodies',
        )
      },
      (error) => {
        const count = this.#failed?.peers === asked ? this.#failed.count + 1 : 1
        // Peers that were only just connected, or are still starting, get a second chance before anybody is alarmed.
        const isLacking = count > 1 && errorCode(error) === 'ERR_TRAIL_BACKFILL'
        this.#failed = {
          count,
          peers: asked,
          path: isLacking ? String((error as CipherlogError).details['path']) : undefined,
        }
        this.#beyond = isLacking ? { end: this.#beyond?.end ?? trail.trailFrom, isPaused: false } : undefined
        if (count === 2) logger.warn({ err: error }, 'the next leaves of the trail cannot be fetched yet')
        this.#pause = doubledPause(retryTicksMin, retryTicksMax, count - 1)
      },
    )
  }

  /** Waits out an election, instead of writing open tiles that must be fetched again. A log that stays silent holds up nothing. */
  #patient(judge: BodyJudge): BodyJudge {
    return async (asked) => {
      const verdicts = await judge(asked)
      const lacksVerdict = asked.some(({ commands, present }, at) =>
        verdicts[at]!.some((verdict, number) => verdict === 'unknown' && present?.includes(commands[number]!) === true),
      )
      if (lacksVerdict && this.#waits++ < waitsMax)
        throw unavailable('No log has judged the next bodies yet; try again.')
      return verdicts
    }
  }

  /** Fetches the rest of the gap meanwhile, so that one lost leaf does not leave all older ones with a copy less. */
  #others(): Promise<void> | undefined {
    const [beyond, trail] = [this.#beyond, this.#options.trail()]
    if (beyond?.isPaused !== false || trail === this.#left) return undefined
    const leaf = Math.min(beyond.end, trail.trailFrom) - tileWidthMax
    if (leaf < trail.held) return undefined
    beyond.end = leaf
    return this.#guarded(
      () => trail.bring(leaf, copiesOf(this.#options, leaf)),
      () => (beyond.isPaused = true),
    )
  }

  /** Fetches the end of an earlier generation's trail that this disk lacks. */
  #older(): Promise<void> | undefined {
    const { olderTrails, trail, peers, source, judge, logger } = this.#options
    if (olderTrails?.begin === undefined || this.#olderPause > 0) return undefined
    const missing = this.missingTrees[0]
    if (missing === undefined) return void (this.#checked = trail())
    const { generation } = missing
    const peer = peers().find((other) => !this.#without.has(other))
    if (peer === undefined) {
      this.#olderPause = olderRetryTicks
      this.#olderAsked = peers().join()
      this.#without.clear()
      logger.warn(
        { generation },
        `the trail of generation ${generation} is missing or damaged, and no replica that can be asked has it: copy it from a backup to data/trail-${generation}`,
      )
      return undefined
    }
    return this.#guarded(
      async () => {
        await olderTrails.begin!(missing, source(peer, generation), (store) => eraseEnd(store, judge))
        this.#options.onFetched(0, Infinity, generation)
        this.#onOlderFilled()
        this.#without.clear()
        logger.info({ generation, peer }, 'the trail of an earlier generation begins here')
      },
      (error) => {
        logger.info({ err: error, generation, peer }, 'a peer could not give the trail of an earlier generation')
        this.#without.add(peer)
      },
    )
  }

  /** @param onRefused - called if the peer does not have the trail, or sent a faulty one. */
  async #guarded(work: () => Promise<void>, onRefused: (error: unknown) => void): Promise<void> {
    try {
      await work()
    } catch (error) {
      const code = errorCode(error)
      if (code === 'ERR_TRAIL_BACKFILL' || code === 'ERR_SNAPSHOT_TRAIL' || code === 'ERR_UNAVAILABLE') {
        if (!this.#stopped) onRefused(error)
      } else if (code !== 'ERR_STORAGE_CLOSED') {
        this.#options.onFatal(error)
      }
    }
  }
}

/** The peer may still have bodies that this replica has already reported as gone. */
async function eraseEnd(store: TrailStore, judge: BodyJudge | undefined): Promise<void> {
  const asked = []
  for (let leaf = store.trailFrom; leaf < store.size; leaf++) {
    const { record: entry, bundle } = await readLeaf(store, leaf)
    const commands = [...(bundle?.heads.keys() ?? [])]
    if (bundle !== undefined) asked.push({ leaf, entry, bundle, commands, present: commands })
  }
  const verdicts = await judge?.(asked)
  const bodies = asked.map(({ leaf, commands }, at) => ({
    leaf,
    commands: commands.filter((command) => verdicts?.[at]![command] === 'erased'),
  }))
  await store.erase(bodies.filter(({ commands }) => commands.length > 0))
}
