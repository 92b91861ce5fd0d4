/**
 * A lineage is a log together with all logs whose data it has: the generations of the root log, and the predecessors of
 * a group. Each has a unique generation, higher than those of its predecessors. So a generation and a leaf number
 * identify a leaf in any of them.
 *
 * The policy chain and the directory prove which logs a lineage has. When a group began, and where its predecessors
 * ended, is proven by its first leaf. That takes requests, so it is done only for the logs that a reader asks about.
 */
import type { SuccessorStart } from '@cipherlog/format'
import type { RescuedLog } from '@cipherlog/format/rescue'
import { tailOf } from '@cipherlog/registry'

/** Where a log ended, and the successor that recorded it. */
export interface LogEnd {
  readonly treeSize: number
  readonly successor: Pick<SuccessorStart, 'generation' | 'startedAt'>
}

export interface Lineage {
  /** The generation of the newest log. */
  readonly generation: number
  readonly origin: string
  /** The generations of all logs, oldest first. */
  readonly generations: readonly number[]
  originOf(generation: number): string
  /** The generations of a log's predecessors. After a merge there are two. */
  before(generation: number): readonly number[]
  /** The first log time of a log, in milliseconds; -Infinity for generation 0. */
  startedAt(generation: number): Promise<number>
  /** Undefined if the log has no successor in this lineage. */
  endOf(generation: number): Promise<LogEnd | undefined>
  /** Undefined unless a rescue has ended the log. */
  tailOf(origin: string): RescuedLog | undefined
}

interface Restore {
  readonly start: LogEnd['successor'] & { readonly end: { readonly treeSize: number } }
}

/** The part of a policy chain that describes the generations of the root log. */
export interface RootGenerations {
  readonly groupStarts: readonly Restore[]
  originOf(generation: number): string
  endOf(generation: number): Restore | undefined
}

/** The generations of the root log, up to a given one. */
export class RootLineage implements Lineage {
  readonly generation: number
  readonly #policy: RootGenerations

  constructor(policy: RootGenerations, generation: number) {
    this.#policy = policy
    this.generation = generation
  }

  get origin(): string {
    return this.originOf(this.generation)
  }

  get generations(): number[] {
    const restored = this.#policy.groupStarts.map(({ start }) => start.generation)
    return [0, ...restored.filter((each) => each <= this.generation)]
  }

  originOf(generation: number): string {
    return this.#policy.originOf(generation)
  }

  before(generation: number): readonly number[] {
    return this.generations.filter((each) => each < generation).slice(-1)
  }

  tailOf(origin: string): RescuedLog | undefined {
    return tailOf(this.#policy, origin)
  }

  async startedAt(generation: number): Promise<number> {
    return this.#policy.groupStarts.find(({ start }) => start.generation === generation)?.start.startedAt ?? -Infinity
  }

  async endOf(generation: number): Promise<LogEnd | undefined> {
    const start = generation < this.generation ? this.#policy.endOf(generation)?.start : undefined
    return start && { treeSize: start.end.treeSize, successor: start }
  }
}

/** A group of a lineage. */
export interface GroupOfLineage {
  readonly generation: number
  readonly origin: string
  /** The generations of its predecessors. */
  readonly before: readonly number[]
  /** Proves its first leaf. */
  readonly start: () => Promise<Pick<SuccessorStart, 'generation' | 'startedAt' | 'predecessors'>>
}

/** The lineage of a group: the generations of the root log, the group's predecessors, and the group itself. */
export class GroupLineage implements Lineage {
  readonly generation: number
  readonly origin: string
  readonly generations: readonly number[]
  readonly #root: Lineage
  readonly #groups = new Map<number, GroupOfLineage>()
  /** The first successor of each log. Both halves of a split record the same end. */
  readonly #successors = new Map<number, GroupOfLineage>()

  /**
   * @param root - ends with the generation that handed its data over. The root log may have been restored since.
   * @param groups - the group and all groups that it succeeds, in any order.
   */
  constructor(root: Lineage, groups: readonly GroupOfLineage[]) {
    const inOrder = groups.toSorted((a, b) => a.generation - b.generation)
    for (const group of inOrder) {
      this.#groups.set(group.generation, group)
      for (const each of group.before) if (!this.#successors.has(each)) this.#successors.set(each, group)
    }
    this.#root = root
    this.generation = inOrder.at(-1)!.generation
    this.origin = inOrder.at(-1)!.origin
    this.generations = [...root.generations, ...this.#groups.keys()]
  }

  originOf(generation: number): string {
    return this.#groups.get(generation)?.origin ?? this.#root.originOf(generation)
  }

  before(generation: number): readonly number[] {
    return this.#groups.get(generation)?.before ?? this.#root.before(generation)
  }

  tailOf(origin: string): RescuedLog | undefined {
    return this.#root.tailOf(origin)
  }

  async startedAt(generation: number): Promise<number> {
    const group = this.#groups.get(generation)
    return group === undefined ? this.#root.startedAt(generation) : (await group.start()).startedAt
  }

  async endOf(generation: number): Promise<LogEnd | undefined> {
    const next = this.#successors.get(generation)
    if (next === undefined) return this.#root.endOf(generation)
    const successor = await next.start()
    const { predecessors } = successor
    const origin = this.originOf(generation)
    const { end } =
      predecessors.find((each) => each.origin === origin) ?? predecessors[next.before.indexOf(generation)]!
    return { treeSize: end.treeSize, successor }
  }
}
