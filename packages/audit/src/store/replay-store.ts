/**
 * Gives each log of one audit the tables for its replay: new ones, or those with which an earlier audit ended.
 *
 * Invariant: a replay continues only if the first pass has found the earlier root in this very trail. The first pass always
 * reads every file, so the leaves that are not replayed again have the bytes that were replayed before.
 */
import { fromHex, toHex } from '@cipherlog/core'
import type { Seen } from '@cipherlog/format'
import type { State } from '@cipherlog/machine'
import type { RescuedLog } from '@cipherlog/format/rescue'
import { isLostTree } from '@cipherlog/registry'
import type { KnownRoot } from '../tree-check.ts'
import type { Tables } from './tables.ts'

export interface LogTables<T = State> {
  readonly state: T
  /** Roots in hex by tree size, once the log has a directory. Groups refer to them. */
  readonly roots: T
  /** SHA-256 of the wraps of each envelope that was applied, by its id. */
  readonly wrapDigests: T
}

interface KeptTree {
  readonly treeSize: number
  /** In hex. */
  readonly rootHash: string
}

/** The end of a complete replay. */
export interface KeptLog extends KeptTree {
  readonly tables: LogTables<number>
  /** The last tree that replicas had cosigned, if only a rescue has signed the end. */
  readonly cosigned?: KeptTree | undefined
}

/** Tables that outlive an audit. The audit changes them, so their owner discards them unless the result is restorable. */
export interface KeptTables {
  readonly tables: Pick<Tables, 'settle'> & {
    create(): State & { readonly id: number }
    open(id: number): State
  }
  /** The logs of the earlier audit, by name. */
  readonly logs: ReadonlyMap<string, KeptLog>
  /** The newest generation of the earlier audit. */
  readonly generation?: number | undefined
  /** Every leaf is replayed again. The trails must still have the earlier roots. */
  readonly replaysAll?: boolean | undefined
}

export class ReplayStore {
  /** Tables for this audit alone. */
  readonly scratch: Tables
  readonly #kept: KeptTables | undefined
  readonly #ids = new Map<string, LogTables<number>>()
  readonly #lost = new Set<string>()
  #mayContinue: boolean
  /** The logs that this audit has replayed completely, by name. */
  readonly logs = new Map<string, KeptLog>()
  /** The number of leaves, in all logs, that were not replayed again. */
  leavesSkipped = 0
  /** The newest generation of the audited trail. */
  generation = 0
  /** The audited trail is older than that of the earlier audit, whose tables are therefore the ones to keep. */
  isBehind = false
  /** The audit was valid, and the state of each log may be restored. */
  isRestorable = false

  constructor(scratch: Tables, kept?: KeptTables) {
    this.scratch = scratch
    this.#kept = kept
    this.#mayContinue = kept?.replaysAll !== true
  }

  get isKept(): boolean {
    return this.#kept !== undefined
  }

  /** The kept tables that this audit has used, also for replays that were not complete. */
  get opened(): LogTables<number>[] {
    return [...this.#ids.values()]
  }

  async settle(): Promise<void> {
    await this.scratch.settle()
    await this.#kept?.tables.settle()
  }

  /**
   * Compares the end of the audited trail with that of the earlier audit. An older trail must not replace the store, or a host could
   * make it forget the newest root.
   * @returns a sentence if the trail is older.
   */
  noteEnd(name: string, generation: number, size: number): string | undefined {
    this.generation = generation
    const [knownGeneration, knownSize] = [this.#kept?.generation ?? 0, this.#kept?.logs.get(name)?.treeSize ?? 0]
    this.isBehind = generation < knownGeneration || size < knownSize
    if (!this.isBehind) return undefined
    return generation < knownGeneration
      ? `An earlier audit saw generation ${knownGeneration}, and this trail has only generation ${generation}. The store stays as it is.`
      : `An earlier audit saw ${knownSize} leaves, and this trail has only ${size}. The store was not used, and stays as it is.`
  }

  /**
   * Gives up an earlier replay of leaves that this history does not have by right. Either a rescue has lost them, or a rescue had
   * signed them, and the restore of an older backup has left that rescue out.
   * @returns the root that the first pass must find in the trail of the log, if that trail is long enough.
   */
  expectRoots(name: string, tail: RescuedLog | undefined): KnownRoot[] {
    const log = this.#kept?.logs.get(name)
    if (log === undefined) return []
    const isLost = ({ treeSize, rootHash }: KeptTree) => isLostTree(tail, { treeSize, rootHash: fromHex(rootHash) })
    const isRescueLeftOut = log.cosigned !== undefined && log.treeSize <= (tail?.cosigned ?? Infinity)
    if (isRescueLeftOut || isLost(log)) this.#lost.add(name)
    const known = this.#lost.has(name) ? log.cosigned : log
    if (known === undefined || isLost(known)) return []
    const { treeSize: size, rootHash } = known
    return [{ size, rootHash: fromHex(rootHash), source: 'An earlier replay', where: 'the store' }]
  }

  /** The earlier replay of a log, unless it went beyond `size`. */
  earlier(name: string, size: number): (Omit<KeptLog, 'tables'> & { readonly tables: LogTables }) | undefined {
    const log = this.#kept?.logs.get(name)
    if (log === undefined || log.treeSize > size || !this.#mayContinue || this.#lost.has(name)) return undefined
    return { ...log, tables: this.#open(name, log.tables) }
  }

  /** Empty tables for a replay from leaf 0. */
  begin(name: string): LogTables {
    const { scratch } = this
    if (this.#kept === undefined)
      return { state: scratch.create(), roots: scratch.create(), wrapDigests: scratch.create() }
    const { logs, tables } = this.#kept
    // The earlier replays of later logs have relied on the one that is given up here.
    if (logs.has(name)) this.#mayContinue = false
    return this.#open(name, { state: tables.create().id, roots: tables.create().id, wrapDigests: tables.create().id })
  }

  /**
   * Records that the tables of a log hold a complete replay up to this batch record.
   * @param cosigned - for a log that a rescue has ended, the last tree that replicas had cosigned.
   */
  end(name: string, end: Seen, cosigned: Seen | undefined): void {
    const tables = this.#ids.get(name)
    if (tables === undefined) return
    const isRescued = cosigned !== undefined && cosigned.treeSize < end.treeSize
    this.logs.set(name, { ...keptTree(end), tables, cosigned: isRescued ? keptTree(cosigned) : undefined })
  }

  #open(name: string, ids: LogTables<number>): LogTables {
    const { tables } = this.#kept!
    this.#ids.set(name, ids)
    return { state: tables.open(ids.state), roots: tables.open(ids.roots), wrapDigests: tables.open(ids.wrapDigests) }
  }
}

const keptTree = ({ treeSize, rootHash }: Seen): KeptTree => ({ treeSize, rootHash: toHex(rootHash) })
