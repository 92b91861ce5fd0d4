/** The interface of a bench: it measures in rounds, and returns tables. */
import type { Table } from './report.ts'

export interface Bench {
  readonly name: string
  /** One line for the list of benches. */
  readonly about: string
  /** The options that it takes besides those of all benches. */
  readonly takes?: readonly (keyof Choices)[]
  /** Names of rows that `--only` chooses from. */
  readonly rows?: readonly string[]
  /** The default of `--rounds`, if it is not five. */
  readonly rounds?: number
  run(context: BenchContext): Promise<Table[]>
}

/** Each field is a command-line option of the same name. */
export interface Choices {
  /** Concurrent callers, each of which waits for its answer. */
  readonly callers?: number
  /** The folder of another checkout, after its `npm ci`. Default: this one, which shows the noise. */
  readonly checkout?: string
  /** Commands that a log is filled with. */
  readonly entries?: number
  /** Paths of etcd programs besides the one in PATH. The fastest of them all is reported. */
  readonly etcd?: readonly string[]
  /**
   * The number of logs, each with an equal share of the names: a power of two up to 256. Default: the cluster has one
   * log.
   */
  readonly groups?: number
  /** Signing keys that share the callers evenly. */
  readonly identities?: number
  readonly nodes?: number
  /** A folder for files that outlive the bench: profiles, figures, generated data. */
  readonly out?: string
  /** The newest release, whose package runs beside the checkout. */
  readonly release?: string
  /** Some of the bench's `rows`; default: all. */
  readonly only?: readonly string[]
}

export interface BenchContext {
  /** How often everything is measured; systems that are compared take turns within a round. */
  readonly rounds: number
  /** A smoke run with few commands. Its figures mean nothing. */
  readonly quick: boolean
  readonly choices: Choices
  /** A folder of its own, removed afterwards. */
  readonly folder: string
  /** Holds everything that the bench starts, so that it also ends if the bench fails or is interrupted. */
  readonly scope: AsyncDisposableStack
  /** Reports progress. */
  say(text: string): void
}

/** This machine lacks something that a bench needs, and the message says how to get it. It is not a failure. */
export class SkippedError extends Error {
  override readonly name = 'SkippedError'
}

/** Runs the sides in an order that reverses with each round, so that neither always goes first. */
export async function inTurns(round: number, sides: readonly (() => Promise<void>)[]): Promise<void> {
  for (const side of round % 2 === 0 ? sides : sides.toReversed()) await side()
}

/** Runs a part and then stops its nodes, so that the next part has the machine to itself. */
export async function alone<T>(context: BenchContext, part: (own: BenchContext) => Promise<T>): Promise<T> {
  await using scope = new AsyncDisposableStack()
  // An interruption disposes only the outer scope.
  context.scope.defer(() => scope.disposeAsync())
  return await part({ ...context, scope })
}

/** @param sorted - ascending, not empty. @param fraction - 0.5 is the median. */
export function percentile(sorted: ArrayLike<number>, fraction: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))]!
}
