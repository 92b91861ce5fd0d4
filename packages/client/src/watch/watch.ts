/**
 * Follows the log command by command, first the existing commands and then new ones as they arrive.
 * {@link file://./log-entry.ts} says what is proven about a command before a checkpoint covers it.
 */
import { PolicyError } from '@cipherlog/core'
import { resolveName } from '@cipherlog/registry'
import type { OptionKinds } from '@cipherlog/value/arguments'
import { eachWithDeadline, callOptionKinds } from '../model/deadline.ts'
import { retryUntilAborted } from '../transport/read-retries.ts'
import type { LogView } from '../trust/log-view.ts'
import { joinPositions, learnLogs } from './cursor.ts'
import { followLog, type CaughtUp } from './follow-log.ts'
import type { LogContext, WatchEntry } from './log-entry.ts'
import { partsOf, partsSince, type LogPart, type PartStart } from './log-parts.ts'
import { logRangeKinds, type LogRange } from './log-range.ts'
import { AcceptedLosses, lossOptionKinds, type LossOptions } from './proven/accepted-losses.ts'
import { plainReading, type Reading, type Step } from './reading.ts'
import { countWatch } from './watch-limit.ts'

export type { CaughtUp } from './follow-log.ts'

/**
 * By default the iteration begins with the oldest command, and does not end. Without a quorum it waits. A stream that begins in the past
 * reads the heads of all namespaces in its logs from there, so pass `since` or `after` if you start many. After a restore, connect again
 * and continue after the last entry. If the restore has removed that entry, `ERR_POLICY_RESTORED` has the cursor `details.goOnAfter`.
 */
export interface WatchOptions extends LogRange, LossOptions {
  /** Only commands of this namespace, which must exist. */
  readonly namespace?: string | undefined
  /** If true, the namespace need not exist yet, and the watch waits until an operator creates it. */
  readonly waitForNamespace?: boolean | undefined
  /**
   * By default, a checkpoint proves each entry before it is yielded, and the connection also downloads the signed heads of the
   * other namespaces in the same logs. If false, the reader trusts one replica, which can then leave out, repeat or reorder
   * entries, or change their verdicts.
   */
  readonly proven?: boolean | undefined
  /** Time to wait for each entry, in milliseconds. When it expires, the error is `ERR_TIMEOUT`. Default: no limit. */
  readonly timeoutMs?: number | undefined
  /** Ends the iteration without an error, as `log.close()` does. */
  readonly signal?: AbortSignal | undefined
}

export const watchOptionKinds: OptionKinds<WatchOptions> = {
  ...callOptionKinds,
  ...logRangeKinds,
  ...lossOptionKinds,
  namespace: ['string'],
  waitForNamespace: ['boolean'],
  proven: ['boolean'],
}

/** The context of a reader that has these options. @throws TypeError unless the reader is proven; as {@link AcceptedLosses.from}. */
export function withLosses(context: LogContext, options: WatchOptions): LogContext {
  if (options.acceptedLosses === undefined) return context
  if (options.proven === false)
    throw new TypeError('acceptedLosses applies only to a proven stream; leave out proven: false')
  return { ...context, losses: AcceptedLosses.from(context.view, options) }
}

type FollowOptions = Omit<WatchOptions, 'timeoutMs' | 'signal' | keyof LossOptions> & {
  readonly caughtUp?: boolean | undefined
  /** The caller leaves before it waits for new entries, so it does not count as a watch. Default: if it has `idleMsMax`. */
  readonly isBrief?: boolean
}

/** As {@link follow}, for an application. Its timeout and signal take effect even if no replica answers. */
export function watch(
  context: LogContext,
  options: WatchOptions & { readonly caughtUp?: boolean | undefined },
): AsyncGenerator<WatchEntry | CaughtUp> {
  const whole = withLosses(context, options)
  return eachWithDeadline(context.clock, options, (left) => follow(whole, options, left), { endsQuietly: true })
}

