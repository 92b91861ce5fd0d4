/**
 * Writes batches at the end of the log.
 *
 * The order of writes is essential. A flush is written and synced in the segment. Then its headers are written and
 * synced in the refs file. The next flush is written while the headers of the last one are on their way. A new segment
 * begins after the last flush to the old one is synced. It first repeats each group's last index and HardState, so that
 * old segments can be dropped.
 *
 * An append resolves once it is durable in two files. A short flush is written to the segment and to the doublewrite
 * file at the same time, so its appends wait for one sync, and its headers can wait for those of later flushes. The
 * appends of a long flush wait for the refs file.
 *
 * After a failed write or sync nothing is retried: every pending and later append rejects.
 */
import { concatBytes, type TimedClock } from '@cipherlog/core'
import { walRecordHeaderBytes } from '@cipherlog/format/wal-record'
import type { Disk } from '../disk/disk.ts'
import { StorageFailedError } from '../errors.ts'
import { Doublewrite } from './doublewrite.ts'
import { type Batch, type Flush, FlushEncoder } from './flush.ts'
import type { Groups } from './groups.ts'
import { createSegment, type Segment } from './segment.ts'
import type { WalIdentity } from './wal.ts'

/** The longest time for which the headers of short flushes wait, so that they share one synced write. */
const refsDelayMs = 1_000
/** They wait only for this many bytes of records, a quarter of the doublewrite file, because a full one slows the next flush. */
const refsDelayBytes = 256 * 1024

/** The space that a short flush allocates for later ones. */
const allocatedAheadBytes = 256 * 1024
/** After a flush that would have used up that space, this many allocate none. The next long one would overwrite it at once. */
const flushesWithoutZeros = 8

export interface AppenderOptions {
  readonly identity: WalIdentity
  /** A segment of this size is followed by a new one. */
  readonly segmentBytes: number
  /** Length that a segment's file gets when it is begun; 0 for none. */
  readonly preallocatedBytes: number
  /** Payload bytes after which a flush takes no further batch. */
  readonly flushBytesMax: number
  /** Without it, headers never wait. */
  readonly clock: Pick<TimedClock, 'after'> | undefined
}

interface QueuedBatch extends Batch {
  readonly resolve: () => void
  readonly reject: (error: unknown) => void
}

interface WrittenFlush extends Pick<Flush, 'segment' | 'firstSequence' | 'headers'> {
  /** Batches that wait for the refs file. */
  readonly waiting: readonly QueuedBatch[]
}

export class Appender {
  readonly #disk: Disk
  readonly #options: AppenderOptions
  readonly #segments: Segment[]
  readonly #encoder: FlushEncoder
  readonly #doublewrite: Doublewrite
  /** The last segment takes no more records. */
  #mustRoll: boolean
  /** The doublewrite file may hold records that must be removed from the disk. */
  #mustForget = false
  #failure: StorageFailedError | undefined
  /** The copies of all records below this number are synced. */
  #confirmedSequence: number
  /** Batches that are not being written yet. */
  #queue: QueuedBatch[] = []
  /** Flushes that are synced in the segment but not in the refs file. */
  #written: WrittenFlush[] = []
  /** Batches whose append has not resolved. */
  readonly #unresolved = new Set<QueuedBatch>()
  /** The number of flushes since the last one of at least {@link allocatedAheadBytes}. */
  #sinceBulk = Infinity
  /** Bytes of the records whose headers wait. */
  #delayedBytes = 0
  #writer: Promise<void> | undefined
  #confirmer: Promise<void> | undefined
  #cancelDelay: (() => void) | undefined

  /**
   * @param segments - all of the log; new ones are added at the end.
   * @param mustRoll - the last segment takes no more records.
   */
  constructor(
    disk: Disk,
    options: AppenderOptions,
    {
      segments,
      groups,
      mustRoll,
    }: {
      readonly segments: Segment[]
      readonly groups: Groups
      readonly mustRoll: boolean
    },
  ) {
    this.#disk = disk
    this.#options = options
    this.#segments = segments
    this.#mustRoll = mustRoll
    this.#confirmedSequence = segments.at(-1)?.nextSequence ?? 0
    this.#encoder = new FlushEncoder(groups, this.#confirmedSequence)
    this.#doublewrite = new Doublewrite(disk, options.preallocatedBytes)
  }

  get failure(): StorageFailedError | undefined {
    return this.#failure
  }

  /** Record `sequence` is durable, and its copy too. */
  isConfirmed(sequence: number): boolean {
    return sequence < this.#confirmedSequence
  }

  /** Resolves once the batch and all before it are durable. */
  append({ group, drafts, payloadBytes, fencingTerm }: Batch): Promise<void> {
    return new Promise((resolve, reject) => {
      const queued = { group, drafts, payloadBytes, fencingTerm, resolve, reject }
      this.#unresolved.add(queued)
      this.#queue.push(queued)
      this.#writer ??= this.#write()
    })
  }

  /**
   * Lets the next append begin a new segment, so that all records before it can be removed from the disk: with the
   * segments, and at once from the doublewrite file.
   */
  roll(): void {
    this.#mustRoll = true
    this.#mustForget = true
  }

  /** Resolves once the refs files have the headers of all appends that have resolved. */
  async confirmed(): Promise<void> {
    this.#startConfirming()
    await this.#confirmer
  }

