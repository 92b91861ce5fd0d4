/**
 * Retries reads after transient faults, such as an election, a restart or a split, until the deadline of the call. A
 * read has many steps, and each of them may give up early. Only this layer knows the caller's deadline.
 */
import { CipherlogError, errorCode, sleep } from '@cipherlog/core'
import { deriveStream, eachWithDeadline, withDeadline, type CallOptions } from '../model/deadline.ts'
import { logEnded } from '../model/errors.ts'
import { faultOf, isLoneClaim } from './faults.ts'
import type { Replicas } from './replicas.ts'

/** Whether the same read may succeed later although neither the caller nor an operator has changed anything. */
export function isTransient(error: unknown): boolean {
  if (!(error instanceof CipherlogError) || error.code === 'ERR_UNIMPLEMENTED') return false
  return lacksQuorum(error) || error.code === logEnded || faultOf(error) === 'transient'
}

/** Whether the newest checkpoint is too old although the clocks are right, as it is for a moment after a cluster has started. */
export function lacksQuorum(error: unknown): boolean {
  return (
    error instanceof CipherlogError && error.code === 'ERR_KEY_UNPROVEN' && error.details['because'] === 'no-quorum'
  )
}

/**
 * Runs `read` until it succeeds, fails permanently, or times out.
 * @param options.timeoutMs - after this time the last fault is thrown; default: `readMsMax`.
 * @param read - its signal aborts when the caller no longer waits for the result.
 * @param passes - selects the faults after which the read is repeated.
 */
export async function retryTransient<T>(
  replicas: Replicas,
  { timeoutMs, signal }: CallOptions,
  read: (signal: AbortSignal | undefined) => Promise<T>,
  passes: (error: unknown) => boolean = isTransient,
): Promise<T> {
  const { clock } = replicas
  const limit = timeoutMs === undefined ? replicas.limitClock('readMsMax') : clock
  const endsAt = limit.monotonic() + (timeoutMs ?? replicas.readMsMax)
  let fault: unknown
  for (let attempt = 0; ; attempt++) {
    try {
      // The first attempt may need longer, for example to open a large sum.
      if (attempt === 0) return await read(signal)
      const left = { timeoutMs: Math.max(1, endsAt - limit.monotonic()), signal, timer: limit }
      return await withDeadline(clock, left, (deadline) => read(deadline!.signal))
    } catch (error) {
      // An earlier fault explains more than the timeout does.
      if (fault === undefined || errorCode(error) !== 'ERR_TIMEOUT') fault = error
      if (!passes(fault) || signal?.aborted === true) throw error
      const pause = replicas.backoff(attempt * replicas.addresses.length, error)
      if (limit.monotonic() + pause >= endsAt) throw fault
      await sleep(clock, pause)
    }
  }
}

/**
 * As {@link retryTransient}, but resolves to undefined after an abort, because nobody waits for the error then.
 * Without a time limit it also outlasts the refusal of one replica while the others are down.
 */
export function retryUntilAborted<T>(
  replicas: Replicas,
  timeoutMs: number,
  signal: AbortSignal,
  read: () => Promise<T>,
): Promise<T | undefined> {
  const passes = (error: unknown) => isTransient(error) || (timeoutMs === Infinity && isLoneClaim(error))
  return retryTransient(replicas, { timeoutMs, signal }, read, passes).catch((error: unknown) => {
    if (signal.aborted) return undefined
    throw error
  })
}

/** Runs a read-only call: {@link retryTransient} under the caller's deadline. */
export function readWithDeadline<T>(
  replicas: Replicas,
  options: CallOptions,
  read: (signal: AbortSignal | undefined) => Promise<T>,
): Promise<T> {
  return withDeadline(replicas.clock, options, (deadline) =>
    retryTransient(replicas, { timeoutMs: options.timeoutMs, signal: deadline?.signal }, read),
  )
}

/** The progress that an iteration had made when a fault interrupted it. */
export interface Progress<T> {
  /** The last entry that the caller got; undefined if there is none yet. */
  readonly last: T | undefined
  /** The caller's `limit`, less the entries that it got. */
  readonly limit: number | undefined
}

/**
 * As {@link readWithDeadline}, for an iteration. The deadline holds for each entry.
 * @param start - yields the entries that follow the progress. It must not hold anything that needs to be closed.
 */
export function readEachWithDeadline<T>(
  replicas: Replicas,
  options: CallOptions & { readonly limit?: number | undefined },
  start: (progress: Progress<T>, left: AbortSignal) => AsyncGenerator<T>,
): AsyncGenerator<T> {
  return eachWithDeadline(replicas.clock, options, async function* (signal) {
    let progress: Progress<T> = { last: undefined, limit: options.limit }
    let entries: AsyncGenerator<T> | undefined
    const step = async (): Promise<IteratorResult<T>> => {
      // A generator that has thrown is finished, so it is kept only after a success.
      const present = entries ?? start(progress, signal)
      entries = undefined
      const next = await present.next()
      entries = present
      return next
    }
    for (;;) {
      const next = await retryTransient(replicas, { timeoutMs: options.timeoutMs, signal }, step)
      if (next.done === true) return
      progress = { last: next.value, limit: progress.limit && progress.limit - 1 }
      yield next.value
    }
  })
}

/** As {@link readEachWithDeadline}, for entries that come in runs, none of which is empty. */
export function readRunsWithDeadline<T>(
  replicas: Replicas,
  options: CallOptions & { readonly limit?: number | undefined },
  start: (progress: Progress<T>) => AsyncGenerator<Iterable<T>>,
): AsyncGenerator<T> {
  let progress: Progress<T> = { last: undefined, limit: options.limit }
  const runs = readEachWithDeadline(replicas, options, () => start(progress))
  return deriveStream(runs, async function* () {
    for await (const run of runs) {
      for (const entry of run) {
        progress = { last: entry, limit: progress.limit && progress.limit - 1 }
        yield entry
        // The request for the next run throws the error of the abort.
        if (options.signal?.aborted === true) break
      }
    }
  })
}