/**
 * Entries in log order, from the first requested generation to the newest. Groups are read concurrently, each in its
 * own order.
 * @param stop - ends the iteration without an error.
 * @param idleMsMax - the iteration fails if no replica delivers the next leaf within this time.
 * @throws TypeError, RangeError if the range is invalid.
 * @throws PolicyError `ERR_POLICY_NAMESPACE` if there is no such namespace.
 * @throws PolicyError `ERR_POLICY_RESTORED` if a restore removed the starting position; `details.goOnAfter` is the last
 *   position that both logs share. `ERR_POLICY_GENERATION` if the cluster is restored meanwhile: connect again, and
 *   continue after the last entry.
 * @throws CipherlogError `ERR_NOT_FOUND` if the log ends before that, `ERR_TRAIL_NOT_HERE` if no replica kept that log.
 * @throws CipherlogError `ERR_BUSY` if the handle or the replicas have no room for another watch.
 * @throws errors that no other replica could avoid: `ERR_VERIFY_*`, `ERR_POLICY_*`; `ERR_CLOSED` if the log was closed
 *   before. If it is closed meanwhile, the iteration ends.
 */
export function follow(
  whole: LogContext,
  given: FollowOptions,
  stop: AbortSignal,
  idleMsMax = Infinity,
): AsyncGenerator<WatchEntry | CaughtUp> {
  const options = { ...given, namespace: followedName(whole.view, given.namespace) }
  const { namespace, proven } = options
  if (proven === false) return followWith(whole, plainReading(whole, namespace), options, stop, idleMsMax)
  return (async function* () {
    // A page that reads no proven stream does not load this code.
    const { provenReading } = await import('./proven/proven-reading.ts')
    const reading = provenReading(whole, namespace === undefined ? undefined : [namespace])
    yield* followWith(whole, reading, options, stop, idleMsMax)
  })()
}

/** As {@link follow}, with the steps of any reading. */
export async function* followWith<S extends Step>(
  whole: LogContext,
  reading: Reading<S>,
  options: FollowOptions,
  stop: AbortSignal,
  idleMsMax = Infinity,
): AsyncGenerator<S | CaughtUp> {
  const { namespace, waitForNamespace = false, isBrief = idleMsMax < Infinity } = options
  whole.replicas.connection()
  const ended = new AbortController()
  const signal = AbortSignal.any([whole.replicas.closed, ended.signal, stop])
  const persistently = <T>(work: () => Promise<T>) => retryUntilAborted(whole.replicas, idleMsMax, signal, work)
  const hold = isBrief ? undefined : countWatch(whole.view.logs, signal)
  let tellsEnd = options.caughtUp === true
  /** The logs that are being read, and finished logs that have no successor among them. */
  let legs: Leg<S>[] = []
  /** Logs whose predecessors are still being read. */
  let waiting: LogPart[] = []
  /** Origins of all logs that were looked at. */
  const known = new Set<string>()
  const arrived: Arrived<S>[] = []
  let wake = (): void => undefined
  const ask = (leg: Leg<S>): void => {
    const arrive = (step: Arrived<S>['step']): void => {
      arrived.push({ leg, step })
      wake()
    }
    leg.entries.next().then(
      (result) => arrive(() => result),
      (error: unknown) =>
        arrive(() => {
          throw error
        }),
    )
  }
  const add = (parts: readonly LogPart[]): void => {
    waiting.push(...parts)
    for (const { origin } of parts) known.add(origin)
  }
  const beginReady = (): void => {
    const unread = [...waiting, ...legs.filter(({ isDone }) => !isDone).map(({ part }) => part)]
    const ready = waiting.filter(({ before }) => !unread.some(({ origin }) => before.includes(origin)))
    waiting = waiting.filter((part) => !ready.includes(part))
    const begun = ready.map((part): Leg<S> => {
      const entries = followLog(part, { reading, tellsEnd }, signal, idleMsMax)
      return { part, entries, position: positionBefore(part), isCaughtUp: false, isDone: false }
    })
    // A position in a log implies that its predecessors were read.
    legs = [...legs.filter(({ part }) => !ready.some(({ before }) => before.includes(part.origin))), ...begun]
    hold?.(legs.filter(({ isDone }) => !isDone).length)
    begun.forEach(ask)
  }
  try {
    hold?.(1)
    const first = await persistently(async () => {
      await learnLogs(whole, options)
      const contexts = await reading.contexts()
      const parts = await partsOf(whole, contexts, options)
      if (namespace !== undefined && !waitForNamespace) await requireNamespace(contexts[0]!.view, namespace)
      return parts
    })
    if (first === undefined) return
    add(first)
    beginReady()
    while (legs.some(({ isDone }) => !isDone)) {
      if (arrived.length === 0) await new Promise<void>((resolve) => (wake = resolve))
      const { leg, step } = arrived.shift()!
      const { done, value } = step()
      if (done === true) {
        // The log has not been read to its end, so no cursor may name its successors.
        if (signal.aborted) return
        leg.isDone = true
        if (value !== undefined) {
          const next = await persistently(async () =>
            partsAfterEnd(whole, await reading.contexts(), options, leg.part, value, known),
          )
          if (next === undefined) return
          legs = legs.filter((each) => each !== leg)
          add(next)
        }
        beginReady()
      } else if (value.caughtUp === true) {
        leg.position = value.position
        leg.isCaughtUp = true
      } else {
        leg.position = value.position
        yield legs.length === 1 ? value : { ...value, resume: joinPositions(legs) }
      }
      if (tellsEnd && legs.some(({ isDone }) => !isDone) && legs.every((each) => each.isCaughtUp || each.isDone)) {
        tellsEnd = false
        yield { caughtUp: true, position: joinPositions(legs) }
      }
      if (done !== true) ask(leg)
    }
  } finally {
    ended.abort()
    await Promise.all(legs.map(({ entries }) => entries.return(undefined)))
  }
}

