/**
 * Fetches payloads that are damaged on this disk from peers, by (index, term, digest). The digest decides the bytes, so
 * any peer may answer, and a wrong answer is dropped. A lost log can lack tens of thousands of payloads, so several
 * requests are sent at once, each for other entries, and each answer is written with one sync.
 *
 * Invariant: a payload is written only if it has the length and SHA-256 of its entry.
 */
import { CipherlogError, errorCode, type Logger } from '@cipherlog/core'
import { repairEntriesMax } from '@cipherlog/format/peer-frame'
import type { EntryRef } from '@cipherlog/raft'
import type { Wal } from '@cipherlog/storage'
import { tickOfWaiting, type IsReceiving } from '../waiting-ticks.ts'

/** Ticks without an answer after which another peer is asked. */
const retryTicks = 5
/** Requests whose answers are not written yet. It bounds the memory for waiting answers. */
const requestsMax = 4
/** Payload bytes in one request. A single larger payload may still be requested. */
const requestBytesMax = 4 * 1024 * 1024
/** Ticks between two log lines about the progress. */
const progressTicks = 100

/** Identifies one entry uniquely. */
export type EntryName = Pick<EntryRef, 'index' | 'term' | 'digest'>

export interface PayloadRepairOptions {
  readonly group: Uint8Array
  readonly wal: Pick<Wal, 'holes' | 'repairAll'>
  /** The peers that may be asked, in any order. */
  readonly peers: () => readonly string[]
  /** @returns false if the request was not sent. */
  readonly request: (to: string, entries: readonly EntryName[]) => boolean
  readonly isReceiving?: IsReceiving
  readonly logger: Logger
  /** A payload was fetched and written. */
  readonly onRepaired: (bytes: number) => void
  /** The disk failed: the node must stop. */
  readonly onFatal: (error: unknown) => void
}

interface Request {
  readonly to: string
  readonly indexes: ReadonlySet<number>
  ticks: number
  /** Its answer is being written. */
  isAnswered: boolean
}

export class PayloadRepair {
  readonly #options: PayloadRepairOptions
  #waiting: { readonly index: number; readonly resolve: () => void }[] = []
  readonly #requests = new Set<Request>()
  #asked = 0
  #stopped = false
  /** The largest number of missing payloads since there were none, and the number at the last log line. */
  #most = 0
  #logged = 0
  #sinceLogged = 0

  constructor(options: PayloadRepairOptions) {
    this.#options = options
  }

