/**
 * Homomorphic cells and state root algorithm 1.
 *
 * Invariants: cell numbers count from 0 in order of creation and are never reused. Slices are in ascending order of key
 * epoch. Cells and slices are replaced and never changed in place, because a proof may have handed them out. Leaf i of
 * the tree is the digest of `recorded[i]`.
 *
 * Contributions take effect in three steps. {@link Cells.contribute} counts and chains them at once, in log order.
 * {@link Cells.settle} computes the sums beside the apply path. {@link Cells.record} runs in one synchronous step with
 * the batch record, makes cells readable and writes them. Before that a cell is neither persisted nor read.
 */
import { compareBytes, emptyBytes, encode, invariant } from '@cipherlog/core'
import { addElgamal, elgamalIdentity } from '@cipherlog/crypto/evaluate/elgamal'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import {
  cellDigest,
  chainInput,
  storedCell,
  suites,
  tombstoneInput,
  type CellProof,
  type CommandHead,
  type StoredCell,
  type StoredSlice,
  type Suite,
} from '@cipherlog/format'
import { rekeyChainInput } from '@cipherlog/format/cell'
import { routingKeyOf, rangeContains, type KeyRange } from '@cipherlog/registry'
import { CellTree } from './cell-tree.ts'
import { SliceUses, type SliceUse } from './slice-uses.ts'
import { stateKeys, statePrefixes } from '../state/state-keys.ts'
import { decodeStored, type State } from '../state/state.ts'

const zeroChain = new Uint8Array(32)
const emptySum = (suite: Suite): Uint8Array => (suite === suites.elgamalBjj ? elgamalIdentity : emptyBytes)

/**
 * Adds ciphertexts of suites whose library needs a thread of its own. Adding cannot fail: an exception stops the node.
 */
export interface CellEvaluator {
  /**
   * `sum` is undefined if the slice is empty. Contributions have passed the gate. Each has a buffer of its own, which
   * the evaluator may transfer to another thread, because nobody reads it again. Returns the suite's canonical bytes.
   */
  add(suite: Suite, sum: Uint8Array | undefined, contributions: readonly Uint8Array[]): Promise<Uint8Array>
  /**
   * The sums under the key to which a key-switching key leads, each in a buffer of its own. The key has passed the
   * gate. Only logs without vectors can do without it.
   */
  switchKey?(suite: Suite, keySwitch: Uint8Array, sums: readonly Uint8Array[]): Promise<Uint8Array[]>
}

/** A ciphertext to add, or a function that computes it when the batch ends. */
type Contribution = Uint8Array | (() => Promise<Uint8Array>)

interface PendingSum {
  readonly suite: Suite
  readonly cell: number
  readonly keyEpoch: number
  readonly contributions: Contribution[]
}

/** The position of a contribution, and the limit of its cell. */
interface ContributionContext {
  readonly namespace: { readonly name: string }
  readonly leaf: number
  readonly command: number
  readonly slicesPerCellMax: number
}

/** A sum that moves to another key version. */
export interface MovedSlice {
  readonly key: Uint8Array
  /**
   * The sum under the new key. Undefined if the slice has another sum than the command names: it then stays as it is.
   */
  readonly moved: (sum: Uint8Array) => Contribution | undefined
  /** The most contributions that a slice can have. Default: no limit. */
  readonly countMax?: number | undefined
}

export class Cells {
  readonly #evaluator: CellEvaluator
  readonly #cells: StoredCell[] = []
  readonly #numbers = new Map<string, number>()
  /** The cells as of the last batch record. Only these may be proven, read and persisted. */
  readonly #recorded: StoredCell[] = []
  #tree = new CellTree()
  /** Numbers of cells that may differ from the recorded ones. */
  readonly #dirty = new Set<number>()
  /** Contributions that are not in their sums yet, by cell and epoch, in log order. */
  readonly #pending = new Map<string, PendingSum>()
  /** Stored keys in order, by namespace: those of the first `sortedCount` cells. */
  readonly #sorted = new Map<string, Uint8Array[]>()
  #sortedCount = 0
  #sliceUses = new SliceUses()
  /** Functions that undo the contributions since the last commit or rollback, in order. */
  #journal: (() => void)[] = []

