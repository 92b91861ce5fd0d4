/**
 * The stored offset of a consumer: a value on the log itself, in a namespace that the application names.
 *
 * One process at a time owns a name, and the last one to start wins. The offset is written only on top of the value
 * that this process wrote last. So a process that has lost its name finds out before it stores anything.
 * The owner also answers the knocks of a [standby](./standby.ts).
 */
import { CipherlogError, errorCode, SerialQueue, systemRandom, toHex, type TimedClock } from '@cipherlog/core'
import { parsePosition } from '@cipherlog/format'
import type { Read } from '../read/reader.ts'
import { isTransient } from '../transport/read-retries.ts'
import type { Kv } from '../values/kv.ts'
import { noSubjectOrExpiry, subjectAndExpiryAfter } from '../write/update-options.ts'
import { everything, type Consumer } from './consumer-entries.ts'
import { joinPositions } from './cursor.ts'
import { looksLikeSeconds, millisecondsOf } from './log-time.ts'
import { follow, requireNamespace } from './watch.ts'

/** Where a consumer continues. Until an entry is processed, this is the start that its first process was given. */
export interface ConsumerStart {
  /** The last processed entry. It takes precedence over `from` and `since`. */
  readonly after?: string | undefined
  readonly from?: number | undefined
  /** Milliseconds. */
  readonly since?: number | undefined
  /** For `changes`: the log time up to which a retention may have dropped records before the first start. */
  readonly owedAfter?: number | undefined
}

export interface StoredOffset extends ConsumerStart {
  /** A random id of the process, so that processes write different values. */
  readonly process: string
  /** The namespace that the consumer reads, or `*` for all. Offsets that releases up to 0.4.0 have stored lack it. */
  readonly namespace?: string | undefined
  /** As in {@link Consumer}. */
  readonly selection?: string | undefined
  /** A standby has written the value again, and takes over unless the owner replaces it. */
  readonly knocked?: true | undefined
  /** The owner has ended, so a standby need not knock. */
  readonly ended?: true | undefined
}

const allNamespaces = '*'
/** The interval between saves, during which a consumer assumes that it still owns its name. */
const savedMsMax = 1_000
/** The interval at which an owner that stores nothing looks for a knock. */
const listeningMs = 2_000

export class ConsumerOffset {
  readonly #clock: TimedClock
  readonly #offsets: Kv<StoredOffset>
  readonly #name: string
  readonly #scope: Pick<StoredOffset, 'namespace' | 'selection'>
  readonly #process = toHex(systemRandom.bytes(8))
  #start: ConsumerStart = {}
  /** The value that this process replaces next. */
  #last: Pick<Read, 'position' | 'subjectId' | 'expiresAt'> | undefined
  #storedAfter: string | undefined
  #savedAt = 0
  /** Settles when the last save has. Saves must not overlap, because each names the position of the one before. */
  readonly #saves = new SerialQueue()
  #cancelTimer: (() => void) | undefined
  readonly #lost = new AbortController()
  #hasEnded = false
  /** Whether a standby may be waiting for the end of this process. */
  #isAwaited = false
  #stopListening: (() => void) | undefined
  #listenedAt = Infinity
  #silentMsMax = 0

  private constructor({ context, offsets, name, options, selection }: Consumer) {
    this.#clock = context.clock
    this.#offsets = offsets
    this.#name = name
    this.#scope = { namespace: options.namespace ?? allNamespaces, selection }
  }

