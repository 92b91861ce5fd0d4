/**
 * Lets a consumer wait until its name is free. It knocks by writing the stored offset again with a mark, and a living owner
 * answers by replacing that value. Each write stays on the log, so after its start a standby knocks only while an entry waits.
 *
 * Invariant: a standby takes the name as any other process does, on top of the value that it has read. A wrong guess that the
 * owner is dead therefore repeats no more entries than a second start.
 */
import { errorCode, sleep } from '@cipherlog/core'
import type { Read } from '../read/reader.ts'
import { retryUntilAborted } from '../transport/read-retries.ts'
import { noSubjectOrExpiry, subjectAndExpiryAfter } from '../write/update-options.ts'
import { takeoverMsMin } from './consume.ts'
import { entriesAfter, type Consumer } from './consumer-entries.ts'
import { ConsumerOffset, readSuccessor, startOf, type ConsumerStart, type StoredOffset } from './consumer-offset.ts'

/** Reads are counted instead of time, so that an outage of the cluster does not look like the owner's death. */
const pollMs = 500
/** An owner stores its progress within a second. A standby waits this long before it looks for an entry, and again before it knocks. */
const quietReadsMax = 2000 / pollMs
/** A faulty replica can keep a stream open and silent, so the search begins again at this interval. */
const searchReadsMax = 30_000 / pollMs

export class Standby {
  readonly #consumer: Consumer
  readonly #signal: AbortSignal
  #takeoverMs: number
  #hasKnocked = false

  constructor(consumer: Consumer, signal: AbortSignal) {
    this.#consumer = consumer
    this.#signal = signal
    this.#takeoverMs = consumer.options.takeoverMs ?? takeoverMsMin
  }

  /** @returns undefined if the signal aborts first. */
  take(): Promise<ConsumerOffset | undefined> {
    this.#hasKnocked = false
    return retryUntilAborted(this.#consumer.context.replicas, Infinity, this.#signal, () =>
      ConsumerOffset.take(this.#consumer, this.#signal, () => this.#untilFree()),
    )
  }

  /**
   * This process has lost the name after its handler had blocked the thread. The new owner runs the same handler, so it gets
   * more time than that. Otherwise the instances would take the entry from each other without end.
   */
  allowFor(blockedMs: number): void {
    this.#takeoverMs = Math.max(this.#takeoverMs, 2 * blockedMs)
  }

  async #untilFree(): Promise<Read<StoredOffset> | undefined> {
    const { context, offsets, name } = this.#consumer
    let position: string | undefined
    let search: EntrySearch | undefined
    try {
      for (let [reads, waitingReads] = [0, 0]; ; reads++) {
        const stored = await offsets.get(name, { signal: this.#signal })
        const start = startOf(this.#consumer, stored)
        const { process, knocked, ended } = stored?.value ?? {}
        if (stored === undefined || process === undefined || ended === true) return stored
        if (stored.position !== position) {
          search?.stop()
          ;[position, search, reads, waitingReads] = [stored.position, undefined, 0, 0]
        }
        if (knocked === true) {
          if (reads * pollMs >= this.#takeoverMs) return stored
        } else if (!this.#hasKnocked || waitingReads >= quietReadsMax) {
          // The first knock also tells the owner that somebody waits for its end.
          await this.#knock(stored, start)
        } else if (search?.hasFound === true) waitingReads++
        else if (reads % searchReadsMax === quietReadsMax) (search ??= new EntrySearch(this.#consumer, start)).renew()
        await sleep(context.clock, pollMs)
      }
    } finally {
      search?.stop()
    }
  }

  async #knock(stored: Read<StoredOffset>, start: ConsumerStart | undefined): Promise<void> {
    const [{ offsets, name }, signal] = [this.#consumer, this.#signal]
    const { process, namespace, selection } = stored.value
    const value = { ...start, process, namespace, selection, knocked: true } as const
    try {
      await offsets.put(name, value, {
        signal,
        ...subjectAndExpiryAfter(noSubjectOrExpiry, stored),
        ifPosition: stored.position,
      })
      this.#hasKnocked = true
    } catch (error) {
      // The next read shows what has happened.
      if (errorCode(error) === 'ERR_REJECTED_CHANGED') await readSuccessor(offsets, name, stored, signal)
      else if (errorCode(error) !== 'ERR_OUTCOME_UNKNOWN') throw error
    }
  }
}

/** Watches the log after an offset for something that a living owner would act on: an entry, the end of the range, or an error. */
class EntrySearch {
  hasFound = false
  readonly #consumer: Consumer
  #start: ConsumerStart
  #stream: AbortController | undefined
  /** A stream that is still reading the past would lose its progress. */
  #isRenewable = true

  constructor(consumer: Consumer, start: ConsumerStart = {}) {
    this.#consumer = consumer
    this.#start = start
  }

  renew(): void {
    if (!this.#isRenewable) return
    this.#isRenewable = false
    this.stop()
    const { signal } = (this.#stream = new AbortController())
    const end = (): void => void (this.hasFound ||= !signal.aborted)
    // After a takeover, the consumer meets a lasting error again, and reports it.
    this.#read(signal).then(end, end)
  }

  stop(): void {
    this.#stream?.abort()
  }

  async #read(signal: AbortSignal): Promise<void> {
    for await (const { caughtUp, position } of entriesAfter(this.#consumer, this.#start, signal)) {
      if (caughtUp !== true) return
      this.#start = { ...this.#start, after: position }
      this.#isRenewable = true
    }
  }
}