  /** Rejects every append from now on. Returns the error they get. */
  fail(cause: unknown): StorageFailedError {
    const failure = (this.#failure ??= new StorageFailedError('the write-ahead log', cause))
    this.#queue = []
    this.#written = []
    for (const batch of this.#unresolved) batch.reject(failure)
    this.#unresolved.clear()
    return failure
  }

  /** Waits for the appends under way. */
  async close(): Promise<void> {
    await this.#writer
    await this.confirmed()
    await this.#doublewrite.close()
  }

  async #write(): Promise<void> {
    // Appends in the same tick of the event loop share a flush.
    await Promise.resolve()
    try {
      while (this.#queue.length > 0 && this.#failure === undefined) {
        if (this.#mustForget) await this.#forget()
        const segment = this.#openSegment ?? (await this.#beginSegment())
        const batches = this.#takeBatches()
        const flush = this.#encoder.encode(segment, batches)
        const isTwice = await this.#writeRecords(flush, batches)
        if (isTwice) this.#acknowledge(batches)
        const { firstSequence, headers } = flush
        this.#written.push({ segment, firstSequence, headers, waiting: isTwice ? [] : batches })
        const { clock } = this.#options
        this.#delayedBytes += flush.records.length
        if (!isTwice || clock === undefined || this.#delayedBytes >= refsDelayBytes) this.#startConfirming()
        else this.#cancelDelay ??= clock.after(refsDelayMs, () => this.#startConfirming())
      }
    } catch (error) {
      this.fail(error)
    }
    this.#writer = undefined
  }

  async #forget(): Promise<void> {
    this.#mustForget = false
    // Until then the doublewrite file holds the only second copy of some records.
    await this.confirmed()
    await this.#doublewrite.clear()
  }

  /** The last segment, if it takes the next flush. */
  get #openSegment(): Segment | undefined {
    const last = this.#segments.at(-1)
    return last !== undefined && last.bytes < this.#options.segmentBytes && !this.#mustRoll ? last : undefined
  }

  async #beginSegment(): Promise<Segment> {
    const last = this.#segments.at(-1)
    const { identity, preallocatedBytes } = this.#options
    // The doublewrite file repairs only the last segment.
    await this.confirmed()
    // Truncates the unused part of the preallocated length. It is harmless if a crash prevents this.
    if (preallocatedBytes > 0 && !this.#mustRoll) await last?.wal.truncate(last.bytes)
    const segment = await createSegment(this.#disk, identity, this.#encoder.nextSequence, preallocatedBytes)
    this.#segments.push(segment)
    this.#mustRoll = false
    return segment
  }

  /** Writes a flush to the segment, and to the doublewrite file if it may. Returns whether it is in both. */
  async #writeRecords(flush: Flush, batches: readonly QueuedBatch[]): Promise<boolean> {
    const { segment, records, position } = flush
    if (records.length === 0) return false
    // Appends resolve in order, so a flush behind one that waits for the refs file waits too.
    const isNext = this.#unresolved.size === this.#queue.length + batches.length
    const frames = isNext ? this.#doublewrite.frames(flush, batches, this.#confirmedSequence) : undefined
    this.#sinceBulk = records.length >= allocatedAheadBytes ? 0 : this.#sinceBulk + 1
    const allocates = frames !== undefined && this.#sinceBulk > flushesWithoutZeros
    const writes = [segment.wal.write(allocates ? this.#withZeros(flush) : records, position)]
    if (frames !== undefined) writes.push(this.#doublewrite.write(frames))
    // Both must have ended before an error closes the files.
    for (const result of await Promise.allSettled(writes)) if (result.status === 'rejected') throw result.reason
    return frames !== undefined
  }

  /**
   * The records of a short flush, now and then followed by zeros. A synced write into space that is not allocated yet
   * must also sync the metadata of the file system, which takes several times as long.
   */
  #withZeros({ segment, records, position }: Flush): Uint8Array {
    const end = position + records.length
    const allocated = Math.min(end + allocatedAheadBytes, this.#options.preallocatedBytes)
    if (end <= segment.allocatedBytes || allocated <= end) return records
    segment.allocatedBytes = allocated
    const bytes = new Uint8Array(allocated - position)
    bytes.set(records)
    return bytes
  }

  #takeBatches(): QueuedBatch[] {
    let payloadBytes = 0
    let count = 0
    do payloadBytes += this.#queue[count++]!.payloadBytes
    while (count < this.#queue.length && payloadBytes < this.#options.flushBytesMax)
    return this.#queue.splice(0, count)
  }

  #startConfirming(): void {
    this.#cancelDelay?.()
    this.#cancelDelay = undefined
    this.#delayedBytes = 0
    if (this.#written.length > 0) this.#confirmer ??= this.#confirm()
  }

  /** Writes the headers of written flushes into the refs file, and then resolves the appends that wait for it. */
  async #confirm(): Promise<void> {
    await Promise.resolve()
    try {
      while (this.#written.length > 0 && this.#failure === undefined) {
        const { segment, firstSequence } = this.#written[0]!
        const other = this.#written.findIndex((flush) => flush.segment !== segment)
        const flushes = this.#written.splice(0, other === -1 ? this.#written.length : other)
        const headers = flushes.length === 1 ? flushes[0]!.headers : concatBytes(...flushes.map((one) => one.headers))
        if (headers.length > 0) await segment.refs.write(headers, segment.refsPosition(firstSequence))
        if (this.#failure !== undefined) return
        this.#confirmedSequence = firstSequence + headers.length / walRecordHeaderBytes
        for (const { waiting } of flushes) this.#acknowledge(waiting)
      }
    } catch (error) {
      this.fail(error)
    } finally {
      this.#confirmer = undefined
    }
  }

  #acknowledge(batches: readonly QueuedBatch[]): void {
    for (const batch of batches) {
      for (const { slot } of batch.drafts) if (slot !== undefined) slot.payload = undefined
      this.#unresolved.delete(batch)
      batch.resolve()
    }
  }
}
