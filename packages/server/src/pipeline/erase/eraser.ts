/**
 * Removes erased records from the disk of a replica, in the background. Once the log has erased a record, no reader
 * gets it. Its bytes are removed in this order:
 *
 * 1. The bodies in the trail of the log, and in those of its predecessors, are overwritten. This begins once a
 *    published checkpoint covers the erasure, so that a copy of the trail shows why a body is missing.
 * 2. A snapshot is taken, and the older ones are removed, including those that were fetched only in part.
 * 3. The write-ahead log before the snapshot is removed.
 * 4. The state store rewrites the files that held wrapped keys and prepared bundles.
 * 5. Other replicas and nodes that have the predecessors do the same (earlier-logs.ts).
 *
 * A round costs a snapshot, and covers all erasures that wait at its start. The eraser then rests, so that rounds take at most
 * a fifth of the time, unless one takes minutes.
 *
 * A new log carries out the erasures of its predecessors once more, as if its first leaf were an erasure. Their
 * replicas may have ended before they were done. After a restore, the first leaf has erasures of its own.
 *
 * A node that joins a restored cluster brings the backup's trails, so each group then carries out all its erasures again.
 *
 * Each step can be repeated, and after a restart all are. The marker is written after the last one.
 */
import { equalBytes, errorCode, type Clock, type Logger } from '@cipherlog/core'
import { trailFromOf, type StoredErasure } from '@cipherlog/format'
import type { Ledger } from '@cipherlog/machine'
import {
  readTrailEdge,
  type SnapshotStore,
  type StateStore,
  type StoredSnapshot,
  type TrailStore,
} from '@cipherlog/storage'
import type { TrailsByGeneration } from '../read/ended-logs.ts'
import { transientCodes, type EarlierErasures, type ErasedPack } from './earlier-logs.ts'
import { termsErasedAtStart } from './erased-leaves.ts'
import { OverwritePass } from './overwrite-pass.ts'
import { TrailIndex } from '../trail-index/trail-index.ts'
import type { Marker } from '../marker.ts'
import type { ErasableTrail } from './erasable-trail.ts'

/** Ticks until a step that has to wait is tried again. */
const waitTicks = 10
/** A backfill that has not moved during this many tries is stalled. */
const stalledTries = 10

/** The step that an erasure waits for on this replica. */
export type ErasingStep = 'checkpoint' | 'trail' | 'snapshot' | 'log' | 'state' | 'earlier logs' | 'other nodes'

/** The progress of a log's erasures on this replica. */
export interface ErasingProgress {
  /** Leaf of the newest erasure whose records are gone from this disk; undefined: none is. */
  readonly done: number | undefined
  /** Undefined: there is nothing to do. */
  readonly step: ErasingStep | undefined
  /** During the step `trail`: the number of leaves that were searched, and the total. */
  readonly leaves: readonly [done: number, total: number]
}

/** Stores the position of the newest erasure whose records are gone from the disk. */
export type ErasureMarker = Marker<StoredErasure>

