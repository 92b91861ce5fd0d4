/** The groups of a log, in memory. */
import { invariant, toHex } from '@cipherlog/core'
import { walRecordKinds } from '@cipherlog/format/wal-record'
import type { HardState } from '@cipherlog/raft'
import type { Draft } from './drafts.ts'
import { type GroupRecovery, GroupLog } from './group-log.ts'
import type { Replay } from './replay.ts'
import type { WalBase } from './wal.ts'

/** A group's log as of the last record that was handed to the disk. */
type Written = WalBase & { hardState: HardState | undefined; recovery: 'open' | 'resumed' | undefined }

/** A group's log, and the part of it that records hold already. A new segment must repeat that part's end. */
export interface Group {
  readonly hex: string
  readonly log: GroupLog
  written: Written
  /** Fencing token of the group's last record, and the flush that wrote that record. */
  token: { term: number; flush: number; flushNumber: number }
  /** The caller no longer needs entries up to this index. */
  compactedTo: number
}

export class Groups {
  readonly #byHex = new Map<string, Group>()
  /** The recovery of a group that no record names. */
  #recoveryOfUnknown: GroupRecovery | undefined

  /** Takes the groups from the records on disk. */
  restore({ recoveryOfUnknown, groups }: Replay): void {
    this.#recoveryOfUnknown = recoveryOfUnknown
    for (const { hex, log, token } of groups.values()) {
      const { recovery, hardState } = log
      const stage = recovery === undefined ? undefined : recovery.resumed ? 'resumed' : 'open'
      // Segments of version 1 have no tokens. Nothing in the group was written in a later term than its HardState's.
      log.fencingTerm = Math.max(log.fencingTerm, hardState?.term ?? 0)
      this.#byHex.set(hex, {
        hex,
        log,
        written: { ...log.baseAt(log.lastIndex), hardState, recovery: stage },
        token: { term: log.fencingTerm, flush: Math.max(1, token.flush), flushNumber: 0 },
        // Earlier segments can have entries that a snapshot has replaced.
        compactedTo: log.baseIndex,
      })
    }
  }

  all(): Group[] {
    return [...this.#byHex.values()]
  }

  /** The group, or undefined if it is unknown. */
  find(hex: string): Group | undefined {
    return this.#byHex.get(hex)
  }

  /** The group, which is added if it is unknown. @param id - 16 bytes. */
  get(id: Uint8Array): Group {
    const hex = toHex(id)
    let group = this.#byHex.get(hex)
    if (group === undefined) {
      invariant(id.length === 16, 'A group id has 16 bytes')
      group = {
        hex,
        log: this.#newLog(id),
        written: { index: 0, term: 0, time: 0, hardState: undefined, recovery: this.#recoveryOfUnknown && 'open' },
        token: { term: 0, flush: 0, flushNumber: 0 },
        compactedTo: 0,
      }
      this.#byHex.set(hex, group)
    }
    return group
  }

  /** The log of a group. An unknown group has an empty one and is not added. */
  logOf(id: Uint8Array): GroupLog {
    return this.#byHex.get(toHex(id))?.log ?? this.#newLog(id)
  }

  #newLog(id: Uint8Array): GroupLog {
    const log = new GroupLog(id)
    if (this.#recoveryOfUnknown !== undefined) log.recovery = { ...this.#recoveryOfUnknown, known: [] }
    return log
  }
}

/** Updates the group's state for a record that is handed to the disk. */
export function recordWritten(group: Group, { kind, index, term, time, hardState }: Draft): void {
  const { written } = group
  if (hardState !== undefined) {
    group.written = { ...written, hardState }
    return
  }
  const recovery =
    kind === walRecordKinds.resume ? 'resumed' : kind === walRecordKinds.settled ? undefined : written.recovery
  group.written = { ...written, index: kind === walRecordKinds.truncate ? index - 1 : index, term, time, recovery }
}