  constructor(evaluator: CellEvaluator) {
    this.#evaluator = evaluator
  }

  get cellCount(): number {
    return this.#cells.length
  }

  /** Number of contributions since the last commit or rollback. A rejected command must not have added any. */
  get uncommitted(): number {
    return this.#journal.length
  }

  /**
   * The cells of a state.
   * @param of.kept - the key range whose cells belong to the log; undefined if there is none. All other cells become
   *   tombstones.
   * @param of.cellCount - number of cells, tombstones included.
   */
  static async open(
    state: State,
    evaluator: CellEvaluator,
    { kept, cellCount }: { readonly kept: KeyRange | undefined; readonly cellCount: number },
  ): Promise<Cells> {
    const cells = new Cells(evaluator)
    if (kept === undefined) return cells
    const isWhole = kept.from.length === 0 && kept.to === undefined
    for await (const [, value] of state.iterate(statePrefixes.cells)) {
      const cell = decodeStored(storedCell, value)
      if (!isWhole) {
        if (!rangeContains(kept, routingKeyOf(cell.namespace, cell.key))) continue
        cells.#addTombstones(cell.number)
      }
      invariant(cell.number === cells.#cells.length, 'The state store lacks a cell.', { number: cell.number })
      cells.#add(cell, cellDigest(cell))
      cells.#numbers.set(Cells.#name(cell.namespace, cell.key), cell.number)
    }
    if (!isWhole) cells.#addTombstones(cellCount)
    return cells
  }

  #add(cell: StoredCell, digest: Uint8Array): void {
    this.#cells.push(cell)
    this.#recorded.push(cell)
    this.#sliceUses.replace(undefined, cell)
    this.#tree.set(cell.number, digest)
  }