/** A log that is read. */
interface Leg<S extends Step> {
  readonly part: LogPart
  readonly entries: ReturnType<typeof followLog<S>>
  /** The position of the last entry that was yielded. */
  position: string
  isCaughtUp: boolean
  isDone: boolean
}

interface Arrived<S extends Step> {
  readonly leg: Leg<S>
  /** Throws what the log threw. */
  readonly step: () => IteratorResult<S | CaughtUp, PartStart | undefined>
}

/** The rest of a log that ended while it was being read, and its successors. */
async function partsAfterEnd(
  whole: LogContext,
  contexts: readonly LogContext[],
  range: WatchOptions,
  part: LogPart,
  start: PartStart,
  known: ReadonlySet<string>,
): Promise<LogPart[]> {
  const { generation, origin } = part
  const context = contexts.find(({ view }) => hasLog(view, generation, origin))
  const rest = context === undefined ? [] : [{ ...part, context, start }]
  const next = await partsSince(whole, contexts, range, known)
  const { since } = start
  return [...rest, ...next.map((each) => ({ ...each, start: { ...each.start, since } }))]
}

function hasLog({ lineage }: LogView, generation: number, origin: string): boolean {
  return lineage.generations.includes(generation) && lineage.originOf(generation) === origin
}

/** The position before the first entry. Leaf 0 holds no command. */
function positionBefore({ origin, start: { leaf, commandsDone } }: LogPart): string {
  return commandsDone > 0 ? `${origin}#${leaf}.${commandsDone - 1}` : `${origin}#${Math.max(leaf - 1, 0)}`
}

/** The name on the log, which for statistics is not the declared one. */
export function followedName(view: LogView, name: string | undefined): string | undefined {
  const [stored, other] = name === undefined ? [] : resolveName(view.current.registry, name)
  return other === undefined ? stored : name
}

/** Without this check, a misspelt name would be followed forever without an error. */
export async function requireNamespace(view: LogView, name: string): Promise<void> {
  if ((await view.find(({ registry }) => registry.namespace(name))) !== undefined) return
  const stored = resolveName(view.current.registry, name).join(' or ')
  throw new PolicyError(
    'ERR_POLICY_NAMESPACE',
    stored === name
      ? `The log has no namespace ${name}; check the name, or wait for it with waitForNamespace.`
      : `The statistics ${name} are newer than this call, or have several declarations; name ${stored}.`,
  )
}
