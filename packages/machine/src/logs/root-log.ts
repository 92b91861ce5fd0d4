/**
 * The root log: group 0, which has the key events. It serves all data while it is the only log. The key event `groups`
 * ends that: the data moves to the first group, and the root log keeps the directory of groups.
 *
 * Invariant: the directory and the successors exist from the first batch record after that event.
 */
import { emptyBytes, encode, invariant } from '@cipherlog/core'
import { group0, stateRootAlgorithm, type BatchRecord, type CosignerSet, type GroupEntry } from '@cipherlog/format'
import { storedLastOrder } from '@cipherlog/format/group-state'
import { successorId, type CosignerSetEntry, type KeyRange, type Registry } from '@cipherlog/registry'
import type { Cells } from '../cells/cells.ts'
import { groupKeys } from '../state/state-keys.ts'
import { Directory } from './directory.ts'
import type { BatchEnd, LogRole, LogSigners, Successor } from './log-role.ts'
import { readStored, type State } from '../state/state.ts'
import { readSuccessors, writeSuccessors } from './successors.ts'

const everything: KeyRange = { from: emptyBytes }

export class RootLog implements LogRole {
  readonly kind = 'root'
  readonly group = group0
  readonly generation: number
  readonly origin: string
  readonly signers: LogSigners
  readonly endsWithItsData = false
  readonly attestedAt = undefined
  readonly openOrder = undefined
  readonly answeredOrder = undefined
  readonly attestedRootSize = 0
  readonly waitsForNeighbour = false
  readonly isMoving = false
  readonly #registry: Registry
  readonly #state: State
  #directory: Directory | undefined
  #successors: readonly Successor[]
  #lastOrder: number

  private constructor(registry: Registry, state: State, directory: Directory | undefined) {
    this.generation = registry.generation
    this.origin = registry.origin
    this.signers = new CosignersOfRegistry(registry)
    this.#registry = registry
    this.#state = state
    this.#directory = directory
    this.#successors = readSuccessors(state) ?? []
    this.#lastOrder = readStored(state, groupKeys.lastOrder, storedLastOrder)?.[0] ?? 0
  }

  static async open(registry: Registry, state: State): Promise<RootLog> {
    return new RootLog(registry, state, await Directory.open(state))
  }

  get range(): KeyRange | undefined {
    return this.#registry.groups === undefined ? everything : undefined
  }

  get closesBatch(): boolean {
    return this.#registry.closesBatch
  }

  get kept(): KeyRange | undefined {
    return this.range
  }

  get directory(): Directory | undefined {
    return this.#directory
  }

  get successors(): readonly Successor[] {
    return this.#successors
  }

  get hasEnded(): boolean {
    return this.#successors.length > 0
  }

  get lastOrder(): number {
    return this.#lastOrder
  }

  checkKey(): void {
    // The root log serves all keys or none.
  }

  checkAttestationAge(): void {
    // The root log has the key events itself.
  }

  recordOrder(number: number): void {
    this.#lastOrder = number
    this.#state.put(groupKeys.lastOrder, encode(storedLastOrder, [number]))
  }

  recordRoot(cells: Pick<Cells, 'root'>): BatchRecord['stateRoot'] {
    if (this.range === undefined) {
      this.#directory ??= this.#begunDirectory()
      this.#directory.record(this.#state)
    }
    return this.root(cells)
  }

  root(cells: Pick<Cells, 'root'>): BatchRecord['stateRoot'] {
    if (this.#directory !== undefined) return this.#directory.root()
    const root = cells.root()
    return root && [stateRootAlgorithm, root]
  }

  /** Entry 0 is this log with its data, and entry 1 the group that takes them over. */
  #begunDirectory(): Directory {
    const { cluster } = this.#registry
    const directory = new Directory()
    const { set: members } = this.signers.sets.at(-1)!
    const data: Pick<GroupEntry, 'from' | 'members'> = { ...everything, members }
    const group = successorId(cluster, 0, 0)
    directory.put({ ...data, number: 0, group: group0, generation: this.generation, height: 0, successors: [group] })
    directory.put({ ...data, number: 1, group, generation: this.generation + 1, height: 1 })
    return directory
  }

  batchEnded({ size, rootHash, logTime, cellCount }: BatchEnd): void {
    if (this.range !== undefined || this.#successors.length > 0) return
    const first = this.#directory?.entries[1]
    invariant(first !== undefined, 'The root log ended without a directory.')
    const { group, generation, height, from, members } = first
    const start = {
      version: 2 as const,
      cluster: this.#registry.cluster,
      group,
      generation,
      height,
      from,
      order: 0,
      predecessors: [{ origin: this.origin, end: { treeSize: size, rootHash } }],
      registryHead: this.#registry.head,
      startedAt: logTime,
    }
    this.#state.put(groupKeys.handedOver, Uint8Array.of(1))
    this.#successors = writeSuccessors(this.#state, [start], { members, cellCount })
  }
}

/** The signers of the root log change by key events. */
class CosignersOfRegistry implements LogSigners {
  readonly #registry: Registry

  constructor(registry: Registry) {
    this.#registry = registry
  }

  get sets(): readonly CosignerSetEntry[] {
    return this.#registry.presentCosignerSets
  }

  setsFor(size: number): readonly CosignerSet[] {
    return this.#registry.setsFor(size)
  }

  get transitionPending(): boolean {
    return this.#registry.transitionPending
  }
}
