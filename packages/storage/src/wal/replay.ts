/**
 * Replays the records of a log in memory, and finds out for each group what may be lost. Pure.
 *
 * A lost record may have belonged to any group and had any kind. Later records make a group's data certain again:
 *
 * - Term and vote: the fencing token of the next record is the writer's term, so no lost HardState had a later term.
 *   Only the vote in that term may be lost, and the replica then votes for nobody else in it. A later HardState settles
 *   both.
 * - Entries: a later record may name an entry (index and term) that was in the log before the loss. By Raft's Log
 *   Matching (§3.5) everything up to that entry is then the same. Every new segment begins with such a record. After a
 *   single lost record the next entry is enough too: it continues the log, or the lost record was the truncation that
 *   it needs. A snapshot replaces all entries.
 *
 * The remaining uncertainty is a {@link GroupRecovery}.
 */
import { equalBytes, InvariantViolation, toHex } from '@cipherlog/core'
import { decodeHardState } from '@cipherlog/format/hard-state'
import { type WalLayout, type WalRecordHeader, walRecordKinds } from '@cipherlog/format/wal-record'
import type { PeerId } from '@cipherlog/raft'
import { WalCorruptError } from '../errors.ts'
import { type GroupRecovery, GroupLog, markDamaged, type Slot } from './group-log.ts'
import type { ScannedRecord, ScannedSegment } from './scan.ts'
import type { Segment } from './segment.ts'

export interface ReplayedGroup {
  readonly hex: string
  readonly log: GroupLog
  /** Fencing token of the group's last record. */
  token: { term: number; flush: number }
  /** Number of records lost since the last record that made the entries certain. */
  lostLog: number
  /** Commit index as of the last whole batch. A HardState may commit entries that follow it in its own batch. */
  commit: number
  /** No lost record can have changed an entry up to this index: it was committed or compacted before the loss. */
  certain: number
  /** A HardState of an unknown term may be lost. */
  lostTerm: boolean
  /** The last HardState, if its vote is unreadable. */
  lostVote: { readonly segment: Segment; readonly offset: number } | undefined
}

export class Replay {
  readonly groups = new Map<string, ReplayedGroup>()
  readonly #self: PeerId
  #last: ReplayedGroup | undefined
  /** Number of all lost records. A group without any record may have been in any of them. */
  #lost = 0

  /** @param peerId - the id of this replica, 16 bytes. */
  constructor(peerId: Uint8Array) {
    this.#self = toHex(peerId)
  }

  /** Replays the records of the next segment. @throws {@link WalCorruptError} if they contradict each other. */
  take(segment: Segment, { items, layout }: ScannedSegment): void {
    for (const item of items) {
      if ('lost' in item) this.#lose(item.lost)
      else this.#replay(segment, item, layout)
    }
  }

  /** Call this after the last segment. */
  finish(): void {
    for (const group of this.groups.values()) {
      const { log, lostLog, lostTerm, certain } = group
      const reason = lostTerm ? 'tailUnproven' : 'headersLost'
      if (lostLog > 0 && log.recovery === undefined) {
        log.recovery = newRecovery(reason, lostLog === 1 ? log.lastIndex + 1 : certain + 1)
      }
      if (lostTerm) log.recovery ??= newRecovery(reason, log.lastIndex + 1)
      if (log.recovery !== undefined)
        log.recovery = { ...log.recovery, termUnknown: log.recovery.termUnknown || lostTerm }
    }
  }

  /** The recovery of a group without any record. */
  get recoveryOfUnknown(): GroupRecovery | undefined {
    return this.#lost === 0 ? undefined : { ...newRecovery('tailUnproven', 1), termUnknown: true }
  }

