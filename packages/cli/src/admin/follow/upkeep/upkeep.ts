/** The work on a followed folder between two rounds of copying: removing what the cluster has removed, scrubbing, and bases. */
import { errorCode } from '@cipherlog/core'
import type { ClusterView } from '../cluster-view.ts'
import type { FollowedFolder } from '../followed-folder.ts'
import type { Nodes } from '../nodes.ts'
import { Pruner } from '../pruner.ts'
import { BaseKeeper } from './base-keeper.ts'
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
  readonly #bases: BaseKeeper
  #baseRounds = 0
  #isPruned = false
  #fault: { readonly error: unknown } | undefined

  private constructor(options: UpkeepOptions, pruner: Pruner) {
    this.#options = options
    this.#pruner = pruner
    const { folder, nodes, warn } = options
    const forgetErasures = (): Promise<void> => {
      this.#isPruned = false
      return pruner.forget()
    }
    this.#scrubber = new Scrubber({ folder, nodes, pruner, warn, forgetErasures })
    this.#bases = new BaseKeeper(options)
  }

  static async open(options: UpkeepOptions): Promise<Upkeep> {
    return new Upkeep(options, await Pruner.open(options.folder, options.warn))
  }

  /** Says what is damaged and could not be repaired. */
  get damage(): string | undefined {
    const { damagedFile } = this.#scrubber
    return damagedFile && damageMessage(damagedFile)
  }

  /** Undefined if the work has met a damaged file, which the next run repairs. */
  unlessDamaged<T>(work: Promise<T>): Promise<T | undefined> {
    return work.catch((error: unknown) => {
      if (errorCode(error) !== 'ERR_UNAVAILABLE') throw error
      this.#options.warn(`The backup waits for a repair: ${(error as Error).message}`)
      return undefined
    })
  }

  /** @param isComplete - the folder has caught up in this run. @returns false if work is left. */
  async run(view: ClusterView, isComplete: boolean): Promise<boolean> {
    const { folder, once, signal } = this.#options
    if (this.#fault !== undefined) throw this.#fault.error
    const isLast = once && isComplete
    const stopsAfter = (msMax: number) => (since: number) =>
      signal.aborted || (!isLast && performance.now() - since > msMax)
    const isPruned = await this.unlessDamaged(this.#pruner.run(view, stopsAfter(pruneMsMax)))
    if (isPruned === undefined) await this.#pruner.rewind()
    this.#isPruned = isPruned === true
    if (folder.committedOf(view.root) === undefined) return false
    const isScrubbed = await this.unlessDamaged(this.#scrubber.run(view, stopsAfter(scrubMsMax), isLast))
    if (this.damage !== undefined) return true
    if (!once && isComplete) this.#bases.tick(view, (error) => (this.#fault = { error }))
    if (!isLast || !this.#isPruned || isScrubbed !== true) return false
    return ((await this.#bases.run(view)) || ++this.#baseRounds >= baseRoundsMax) && !signal.aborted
  }

  async close(): Promise<void> {
    await this.#bases.stop()
    await this.#pruner.close()
  }
}
