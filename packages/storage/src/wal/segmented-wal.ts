/**
 * The log as segments on a {@link Disk}. wal.ts states its guarantees, appender.ts the order of its writes, and scan.ts
 * tells damage from torn writes.
 */
import { hash } from 'node:crypto'
import { CipherlogError, equalBytes, invariant, toHex } from '@cipherlog/core'
import { walLayouts, walRecordKinds } from '@cipherlog/format/wal-record'
import type { EntryRef } from '@cipherlog/raft'
import type { Disk } from '../disk/disk.ts'
import {
  opening,
  StorageClosedError,
  StorageFailedError,
  WalCorruptError,
  WalReadOnlyError,
  WalRepairMismatchError,
} from '../errors.ts'
import { Appender } from './appender.ts'
import { checkAppend, checkRecoveryEnd, type Draft, hardStateDraft, plainDraft } from './drafts.ts'
import type { Batch } from './flush.ts'
import { recoveryOf, type GroupLog, type Slot } from './group-log.ts'
import { type Group, Groups } from './groups.ts'
import { readSlots, rewritePayloads } from './read-slots.ts'
import { type LogPlan, repairSegment, readLog, type SegmentPlan } from './recover.ts'
import { LogScrub } from './scrubber.ts'
import { openSegmentFiles, preallocate, type Segment, segmentNames } from './segment.ts'
import type {
  Wal,
  WalAppend,
  WalContents,
  WalEntry,
  WalGroupContents,
  WalOptions,
  WalRepair,
  WalRetention,
  WalScrub,
  WalRecoveryEnd,
} from './wal.ts'
import { createDirectory, createFileDisk } from '../disk/file-disk.ts'
import { createMemoryDisk, type MemoryDisk } from '../disk/memory-disk.ts'

const segmentBytesDefault = 64 * 1024 * 1024
const flushBytesMaxDefault = 16 * 1024 * 1024

/** The log in `directory`. Creates it if it is missing. */
export async function createFileWal(directory: string, options: WalOptions): Promise<Wal> {
  const { identity, onDamage, segmentBytes, flushBytesMax, clock, preallocate: isPreallocated = true } = options
  await opening(`the write-ahead log in ${directory}`, () => createDirectory(directory))
  return createWal(createFileDisk(directory), {
    identity,
    onDamage,
    segmentBytes,
    flushBytesMax,
    clock,
    preallocate: isPreallocated,
  })
}

/** The log on a disk in memory. Pass the same disk to a second log to simulate a restart. */
export function createMemoryWal(options: WalOptions, disk: MemoryDisk = createMemoryDisk()): Wal {
  return createWal(disk, options)
}

/** The log in the root directory of `disk`. */
export function createWal(disk: Disk, options: WalOptions): Wal {
  return new SegmentedWal(disk, options)
}

class SegmentedWal implements Wal {
  readonly #disk: Disk
  readonly #options: WalOptions
  readonly #groups = new Groups()
  readonly #segments: Segment[] = []
  readonly #scrub: LogScrub
  #state: 'new' | 'opening' | 'open' | 'closed' = 'new'
  #readOnly = false
  /** Set once the log is open. */
  #appender: Appender | undefined
  /** Reads and repairs that are under way. The files stay open until they end. */
  readonly #usesOfFiles = new Set<Promise<unknown>>()

  constructor(disk: Disk, options: WalOptions) {
    this.#disk = disk
    this.#options = options
    this.#scrub = new LogScrub(this.#segments, this.#groups)
  }

  // Opening

