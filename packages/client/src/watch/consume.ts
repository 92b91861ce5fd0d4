/**
 * A consumer: a reader of the log that continues where it stopped, after a restart and on another machine.
 *
 * Entries are delivered at least once. An entry counts as processed when the next one is requested, and the offset is
 * stored within a second. So after a crash, about a second's worth of entries is delivered again. A handler that ends
 * after a stop may have given up, so its entry counts only with `finishOnAbort`.
 */
import type { OptionKinds } from '@cipherlog/value/arguments'
import type { Keyring } from '../keys/keyring.ts'
import { deriveStream, eachWithDeadline, withDeadline } from '../model/deadline.ts'
import { noResult } from '../model/errors.ts'
import type { Consumer } from './consumer-entries.ts'
import type { ConsumerOffset, StoredOffset } from './consumer-offset.ts'
import type { Delivery } from './consumer-turns.ts'
import type { Kv } from '../values/kv.ts'
import { erased, type LogContext, type WatchEntry } from './log-entry.ts'
import { lost } from './proven/accepted-losses.ts'
import { watchOptionKinds, withLosses, type WatchOptions } from './watch.ts'

/**
 * Options of `consume`. `from`, `after` and `since` apply only to the first run. Later runs start at the stored offset.
 * The offset is stored within a second, and by `close`. An entry comes again if its handler throws, leaves the loop or is running at
 * `close`. A restore sets the offset back. If it has removed the offset's entry, one start fails with `ERR_POLICY_RESTORED`.
 * To give up a value before which the consumer stops, delete its name in `offsets`, and start it after `details.resume` of the error.
 */
export interface ConsumeOptions extends WatchOptions {
  /** The `kv` namespace that stores the offsets of consumers, each under its consumer's name. Required. */
  readonly offsets?: string | undefined
  /**
   * If true, this process waits while another one uses the name, and takes over when that one closes or has been silent for
   * about ten seconds while an entry waits. If it loses the name, it waits again instead of failing.
   */
  readonly standby?: boolean | undefined
  /**
   * With `standby`: the time for which the active process may fail to answer before this one takes over, in milliseconds. Set it
   * above the longest time for which a handler blocks its thread. Default and minimum: 6,000.
   */
  readonly takeoverMs?: number | undefined
  /**
   * If true, an entry counts as processed even if `signal` aborts during its handler. A handler that gives up must then throw or
   * leave the loop, or its entry is lost. By default, the next start gets that entry again.
   */
  readonly finishOnAbort?: boolean | undefined
  /**
   * If true, the consumer also yields the entries whose key or grant it lacks, and never gets their values. By default, it throws
   * before such an entry. A consumer without `namespace` always passes the namespaces for which it lacks the grant `read`.
   */
  readonly skipUnreadable?: boolean | undefined
}

export const consumeOptionKinds: OptionKinds<ConsumeOptions> = {
  ...watchOptionKinds,
  offsets: ['string'],
  standby: ['boolean'],
  takeoverMs: ['number'],
  finishOnAbort: ['boolean'],
  skipUnreadable: ['boolean'],
}

/**
 * Time to store the last offset after the caller's signal has aborted. If that fails, the entries are delivered again.
 */
const endMsMax = 500
/** The same when the log is closed, or the signal has aborted during a handler. */
const closeMsMax = 5_000
/** The owner of a name looks for a knock three times meanwhile. */
export const takeoverMsMin = 6_000

/** The consumers of one open log. */
export class Consumers {
  readonly #context: LogContext
  readonly #keyring: Keyring
  readonly #closing = new AbortController()
  readonly #running = new Set<ConsumerOffset>()

  constructor(context: LogContext, keyring: Keyring) {
    this.#context = context
    this.#keyring = keyring
  }

  /**
   * @throws CipherlogError `ERR_CONSUMER_TAKEN` when another process takes over this name, unless this one is a standby;
   *   `ERR_CONSUMER_NAMESPACE`; `ERR_KEY_MISSING` or `ERR_POLICY_READ` before a value that it cannot open yet; as `follow` and `Kv.put`.
   * @throws PolicyError `ERR_POLICY_RESTORED` once, if a restore has kept the offset and removed the entry that it names.
   */
  consume(
    offsets: Kv<StoredOffset>,
    name: string,
    options: ConsumeOptions,
    { context = this.#context, ...ofChanges }: Partial<Pick<Consumer, 'context' | 'selection' | 'owing'>> = {},
  ): AsyncGenerator<WatchEntry> {
    const { standby, takeoverMs } = options
    if (takeoverMs !== undefined) {
      if (standby !== true) throw new TypeError('takeoverMs applies only to a standby; pass standby: true')
      if (!(takeoverMs >= takeoverMsMin)) throw new RangeError(`takeoverMs must be at least ${takeoverMsMin}`)
    }
    const reading = {
      ...withLosses(context, options),
      ...(options.skipUnreadable !== true && { withStoredProblems: true as const }),
    }
    return this.#consume({ context: reading, keyring: this.#keyring, offsets, name, options, ...ofChanges })
  }

  /** Ends all consumers, and stores their offsets. Undefined if none runs. */
  close(): Promise<void> | undefined {
    const stored = this.#running.size === 0 ? undefined : this.#end([...this.#running])
    this.#closing.abort()
    return stored
  }

  async #end(offsets: readonly ConsumerOffset[]): Promise<void> {
    const ended = Promise.all(offsets.map((offset) => offset.end()))
    // After a failure the entries come again, as after a crash.
    await withDeadline(this.#context.clock, { timeoutMs: closeMsMax }, () => ended).catch(noResult)
  }

  #consume(consumer: Consumer): AsyncGenerator<WatchEntry> {
    const [{ context, options }, running, closing] = [consumer, this.#running, this.#closing.signal]
    async function* start(left: AbortSignal) {
      // A page without consumers does not load this code.
      const { takeTurns } = await import('./consumer-turns.ts')
      yield* takeTurns(consumer, running, { left, closing })
    }
    const deliveries = eachWithDeadline(context.clock, options, start, { endsQuietly: true, endMsMax })
    return deriveStream(deliveries, () => this.#deliver(consumer, deliveries))
  }

  async *#deliver(consumer: Consumer, deliveries: AsyncIterable<Delivery>): AsyncGenerator<WatchEntry> {
    const { options } = consumer
    for await (const { entry, offset } of deliveries) {
      yield entry
      const isAborted = options.signal?.aborted === true
      if (!isAborted || options.finishOnAbort === true) {
        if (entry.problem !== undefined) warnOfPassed(consumer, entry)
        offset.advance(entry.resume)
      }
      if (isAborted) await this.#end([offset])
    }
  }
}

/** Warns once for each consumer, namespace and problem. A proven stream passes only the losses that its caller has accepted. */
function warnOfPassed({ context, name, options }: Consumer, entry: WatchEntry): void {
  const { namespace, position, problem } = entry
  const { onWarning, proven, skipUnreadable } = options
  if (skipUnreadable === true || problem === erased || (problem === lost && proven !== false)) return
  context.safeguards.warn(
    {
      code: 'value-passed',
      cause: `${name} ${namespace} ${problem}`,
      message: `The consumer ${name} has passed the value at ${position} of ${namespace} without opening it (${problem}), and will not get it again. Either nobody can open it, or the consumer names no namespace and may not read this one. Further such values are not reported.`,
    },
    onWarning,
  )
}