  /** Adds tombstones up to `end`, for the numbers of cells that belong to other groups. */
  #addTombstones(end: number): void {
    for (let number = this.#cells.length; number < end; number++) {
      const digest = labelledHash(labels.cell, encode(tombstoneInput, [number]))
      this.#add({ number, namespace: '', key: emptyBytes, slices: [] }, digest)
    }
  }

  static #name(namespace: string, key: Uint8Array): string {
    return `${namespace}\0${String.fromCharCode(...key)}`
  }

  /** Number of contributions in the slice of this epoch, settled or not. */
  count(namespace: string, key: Uint8Array, keyEpoch: number): number {
    const number = this.#numbers.get(Cells.#name(namespace, key))
    if (number === undefined) return 0
    return this.#cells[number]!.slices.find((slice) => slice.keyEpoch === keyEpoch)?.count ?? 0
  }

  /** Includes the contributions that are not settled. */
  sliceUse(namespace: string, keyEpoch: number): SliceUse {
    return this.#sliceUses.of(namespace, keyEpoch)
  }

  /**
   * Takes one contribution. Creates cell and slice if needed. Returns false and changes nothing if the cell has its
   * largest number of slices. {@link rollback} undoes it until {@link commit}. `ciphertext` has the digest in its head;
   * the caller has checked that.
   * @param more.offset - another ciphertext that is added to the sum with it.
   */
  contribute(
    context: ContributionContext,
    head: CommandHead,
    ciphertext: Uint8Array,
    { bound, offset }: { readonly bound: number; readonly offset?: Uint8Array | undefined },
  ): boolean {
    const key = head.key!
    const name = Cells.#name(context.namespace.name, key)
    const known = this.#numbers.get(name)
    const cell: StoredCell =
      known === undefined
        ? { number: this.#cells.length, namespace: context.namespace.name, key: key.slice(), slices: [] }
        : this.#cells[known]!
    const at = cell.slices.findIndex((slice) => slice.keyEpoch === head.keyEpoch)
    if (at === -1 && cell.slices.length >= context.slicesPerCellMax) return false

    const suite = head.suite as Suite
    const before = at === -1 ? undefined : cell.slices[at]!
    const slice = {
      keyEpoch: head.keyEpoch,
      count: (before?.count ?? 0) + 1,
      sum: before?.sum ?? emptySum(suite),
      chain: labelledHash(
        labels.cellChain,
        encode(chainInput, [before?.chain ?? zeroChain, context.leaf, context.command, 1, head.ciphertext!.sha256]),
      ),
      bound: (before?.bound ?? 0) + bound,
    }
    this.#numbers.set(name, cell.number)
    const contributions = [ciphertext, ...(offset === undefined ? [] : [offset])].map((each) => new Uint8Array(each))
    this.#change(cell, [head.keyEpoch], slice, contributions, suite)
    return true
  }

  /**
   * Joins a slice to that of a later key version. Its contributions stay counted and chained. {@link rollback} undoes
   * it.
   * @returns whether it was moved. A slice stays if it is gone, or if contributions have come since its sum was read.
   */
  rekey(
    context: Pick<ContributionContext, 'leaf' | 'command'> & { readonly namespace: string; readonly suite: Suite },
    { from, to }: { readonly from: number; readonly to: number },
    { key, moved, countMax = Infinity }: MovedSlice,
  ): boolean {
    const number = this.#numbers.get(Cells.#name(context.namespace, key))
    const cell = number === undefined ? undefined : this.#cells[number]!
    const old = cell?.slices.find((slice) => slice.keyEpoch === from)
    // The sum of a slice with new contributions is computed at the end of the batch. Its reader cannot have seen it.
    if (cell === undefined || old === undefined || this.#pending.has(`${cell.number}/${from}`)) return false
    const before = cell.slices.find((slice) => slice.keyEpoch === to)
    if (old.count + (before?.count ?? 0) > countMax) return false
    const sum = moved(old.sum)
    if (sum === undefined) return false
    const chained = [before?.chain ?? zeroChain, context.leaf, context.command, from, old.count, old.chain] as const
    const joined = {
      keyEpoch: to,
      count: (before?.count ?? 0) + old.count,
      sum: before?.sum ?? emptySum(context.suite),
      chain: labelledHash(labels.cellChain, encode(rekeyChainInput, [...chained])),
      bound: (before?.bound ?? 0) + old.bound,
    }
    this.#change(cell, [from, to], joined, [sum], context.suite)
    return true
  }

  /** For {@link MovedSlice.moved}. All sums that get this function move together, when the batch ends. */
  switchingKey(suite: Suite, keySwitch: Uint8Array): (sum: Uint8Array) => () => Promise<Uint8Array> {
    const evaluator = this.#evaluator
    invariant(evaluator.switchKey !== undefined, 'The evaluator cannot move vectors to another key.')
    const sums: Uint8Array[] = []
    let switched: Promise<Uint8Array[]> | undefined
    return (sum) => {
      const index = sums.push(sum) - 1
      return async () => (await (switched ??= evaluator.switchKey!(suite, keySwitch, sums)))[index]!
    }
  }

  /**
   * Replaces slices of a cell by one to whose sum `contributions` will be added.
   * @param epochs - the epochs of the slices that are replaced.
   */
  #change(
    cell: StoredCell,
    epochs: readonly number[],
    slice: StoredSlice,
    contributions: readonly Contribution[],
    suite: Suite,
  ): void {
    const { number } = cell
    const slices = [...cell.slices.filter(({ keyEpoch }) => !epochs.includes(keyEpoch)), slice].sort(
      (a, b) => a.keyEpoch - b.keyEpoch,
    )
    const isNew = number === this.#cells.length
    const changed = (this.#cells[number] = { ...cell, slices })
    this.#sliceUses.replace(cell, changed)
    this.#dirty.add(number)

    const name = `${number}/${slice.keyEpoch}`
    const pending = this.#pending.get(name) ?? { suite, cell: number, keyEpoch: slice.keyEpoch, contributions: [] }
    pending.contributions.push(...contributions)
    this.#pending.set(name, pending)

    this.#journal.push(() => {
      this.#sliceUses.replace(changed, cell)
      if (isNew) {
        this.#cells.pop()
        this.#numbers.delete(Cells.#name(cell.namespace, cell.key))
        this.#dirty.delete(number)
      } else {
        this.#cells[number] = cell
      }
      pending.contributions.length -= contributions.length
      if (pending.contributions.length === 0) this.#pending.delete(name)
    })
  }

  /** Keeps the contributions since the last commit or rollback. */
  commit(): void {
    this.#journal = []
  }

  /** Undoes the contributions since the last commit or rollback, because an atomic bundle failed. */
  rollback(): void {
    for (const undo of this.#journal.reverse()) undo()
    this.#journal = []
  }

  /** Brings every sum up to date. No contribution may come until it has resolved. */
  async settle(): Promise<void> {
    invariant(this.#journal.length === 0, 'Cells were settled in the middle of a bundle.')
    for (const pending of this.#pending.values()) {
      const { slices } = this.#cells[pending.cell]!
      const before = slices.find((slice) => slice.keyEpoch === pending.keyEpoch)!
      const settled = { ...before, sum: await this.#sum(pending, before.sum) }
      this.#cells[pending.cell] = {
        ...this.#cells[pending.cell]!,
        slices: slices.map((slice) => (slice === before ? settled : slice)),
      }
    }
    this.#pending.clear()
  }

  async #sum({ suite, contributions: pending }: PendingSum, sum: Uint8Array): Promise<Uint8Array> {
    const contributions: Uint8Array[] = []
    for (const each of pending) contributions.push(typeof each === 'function' ? await each() : each)
    if (suite === suites.elgamalBjj) {
      return contributions.reduce((total, contribution) => addElgamal(total, contribution), sum)
    }
    return this.#evaluator.add(suite, sum.length === 0 ? undefined : sum, contributions)
  }

  /** Records the settled cells and writes the changed ones. */
  record(state: State): void {
    invariant(this.#pending.size === 0, 'Cells were recorded before their sums were settled.')
    for (const number of [...this.#dirty].sort((a, b) => a - b)) {
      const cell = this.#cells[number]!
      this.#recorded[number] = cell
      this.#tree.set(number, cellDigest(cell))
      state.put(stateKeys.cell(number), encode(storedCell, cell))
    }
    this.#dirty.clear()
  }

  /**
   * Stored keys of a namespace's cells, in order, including cells that no batch record covers yet.
   * @param after - starts after this key.
   */
  keys(namespace: string, after: Uint8Array, max: number): Uint8Array[] {
    const sorted = this.#sortedKeys(namespace)
    let [from, end] = [0, sorted.length]
    while (from < end) {
      const middle = (from + end) >>> 1
      if (compareBytes(sorted[middle]!, after) > 0) end = middle
      else from = middle + 1
    }
    return sorted.slice(from, from + max)
  }

  /** New cells are sorted in here, so that contributions need not wait for the sorting. */
  #sortedKeys(namespace: string): readonly Uint8Array[] {
    invariant(this.#journal.length === 0, 'Cells were listed in the middle of a bundle.')
    const changed = new Set<Uint8Array[]>()
    for (; this.#sortedCount < this.#cells.length; this.#sortedCount++) {
      const cell = this.#cells[this.#sortedCount]!
      const keys = this.#sorted.get(cell.namespace) ?? []
      keys.push(cell.key)
      this.#sorted.set(cell.namespace, keys)
      changed.add(keys)
    }
    for (const keys of changed) keys.sort(compareBytes)
    return this.#sorted.get(namespace) ?? []
  }

  /** Frees the memory of all cells, because the log has handed them over. */
  clear(): void {
    this.#cells.length = 0
    this.#recorded.length = 0
    this.#numbers.clear()
    this.#sliceUses = new SliceUses()
    this.#tree = new CellTree()
  }

  /** The state root as of the last batch record, or undefined if there was no cell. */
  root(): Uint8Array | undefined {
    return this.#tree.root()
  }

  /** A cell as of the last batch record with its path to the state root; undefined if there is no cell of this name. */
  prove(namespace: string, key: Uint8Array): CellProof | undefined {
    const number = this.#numbers.get(Cells.#name(namespace, key))
    const cell = number === undefined ? undefined : this.#recorded[number]
    if (cell === undefined) return undefined
    return { cell, cellCount: this.#tree.size, path: this.#tree.path(cell.number) }
  }
}