  async open(): Promise<WalContents> {
    if (this.#state !== 'new') throw new StorageClosedError('write-ahead log')
    this.#state = 'opening'
    try {
      const contents = await this.#recover()
      this.#state = 'open'
      return contents
    } catch (error) {
      await this.close()
      throw error instanceof CipherlogError ? error : new StorageFailedError('the write-ahead log', error)
    }
  }

  async #recover(): Promise<WalContents> {
    const plan = await readLog(this.#disk, this.#options.identity)
    const unrepaired = plan.damage.filter(({ outcome }) => outcome !== 'mended' && outcome !== 'unneeded')
    const [first] = unrepaired
    const policy = this.#options.onDamage ?? 'truncateToLastGood'
    if (policy === 'refuseStart' && first !== undefined) {
      throw new WalCorruptError(first.segment, first.offset, `${first.reason}, and the policy is refuseStart`)
    }
    this.#readOnly = policy === 'alertAndContinue' && unrepaired.some(({ outcome }) => outcome !== 'cut')
    for (const one of plan.segments) {
      await this.#openSegment(one)
      this.#segments.push(one.segment)
    }
    this.#groups.restore(plan.replay)
    this.#appender = await this.#continue(plan)
    return {
      repairs: this.#readOnly ? { bytesCut: 0, recordsRepaired: 0, refsRepaired: 0 } : plan.repairs,
      damage: plan.damage,
      readOnly: this.#readOnly,
      groups: this.#groups.all().map(({ log }) => log.id.slice()),
      group: (id) => contentsOf(this.#groups.logOf(id)),
    }
  }

  /** Prepares the end of the log for appends. */
  async #continue({ segments, empty }: LogPlan): Promise<Appender> {
    const { identity, preallocate: isPreallocated = false } = this.#options
    const { segmentBytes = segmentBytesDefault, flushBytesMax = flushBytesMaxDefault } = this.#options
    const preallocatedBytes = isPreallocated ? segmentBytes : 0
    const last = segments.at(-1)
    const mustRoll =
      last !== undefined && (last.scanned.lostTail || last.segment.layout.version < walLayouts.v2.version)
    if (!this.#readOnly) {
      for (const firstSequence of empty) await this.#removeSegment(firstSequence, 'none')
      if (last !== undefined && !mustRoll) await preallocate(last.segment, preallocatedBytes)
    }
    const options = { identity, segmentBytes, preallocatedBytes, flushBytesMax, clock: this.#options.clock }
    const log = { segments: this.#segments, groups: this.#groups, mustRoll }
    return new Appender(this.#disk, options, log)
  }

  /** Opens a segment's files, and repairs them if writing is allowed. */
  async #openSegment(plan: SegmentPlan): Promise<void> {
    const { segment } = plan
    if (!this.#readOnly) {
      segment.attach(...(await openSegmentFiles(this.#disk, segment.firstSequence)))
      await repairSegment(this.#disk, plan)
    } else if (plan.hasWal) {
      // If the file is missing, every entry in it is a hole, and no read needs it.
      const file = await this.#disk.open(segment.name, { readOnly: true })
      segment.attach(file, file)
    }
  }

  /**
   * Removes a segment. If it has records, its refs file goes first, because the segment can be read without it. If it
   * has none, the segment goes first, because a refs file may stand alone only if it has no headers.
   */
  async #removeSegment(firstSequence: number, has: 'records' | 'none'): Promise<void> {
    const { wal, refs } = segmentNames(firstSequence)
    for (const name of has === 'records' ? [refs, wal] : [wal, refs]) {
      await this.#disk.remove(name)
      await this.#disk.syncDirectory('')
    }
  }

  // Appending

  async append(append: WalAppend): Promise<void> {
    const appender = this.#writable()
    const group = this.#groups.get(append.group)
    checkAppend(group.log, append)
    await appender.append(this.#draft(group, append))
    if (append.snapshot === undefined) return
    // The snapshot has replaced the earlier entries.
    group.compactedTo = Math.max(group.compactedTo, append.snapshot.index)
    await this.#dropSegments(appender)
  }

  /** Changes the group's log in memory, and returns the records that make the change durable. */
  #draft(group: Group, append: WalAppend): Batch {
    const { log } = group
    const drafts: Draft[] = []
    let payloadBytes = 0
    log.fencingTerm = append.fencingTerm
    if (log.recovery !== undefined) drafts.push(...resume(log))
    if (append.snapshot !== undefined) {
      log.startAfter(append.snapshot)
      const { index } = append.snapshot
      // Written twice, so that the loss of one record cannot hide it: see replay.ts.
      drafts.push(plainDraft(walRecordKinds.snapshot, index, append.snapshot))
      drafts.push(plainDraft(walRecordKinds.start, index, append.snapshot))
    }
    if (append.hardState !== undefined) {
      log.hardState = append.hardState
      drafts.push(hardStateDraft(append.hardState))
    }
    if (append.truncateFrom !== undefined) {
      const from = append.truncateFrom
      log.truncate(from)
      drafts.push(plainDraft(walRecordKinds.truncate, from, log.baseAt(from - 1)))
    }
    for (const { ref, payload } of append.entries) {
      const slot: Slot = { ref, payload, segment: undefined, offset: 0, damaged: false }
      log.push(slot)
      payloadBytes += payload.length
      const { term, index, kind: entryKind, time, digest } = ref
      drafts.push({ kind: walRecordKinds.entry, entryKind, term, index, time, digest, payload, slot })
    }
    return { group, drafts, payloadBytes, fencingTerm: append.fencingTerm }
  }

  // Reading

  async read(groupId: Uint8Array, from: number, to: number, bytesMax: number): Promise<WalEntry[]> {
    if (this.#state !== 'open') throw new StorageClosedError('write-ahead log')
    const { log } = this.#groups.get(groupId)
    if (to < from) throw new RangeError(`${from} to ${to} is not a valid range of entries`)
    log.slot(to)
    const slots: Slot[] = []
    let bytes = 0
    for (let index = from; index <= to; index++) {
      const slot = log.slot(index)
      bytes += slot.ref.bytes
      if (bytes > bytesMax && slots.length > 0) break
      slots.push(slot)
    }
    return this.#usingFiles(readSlots(slots))
  }

  // Damage

  holes(groupId: Uint8Array): readonly EntryRef[] {
    // This is called at every tick, so the entries are searched only if there is something to find.
    if (!this.#segments.some(({ hasDamage }) => hasDamage)) return []
    return this.#groups.get(groupId).log.damaged.map(({ ref }) => ref)
  }

  async repairAll(groupId: Uint8Array, payloads: readonly WalRepair[]): Promise<void> {
    this.#writable()
    const { log } = this.#groups.get(groupId)
    const repaired = payloads.map(({ index, payload }) => {
      const slot = log.slot(index)
      const { ref } = slot
      if (payload.length !== ref.bytes || !equalBytes(hash('sha256', payload, 'buffer'), ref.digest)) {
        throw new WalRepairMismatchError(index, ref.term)
      }
      return { slot, payload }
    })
    const damaged = repaired.filter(({ slot }) => slot.damaged)
    if (damaged.length > 0) await this.#inPlace(() => rewritePayloads(this.#disk, damaged))
  }

  async distrust(groupId: Uint8Array, from: number): Promise<WalGroupContents> {
    const appender = this.#writable()
    const group = this.#groups.get(groupId)
    const { log } = group
    invariant(log.recovery === undefined, 'Only a log that is certain can be distrusted')
    const termUnknown = from > log.lastIndex
    log.truncate(from)
    log.recovery = { reason: 'headersLost', fromIndex: from, termUnknown, known: [], resumed: false }
    await appender.append({ group, drafts: resume(log), payloadBytes: 0, fencingTerm: log.fencingTerm })
    return contentsOf(log)
  }

  async finishRecovery(groupId: Uint8Array, recoveryEnd: WalRecoveryEnd): Promise<WalGroupContents> {
    const appender = this.#writable()
    const group = this.#groups.get(groupId)
    const { log } = group
    const { hardState } = recoveryEnd
    checkRecoveryEnd(log, recoveryEnd, toHex(this.#options.identity.peerId))
    const drafts = [
      ...resume(log),
      hardStateDraft(hardState),
      plainDraft(walRecordKinds.settled, log.lastIndex, log.baseAt(log.lastIndex)),
    ]
    const fencingTerm = Math.max(hardState.term, log.fencingTerm)
    log.hardState = hardState
    log.fencingTerm = fencingTerm
    log.recovery = undefined
    await appender.append({ group, drafts, payloadBytes: 0, fencingTerm })
    return contentsOf(log)
  }

  async scrub(bytesMax: number): Promise<WalScrub> {
    this.#writable()
    return this.#scrub.step(bytesMax, (write) => this.#inPlace(write))
  }

  /** Runs a write into existing records. */
  async #inPlace<T>(write: () => Promise<T>): Promise<T> {
    const appender = this.#writable()
    try {
      return await this.#usingFiles(write())
    } catch (error) {
      throw appender.fail(error)
    }
  }

  async #usingFiles<T>(use: Promise<T>): Promise<T> {
    this.#usesOfFiles.add(use)
    try {
      return await use
    } finally {
      this.#usesOfFiles.delete(use)
    }
  }

  // Compaction, closing

  get bytes(): number {
    return this.#segments.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  bytesAbove(groupId: Uint8Array, index?: number): number {
    const { log, compactedTo } = this.#groups.get(groupId)
    return log.recordBytesAbove(index ?? compactedTo)
  }

  compactionIndex(groupId: Uint8Array, index: number, { entriesMax, bytesMax }: WalRetention): number {
    const { log } = this.#groups.get(groupId)
    const kept = this.#newestSegments(bytesMax)
    let keep = log.lastIndex
    for (let bytes = 0; keep > log.baseIndex && log.lastIndex - keep < entriesMax; keep--) {
      const { ref, segment } = log.slot(keep)
      bytes += ref.bytes
      if (bytes > bytesMax || (segment !== undefined && !kept.has(segment))) break
    }
    return Math.min(index, keep)
  }

  /** The last segments, as many as have at most `bytesMax` together, and always the last one. */
  #newestSegments(bytesMax: number): ReadonlySet<Segment> {
    const newest = new Set<Segment>()
    let bytes = 0
    for (const segment of this.#segments.toReversed()) {
      bytes += segment.bytes
      if (newest.size > 0 && bytes > bytesMax) break
      newest.add(segment)
    }
    return newest
  }

  holders(): readonly Uint8Array[] {
    const [first, next] = this.#segments
    const isKept = first === undefined || next === undefined || this.#readOnly
    return isKept ? [] : this.#needing(first).map(({ log }) => log.id)
  }

  /** The groups that need an entry of a segment. */
  #needing(segment: Segment): Group[] {
    return [...segment.lastIndexes].flatMap(([hex, last]) => {
      const group = this.#groups.find(hex)!
      // Entries past the end of the log were dropped from it.
      return Math.min(last, group.log.lastIndex) > group.compactedTo ? [group] : []
    })
  }

  async renew(groupId: Uint8Array): Promise<boolean> {
    const appender = this.#writable()
    const group = this.#groups.get(groupId)
    const { log } = group
    const needed = log.slotsAbove(group.compactedTo)
    const first = needed[0]?.ref.index
    if (log.recovery !== undefined || first === undefined || needed.some(({ damaged }) => damaged)) return false
    const entries = await this.#usingFiles(readSlots(needed))
    const present = log.slotsAbove(first - 1)
    if (log.recovery !== undefined || present.length !== needed.length) return false
    if (present.some((slot, at) => slot !== needed[at])) return false
    const base = log.baseAt(first - 1)
    const { hardState, fencingTerm } = log
    await appender.append(this.#draft(group, { group: groupId, snapshot: base, hardState, entries, fencingTerm }))
    // Only now are the earlier records of the group no longer needed.
    const [renewed] = log.slotsAbove(first - 1)
    for (const segment of this.#segments) {
      if (segment === renewed?.segment) break
      segment.lastIndexes.delete(group.hex)
    }
    await this.#dropSegments(appender)
    return true
  }

  async purge(): Promise<boolean> {
    const appender = this.#writable()
    const newest = this.#segments.at(-1)
    const group = this.#groups.all().find(({ log }) => log.hardState !== undefined && log.recovery === undefined)
    if (newest === undefined || group === undefined) return newest === undefined
    appender.roll()
    const { hardState, fencingTerm } = group.log
    await appender.append({ group, drafts: [hardStateDraft(hardState!)], payloadBytes: 0, fencingTerm })
    for (;;) {
      await appender.confirmed()
      await this.#dropSegments(appender)
      const [first] = this.#segments
      if (first === undefined || first.firstSequence > newest.firstSequence) return true
      const needing = this.#needing(first)
      if (needing.length === 0) return false
      for (const { log } of needing) if (!(await this.renew(log.id))) return false
    }
  }

  async compactTo(groupId: Uint8Array, index: number): Promise<number> {
    const appender = this.#writable()
    const group = this.#groups.get(groupId)
    invariant(index <= group.log.lastIndex, 'Entries that are not here cannot be compacted', { index })
    group.compactedTo = Math.max(group.compactedTo, index)
    await this.#dropSegments(appender)
    return group.log.baseIndex
  }

  /** Removes the first segments, as far as nobody needs them. */
  async #dropSegments(appender: Appender): Promise<void> {
    let count = 0
    // A recovering group may need any segment.
    const isRecovering = this.#groups.all().some(({ log }) => log.recovery !== undefined)
    while (!isRecovering && count + 1 < this.#segments.length && this.#isDroppable(count, appender)) count++
    const dropped = this.#segments.splice(0, count)
    const gone = new Set(dropped)
    for (const { log } of this.#groups.all()) log.compact(gone)
    // Reads and repairs that are under way still use the files.
    await Promise.allSettled(this.#usesOfFiles)
    try {
      for (const segment of dropped) {
        await segment.close()
        await this.#removeSegment(segment.firstSequence, 'records')
      }
    } catch (error) {
      throw appender.fail(error)
    }
  }

  /**
   * Whether a segment can be dropped: its entries are not needed, and the next segment, which repeats everything else,
   * has begun durably.
   */
  #isDroppable(number: number, appender: Appender): boolean {
    if (this.#needing(this.#segments[number]!).length > 0) return false
    return appender.isConfirmed(this.#segments[number + 1]!.firstSequence)
  }

  async close(): Promise<void> {
    if (this.#state === 'closed') return
    this.#state = 'closed'
    await this.#appender?.close()
    await Promise.allSettled(this.#usesOfFiles)
    for (const segment of this.#segments) await segment.close()
  }

  /** The appender. @throws if the log cannot be written. */
  #writable(): Appender {
    if (this.#state !== 'open' || this.#appender === undefined) throw new StorageClosedError('write-ahead log')
    if (this.#readOnly) throw new WalReadOnlyError()
    if (this.#appender.failure !== undefined) throw this.#appender.failure
    return this.#appender
  }
}

/** Records that begin each batch during recovery. There are two, so that the loss of one cannot hide it. */
function resume(log: GroupLog): Draft[] {
  log.recovery = { ...log.recovery!, resumed: true }
  const draft = plainDraft(walRecordKinds.resume, log.lastIndex, log.baseAt(log.lastIndex))
  return [draft, { ...draft }]
}

function contentsOf(log: GroupLog): WalGroupContents {
  const { hardState, baseIndex, baseTerm, baseTime, refs } = log
  const holes = log.damaged.map(({ ref }) => ref)
  return { hardState, baseIndex, baseTerm, baseTime, refs, holes, recovery: recoveryOf(log) }
}