export interface EraserOptions {
  /** The current ledger and stores. They change when a snapshot is installed. */
  readonly applied: () => {
    readonly ledger: Pick<Ledger, 'erasures' | 'generation' | 'group' | 'treeSize'>
    readonly trail: ErasableTrail & Partial<Pick<TrailStore, 'held'>>
    readonly state: Pick<StateStore, 'purge' | 'iterate' | 'get'>
  }
  readonly olderTrails: () => TrailsByGeneration
  /** Default: an index without records, whose searches read every leaf. */
  readonly index?: TrailIndex | undefined
  readonly publishedSize: () => number
  readonly snapshots: Pick<SnapshotStore, 'list' | 'remove' | 'pairs'>
  /** Removes what fetches of snapshots up to an entry have left. Resolves with false if that is not possible now. */
  readonly dropFetched: (index: number) => Promise<boolean>
  /** Asks every replica to take a snapshot. */
  readonly wantSnapshot: () => Promise<unknown>
  /** Takes the duration of a round without its snapshot, and returns the time at which the next round may begin. */
  readonly restAfter: (workMs: number) => number
  /**
   * Removes the write-ahead log up to an entry. Resolves with false if that is not possible now.
   * @param index - the index of a snapshot.
   */
  readonly dropLog: (index: number) => Promise<boolean>
  readonly marker: ErasureMarker
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

export class Eraser {
  readonly #options: EraserOptions
  #working: Promise<void> | undefined
  #step: ErasingStep | undefined
  #leaves: readonly [number, number] = [0, 0]
  /** A pass that an error has interrupted is finished first, so that new erasures cannot restart it forever. */
  #pass: OverwritePass | undefined
  /** Bodies in the trails are overwritten up to this erasure. */
  #overwritten: { readonly upTo: StoredErasure; readonly earlier: EarlierErasures } | undefined
  /** While a trail has a gap: its extent, the tries that found it so, and the newest erasure that was done outside it. */
  #gap: { readonly extent: string; tries: number; doneAround?: StoredErasure } | undefined
  /** The erasure that waits for its checkpoint. Newer ones do not replace it, or a stream of them would never be done. */
  #unpublished: StoredErasure | undefined
  /** The same for the erasure that waits for its snapshot and the later steps. */
  #clearing: StoredErasure | undefined
  /** The time that the steps of this round have taken, without their waits. */
  #workMs = 0
  #restsUntil = -Infinity
  /** The newest erasure that is complete in this log's own files. */
  #cleared: StoredErasure | undefined
  /** Leaves before this one remain only in the trail ({@link Eraser.forget}). */
  #forgotten = 0
  #pause = 0
  /** At this size of the tree there was nothing to erase. Only a new leaf can change that. */
  #doneAtSize = 0
  /** The copies of earlier trails for which the marker holds. */
  #copyCount: number | undefined
  #stopped = false

  constructor(options: EraserOptions) {
    this.#options = options
  }