  /**
   * Takes the name over from the process that owns it, unless `signal` aborts first. It answers knocks until its end.
   * @param whenFree - for a standby: returns the stored offset once the name is free.
   */
  static async take(
    consumer: Consumer,
    signal: AbortSignal,
    whenFree?: () => Promise<Read<StoredOffset> | undefined>,
  ): Promise<ConsumerOffset> {
    const { context, offsets, name, options } = consumer
    const { namespace, waitForNamespace } = options
    // A misspelt name must neither be stored, nor wait for a takeover to show.
    if (namespace !== undefined && waitForNamespace !== true) await requireNamespace(context.view, namespace)
    const offset = new ConsumerOffset(consumer)
    offset.#isAwaited = whenFree !== undefined
    for (;;) {
      const stored = await (whenFree?.() ?? offsets.get(name, { signal }))
      offset.#start = startOf(consumer, stored) ?? {
        ...(await checkedStart(consumer, signal)),
        owedAfter: consumer.owing?.owedAfter,
      }
      offset.#last = stored
      try {
        await offset.#put(signal)
        offset.#listen()
        return offset
      } catch (error) {
        // The other process has just stored its offset.
        if (errorCode(error) !== 'ERR_REJECTED_CHANGED') throw error
        await readSuccessor(offsets, name, stored, signal)
      }
    }
  }

  get start(): ConsumerStart {
    return this.#start
  }

  /** Aborts with `ERR_CONSUMER_TAKEN` once a save has shown that another process has the name. */
  get lost(): AbortSignal {
    return this.#lost.signal
  }

  /** The longest time for which this process has not looked for a knock. */
  get silentMsMax(): number {
    return Math.max(this.#silentMsMax, this.#clock.monotonic() - this.#listenedAt)
  }

  /**
   * Records that everything up to a position is processed. It is stored within a second, even if no more entries come.
   */
  advance(after: string): void {
    // The last save may still wait for an earlier one, and must not include an entry whose handler the end has cut short.
    if (this.#hasEnded) return
    this.#start = { ...this.#start, after, from: undefined }
    this.#saveSoon(this.#savedAt + savedMsMax - this.#clock.monotonic())
  }

  /**
   * Stores the offset, unless that was done recently, to confirm that this process still owns the name.
   * @throws CipherlogError `ERR_CONSUMER_TAKEN`
   */
  confirm(): Promise<void> {
    return this.#saveIf(() => !this.#hasEnded && this.#clock.monotonic() >= this.#savedAt + savedMsMax)
  }

  /** Stores the offset now, if it has advanced. */
  flush(): Promise<void> {
    return this.#saveIf(() => this.#isUnsaved)
  }

  /** Stores the last offset. Nothing is stored afterwards. */
  async end(): Promise<void> {
    this.#stopListening?.()
    if (this.#hasEnded || this.lost.aborted) return void (await this.#saves.idle)
    this.#hasEnded = true
    this.#cancelTimer?.()
    try {
      await this.#saveIf(() => this.#isUnsaved || this.#isAwaited)
    } catch (error) {
      // Repeated entries are expected once the log is closed. A standby that misses the end only takes over later.
      if (errorCode(error) !== 'ERR_CLOSED' && this.#isUnsaved) throw error
    }
  }

  #listen(): void {
    this.#silentMsMax = this.silentMsMax
    this.#listenedAt = this.#clock.monotonic()
    const answer = async (): Promise<void> => {
      const stored = await this.#offsets.get(this.#name)
      if (stored?.value.knocked !== true) return
      this.#isAwaited = true
      await this.#saveIf(() => !this.#hasEnded)
    }
    this.#stopListening = this.#clock.after(listeningMs, () => {
      // After a failure a standby may take over. The save before the next entry then notices that.
      void answer()
        .catch(errorCode)
        .then((code) => {
          if (!(this.#hasEnded || this.lost.aborted || code === 'ERR_CLOSED')) this.#listen()
        })
    })
  }

  get #isUnsaved(): boolean {
    return this.#start.after !== this.#storedAfter
  }

  #saveSoon(ms: number): void {
    if (this.#hasEnded || this.#cancelTimer !== undefined) return
    this.#cancelTimer = this.#clock.after(Math.max(1, ms), () => {
      this.#cancelTimer = undefined
      // Nobody awaits this save. The save before the next entry meets any lasting error again, and reports it.
      this.flush().catch((error: unknown) => {
        if (isTransient(error)) this.#saveSoon(savedMsMax)
      })
    })
  }

  #saveIf(isDue: () => boolean): Promise<void> {
    return this.#saves.run(async () => {
      this.lost.throwIfAborted()
      if (isDue()) await this.#save()
    })
  }

  async #save(): Promise<void> {
    try {
      await this.#put()
    } catch (error) {
      if (errorCode(error) !== 'ERR_REJECTED_CHANGED') throw error
      // A standby may have knocked, or an earlier save may have been applied although its answer was lost.
      const stored = await readSuccessor(this.#offsets, this.#name, this.#last)
      if (stored?.value.process === this.#process && stored.position !== this.#last?.position) {
        this.#last = stored
        this.#isAwaited ||= stored.value.knocked === true
        return this.#save()
      }
      const message = `Another process has taken over as consumer ${this.#name}, so this one has ended. Give each of them a name of its own, or pass standby: true.`
      this.#lost.abort(new CipherlogError('ERR_CONSUMER_TAKEN', message, { cause: error }))
      this.lost.throwIfAborted()
    }
  }

  async #put(signal?: AbortSignal): Promise<void> {
    const [start, last] = [this.#start, this.#last]
    const { position } = await this.#offsets.put(
      this.#name,
      { ...start, process: this.#process, ...this.#scope, ended: this.#hasEnded || undefined },
      { signal, ...subjectAndExpiryAfter(noSubjectOrExpiry, last), ifPosition: last?.position },
    )
    this.#last = { ...last, position }
    this.#storedAfter = start.after
    this.#savedAt = this.#clock.monotonic()
  }
}

