/**
 * A lineage is a log together with all logs whose data it has: the generations of the root log, and the predecessors of
 * a group. Each has a unique generation, higher than those of its predecessors. So a generation and a leaf number
 * identify a leaf in any of them.
 */
import { type SuccessorStart } from '@cipherlog/format'
import { generationsOf } from './positions.ts'

/** How a log began, and where the one before it had ended. */
export interface LogStart {
  readonly start: Pick<SuccessorStart, 'generation' | 'startedAt'> & {
    readonly end: SuccessorStart['predecessors'][number]['end']
  }
}

export interface Lineage {
  /** The generation of the newest log. */
  readonly generation: number
  readonly origin: string
  /** All but the first log, in order of generation. */
  readonly groupStarts: readonly LogStart[]
  originOf(generation: number): string
  /** The start of this log's successor. Undefined if it has none. */
  endOf(generation: number): LogStart | undefined
  /** The generations of a log's predecessors. Missing if each generation succeeds the one before it. */
  before?(generation: number): readonly number[]
}

/** The generations of a log's predecessors. After a merge there are two. */
export function predecessorsOf(lineage: Lineage, generation: number): readonly number[] {
  return (
    lineage.before?.(generation) ??
    generationsOf(lineage)
      .filter((each) => each < generation)
      .slice(-1)
  )
}

/**
 * The lineage of a log as it was before a restore, if a group succeeded that earlier generation.
 * @param origins - the origins of the group's predecessors.
 */
function asOf(log: Lineage, origins: readonly string[]): Lineage {
  const generation = generationsOf(log).findLast((each) => origins.includes(log.originOf(each))) ?? log.generation
  if (generation === log.generation) return log
  return {
    generation,
    origin: log.originOf(generation),
    groupStarts: log.groupStarts.filter(({ start }) => start.generation <= generation),
    originOf: (each) => log.originOf(each),
    endOf: (each) => (each < generation ? log.endOf(each) : undefined),
    before: (each) => predecessorsOf(log, each),
  }
}

/** The lineage of a group: the generations of the root log, the group's predecessors, and the group itself. */
export class GroupLineage implements Lineage {
  readonly generation: number
  readonly origin: string
  readonly groupStarts: readonly LogStart[]
  readonly #before: readonly Lineage[]
  readonly #own: readonly LogStart[]

  /** @param logs - the lineages of the group's predecessors. They may have continued in later generations. */
  constructor(logs: readonly Lineage[], origin: string, { generation, startedAt, predecessors }: SuccessorStart) {
    const origins = predecessors.map((each) => each.origin)
    const before = logs.map((log) => asOf(log, origins))
    this.generation = generation
    this.origin = origin
    this.#before = before
    this.#own = before.map((log, i) => {
      const { end } = predecessors.find((each) => each.origin === log.origin) ?? predecessors[i]!
      return { start: { generation, startedAt, end } }
    })
    const starts = [...before.flatMap(({ groupStarts }) => groupStarts), this.#own[0]!]
    this.groupStarts = [...new Map(starts.map((each) => [each.start.generation, each])).values()].sort(
      (a, b) => a.start.generation - b.start.generation,
    )
  }

  originOf(generation: number): string {
    if (generation === this.generation) return this.origin
    return (this.#with(generation) ?? this.#before[0]!).originOf(generation)
  }

  endOf(generation: number): LogStart | undefined {
    const at = this.#before.findIndex((log) => log.generation === generation)
    return at === -1 ? this.#with(generation)?.endOf(generation) : this.#own[at]
  }

  before(generation: number): readonly number[] {
    if (generation === this.generation) return this.#before.map((log) => log.generation)
    const log = this.#with(generation)
    return log === undefined ? [] : predecessorsOf(log, generation)
  }

  /** The predecessor whose lineage contains a generation. */
  #with(generation: number): Lineage | undefined {
    return this.#before.find((log) => generationsOf(log).includes(generation))
  }
}
