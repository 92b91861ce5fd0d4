/** The entries of a timeline: who did what on the logs of a cluster, as facts and as a sentence. They are plain JSON. */
import type { KeyOperation } from '@cipherlog/format'

export interface TimelineClient {
  /** 32 hex digits. */
  readonly id: string
  /** As the operators have chosen it. Labels are not unique. */
  readonly label?: string
}

/** The facts that every entry has. */
export interface TimelineFacts {
  /** `origin#leaf.command`. */
  readonly position: string
  /** In milliseconds since 1970. */
  readonly logTime: number
  /** The stored names of the namespaces that the entry is about. Empty if it names none. */
  readonly namespaces: readonly string[]
  /** The client that a key event is about, or that has erased. */
  readonly client?: TimelineClient
  /** One or more sentences. They quote labels and reasons, so show them as text. */
  readonly says: string
}

/** A change of clients, keys, namespaces, retention, operators, nodes or rules. Backups change nothing, and have no entry. */
export interface KeyEventEntry extends TimelineFacts {
  readonly kind: 'key event'
  /** The number of the key event. */
  readonly event: number
  readonly operation: KeyOperation['type']
}

export interface RevocationEntry extends TimelineFacts {
  readonly kind: 'revocation'
  /** The number of the key event. */
  readonly event: number
  readonly client: TimelineClient
  readonly reason: string
  /** The client's applied writes and deletions in all logs, by namespace. */
  readonly written: readonly { readonly namespace: string; readonly records: number }[]
  /** Some logs were not read, so the client may have written more. */
  readonly isCountPartial: boolean
}

/**
 * The erasures of one kind that one client has made in one namespace on one day (UTC), with the position and the time of the first.
 * A subject is erased in all namespaces of a keyset. Without `client`, a restore or a rescue has listed them, and its subjects
 * may name no namespace, because they are erased in all.
 */
export interface ErasureEntry extends TimelineFacts {
  readonly kind: 'erasure'
  readonly erases: 'name' | 'subject' | 'partition'
  /** The number of different blinded ids. A name or a subject has one for each version of the name key, and files have partitions of their own. */
  readonly count: number
  /** The log time of the last of them. */
  readonly until: number
  /** The ids of up to 100 of the partitions, in hex. */
  readonly partitionIds: readonly string[]
}

/** Operators choose the time of a restore of the cluster. It is never before the last time that the restore has kept. */
export interface RestoreEntry extends TimelineFacts {
  readonly kind: 'restore'
  /** The log that the restore has ended: the root log, or that of one group. */
  readonly origin: string
  /** The number of its leaves that the restore has kept. */
  readonly treeSize: number
  /** In hex. Set if only this group was restored. */
  readonly group?: string
  /** Operators have finished the logs from the disks of survivors. */
  readonly isRescue: boolean
}

export interface QuarantineEntry extends TimelineFacts {
  readonly kind: 'quarantine'
  /** The log index of the entry that operators have deprived of its effect. */
  readonly logIndex: number
}

/** A lost value that the auditor has accepted, with the time of its write. The log itself records no loss. */
export interface LossEntry extends TimelineFacts {
  readonly kind: 'loss'
}

export type TimelineEntry = KeyEventEntry | RevocationEntry | ErasureEntry | RestoreEntry | QuarantineEntry | LossEntry

/** People are shown this many entries, and programs get all. */
export const entriesShownMax = 50

/** The newest entries, oldest first, each with its time. */
export function timelineLines(entries: readonly TimelineEntry[], countMax = entriesShownMax): string[] {
  const lines = entries.slice(-countMax).map(({ logTime, says }) => `${timeOf(logTime)}  ${says}`)
  const older = entries.length - lines.length
  return older === 0
    ? lines
    : [`${older} older ${older === 1 ? 'entry is' : 'entries are'} only in the JSON.`, ...lines]
}

/** To the second. A restore can name a time that no `Date` holds. */
export function timeOf(ms: number): string {
  const date = new Date(ms)
  return Number.isNaN(date.getTime()) ? `${ms} ms` : date.toISOString().replace(/\.\d+/, '')
}