  #lose(count: number): void {
    this.#lost += count
    for (const group of this.groups.values()) {
      const { log } = group
      const certain = Math.min(log.lastIndex, Math.max(log.baseIndex, group.commit))
      group.certain = group.lostLog > 0 ? Math.min(group.certain, certain) : certain
      group.lostLog += count
      group.lostTerm = true
      if (log.recovery === undefined) continue
      const fromIndex = Math.min(log.recovery.fromIndex, group.certain + 1)
      log.recovery = { ...log.recovery, fromIndex, resumed: false }
    }
  }

  #replay(segment: Segment, record: ScannedRecord, layout: WalLayout): void {
    const { header, offset } = record
    const { hex, isNew, group } = this.#group(header.group)
    const { log, token } = group
    const { fencingTerm: term, fencingFlush: flush } = header
    if (term < token.term || (term === token.term && flush < token.flush)) {
      throw new WalCorruptError(segment.name, offset, 'the fencing token is older than that of an earlier record')
    }
    group.token = { term, flush }
    log.fencingTerm = term
    if (header.kind === walRecordKinds.entry) segment.recordEntry(hex, header.index)
    this.#apply(group, segment, record, layout, isNew)
    const isCertain = group.lostLog === 0 && log.recovery === undefined
    if (header.endOfBatch && isCertain) group.commit = log.hardState?.commit ?? 0
  }

  #apply(group: ReplayedGroup, segment: Segment, record: ScannedRecord, layout: WalLayout, isNew: boolean): void {
    const { log } = group
    const { header } = record
    const corrupt = (reason: string, cause?: unknown) => new WalCorruptError(segment.name, record.offset, reason, cause)
    // A record that was written during recovery says nothing about the lost term.
    const tellsTerm = header.kind !== walRecordKinds.resume && log.recovery?.resumed !== true
    try {
      if (group.lostTerm && tellsTerm && layout.version > 1) {
        this.#abstain(log, header.fencingTerm)
        group.lostTerm = false
      }
      if (header.kind === walRecordKinds.hardState) {
        if (tellsTerm) group.lostTerm = false
        group.lostVote = record.payload === undefined ? { segment, offset: record.offset } : undefined
        if (record.payload === undefined) this.#abstain(log, header.term, header.index)
        else log.hardState = decodeHardState(record.payload)
        return
      }
      if (header.kind === walRecordKinds.resume) {
        resume(group, header, isNew)
      } else if (log.recovery !== undefined) {
        if (applyInRecovery(log, log.recovery, segment, record)) group.lostLog = 0
      } else if (group.lostLog > 0) {
        if (!afterLoss(group, segment, record)) return
        group.lostLog = 0
      } else {
        const problem = plainly(log, segment, record, isNew)
        if (problem !== undefined) throw corrupt(problem)
      }
    } catch (error) {
      if (error instanceof InvariantViolation) throw corrupt(error.message, error)
      throw error
    }
  }

  #group(id: Uint8Array): { hex: string; isNew: boolean; group: ReplayedGroup } {
    // Most records belong to the same group as the record before.
    if (this.#last !== undefined && equalBytes(this.#last.log.id, id)) {
      return { hex: this.#last.hex, isNew: false, group: this.#last }
    }
    const found = this.#find(id)
    this.#last = found.group
    return found
  }

  #find(id: Uint8Array): { hex: string; isNew: boolean; group: ReplayedGroup } {
    const hex = toHex(id)
    const known = this.groups.get(hex)
    if (known !== undefined) return { hex, isNew: false, group: known }
    const group: ReplayedGroup = {
      hex,
      log: new GroupLog(id),
      token: { term: 0, flush: 0 },
      lostLog: this.#lost,
      commit: 0,
      certain: 0,
      lostTerm: this.#lost > 0,
      lostVote: undefined,
    }
    this.groups.set(hex, group)
    return { hex, isNew: true, group }
  }

  /** The vote in `term` may be lost. Unless it is known, the replica votes only for itself in that term. */
  #abstain(log: GroupLog, term: number, commit = 0): void {
    const { hardState: known } = log
    if (known !== undefined && (known.term > term || (known.term === term && known.votedFor !== undefined))) {
      if (commit > known.commit) log.hardState = { ...known, commit }
    } else {
      log.hardState = { term, votedFor: this.#self, commit: Math.max(commit, known?.commit ?? 0) }
    }
  }
}

/** Applies a record to a group without losses. Returns an error message if it contradicts the log. */
function plainly(log: GroupLog, segment: Segment, record: ScannedRecord, isNew: boolean): string | undefined {
  const { kind, index, term, time } = record.header
  switch (kind) {
    case walRecordKinds.entry:
      log.push(slotOf(segment, record))
      break
    case walRecordKinds.truncate:
      // The dropped entries may have been in a segment that was compacted since.
      if (index <= log.baseIndex) log.startAfter({ index: index - 1, term, time })
      else log.truncate(index)
      break
    case walRecordKinds.start:
      if (isNew) log.startAfter({ index, term, time })
      else if (index !== log.lastIndex || term !== log.termOf(index)) {
        return `the segment continues a log that ends at entry ${index}, not ${log.lastIndex}`
      }
      break
    case walRecordKinds.snapshot:
      log.startAfter({ index, term, time })
      break
    case walRecordKinds.hardState:
    case walRecordKinds.resume:
    case walRecordKinds.settled:
      break
  }
  return undefined
}

