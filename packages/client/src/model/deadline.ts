/**
 * Timeouts and cancellation of calls. When a write ends early, either its command was not sent, or the error holds the
 * bytes that were sent.
 */
import { CipherlogError, errorCode, type TimedClock } from '@cipherlog/core'
import type { OptionKinds } from '@cipherlog/value/arguments'

/**
 * Options that every call accepts. If a write ends early after it was sent, the error is
 * {@link CommandOutcomeUnknownError}.
 */
export interface CallOptions {
  /**
   * The timeout of the whole call, in milliseconds. In an iteration, it applies to the wait for each entry. When it
   * expires, the error is `ERR_TIMEOUT`. Default: the `readMsMax` or `proposeMsMax` that the log was connected with.
   */
  readonly timeoutMs?: number | undefined
  /** Cancels the call. The error is `ERR_ABORTED`, with the signal's reason as its `cause`. */
  readonly signal?: AbortSignal | undefined
}

export const callOptionKinds: OptionKinds<CallOptions> = { timeoutMs: ['number'], signal: ['object', 'null'] }

interface Limits extends CallOptions {
  /** The clock of the timeout, if it is a default that extends on a slow line. */
  readonly timer?: TimedClock | undefined
  /** For a call that can wait although the replicas answer: names what it waits for at the moment. */
  readonly waitsFor?: (() => string) | undefined
}

interface Fault {
  readonly address: string
  readonly error: CipherlogError
  /** Whether any replica has answered since. */
  isPast: boolean
}

/** By the clock of a handle, which is its own. Its calls share bundles and requests, so a fault belongs to no single call. */
const lastFaults = new WeakMap<TimedClock, Fault>()

/** Notes a fault that is retried, so that the calls which time out meanwhile can name it. */
export function noteFault(clock: TimedClock, address: string, error: CipherlogError): void {
  // A follower that names the leader has done its part.
  if (error.code === 'ERR_NOT_LEADER' && error.details['leaderId'] !== undefined) return
  lastFaults.set(clock, { address, error, isPast: false })
}

/** Notes an answer of a replica. The faults before it do not explain why a wait goes on. */
export function noteAnswer(clock: TimedClock): void {
  const fault = lastFaults.get(clock)
  if (fault !== undefined) fault.isPast = true
}

