/**
 * The stored offset of a consumer: a value on the log itself, in a namespace that the application names.
 *
 * One process at a time owns a name, and the last one to start wins. The offset is written only on top of the value
 * that this process wrote last. So a process that has lost its name finds out before it stores anything.
 * The owner also answers the knocks of a [standby](./standby.ts).
 */
import { CipherlogError, errorCode, systemRandom, toHex, type TimedClock } from '@cipherlog/core'
import type { Read } from '../read/reader.ts'
import { isTransient } from '../transport/read-retries.ts'
import type { Kv } from '../values/kv.ts'
import { parsePosition } from '../verify/positions.ts'
import { subjectAndExpiryAfter } from '../write/update-options.ts'
import type { LogContext } from './log-entry.ts'

/** Where a consumer continues. Until an entry is processed, this is the start that its first process was given. */
export interface ConsumerStart {
  /** The last processed entry. It takes precedence over `from` and `since`. */
  readonly after?: string | undefined
  readonly from?: number | undefined
  /** Milliseconds. */
  readonly since?: number | undefined
}

export interface StoredOffset extends ConsumerStart {
  /** A random id of the process, so that processes write different values. */
  readonly process: string
  /** A standby has written the value again, and takes over unless the owner replaces it. */
  readonly knocked?: true | undefined
  /** The owner has ended, so a standby need not knock. */
  readonly ended?: true | undefined
}

export interface TakeOptions {
  readonly signal: AbortSignal
  /** Returns the start to store if there is no offset yet. */
  readonly firstStart: () => Promise<ConsumerStart>
  /** For a standby: returns the stored offset once the name is free. */
  readonly whenFree?: () => Promise<Read<StoredOffset> | undefined>
}

/** The interval between saves, during which a consumer assumes that it still owns its name. */
const savedMsMax = 1_000
/** The interval at which an owner that stores nothing looks for a knock. */
export const listeningMs = 2_000

export class ConsumerOffset {
  readonly #clock: TimedClock
  readonly #offsets: Kv<StoredOffset>
  readonly #name: string
  readonly #process = toHex(systemRandom.bytes(8))
  #start: ConsumerStart = {}
  /** The value that this process replaces next. */
  #last: Pick<Read, 'position' | 'subjectId' | 'expiresAt'> | undefined
  #storedAfter: string | undefined
  #savedAt = 0
  /** Settles when the last save has. Saves must not overlap, because each names the position of the one before. */
  #saving: Promise<unknown> = Promise.resolve()
  #cancelTimer: (() => void) | undefined
  #taken: CipherlogError | undefined
  #hasEnded = false
  /** Whether a standby may be waiting for the end of this process. */
  #isAwaited = false
  #stopListening: (() => void) | undefined

  private constructor(clock: TimedClock, offsets: Kv<StoredOffset>, name: string) {
    this.#clock = clock
    this.#offsets = offsets
    this.#name = name
  }

  /** Takes the name over from the process that owns it, unless `signal` aborts first. It answers knocks until then. */
  static async take(
    context: LogContext,
    offsets: Kv<StoredOffset>,
    name: string,
    { signal, firstStart, whenFree }: TakeOptions,
  ): Promise<ConsumerOffset> {
    const offset = new ConsumerOffset(context.clock, offsets, name)
    offset.#isAwaited = whenFree !== undefined
    for (;;) {
      const stored = await (whenFree?.() ?? offsets.get(name, { signal }))
      offset.#start = startOf(context, stored) ?? (await firstStart())
      offset.#last = stored
      try {
        await offset.#put(signal)
        offset.#listen(signal)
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

  /**
   * Records that everything up to a position is processed. It is stored within a second, even if no more entries come.
   */
  advance(after: string): void {
    this.#start = { after, since: this.#start.since }
    this.#saveSoon(this.#savedAt + savedMsMax - this.#clock.monotonic())
  }

  /**
   * Stores the offset, unless that was done recently, to confirm that this process still owns the name.
   * @throws CipherlogError `ERR_CONSUMER_TAKEN`
   */
  confirm(): Promise<void> {
    return this.#saveIf(() => !this.#hasEnded && this.#clock.monotonic() >= this.#savedAt + savedMsMax)
  }

  /** Stores the last offset. Nothing is stored afterwards. */
  async end(): Promise<void> {
    this.#stopListening?.()
    if (this.#hasEnded || this.#taken !== undefined) return void (await this.#saving)
    this.#hasEnded = true
    this.#cancelTimer?.()
    try {
      await this.#saveIf(() => this.#isUnsaved || this.#isAwaited)
    } catch (error) {
      // Repeated entries are expected once the log is closed. A standby that misses the end only takes over later.
      if (errorCode(error) !== 'ERR_CLOSED' && this.#isUnsaved) throw error
    }
  }

  #listen(signal: AbortSignal): void {
    const answer = async (): Promise<void> => {
      const stored = await this.#offsets.get(this.#name, { signal })
      if (stored?.value.knocked !== true) return
      this.#isAwaited = true
      await this.#saveIf(() => !this.#hasEnded)
    }
    this.#stopListening = this.#clock.after(listeningMs, () => {
      // After a failure a standby may take over. The save before the next entry then notices that.
      void answer()
        .catch(errorCode)
        .then((code) => {
          if (!(this.#hasEnded || this.#taken || signal.aborted || code === 'ERR_CLOSED')) this.#listen(signal)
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
      this.#saveIf(() => this.#isUnsaved).catch((error: unknown) => {
        if (isTransient(error)) this.#saveSoon(savedMsMax)
      })
    })
  }

  #saveIf(isDue: () => boolean): Promise<void> {
    const saved = this.#saving.then(async () => {
      if (this.#taken !== undefined) throw this.#taken
      if (isDue()) await this.#save()
    })
    // The caller gets the error. The next save is not affected by it.
    this.#saving = saved.catch(() => undefined)
    return saved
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
      throw (this.#taken = new CipherlogError('ERR_CONSUMER_TAKEN', message, { cause: error }))
    }
  }

  async #put(signal?: AbortSignal): Promise<void> {
    const [start, last] = [this.#start, this.#last]
    const { position } = await this.#offsets.put(
      this.#name,
      { ...start, process: this.#process, ended: this.#hasEnded || undefined },
      { signal, ...subjectAndExpiryAfter(last), ifPosition: last?.position },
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

/** Undefined if no start is stored. */
export function startOf({ view }: LogContext, stored: Read<StoredOffset> | undefined): ConsumerStart | undefined {
  const { after, from, since } = stored?.value ?? {}
  if (after === undefined && from !== undefined && from > 0) {
    // Up to 0.3.0 a start was stored as a leaf number. With one log, it counts in the generation that stored it.
    const { origin } = parsePosition(stored!.position)
    if (view.logs.root.view.logAt(origin) !== undefined) return { after: `${origin}#${from - 1}` }
  }
  return (after ?? from ?? since) === undefined ? undefined : { after, from, since }
}
