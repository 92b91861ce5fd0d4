/**
 * Overwrites the bodies of aborted prepares in the trails of a node. The leaf records name them, so this needs no ledger.
 *
 * Invariant: a body goes only after a published checkpoint covers its abort, so that a copy of the trail shows why it is missing.
 * No progress is stored: a start looks at the last leaves again, and the scrubber at all others.
 */
import { errorCode, type Clock } from '@cipherlog/core'
import { abortedIn } from '@cipherlog/format/decisions'
import { checkpointIn, tileWidthMax } from '@cipherlog/merkle/verify'
import { zeroedInLeaf, type ErasedBodies, type TrailReader } from '@cipherlog/storage'
import { transientCodes } from '../erase/earlier-logs.ts'
import type { ErasableTrail } from '../erase/erasable-trail.ts'
import { readLeaf, unlessDamaged } from '../trail-leaves.ts'

/** Each overwrite syncs a pack, so aborts are collected. Each waits a whole round, in which a reader of an older checkpoint can finish. */
const roundMs = 2000
const leavesAfterStart = 4 * tileWidthMax

interface Progress {
  /** The aborts before this leaf are done. */
  next: number
  /** The published size at the last round. */
  due: number
}

export class AbortedBodies {
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #onFatal: (error: unknown) => void
  readonly #progress = new WeakMap<ErasableTrail, Progress>()
  #roundAt = -Infinity
  #stopped = false

  constructor(clock: Pick<Clock, 'monotonic'>, onFatal: (error: unknown) => void) {
    this.#clock = clock
    this.#onFatal = onFatal
  }

  look(trails: readonly ErasableTrail[]): void {
    if (this.#clock.monotonic() < this.#roundAt) return
    this.#roundAt = Infinity
    const round = async (): Promise<void> => {
      for (const trail of trails) {
        const progress = this.#progressOf(trail)
        if (progress.next >= trail.size) continue
        await this.#continue(trail, progress.due)
        progress.due = publishedSize(trail)
      }
    }
    round()
      .catch(this.#onFatal)
      .finally(() => (this.#roundAt = this.#clock.monotonic() + roundMs))
  }

  /** Does not wait for the next round, because a backup keeps what it copies. */
  catchUp(trail: ErasableTrail): Promise<void> {
    return this.#continue(trail, publishedSize(trail))
  }

  /** Repeats the aborts of a tile, which a crash or a damaged file may have kept from being done. */
  async repeat(trail: ErasableTrail, tile: number): Promise<void> {
    const from = tile * tileWidthMax
    if (!trail.isArchived(from))
      await this.#overwrite(trail, from, Math.min(from + tileWidthMax, this.#progressOf(trail).next))
  }

  stop(): void {
    this.#stopped = true
  }

  #progressOf(trail: ErasableTrail): Progress {
    if (!this.#progress.has(trail))
      this.#progress.set(trail, { next: Math.max(trail.trailFrom, publishedSize(trail) - leavesAfterStart), due: 0 })
    return this.#progress.get(trail)!
  }

  async #continue(trail: ErasableTrail, end: number): Promise<void> {
    const progress = this.#progressOf(trail)
    while (progress.next < end && !this.#stopped) {
      const to = Math.min(end, progress.next + leavesAfterStart)
      await this.#overwrite(trail, progress.next, to)
      progress.next = Math.max(progress.next, to)
    }
  }

  /** Carries out the aborts in a range of leaves. */
  async #overwrite(trail: ErasableTrail, from: number, to: number): Promise<void> {
    const bodies: ErasedBodies[] = []
    for (let leaf = from; leaf < to && !this.#stopped; leaf++) {
      for (const prepare of (await trail.readEntry(leaf).then(abortedIn, unlessTransient)) ?? []) {
        const commands = (await presentIn(trail, prepare).catch(unlessTransient)) ?? []
        if (commands.length > 0) bodies.push({ leaf: prepare, commands })
      }
    }
    if (bodies.length > 0 && !this.#stopped) await trail.erase(bodies).catch(unlessTransient)
  }
}

function publishedSize(trail: TrailReader): number {
  const note = trail.checkpoint()
  return note === undefined ? 0 : Math.min(trail.size, checkpointIn(note).size)
}

/** The commands of a prepare whose ciphertexts are not zeros yet. */
async function presentIn(trail: TrailReader, leaf: number): Promise<number[]> {
  const bundle = (await readLeaf(trail, leaf)).bundle!
  const body = await trail.readBody(leaf)
  const zeroed = new Set(unlessDamaged(trail, leaf, () => zeroedInLeaf(bundle, body)))
  return bundle.heads.flatMap(({ ciphertext }, command) => (ciphertext && !zeroed.has(command) ? command : []))
}

/** A backfill or a repair asks the judge about a leaf that is missing or damaged here. */
function unlessTransient(error: unknown): undefined {
  if (!transientCodes.includes(errorCode(error) ?? '')) throw error
}
