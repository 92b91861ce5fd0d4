/**
 * Deadlines and signals of calls. A call that ends early leaves no doubt about a write: either its command was not sent,
 * or the error holds the bytes that were.
 */
import { CipherlogError, errorCode, type TimedClock } from '@cipherlog/core'

/** Options of each call. If a call ends early whose write was sent, the error is {@link CommandOutcomeUnknownError}. */
export interface CallOptions {
  /**
   * Time for the whole call, in milliseconds; in an iteration, time to wait for each entry. When it is over, the error is
   * `ERR_TIMEOUT`. Default: what the log was connected with.
   */
  readonly timeoutMs?: number | undefined
  /** Ends the call when it aborts. The error is `ERR_ABORTED`, with the signal's reason as `cause`. */
  readonly signal?: AbortSignal | undefined
}

/** The limits of one call. */
export class Deadline {
  readonly #ended = new AbortController()
  /**
   * Parts of the work that end by themselves when the signal aborts, and know a better reason: they may have sent
   * something.
   */
  readonly selfCancelling = new Set<object>()

  /** Aborts when the call has to end, with the error as reason. */
  get signal(): AbortSignal {
    return this.#ended.signal
  }

  end(error: CipherlogError): void {
    this.#ended.abort(error)
  }
}

/**
 * Does `work` within the limits of a call.
 * @throws CipherlogError `ERR_TIMEOUT`, `ERR_ABORTED` when it has to end; RangeError on an invalid time.
 */
export function withDeadline<T>(
  clock: TimedClock,
  options: CallOptions,
  work: (limits: Deadline | undefined) => Promise<T>,
): Promise<T> {
  return hasLimits(options) ? limited(clock, options, work) : work(undefined)
}

export function hasLimits({ timeoutMs, signal }: CallOptions): boolean {
  return timeoutMs !== undefined || signal !== undefined
}

async function limited<T>(
  clock: TimedClock,
  { timeoutMs = Infinity, signal }: CallOptions,
  work: (limits: Deadline) => Promise<T>,
): Promise<T> {
  // Not `timeoutMs <= 0`: NaN is to be refused too.
  if (!(timeoutMs > 0)) throw new RangeError('timeoutMs is a number of milliseconds above 0')
  if (signal?.aborted === true) throw aborted(signal.reason)
  const limits = new Deadline()
  const abort = (): void => limits.end(aborted(signal!.reason))
  signal?.addEventListener('abort', abort, { once: true })
  const cancel = timeoutMs === Infinity ? undefined : clock.after(timeoutMs, () => limits.end(late(timeoutMs)))
  try {
    return await new Promise<T>((resolve, reject) => {
      limits.signal.addEventListener('abort', () => {
        if (limits.selfCancelling.size === 0) reject(limits.signal.reason as CipherlogError)
      })
      work(limits).then(resolve, reject)
    })
  } finally {
    cancel?.()
    signal?.removeEventListener('abort', abort)
  }
}

/**
 * Does work that ends by itself when `signal` aborts, and keeps its error.
 * @throws CipherlogError `ERR_TIMEOUT` if the time was over.
 */
export async function cancellable<T>(
  limits: Deadline | undefined,
  work: (signal: AbortSignal | undefined) => Promise<T>,
): Promise<T> {
  if (limits === undefined) return work(undefined)
  limits.selfCancelling.add(work)
  try {
    return await work(limits.signal)
  } catch (error) {
    const reason: unknown = limits.signal.reason
    throw errorCode(reason) === 'ERR_TIMEOUT' ? reason : error
  } finally {
    limits.selfCancelling.delete(work)
  }
}

/**
 * Iterates within the limits of a call.
 * @param start - its signal aborts when nobody waits for entries any more.
 * @param how.endsQuietly - the iteration ends without an error when the caller's signal aborts.
 * @param how.endMsMax - time to finish in after a limit was reached.
 * @throws as {@link withDeadline}.
 */
export async function* eachWithDeadline<T>(
  clock: TimedClock,
  options: CallOptions,
  start: (left: AbortSignal) => AsyncGenerator<T>,
  { endsQuietly = false, endMsMax = 1 }: { readonly endsQuietly?: boolean; readonly endMsMax?: number } = {},
): AsyncGenerator<T> {
  const { timeoutMs, signal } = options
  const left = new AbortController()
  const entries = start(left.signal)
  let isWaiting = false
  try {
    for (;;) {
      isWaiting = true
      const next = await withDeadline(clock, { timeoutMs, signal }, () => entries.next())
      isWaiting = false
      if (next.done === true) return
      yield next.value
    }
  } catch (error) {
    if (!endsQuietly || signal?.aborted !== true || errorCode(error) !== 'ERR_ABORTED') throw error
  } finally {
    left.abort()
    const finish = (msMax: number | undefined) =>
      withDeadline(clock, { timeoutMs: msMax }, () => entries.return(undefined))
    // The entry that it waits for may never come. The caller knows why the iteration ended.
    if (isWaiting) await finish(endMsMax).catch(() => undefined)
    else await finish(timeoutMs)
  }
}

function aborted(cause: unknown): CipherlogError {
  return new CipherlogError('ERR_ABORTED', "The caller's signal ended the call.", { cause })
}

function late(ms: number): CipherlogError {
  return new CipherlogError('ERR_TIMEOUT', `The call did not end within its ${ms} ms.`)
}
