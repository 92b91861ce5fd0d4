/** The messages between the page and the auditor's worker. Every call has one answer; events may arrive in between. */
import type { AuditProgress, AuditRemark, AuditReport } from '@cipherlog/audit'
import type { EarlierCheckpoint } from '@cipherlog/verify/evidence/earlier'
import type { CheckedDisclosure, DisclosureDemands } from './disclosure/check.ts'
import type { Companions, Found, NamedBytes } from './drop/look.ts'
import type { OwnFiles } from './drop/own-files.ts'
import type { CheckedExport, ExportRequest } from './export/check.ts'
import type { TrailStep } from './export/trail-step.ts'
import type { CheckedReceipt } from './receipt-steps.ts'
import type { RowFilter, TimeSpan } from './record-index.ts'
import type { RecordRow, RowDetails } from './read-leaf.ts'
import type { Gap } from './trail/gaps.ts'
import type { EventDetails, EventFilter, EventPage } from './viewer/event-table.ts'

export interface AuditRequest {
  /** The URL of the folder that holds `checkpoint`. If undefined, the dropped files are audited. */
  readonly url?: string
  /** If undefined, the cluster is taken from the trail itself. */
  readonly policy?: Uint8Array
  readonly earlier: readonly EarlierCheckpoint[]
  /** Receipts and disclosures whose checkpoints the trail must extend too. */
  readonly proofs?: readonly NamedBytes[]
  /** Verdicts and sums are not computed again. */
  readonly filesOnly: boolean
  /** The positions of lost values that the user has typed. */
  readonly acceptedLosses?: readonly string[]
  /** The user has seen these gaps, and wants the rest checked. */
  readonly acceptedGaps?: readonly Gap[]
}

/** The check of an export has further steps: `file` counts its bytes, and `records` its records. */
export interface Progress extends Omit<AuditProgress, 'step'> {
  readonly step: AuditProgress['step'] | 'file' | 'records'
}

export interface AuditProgressEvent extends Progress {
  readonly type: 'progress'
  /** The estimated time until this step is done. */
  readonly msLeft: number | undefined
}

export type AuditEvent =
  | { readonly type: 'ready' }
  | AuditProgressEvent
  | { readonly type: 'remark'; readonly kind: 'problem' | 'finding'; readonly remark: AuditRemark }
  /** The web server does not answer; undefined: it does again. */
  | { readonly type: 'silence'; readonly why: string | undefined }

/** How an audit ended. */
export interface AuditEnd {
  /** Undefined if the audit was stopped or failed. */
  readonly report?: AuditReport
  /** The person stopped it here. */
  readonly stoppedAt?: Progress
  /** The trail could not be read, or this software has a bug. This does not make the trail invalid. */
  readonly failure?: { readonly code: string; readonly message: string }
  readonly remarks: readonly (AuditRemark & { readonly kind: 'problem' | 'finding' })[]
  /** The signed note that was audited. */
  readonly checkpoint?: string
  readonly ms: number
  /** The trust policy under which it was audited. */
  readonly policy: Uint8Array
  /** Logs that can be browsed, with the number of their leaves. The audited one is ''. */
  readonly logs: readonly LogSummary[]
}

export interface LogSummary {
  readonly log: string
  readonly leaves: number
  readonly namespaces: readonly string[]
  /** Leaves from here on are not found by filters. */
  readonly filtersEnd: number | undefined
}

export interface Selection {
  readonly count: number
  /** The row at which the list should open. */
  readonly at: number
}

/** The functions of the worker. */
export interface AuditThread {
  /** Stops the check, and frees its trail and its events. */
  close(): void
  /** Begins a drop. The trail of an earlier drop stays until another comes. */
  forgetFiles(): void
  /** @param files - undefined: the browser does not open it. */
  addFiles(files: readonly (readonly [path: string, file: Blob | undefined])[]): void
  look(): Promise<Found>
  /** @param policy - the user's trust policy. */
  ownFiles(files: Companions, policy: Uint8Array | undefined): OwnFiles
  audit(request: AuditRequest): Promise<AuditEnd>
  /** The offline step of a self-contained export. This and the next two return undefined if they were stopped. */
  match(request: ExportRequest): Promise<CheckedExport | undefined>
  /** Asks for the sizes of the files that {@link AuditThread.export} would download. */
  estimate(url: string): Promise<TrailStep | undefined>
  /** @param isMatched - the file has just passed `match`. Its events stay unless this check refutes it. */
  export(request: ExportRequest, isMatched?: boolean): Promise<CheckedExport | undefined>
  /** This and the next two return undefined unless the last export has passed its check, and fits the viewer. */
  events(filter: EventFilter, from: number, isNewestFirst: boolean, columns?: readonly number[]): EventPage | undefined
  event(id: number): EventDetails | undefined
  exportedFile(id: number): { readonly name: string; readonly content: Blob } | undefined
  eventsAsCsv(filter: EventFilter, caveat?: string): Blob | undefined
  pause(): void
  resume(): void
  stop(): void
  /** The logs as far as they were read. */
  logs(): readonly LogSummary[]
  /** Chooses the rows that {@link AuditThread.rows} returns. @param leaf - the list opens at this leaf. */
  select(log: string, filter: RowFilter, leaf?: number): Selection
  rows(from: number, count: number): Promise<readonly RecordRow[]>
  details(row: number): Promise<RowDetails | undefined>
  timeline(log: string, spans: number): readonly TimeSpan[]
  /** The first leaf at or after a log time. */
  leafAt(log: string, time: number): number
  /** Without a policy the cluster is taken from the receipt itself. */
  receipt(bytes: Uint8Array, policy: Uint8Array | undefined, bundle?: Uint8Array): CheckedReceipt
  /** As for a receipt. */
  disclosure(bytes: Uint8Array, policy: Uint8Array | undefined, demands: DisclosureDemands): CheckedDisclosure
}

export type Question = {
  readonly [Name in keyof AuditThread]: {
    readonly id: number
    readonly name: Name
    readonly args: Parameters<AuditThread[Name]>
  }
}[keyof AuditThread]

export type Answer =
  | { readonly id: number; readonly value: unknown }
  | { readonly id: number; readonly error: { readonly code: string; readonly message: string } }
  | { readonly event: AuditEvent }