  get progress(): ErasingProgress {
    const { applied, marker } = this.#options
    const { generation } = applied().ledger
    const done = marker.read()
    const isOwn = done !== undefined && (done.generation ?? 0) === generation && !this.#hasNewCopy()
    return { done: isOwn ? done.leaf : undefined, step: this.#step, leaves: this.#leaves }
  }

  tick(): void {
    if (this.#pause > 0) this.#pause--
    if (this.#working !== undefined || this.#stopped || this.#pause > 0) return
    if (this.#hasNewCopy()) return this.#run(this.#beginAgain())
    const { applied, clock, marker } = this.#options
    const { ledger } = applied()
    if (ledger.treeSize === this.#doneAtSize) return
    const newest = newestFor(ledger)
    if (newest === undefined || !isBehind(newest, marker.read())) {
      this.#doneAtSize = ledger.treeSize
      return
    }
    // During the rest, the last round may still wait for other nodes.
    const upTo = clock.monotonic() < this.#restsUntil ? this.#cleared! : newest
    if (!isBehind(upTo, marker.read())) return void (this.#step = 'snapshot')
    this.#pause = waitTicks
    this.#run(this.#erase(this.#pass?.upTo ?? this.#unpublished ?? upTo))
  }

  #hasNewCopy(): boolean {
    const count = this.#options.olderTrails().copyCount?.() ?? 0
    return count > (this.#copyCount ??= count)
  }

  async #beginAgain(): Promise<void> {
    const { olderTrails, marker } = this.#options
    const count = olderTrails().copyCount?.()
    // This position comes before the first leaf of every group.
    if (marker.read() !== undefined) await marker.write({ leaf: 0, command: 0 })
    this.#copyCount = count
    this.#pass = this.#overwritten = undefined
    this.#doneAtSize = 0
  }

  #run(work: Promise<void>): void {
    this.#working = work
      .catch((error: unknown) => {
        // The trail was closed for a snapshot, or lacks a leaf that other replicas have.
        if (!this.#stopped && !transientCodes.includes(errorCode(error) ?? '')) this.#options.onFatal(error)
      })
      .finally(() => (this.#working = undefined))
  }

  stop(): void {
    this.#stopped = true
  }

  /** Resolves when no file is used any more. */
  async idle(): Promise<void> {
    await this.#working
  }

  /** Runs the steps until one has to wait. */
  async #erase(newest: StoredErasure): Promise<void> {
    const { applied, olderTrails, publishedSize, marker, clock, logger } = this.#options
    this.#step = 'checkpoint'
    this.#unpublished = publishedSize() <= newest.leaf ? newest : undefined
    if (this.#unpublished !== undefined) return
    this.#step = 'trail'
    if (applied().trail.trailFrom > 0 || olderTrails().areWhole?.() === false || olderTrails().areKnown?.() === false) {
      // Packs that are fetched again may have bodies that an interrupted pass had overwritten.
      this.#pass = undefined
      return this.#overwriteAroundGap(newest)
    }
    this.#gap = undefined
    if (this.#overwritten === undefined || isBehind(newest, this.#overwritten.upTo)) {
      const start = clock.monotonic()
      const packs = await this.#overwrite(newest)
      if (this.#stopped) return
      this.#workMs += clock.monotonic() - start
      const earlier = { by: applied().ledger.group, erasure: newest.leaf, packs }
      this.#overwritten = { upTo: newest, earlier }
    }
    if (isBehind(newest, this.#cleared) && !(await this.#clearErased(newest))) return
    const done = isBehind(newest, this.#cleared) ? this.#cleared! : newest
    this.#step = 'earlier logs'
    if ((await olderTrails().forget?.(this.#overwritten.earlier)) === false) return
    await marker.write(done)
    this.#step = undefined
    this.#pause = 0
    logger.info({ leaf: done.leaf }, 'erased records are gone from this disk')
  }

  /** Ends the round, for `newest` if the snapshot covers it. @returns false if a step has to wait. */
  async #clearErased(newest: StoredErasure): Promise<boolean> {
    const { snapshots, restAfter, clock } = this.#options
    const isCovered = (snapshots.list()[0]?.manifest.treeSize ?? 0) > newest.leaf
    const upTo = (this.#clearing = isCovered ? newest : (this.#clearing ?? newest))
    const start = clock.monotonic()
    if ((await this.#clear(({ manifest }) => manifest.treeSize > upTo.leaf)) === undefined) return false
    this.#cleared = upTo
    this.#clearing = undefined
    this.#restsUntil = restAfter(this.#workMs + clock.monotonic() - start)
    this.#workMs = 0
    return true
  }

  /**
   * Removes everything older than a snapshot from the disk, except from the trail.
   * @param lacks - whether a snapshot is free of erased records.
   * @returns the newest snapshot; undefined if a step has to wait.
   */
  async #clear(lacks: (snapshot: StoredSnapshot) => boolean): Promise<StoredSnapshot['manifest'] | undefined> {
    const { applied, publishedSize, snapshots, wantSnapshot, dropFetched, dropLog } = this.#options
    this.#step = 'snapshot'
    // The log may already begin after an older snapshot, so the replica could not start without the newest.
    const [snapshot] = snapshots.list()
    if (snapshot === undefined || !lacks(snapshot)) {
      await wantSnapshot()
      return undefined
    }
    const { manifest } = snapshot
    // A restart needs a snapshot that the state on the disk has reached. A published tree is on the disk.
    if (manifest.treeSize > publishedSize()) return undefined
    const outdated = snapshots.list().filter((each) => !lacks(each))
    // A running fetch may need the space that the other steps free, so it delays only the result.
    const areFetchedGone = await dropFetched(manifest.index)
    for (const { digest } of outdated) await snapshots.remove(digest)
    this.#step = 'log'
    if (!(await dropLog(manifest.index))) return undefined
    this.#step = 'state'
    for (const prefix of [envelopePrefix, preparedPrefix]) if (!(await applied().state.purge(prefix))) return undefined
    return areFetchedGone ? manifest : undefined
  }

  /**
   * Removes the records that a successor has erased from the files of this log, which has handed its data over and
   * keeps running. Its trail is already overwritten.
   * @param leaf - the last leaf with an erased body.
   * @returns false if a step has to wait; call it again.
   */
  async forget(leaf: number): Promise<boolean> {
    // This node and its peers all ask once a second, so the same caller could find the eraser busy every time.
    while (this.#working !== undefined) await this.#working
    return leaf < this.#forgotten || this.#runAlone(() => this.#clearHandedOver(leaf))
  }

  /** As {@link forget}, for the bodies that retention has dropped from the trail of this log. */
  forgetDropped(leaf: number): Promise<boolean> {
    return this.#runAlone(async () => (await this.#clearUpTo(leaf, { keepsEnvelopes: true })) !== undefined)
  }

  async #runAlone(clear: () => Promise<boolean>): Promise<boolean> {
    if (this.#working !== undefined || this.#stopped) return false
    const step = this.#step
    const clearing = clear().finally(() => {
      this.#working = undefined
      this.#step = step
    })
    this.#working = clearing.then(
      () => undefined,
      () => undefined,
    )
    return clearing
  }

  async #clearHandedOver(leaf: number): Promise<boolean> {
    // The data that were handed over to groups are deleted slowly.
    for await (const _ of this.#options.applied().state.iterate(envelopePrefix)) return false
    const cleared = await this.#clearUpTo(leaf, { keepsEnvelopes: false })
    if (cleared !== undefined) this.#forgotten = trailFromOf(cleared.treeSize)
    return cleared !== undefined
  }

  async #clearUpTo(
    leaf: number,
    { keepsEnvelopes }: { keepsEnvelopes: boolean },
  ): Promise<StoredSnapshot['manifest'] | undefined> {
    const { applied, snapshots } = this.#options
    const { trail } = applied()
    const lacks = async (snapshot: StoredSnapshot): Promise<boolean> =>
      (await lacksErased(snapshot, leaf, snapshots, trail)) &&
      (keepsEnvelopes || (await lacksEnvelopes(snapshot, snapshots)))
    const isClean = new Map<StoredSnapshot, boolean>()
    for (const snapshot of snapshots.list()) isClean.set(snapshot, await lacks(snapshot).catch(notIfUnreadable))
    // A snapshot that has come meanwhile may be about to be installed, and must not be removed unread.
    if (!snapshots.list().every((snapshot) => isClean.has(snapshot))) return undefined
    return this.#clear((snapshot) => isClean.get(snapshot) === true)
  }

  /**
   * A backfill may wait for a lost leaf, or for the space that this erasure would free. So a stalled one does not keep the bodies
   * in the other packs. The erasure is not done by that, and is repeated when the trails are whole.
   */
  async #overwriteAroundGap(newest: StoredErasure): Promise<void> {
    const { applied, olderTrails } = this.#options
    const trails = [applied().trail, ...[...olderTrails().keys()].map((generation) => olderTrails().get(generation))]
    const extent = [applied().trail.held, ...trails.map((trail) => trail?.trailFrom)].join()
    const gap = this.#gap?.extent === extent ? this.#gap : (this.#gap = { extent, tries: 0 })
    if (++gap.tries < stalledTries || olderTrails().areKnown?.() === false) return
    // Packs of the gap may arrive meanwhile, so the pass is repeated at growing intervals.
    if (!isBehind(newest, gap.doneAround) && !Number.isInteger(Math.log2(gap.tries))) return
    await this.#overwrite(newest, true).finally(() => (this.#pass = undefined))
    gap.doneAround = newest
  }

  /** @returns the packs of earlier logs that have erased bodies. */
  async #overwrite(upTo: StoredErasure, skipsUnreadable = false): Promise<ErasedPack[]> {
    const { applied, olderTrails, marker } = this.#options
    const { ledger, trail, state } = applied()
    const done = marker.read()
    const isFirst = done === undefined || (done.generation ?? 0) !== ledger.generation
    const older = [...olderTrails().keys()].flatMap((generation) => {
      const found = olderTrails().get(generation)
      if (found === undefined) return []
      return [{ generation, trail: found, end: found.size, erasuresFrom: isFirst ? 0 : found.size }]
    })
    const own = { generation: ledger.generation, trail, end: upTo.leaf + 1, erasuresFrom: isFirst ? 0 : done.leaf }
    const trails = [own, ...older]
    if (this.#pass?.isFor(trails) !== true) {
      const terms = isFirst ? await termsErasedAtStart(state, ledger) : []
      this.#pass = new OverwritePass(upTo, trails, terms, this.#options.index ?? new TrailIndex())
    }
    const pass = this.#pass
    const skip = (error: unknown): true => {
      if (!skipsUnreadable || !['ERR_TRAIL_NOT_HERE', 'ERR_UNAVAILABLE'].includes(errorCode(error) ?? '')) throw error
      pass.skip()
      return true
    }
    do this.#leaves = pass.leaves
    while (!this.#stopped && (await pass.step(ledger, trails).catch(skip)))
    this.#pass = undefined
    return pass.earlier
  }
}

/** The newest erasure that a log has to carry out. */
function newestFor({ erasures, generation }: Pick<Ledger, 'erasures' | 'generation'>): StoredErasure | undefined {
  const { newest } = erasures
  if (newest === undefined || (newest.generation ?? 0) === generation) return newest
  return { generation, leaf: 0, command: 0 }
}

/**
 * A snapshot contains the last leaves before it.
 * @returns whether its leaves up to `leaf` have no bytes that the trail lacks now.
 */
async function lacksErased(
  { digest, manifest }: StoredSnapshot,
  leaf: number,
  snapshots: Pick<SnapshotStore, 'pairs'>,
  trail: ErasableTrail,
): Promise<boolean> {
  if (manifest.treeSize <= leaf) return false
  if (trailFromOf(manifest.treeSize) > leaf) return true
  let [isClean, index] = [true, trailFromOf(manifest.treeSize)]
  await readTrailEdge(manifest, snapshots.pairs(digest), async ({ body }) => {
    const own = index <= leaf ? await trail.readBody(index) : body
    // A snapshot may have zeros for an expired or lost body that is still in the trail (edge-as-of.ts).
    if (!equalBytes(body, own) && body.some((byte, at) => byte !== 0 && byte !== own[at])) isClean = false
    index++
  })
  return isClean
}

/** A snapshot from before the hand-over has the envelopes, and with them the keys of subjects that were erased since. */
async function lacksEnvelopes({ digest }: StoredSnapshot, snapshots: Pick<SnapshotStore, 'pairs'>): Promise<boolean> {
  for await (const [key] of snapshots.pairs(digest)) if (key[0] === envelopePrefix[0]) return false
  return true
}

/** A snapshot may be pruned while it is read, or be damaged. */
function notIfUnreadable(error: unknown): false {
  if (['ERR_SNAPSHOT_UNKNOWN', 'ERR_SNAPSHOT_DAMAGED'].includes(errorCode(error) ?? '')) return false
  throw error
}

/** The key prefix of envelopes in the state. They contain the wrapped keys. */
const envelopePrefix = Uint8Array.of(0x65)

/** The key prefix of the bundles that transactions have prepared. They contain the bodies. */
const preparedPrefix = Uint8Array.of(0x62)

/** Whether `newest` comes after the last completed erasure. */
function isBehind(newest: StoredErasure, done: StoredErasure | undefined): boolean {
  if (done === undefined) return true
  return ((newest.generation ?? 0) - (done.generation ?? 0) || newest.leaf - done.leaf) > 0
}