  /** Resolves once the payload of entry `index` is repaired, or the repair is stopped. */
  filled(index: number): Promise<void> {
    if (this.#stopped || !this.#holes().has(index)) return Promise.resolve()
    const waiting = new Promise<void>((resolve) => this.#waiting.push({ index, resolve }))
    this.#ask()
    return waiting
  }

  /** Must be called at a steady rate. */
  tick(): void {
    // Entries that the log has dropped are not missing any more.
    if (this.#waiting.length > 0) this.#wake(this.#holes())
    for (const request of this.#requests) {
      request.ticks += tickOfWaiting(request.to, this.#options.isReceiving)
      if (!request.isAnswered && request.ticks >= retryTicks) this.#requests.delete(request)
    }
    this.#sinceLogged++
    this.#ask()
  }

  /**
   * Checks and writes payloads from a peer.
   * @throws CipherlogError `ERR_PEER_PAYLOAD`: one of them does not match its entry.
   */
  async received(from: string, refs: readonly EntryRef[], payloads: readonly Uint8Array[]): Promise<void> {
    const { group, wal, logger, onRepaired, onFatal } = this.#options
    const request = [...this.#requests].find(
      ({ to, indexes, isAnswered }) => to === from && !isAnswered && refs.some(({ index }) => indexes.has(index)),
    )
    // The payload was not requested, or another answer is already on its way.
    if (request === undefined || this.#stopped) return
    request.isAnswered = true
    const holes = this.#holes()
    const wanted = refs.flatMap(({ index, term }, at) =>
      holes.get(index)?.term === term ? [{ index, payload: payloads[at]! }] : [],
    )
    try {
      await wal.repairAll(group, wanted)
    } catch (error) {
      if (errorCode(error) === 'ERR_WAL_REPAIR_MISMATCH') {
        throw new CipherlogError('ERR_PEER_PAYLOAD', 'A payload does not have the length and digest of its entry.', {
          cause: error,
          details: { from },
        })
      }
      onFatal(error)
      return
    } finally {
      this.#requests.delete(request)
    }
    for (const { payload } of wanted) onRepaired(payload.length)
    logger.debug({ entries: wanted.length, from }, 'damaged payloads were fetched from a peer')
    this.#wake(this.#holes())
    this.#ask()
  }

  stop(): void {
    this.#stopped = true
    this.#wake(new Map())
  }

  #holes(): ReadonlyMap<number, EntryRef> {
    const { wal, group } = this.#options
    return new Map(wal.holes(group).map((hole) => [hole.index, hole]))
  }

  #wake(holes: ReadonlyMap<number, EntryRef>): void {
    const ready = this.#waiting.filter(({ index }) => !holes.has(index))
    this.#waiting = this.#waiting.filter(({ index }) => holes.has(index))
    for (const { resolve } of ready) resolve()
  }

  #ask(): void {
    const { group, wal, peers, request } = this.#options
    if (this.#stopped) return
    const holes = wal.holes(group)
    this.#logProgress(holes)
    const candidates = holes.length === 0 ? [] : peers()
    if (candidates.length === 0) return
    const asked = new Set([...this.#requests].flatMap(({ indexes }) => [...indexes]))
    const left = this.#urgentFirst(holes.filter(({ index }) => !asked.has(index)))
    for (let at = 0; at < left.length && this.#requests.size < requestsMax;) {
      const names: EntryName[] = []
      let bytes = 0
      for (const { index, term, digest, bytes: size } of left.slice(at, at + repairEntriesMax)) {
        bytes += size
        if (names.length > 0 && bytes > requestBytesMax) break
        names.push({ index, term, digest })
      }
      at += names.length
      // Each request goes to the next peer, so that another peer is asked for payloads that one lacks.
      const turn = this.#asked++
      const to = candidates
        .map((_, i) => candidates[(turn + i) % candidates.length]!)
        .find((peer) => request(peer, names))
      if (to === undefined) return
      const indexes = new Set(names.map(({ index }) => index))
      this.#requests.add({ to, indexes, ticks: 0, isAnswered: false })
    }
  }

  /** Logs that payloads are missing, then the progress from time to time, and the end of the repair. */
  #logProgress(holes: readonly EntryRef[]): void {
    const { logger } = this.#options
    const { length: missing } = holes
    if (missing === 0) {
      if (this.#most > 0) logger.info({ entries: this.#most }, 'the payloads that the log lacked are here again')
      this.#most = 0
      this.#logged = 0
      return
    }
    if (missing > this.#most) {
      logger.warn({ entries: missing, first: holes[0]!.index }, 'payloads of the log are damaged on this disk')
    } else if (this.#sinceLogged < progressTicks || missing === this.#logged) {
      return
    } else {
      logger.info({ missing, of: this.#most }, 'payloads of the log are being fetched from the others')
    }
    this.#most = Math.max(this.#most, missing)
    this.#logged = missing
    this.#sinceLogged = 0
  }

  /** Entries with waiting readers first, then the others, each in order. */
  #urgentFirst(holes: readonly EntryRef[]): readonly EntryRef[] {
    const wanted = new Set(this.#waiting.map(({ index }) => index))
    return [...holes.filter(({ index }) => wanted.has(index)), ...holes.filter(({ index }) => !wanted.has(index))]
  }
}
