/** The work on a followed folder between two rounds of copying: removing what the cluster has removed, scrubbing, and bases. */
import { errorCode } from '@cipherlog/core'
import { acceptedWarning } from '../../backup/losses/accepted-losses.ts'
import type { ClusterView } from '../cluster-view.ts'
import type { FollowedFolder } from '../followed-folder.ts'
import type { Nodes } from '../nodes.ts'
import { Pruner } from '../pruner.ts'
import { BaseKeeper } from './base-keeper.ts'
import { MissingBodies } from './missing-bodies.ts'
import { damageMessage, Scrubber } from './scrubber.ts'

/** Each kind of work continues in the next round after this time, so that it does not hold up new writes. */
const [pruneMsMax, scrubMsMax] = [2_000, 300]
/** A single run waits this many rounds for a snapshot that it has asked for. */
const baseRoundsMax = 10

export interface UpkeepOptions {
  readonly folder: FollowedFolder
  readonly nodes: Nodes
  readonly once: boolean
  readonly signal: AbortSignal
  readonly warn: (sentence: string) => void
}

export class Upkeep {
  readonly #options: UpkeepOptions
  readonly #pruner: Pruner
  readonly #scrubber: Scrubber
  readonly #missing: MissingBodies
  readonly #bases: BaseKeeper
  #baseRounds = 0
  #fault: { readonly error: unknown } | undefined

  private constructor(options: UpkeepOptions, pruner: Pruner) {
    this.#options = options
    this.#pruner = pruner
    const { folder, nodes, warn } = options
    this.#scrubber = new Scrubber({ folder, nodes, pruner, warn })
    this.#missing = new MissingBodies({ folder, nodes, pruner, warn })
    this.#bases = new BaseKeeper(options)
  }

  static async open(options: UpkeepOptions): Promise<Upkeep> {
    return new Upkeep(options, await Pruner.open(options.folder, options.warn))
  }

  /** Says what is damaged and could not be repaired. */
  get damage(): string | undefined {
    const { damagedFile } = this.#scrubber
    return this.#missing.loss ?? (damagedFile && damageMessage(damagedFile))
  }

  /** Whether no damage is known, and the log explains each body that the folder lacked when it caught up. */
  get isWhole(): boolean {
    return this.#missing.isJudged && this.damage === undefined
  }

  /** Undefined if the work has met a damaged file, which the next run repairs. */
  unlessDamaged<T>(work: Promise<T>): Promise<T | undefined> {
    return work.catch((error: unknown) => {
      if (errorCode(error) !== 'ERR_UNAVAILABLE') throw error
      this.#options.warn(`The backup waits for a repair: ${(error as Error).message}`)
      return undefined
    })
  }

  /** @param complete - the last round with whose start the folder has caught up, in this run. @returns false if work is left. */
  async run(view: ClusterView, round: number, complete: number | undefined): Promise<boolean> {
    const { folder, once, signal, warn } = this.#options
    const isComplete = complete !== undefined
    if (this.#fault !== undefined) throw this.#fault.error
    const isLast = once && isComplete
    const stopsAfter = (msMax: number) => (since: number) =>
      signal.aborted || (!isLast && performance.now() - since > msMax)
    const isPruned = await this.unlessDamaged(this.#pruner.run(view, stopsAfter(pruneMsMax)))
    if (isPruned === undefined) await this.#pruner.rewind()
    if (folder.committedOf(view.root) === undefined) return false
    const isScrubbed = await this.unlessDamaged(this.#scrubber.run(view, stopsAfter(scrubMsMax), isLast))
    if (isPruned === true && isComplete)
      await this.unlessDamaged(this.#missing.run(view, { round, complete }, stopsAfter(pruneMsMax)))
    const { loss, lost, isJudged } = this.#missing
    if (isJudged) await folder.recordLost(lost)
    if (loss !== undefined && !once) warn(loss)
    if (this.damage !== undefined) return true
    if (!this.isWhole) return false
    if (lost.length > 0) warn(acceptedWarning(lost))
    // Until then, a backup that was set aside may have the last copy of a value.
    if (isPruned === true) await folder.removeAside(this.#pruner.historyStart(view))
    if (!once && isComplete) this.#bases.tick(view, (error) => (this.#fault = { error }))
    if (!isLast || isPruned !== true || isScrubbed !== true) return false
    return ((await this.#bases.run(view)) || ++this.#baseRounds >= baseRoundsMax) && !signal.aborted
  }

  async close(): Promise<void> {
    await this.#bases.stop()
    await this.#pruner.close()
  }
}
