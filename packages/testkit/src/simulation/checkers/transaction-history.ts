/**
 * Records the transactions of a run, and checks them against the final logs: each is applied once as a whole or not at all,
 * and together they are strictly serializable. A plain read or write counts as a transaction of one step.
 *
 * Every written value is unique, and the log gives the order of each key's values. So the check needs no search: the history is
 * strictly serializable if the graph of its dependencies and of real time has no cycle.
 */
import { invariant } from '@cipherlog/core'

/** One run of a transaction's callback. Times are points in one order of events. */
export interface RecordedAttempt {
  readonly name: string
  /** The value that it has read of each key; undefined: there was none. */
  readonly reads: Map<string, string | undefined>
  readonly writes: Map<string, string>
  readonly invokedAt: number
  /** Infinity unless the client has learned of the commit. */
  returnedAt: number
  /** As far as the client knows. */
  outcome: 'committed' | 'failed' | 'unknown'
}

/** An applied write, as the log has it. */
export interface AppliedWrite {
  readonly key: string
  readonly value: string
  readonly position: string
}

export class TransactionHistory {
  readonly #attempts: RecordedAttempt[] = []
  #point = 0

  begin(client: string): RecordedAttempt {
    const attempt: RecordedAttempt = {
      name: `${client} #${this.#attempts.length}`,
      reads: new Map(),
      writes: new Map(),
      invokedAt: ++this.#point,
      returnedAt: Infinity,
      outcome: 'unknown',
    }
    this.#attempts.push(attempt)
    return attempt
  }

  committed(attempt: RecordedAttempt): void {
    attempt.outcome = 'committed'
    attempt.returnedAt = ++this.#point
  }

  /** @param log - the applied writes, those of each key in log order. @throws InvariantViolation */
  check(log: readonly AppliedWrite[]): void {
    const values = new Set(log.map(({ value }) => value))
    invariant(values.size === log.length, 'A write of a transaction was applied twice.')
    const effective = this.#attempts.filter(({ name, writes, outcome }) => {
      const count = [...writes.values()].filter((value) => values.has(value)).length
      invariant(count === 0 || count === writes.size, 'A transaction is half applied.', { name })
      invariant(outcome !== 'committed' || count === writes.size, 'An acknowledged transaction is lost.', { name })
      invariant(outcome !== 'failed' || count === 0, 'A transaction is applied that was said to have failed.', { name })
      return outcome === 'committed' || count > 0
    })
    const cycle = cycleIn(dependenciesOf(effective, log))
    invariant(cycle === undefined, 'Not strictly serializable: each of these transactions must come before the next.', {
      cycle: cycle?.map(({ name }) => name),
    })
  }

  /** Checks that a copy of all logs has each transaction as a whole or not at all. @returns the number that it has. */
  checkCopy(log: readonly AppliedWrite[], has: (position: string) => boolean): number {
    const copied = new Set(log.filter(({ position }) => has(position)).map(({ value }) => value))
    return this.#attempts.filter(({ name, writes }) => {
      const count = [...writes.values()].filter((value) => copied.has(value)).length
      invariant(count === 0 || count === writes.size, 'A backup has half of a transaction.', { name })
      return count > 1
    }).length
  }
}

type Graph = ReadonlyMap<RecordedAttempt, ReadonlySet<RecordedAttempt>>

/** For each attempt, those that must come after it. */
function dependenciesOf(attempts: readonly RecordedAttempt[], log: readonly AppliedWrite[]): Graph {
  const graph = new Map(
    attempts.map((first) => [first, new Set(attempts.filter(({ invokedAt }) => invokedAt > first.returnedAt))]),
  )
  const order = (first: RecordedAttempt | undefined, second: RecordedAttempt | undefined): void => {
    if (first !== undefined && second !== undefined && first !== second) graph.get(first)!.add(second)
  }
  const writers = new Map(attempts.flatMap((attempt) => [...attempt.writes.values()].map((value) => [value, attempt])))
  const versions = Map.groupBy(log, ({ key }) => key)
  const writerAt = (key: string, at: number) => writers.get(versions.get(key)?.[at]?.value ?? '')
  for (const [key, writes] of versions) {
    for (const [at, { value }] of writes.entries()) {
      invariant(writers.has(value), 'The log holds a write that no transaction made.', { key, value })
      order(writerAt(key, at - 1), writerAt(key, at))
    }
  }
  for (const reader of attempts) {
    for (const [key, read] of reader.reads) {
      const at = versions.get(key)?.findIndex(({ value }) => value === read) ?? -1
      invariant(read === undefined || at !== -1, 'A transaction read a value that was never applied.', { key, read })
      order(writerAt(key, at), reader)
      order(reader, writerAt(key, at + 1))
    }
  }
  return graph
}

function cycleIn(graph: Graph): RecordedAttempt[] | undefined {
  const done = new Set<RecordedAttempt>()
  const visit = (attempt: RecordedAttempt, path: readonly RecordedAttempt[]): RecordedAttempt[] | undefined => {
    if (done.has(attempt)) return undefined
    if (path.includes(attempt)) return path.slice(path.indexOf(attempt))
    for (const next of graph.get(attempt)!) {
      const cycle = visit(next, [...path, attempt])
      if (cycle !== undefined) return cycle
    }
    done.add(attempt)
    return undefined
  }
  for (const attempt of graph.keys()) {
    const cycle = visit(attempt, [])
    if (cycle !== undefined) return cycle
  }
  return undefined
}
