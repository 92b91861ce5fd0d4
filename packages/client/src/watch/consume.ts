/**
 * A consumer: a reader of the log that continues where it stopped, after a restart and on another machine.
 *
 * Entries are delivered at least once. An entry counts as processed when the next one is requested, and the offset is
 * stored within a second. So after a crash, about a second's worth of entries is delivered again.
 */
import { errorCode, PolicyError } from '@cipherlog/core'
import type { OptionKinds } from '../model/arguments.ts'
import { eachWithDeadline, withDeadline } from '../model/deadline.ts'
import { noResult } from '../model/errors.ts'
import { ConsumerOffset, type StoredOffset, type ConsumerStart } from './consumer-offset.ts'
import { joinPositions } from './cursor.ts'
import type { Kv } from '../values/kv.ts'
import type { LogContext, WatchEntry } from './log-entry.ts'
import { millisecondsOf } from './log-time.ts'
import { LostCursorError } from './restored-cursor.ts'
import { retryTransient } from '../transport/read-retries.ts'
import { follow, watchOptionKinds, type WatchOptions } from './watch.ts'

/**
 * Options of `consume`. `from`, `after` and `since` apply only to the first run. Later runs start at the stored offset.
 */
export interface ConsumeOptions extends WatchOptions {
  /** The `kv` namespace that stores the offsets of consumers, each under its consumer's name. Required. */
  readonly offsets?: string | undefined
  /**
   * If true, this process waits while another one uses the name, and takes over when that one closes or has been silent for
   * about ten seconds. If it loses the name, it waits again instead of failing.
   */
  readonly standby?: boolean | undefined
  /** @deprecated Use {@link ConsumeOptions.offsets}. */
  readonly places?: string | undefined
}

export const consumeOptionKinds: OptionKinds<ConsumeOptions> = {
  ...watchOptionKinds,
  offsets: ['string'],
  standby: ['boolean'],
  places: ['string'],
}

/**
 * Time to store the last offset after the caller's signal has aborted. If that fails, the entries are delivered again.
 */
const endMsMax = 500
/** The same when the log is closed. */
const closeMsMax = 5_000

/** The consumers of one open log. */
export class Consumers {
  readonly #context: LogContext
  readonly #closing = new AbortController()
  readonly #running = new Set<ConsumerOffset>()

  constructor(context: LogContext) {
    this.#context = context
  }

  /**
   * @throws CipherlogError `ERR_CONSUMER_TAKEN` when another process takes over this name, unless this one is a standby; as
   *   {@link follow} and `Kv.put`.
   * @throws PolicyError `ERR_POLICY_RESTORED` once, if a restore has kept the offset and removed the entry that it names.
   */
  consume(offsets: Kv<StoredOffset>, name: string, options: ConsumeOptions): AsyncGenerator<WatchEntry> {
    return eachWithDeadline(this.#context.clock, options, (left) => this.#consume(left, offsets, name, options), {
      endsQuietly: true,
      endMsMax,
    })
  }

  /** Ends all consumers, and stores their offsets. Undefined if none runs. */
  close(): Promise<void> | undefined {
    const ended = [...this.#running].map((offset) => offset.end())
    this.#closing.abort()
    if (ended.length === 0) return undefined
    const stored = withDeadline(this.#context.clock, { timeoutMs: closeMsMax }, () => Promise.all(ended))
    // After a failure the log is closed anyway, and the entries come again, as after a crash.
    return stored.then(() => undefined, noResult)
  }

  async *#consume(
    left: AbortSignal,
    offsets: Kv<StoredOffset>,
    name: string,
    options: ConsumeOptions,
  ): AsyncGenerator<WatchEntry> {
    for (;;) {
      try {
        return yield* this.#takeTurn(left, offsets, name, options)
      } catch (error) {
        if (options.standby !== true || errorCode(error) !== 'ERR_CONSUMER_TAKEN') throw error
        if (left.aborted) return
      }
    }
  }

  async *#takeTurn(
    left: AbortSignal,
    offsets: Kv<StoredOffset>,
    name: string,
    options: ConsumeOptions,
  ): AsyncGenerator<WatchEntry> {
    const context = this.#context
    const signal = AbortSignal.any([left, this.#closing.signal])
    const firstStart = () => checkedStart(context, options, left)
    const standby = options.standby === true ? await import('./standby.ts') : undefined
    const take = () => ConsumerOffset.take(context, offsets, name, { signal: left, firstStart })
    // Like the reading that follows, this waits for the cluster as long as the caller does.
    const offset = await (standby?.takeWhenFree(context, offsets, name, { options, signal, firstStart }) ??
      retryTransient(context.replicas, { timeoutMs: Infinity, signal: left }, take))
    if (offset === undefined) return
    this.#running.add(offset)
    const { namespace, waitForNamespace, until, proven } = options
    const { after, from, since } = offset.start
    const start = after === undefined ? { from, since } : { after }
    try {
      for await (const entry of follow(
        context,
        { namespace, waitForNamespace, until, proven, ...start, caughtUp: true },
        signal,
      )) {
        if (entry.caughtUp === true) {
          // No entry up to here is for this consumer, so this part of the log need not be searched again.
          offset.advance(entry.position)
          continue
        }
        // A consumer of all namespaces skips the writes of offsets.
        if (namespace === undefined && entry.namespace === offsets.namespace) continue
        // An offset may have been stored before log time had reached `since`.
        if (entry.logTime < (since ?? 0)) continue
        await offset.confirm()
        if (this.#closing.signal.aborted) return
        yield entry
        offset.advance(entry.resume)
      }
    } catch (error) {
      // No option overrides a stored offset, so every later start would fail in the same way.
      if (!(error instanceof LostCursorError) || offset.start.after !== after) throw error
      const { code, details } = error
      offset.advance(details['goOnAfter'] as string)
      const message = `A restore has removed entries that consumer ${name} had passed. Its offset is now the last entry that was kept; start it again to continue there.`
      throw new PolicyError(code, message, { cause: error, details })
    } finally {
      await offset.end().finally(() => this.#running.delete(offset))
    }
  }
}

/** Validates the start that the options name. It is stored permanently, so an invalid one must fail first. */
async function checkedStart(
  context: LogContext,
  { namespace, waitForNamespace, after, from, since }: ConsumeOptions,
  signal: AbortSignal,
): Promise<ConsumerStart> {
  if (after === undefined && from === undefined) {
    return since === undefined ? { from: 0 } : { since: millisecondsOf('since', since) }
  }
  const range = { namespace, waitForNamespace, after, from, since }
  for await (const _first of follow(context, { ...range, caughtUp: true }, signal)) break
  if (from === undefined || from === 0) return { after, from }
  // After a restore or a split, the same number is a leaf of another log.
  const logs = await context.view.logs.newestOf(namespace)
  return { after: joinPositions(logs.map(({ view }) => ({ position: `${view.trusted.origin}#${from - 1}` }))) }
}
