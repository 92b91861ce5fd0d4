/**
 * The directory of a cluster with many logs, as the root log's ledger keeps it (state root algorithm 3).
 *
 * Invariants: entry `i` has number `i`. Entries are added and replaced, and only a rescue removes any.
 * {@link Directory.entries}, root
 * and proofs are those of the newest batch record: a change of the open batch is seen by {@link Directory.present}
 * alone.
 */
import { encode, equalBytes, invariant, toHex } from '@cipherlog/core'
import { directoryRootAlgorithm, entryProof, groupEntry, type EntryProof, type GroupEntry } from '@cipherlog/format'
import { rangeContains } from '@cipherlog/registry'
import { CellTree } from '../cells/cell-tree.ts'
import { groupKeys, groupPrefixes } from '../state/state-keys.ts'
import { decodeStored, type State } from '../state/state.ts'

export class Directory {
  readonly #entries: GroupEntry[] = []
  readonly #encoded: Uint8Array[] = []
  #tree = new CellTree()
  /** Entries that the open batch has added or replaced, by number. */
  readonly #changed = new Map<number, GroupEntry>()

  /** The directory of a state; undefined if the cluster has one log. */
  static async open(state: Pick<State, 'iterate'>): Promise<Directory | undefined> {
    const directory = new Directory()
    for await (const [, value] of state.iterate(groupPrefixes.entries)) {
      directory.#set(decodeStored(groupEntry, value), value)
    }
    return directory.#entries.length === 0 ? undefined : directory
  }

  /** All entries as of the newest batch record, by number. */
  get entries(): readonly GroupEntry[] {
    return this.#entries
  }

  /** State root algorithm and root over the entries. */
  root(): [algorithm: number, root: Uint8Array] {
    const root = this.#tree.root()
    invariant(root !== undefined, 'A directory has no entries.')
    return [directoryRootAlgorithm, root]
  }

  /** An entry with its path to {@link root}; undefined if there is none of this number. */
  prove(number: number): EntryProof | undefined {
    const entry = this.#encoded[number]
    return entry && { entry, entryCount: this.#tree.size, path: this.#tree.path(number) }
  }

  /**
   * What a client needs for some routing keys: proofs of the groups that serve them, and of all logs that these succeed.
   * It gets all entries instead if it names no key, or needs half of them anyway.
   */
  encodedFor(routingKeys: readonly Uint8Array[] = []): { entries: Uint8Array[]; entryProofs?: Uint8Array[] } {
    const needed = new Map<string, number>()
    // A successor always comes after its predecessors.
    for (const entry of this.#entries.toReversed()) {
      const isNeeded =
        entry.successors?.some((next) => needed.has(toHex(next))) ??
        routingKeys.some((key) => rangeContains(entry, key))
      if (isNeeded) needed.set(toHex(entry.group), entry.number)
    }
    if (needed.size === 0 || 2 * needed.size >= this.#entries.length) return { entries: [...this.#encoded] }
    const numbers = [...needed.values()].reverse()
    return { entries: [], entryProofs: numbers.map((number) => encode(entryProof, this.prove(number)!)) }
  }

  /** All entries, including those of the open batch, by number. */
  get #present(): GroupEntry[] {
    const entries = [...this.#entries]
    for (const entry of this.#changed.values()) entries[entry.number] = entry
    return entries
  }

  /** The present entry of a group. */
  present(group: Uint8Array): GroupEntry | undefined {
    return this.#present.find((entry) => equalBytes(entry.group, group))
  }

  /** The groups that have this order now: two if it merges them. */
  withOrder(number: number): GroupEntry[] {
    return this.#present.filter(({ order }) => order?.number === number)
  }

  /** The number of entries, including those of the open batch. The next entry gets this number. */
  get presentSize(): number {
    return this.#present.length
  }

  /** A generation that no group has or will get by an open order. */
  get nextGeneration(): number {
    // A split uses two generations.
    return Math.max(...this.#present.flatMap(({ generation, order }) => [generation, (order?.generation ?? 0) + 1])) + 1
  }

  /** Adds or replaces an entry in the open batch. */
  put(entry: GroupEntry): void {
    invariant(entry.number <= this.presentSize, 'A group was added out of order.', { number: entry.number })
    this.#changed.set(entry.number, entry)
  }

  /** For a rescue: replaces all entries from the number of the first one on. */
  replaceFrom(entries: readonly GroupEntry[], state: Pick<State, 'put' | 'delete'>): void {
    const first = entries[0]!.number
    this.record(state)
    for (const { number } of this.#entries.splice(first)) state.delete(groupKeys.entry(number))
    this.#encoded.length = first
    this.#tree = new CellTree()
    for (const [number, bytes] of this.#encoded.entries()) this.#tree.set(number, bytes)
    for (const entry of entries) this.put(entry)
  }

  /**
   * Ends the batch: writes the changed entries. Runs in one synchronous step with the batch record, which has the new
   * root.
   */
  record(state: Pick<State, 'put'>): void {
    for (const [number, entry] of [...this.#changed].sort(([a], [b]) => a - b)) {
      const bytes = encode(groupEntry, entry)
      this.#set(entry, bytes)
      state.put(groupKeys.entry(number), bytes)
    }
    this.#changed.clear()
  }

  #set(entry: GroupEntry, bytes: Uint8Array): void {
    invariant(entry.number <= this.#entries.length, 'The state store lacks a group.', { number: entry.number })
    this.#entries[entry.number] = entry
    this.#encoded[entry.number] = bytes
    this.#tree.set(entry.number, bytes)
  }
}