/** Ends one call when its timeout expires or its caller's signal aborts. */
export class Deadline {
  readonly #ended = new AbortController()
  /**
   * Parts of the work that stop on their own when the signal aborts. They report a more precise error, because they may
   * already have sent something.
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
 * Runs `work` under the timeout and the signal of a call.
 * @throws CipherlogError `ERR_TIMEOUT`, `ERR_ABORTED` when it has to end; RangeError on an invalid time.
 */
export function withDeadline<T>(
  clock: TimedClock,
  options: Limits,
  work: (deadline: Deadline | undefined) => Promise<T>,
): Promise<T> {
  return hasLimits(options) ? limited(clock, options, work) : work(undefined)
}

export function hasLimits({ timeoutMs, signal }: CallOptions): boolean {
  return timeoutMs !== undefined || signal !== undefined
}

async function limited<T>(
  clock: TimedClock,
  { timeoutMs = Infinity, signal, timer = clock, waitsFor }: Limits,
  work: (deadline: Deadline) => Promise<T>,
): Promise<T> {
  // Not `timeoutMs <= 0`: NaN is to be refused too.
  if (!(timeoutMs > 0)) throw new RangeError('timeoutMs must be a number of milliseconds above 0')
  if (signal?.aborted === true) throw aborted(signal.reason)
  const deadline = new Deadline()
  const faultBefore = lastFaults.get(clock)
  const expire = (): void => {
    const fault = lastFaults.get(clock)
    const isUnrelated = fault === faultBefore || (waitsFor !== undefined && fault?.isPast === true)
    deadline.end(late(timeoutMs, waitsFor?.(), isUnrelated ? undefined : fault))
  }
  const abort = (): void => deadline.end(aborted(signal!.reason))
  signal?.addEventListener('abort', abort, { once: true })
  const cancel = timeoutMs === Infinity ? undefined : timer.after(timeoutMs, expire)
  try {
    return await new Promise<T>((resolve, reject) => {
      deadline.signal.addEventListener('abort', () => {
        if (deadline.selfCancelling.size === 0) reject(deadline.signal.reason as CipherlogError)
      })
      work(deadline).then(resolve, reject)
    })
  } finally {
    cancel?.()
    signal?.removeEventListener('abort', abort)
  }
}

/**
 * Runs work that stops on its own when `signal` aborts, and reports that work's error.
 * @throws CipherlogError `ERR_TIMEOUT` if the timeout expired.
 */
export async function cancellable<T>(
  deadline: Deadline | undefined,
  work: (signal: AbortSignal | undefined) => Promise<T>,
): Promise<T> {
  if (deadline === undefined) return work(undefined)
  deadline.selfCancelling.add(work)
  try {
    return await work(deadline.signal)
  } catch (error) {
    const reason: unknown = deadline.signal.reason
    throw errorCode(reason) === 'ERR_TIMEOUT' ? reason : error
  } finally {
    deadline.selfCancelling.delete(work)
  }
}

/**
 * Lets `return()` and `throw()` end a stream at once. A generator takes these calls only after a pending `next()`, which may
 * wait for ever. Each generator that the SDK hands out needs this, because one that wraps another does not pass them on.
 * @param start - its generator must finish when the signal aborts. That happens only while a `next()` is pending.
 */
export function interruptible<T, R>(start: (interrupted: AbortSignal) => AsyncGenerator<T, R>): AsyncGenerator<T, R> {
  const interrupted = new AbortController()
  const stream = start(interrupted.signal)
  const [next, finish, fail] = [stream.next.bind(stream), stream.return.bind(stream), stream.throw.bind(stream)]
  let pending = 0
  const interrupt = (): void => void (pending > 0 && interrupted.abort())
  stream.next = () => (pending++, next().finally(() => pending--))
  stream.return = (value) => (interrupt(), finish(value))
  stream.throw = (error) => (interrupt(), fail(error))
  return stream
}

/** An {@link interruptible} stream that waits only for another one. */
export function deriveStream<S, T>(
  source: AsyncGenerator<S>,
  derive: (source: AsyncGenerator<S>) => AsyncGenerator<T>,
): AsyncGenerator<T> {
  return interruptible((interrupted) => {
    // The pending `next()` gets any error.
    interrupted.addEventListener('abort', () => void source.return(undefined).catch(() => undefined))
    return derive(source)
  })
}

interface Ending {
  /** The iteration waits for new entries, and ends without an error when the caller's signal aborts. */
  readonly endsQuietly?: boolean
  /** The time allowed for cleaning up after a timeout or an abort. */
  readonly endMsMax?: number
}

/**
 * Iterates under the timeout and the signal of a call. The iteration is {@link interruptible}.
 * @param start - starts the iteration. Its signal aborts when the caller no longer waits for entries.
 * @throws as {@link withDeadline}.
 */
export function eachWithDeadline<T>(
  clock: TimedClock,
  options: CallOptions,
  start: (left: AbortSignal) => AsyncGenerator<T>,
  ending: Ending = {},
): AsyncGenerator<T> {
  return interruptible((interrupted) => iterate(clock, options, start, ending, interrupted))
}

async function* iterate<T>(
  clock: TimedClock,
  { timeoutMs, signal }: CallOptions,
  start: (left: AbortSignal) => AsyncGenerator<T>,
  { endsQuietly = false, endMsMax = 1 }: Ending,
  interrupted: AbortSignal,
): AsyncGenerator<T> {
  const left = new AbortController()
  const entries = start(left.signal)
  const leave = (): void => left.abort()
  const waitsFor = endsQuietly ? () => 'the next entry' : undefined
  let isWaiting = false
  let giveUp: ((nothing: undefined) => void) | undefined
  interrupted.addEventListener('abort', () => giveUp?.(undefined))
  const nextUnlessInterrupted = () =>
    new Promise<IteratorResult<T> | undefined>((resolve, reject) => {
      giveUp = resolve
      entries.next().then(resolve, reject)
    })
  try {
    while (!interrupted.aborted) {
      isWaiting = true
      const next = await withDeadline(clock, { timeoutMs, signal, waitsFor }, nextUnlessInterrupted)
      if (next === undefined) return
      isWaiting = false
      if (next.done === true) return
      // A caller that aborts between two entries may never ask again, and its watch must still free its place.
      if (endsQuietly) signal?.addEventListener('abort', leave)
      try {
        yield next.value
      } finally {
        signal?.removeEventListener('abort', leave)
      }
    }
  } catch (error) {
    if (!endsQuietly || signal?.aborted !== true || errorCode(error) !== 'ERR_ABORTED') throw error
  } finally {
    leave()
    const finish = (msMax: number | undefined) =>
      withDeadline(clock, { timeoutMs: msMax }, () => entries.return(undefined))
    // The pending entry may never arrive. The caller already knows why the iteration ended.
    if (isWaiting) await finish(endMsMax).catch(() => undefined)
    else await finish(timeoutMs)
  }
}

function aborted(cause: unknown): CipherlogError {
  return new CipherlogError('ERR_ABORTED', 'The call was aborted by its signal.', { cause })
}

function late(ms: number, awaited: string | undefined, fault: Fault | undefined): CipherlogError {
  const message = `The call timed out after ${ms} ms${awaited === undefined ? '' : `, while it waited for ${awaited}`}.`
  if (fault === undefined) return new CipherlogError('ERR_TIMEOUT', message)
  const { address, error: cause } = fault
  return new CipherlogError(
    'ERR_TIMEOUT',
    `${message} The last error was ${cause.code} at ${address}: ${cause.message}`,
    { cause },
  )
}