/**
 * Reads the offset after the log has rejected a write on top of `outdated`. If a replica still shows that one, a quorum is asked.
 * The handle then accepts no older value.
 */
export async function readSuccessor(
  offsets: Kv<StoredOffset>,
  name: string,
  outdated: Pick<Read, 'position'> | undefined,
  signal?: AbortSignal,
): Promise<Read<StoredOffset> | undefined> {
  const stored = await offsets.get(name, { signal })
  return stored?.position === outdated?.position ? offsets.get(name, { signal, replicas: 'quorum' }) : stored
}

/**
 * Undefined if no start is stored.
 * @throws CipherlogError `ERR_CONSUMER_NAMESPACE` if the offset is that of another namespace, and so would skip entries.
 */
export function startOf(
  { context: { view, safeguards }, offsets, name, options, selection }: Consumer,
  stored: Read<StoredOffset> | undefined,
): ConsumerStart | undefined {
  const wanted = options.namespace ?? allNamespaces
  const { after, from, since, owedAfter, namespace = wanted, selection: earlier = everything } = stored?.value ?? {}
  if (namespace !== wanted) {
    const describe = (each: string): string => (each === allNamespaces ? 'all namespaces' : `the namespace ${each}`)
    const message = `The consumer ${name} reads ${describe(namespace)}, so its offset does not apply to ${describe(wanted)}. Use another name, or delete ${name} in ${offsets.namespace} to start over.`
    throw new CipherlogError('ERR_CONSUMER_NAMESPACE', message, { details: { namespace } })
  }
  // A consumer that has seen everything can continue with less.
  if (selection !== undefined && earlier !== everything && earlier !== selection) {
    const message = `The consumer ${name} has read ${namespace} with other tags, or without allPartitions, so its offset would skip changes. Use another name.`
    throw new CipherlogError('ERR_CONSUMER_NAMESPACE', message, { details: { namespace } })
  }
  // A rollback from `changes` to `consume` must be able to start.
  if (selection === undefined && earlier !== everything) {
    const message = `The consumer ${name} continues from an offset of changes(), which has passed the other partitions or tags of ${namespace}. To get those too, use another name.`
    safeguards.warn({ code: 'value-passed', message }, options.onWarning)
  }
  if (after === undefined && from !== undefined && from > 0) {
    // Up to 0.3.0 a start was stored as a leaf number. With one log, it counts in the generation that stored it.
    const { origin } = parsePosition(stored!.position)
    if (view.logs.root.view.logAt(origin) !== undefined) return { after: `${origin}#${from - 1}` }
  }
  // Up to 0.6.0, a start in Unix seconds was stored. As milliseconds, it lies before every entry.
  if (since !== undefined && looksLikeSeconds(since)) return { after, from, since: 0 }
  return (after ?? from ?? since) === undefined ? undefined : { after, from, since, owedAfter }
}

/** Validates the start that the options name. It is stored permanently, so an invalid one must fail first. */
async function checkedStart(
  { context, options: { namespace, waitForNamespace, after, from, since } }: Consumer,
  signal: AbortSignal,
): Promise<ConsumerStart> {
  if (after === undefined && from === undefined) {
    return since === undefined ? { from: 0 } : { since: millisecondsOf('since', since) }
  }
  const range = { namespace, waitForNamespace, after, from, since }
  // No entry is used, so none needs a proof.
  for await (const _first of follow(context, { ...range, caughtUp: true, proven: false }, signal)) break
  if (from === undefined || from === 0) return { after, from }
  // After a restore or a split, the same number is a leaf of another log.
  const logs = await context.view.logs.newestOf(namespace)
  return { after: joinPositions(logs.map(({ view }) => ({ position: `${view.trusted.origin}#${from - 1}` }))) }
}
