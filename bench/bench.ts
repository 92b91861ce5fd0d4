/** What a bench is: it measures, round by round, and answers with tables. */
import { type Table } from './report.ts'

export interface Bench {
  readonly name: string
  /** One line for people who choose. */
  readonly about: string
  /** What else can be chosen for it, besides what all benches take. */
  readonly takes?: readonly (keyof Choices)[]
  /** Names of rows that `--only` chooses from. */
  readonly rows?: readonly string[]
  run(context: BenchContext): Promise<Table[]>
}

/** Each is an option of the same name. */
export interface Choices {
  /** Concurrent callers, each of whom waits for its answer. */
  readonly callers?: number
  /** Commands that a log is filled with. */
  readonly entries?: number
  /** Logs that have equal parts of the names: a power of two up to 256. Default: the cluster has one log. */
  readonly groups?: number
  /** Signing keys that share the callers evenly. */
  readonly identities?: number
  /** A folder for files that outlive the bench: profiles, figures. */
  readonly out?: string
  /** Some of the bench's `rows`; default: all. */
  readonly only?: readonly string[]
}

export interface BenchContext {
  /** How often everything is measured; systems that are compared take turns within a round. */
  readonly rounds: number
  /** Only to see that it works: few commands, figures that mean nothing. */
  readonly quick: boolean
  readonly choices: Choices
  /** A folder of its own, removed afterwards. */
  readonly folder: string
  /** Whatever is started is deferred here, so that it ends when the bench fails or is interrupted too. */
  readonly scope: AsyncDisposableStack
  /** Where the bench stands. */
  say(text: string): void
}

/** What a bench needs is not on this machine; the message says how to get it. No failure of the bench. */
export class SkippedError extends Error {
  override readonly name = 'SkippedError'
}

/** Runs in an order that turns around with each round, so that neither side always goes first. */
export async function inTurns(round: number, sides: readonly (() => Promise<void>)[]): Promise<void> {
  for (const side of round % 2 === 0 ? sides : sides.toReversed()) await side()
}

/** Nodes of a part end with it, so that the next has the machine to itself. */
export async function alone<T>(context: BenchContext, part: (own: BenchContext) => Promise<T>): Promise<T> {
  await using scope = new AsyncDisposableStack()
  // When the bench is interrupted, the outer scope is what ends.
  context.scope.defer(() => scope.disposeAsync())
  return await part({ ...context, scope })
}

/** @param sorted - ascending, not empty. @param fraction - 0.5 is the median. */
export function percentile(sorted: ArrayLike<number>, fraction: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * fraction))]!
}