/** Applies the first record after a loss that makes the group's entries certain. Returns false if it does not. */
function afterLoss(group: ReplayedGroup, segment: Segment, record: ScannedRecord): boolean {
  const { log, lostLog, certain } = group
  const { kind, index, term, time } = record.header
  const { lastIndex, baseIndex } = log
  const one = lostLog === 1
  switch (kind) {
    case walRecordKinds.entry: {
      const follows = one && index <= lastIndex + 1 && index > baseIndex
      if (index > certain && (follows || index === baseIndex + 1) && term >= log.termOf(index - 1)) {
        log.truncate(index)
        log.push(slotOf(segment, record))
        return true
      }
      log.recovery = newRecovery('headersLost', one && index === lastIndex + 2 ? index - 1 : certain + 1)
      log.recovery.known.push(slotOf(segment, record))
      return true
    }
    case walRecordKinds.truncate:
      if (index <= baseIndex) log.startAfter({ index: index - 1, term, time })
      else if (log.matches(index - 1, term)) log.truncate(index)
      else log.recovery = newRecovery('headersLost', certain + 1)
      return true
    case walRecordKinds.start:
    case walRecordKinds.settled:
      // If the group had no record before, compacted entries cannot be told from lost ones. So only index 0 matches.
      if (log.matches(index, term)) log.truncate(index + 1)
      else log.recovery = newRecovery('headersLost', one && index === lastIndex + 1 ? index : certain + 1)
      return true
    case walRecordKinds.snapshot:
      log.startAfter({ index, term, time })
      return true
    case walRecordKinds.hardState:
    case walRecordKinds.resume:
      return false
  }
}

/** Applies a record to a recovering group. Returns true if it ends the recovery. */
function applyInRecovery(log: GroupLog, recovery: GroupRecovery, segment: Segment, record: ScannedRecord): boolean {
  const { kind, index, term, time } = record.header
  switch (kind) {
    case walRecordKinds.entry:
      if (recovery.resumed && index === log.lastIndex + 1 && term >= log.termOf(log.lastIndex)) {
        log.push(slotOf(segment, record))
      } else {
        recovery.resumed = false
        if (index !== (recovery.known.at(-1)?.ref.index ?? -1) + 1) recovery.known = []
        recovery.known.push(slotOf(segment, record))
      }
      return false
    case walRecordKinds.truncate:
    case walRecordKinds.start: {
      const last = kind === walRecordKinds.truncate ? index - 1 : index
      const isHere = log.matches(last, term)
      if (recovery.resumed && isHere) {
        log.truncate(last + 1)
        return false
      }
      recovery.resumed = false
      if (isHere && last < recovery.fromIndex && recovery.entered !== true) return skipRecovery(log, last)
      const first = recovery.known[0]?.ref.index ?? 0
      recovery.known.length = Math.max(0, Math.min(recovery.known.length, last + 1 - first))
      return false
    }
    case walRecordKinds.snapshot:
      log.startAfter({ index, term, time })
      // Before `resume`, the writer knew its whole log. After it, acknowledged entries above the snapshot are unknown.
      if (recovery.entered !== true) log.recovery = undefined
      return recovery.entered !== true
    case walRecordKinds.settled:
      return recovery.resumed && index === log.lastIndex && log.matches(index, term) ? skipRecovery(log, index) : false
    case walRecordKinds.hardState:
    case walRecordKinds.resume:
      return false
  }
}

/**
 * The following records, up to `settled`, were written during recovery. The writer was certain of the entry that they
 * continue.
 */
function resume(group: ReplayedGroup, { index, term, time }: WalRecordHeader, isNew: boolean): void {
  const { log, lostTerm, lostLog, certain } = group
  // Nothing is lost here, so the writer itself distrusted the entries that follow.
  const from = lostLog > 0 || lostTerm ? certain + 1 : index + 1
  const recovery = log.recovery ?? newRecovery(lostTerm ? 'tailUnproven' : 'headersLost', from)
  // A writer that drops no entry distrusts the end of its log, after which it may also have voted.
  const isSetBack = log.recovery === undefined && lostLog === 0 && index === log.lastIndex
  const matches = log.matches(index, term)
  if (matches) log.truncate(index + 1)
  else if (isNew) log.startAfter({ index, term, time })
  const termUnknown = recovery.termUnknown || lostTerm || isNew || isSetBack
  log.recovery = { ...recovery, known: [], resumed: matches || isNew, entered: true, termUnknown }
  group.lostTerm = false
  group.lostLog = 0
}

function skipRecovery(log: GroupLog, lastIndex: number): true {
  log.truncate(lastIndex + 1)
  log.recovery = undefined
  return true
}

function newRecovery(reason: GroupRecovery['reason'], fromIndex: number): GroupRecovery {
  return { reason, fromIndex, termUnknown: false, known: [], resumed: false }
}

function slotOf(segment: Segment, { header, offset, damaged }: ScannedRecord): Slot {
  const { term, index, entryKind: kind, time, bytes, digest } = header
  const ref = { term, index, kind, time, bytes, digest }
  const slot = { ref, payload: undefined, segment, offset, damaged: false }
  if (damaged) markDamaged(slot)
  return slot
}
