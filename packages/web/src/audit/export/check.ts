/** Verifies a dropped export in the auditor's worker, with the functions that `cipherlog audit export` uses. */
import type { AuditOptions, TrailSource } from '@cipherlog/audit'
import { auditAppends, auditInto, memoryTables } from '@cipherlog/audit/store'
import { CipherlogError, counted, toHex } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { bytesIn } from '@cipherlog/verify/evidence'
import { eventsText, exportText, type ExportText } from '@cipherlog/verify/export/export-text'
import { matchExportedEvents } from '@cipherlog/verify/export/match-events'
import { verifyExport, type ExportDemands, type ProvenExport } from '@cipherlog/verify/export/verify-export'
import type { AuditRequest, Progress } from '../thread-api.ts'
import { unknownCluster } from '../trust-in.ts'
import { EventTable } from '../viewer/event-table.ts'
import { nouns, type ViewerLimits } from '../viewer/limits.ts'

export interface ExportRequest extends Omit<AuditRequest, 'filesOnly' | 'acceptedLosses' | 'acceptedGaps'> {
  readonly file: Blob
  readonly demands: Omit<ExportDemands, 'trustPolicy'>
}

export interface CheckedExport {
  readonly tone: 'good' | 'warning' | 'critical'
  readonly headline: string
  readonly says: string
  /** Only an export that has passed its check has these two. */
  readonly facts?: ExportText['facts']
  readonly contents?: ExportContents
  /** The check has ended before it could say anything about the file. */
  readonly isUndecided?: boolean
  /** The file is not the one that the user expects. */
  readonly isOutOfScope?: boolean
  /** The demand that would let the check pass, if the user accepts its risk. */
  readonly acceptable?: 'trustWriter' | 'acceptUnreadable' | 'allowUnproven' | undefined
}

export interface ExportContents extends Pick<ProvenExport, 'scope' | 'namespace' | 'since' | 'until' | 'records'> {
  /** The numbers of the events, or a trail, show that the file lists all of its range. */
  readonly checkedForMissing: boolean
  /** Only after the offline step: the events that the file lists without their content. */
  readonly withheld?: number
  readonly hasRows: boolean
  /** Undefined after the offline step, which cannot explain a gap. */
  readonly gaps: Pick<ProvenExport, 'erased' | 'expired' | 'unreadable' | 'restores' | 'erasedPartitions'> | undefined
  readonly fitsViewer: boolean
  /** What a check against a trail would add. */
  readonly trailTitle?: string
}

export interface ExportResult {
  readonly checked: CheckedExport
  readonly events: EventTable | undefined
}

const chunkBytes = 1_048_576

/**
 * The offline step. The events leave this function only if the whole file has passed, and only if all of them fit the viewer.
 * @throws as `matchExportedEvents`.
 */
export async function matchExport(
  { file, demands }: Pick<ExportRequest, 'file' | 'demands'>,
  {
    trustPolicy,
    onProgress,
  }: { readonly trustPolicy: TrustPolicy; readonly onProgress: (progress: Progress) => unknown },
  limits?: ViewerLimits,
): Promise<ExportResult> {
  let events: EventTable | undefined = new EventTable(limits)
  // Only a trail tells which records are unreadable, so this step just repeats the exporter's number.
  const { acceptUnreadable: _, earlier: _ofTrail, ...ofEvents } = demands
  const matched = await matchExportedEvents(chunksOf(file), {
    ...ofEvents,
    trustPolicy,
    onProgress: (done) => onProgress({ step: 'file', done, total: file.size }),
    onEvent: (record) => {
      if (events?.add(record) === false) events = undefined
    },
    onListed: (record) => {
      if (events?.addListed(record) === false) events = undefined
    },
  })
  events?.finish(matched)
  const { scope, namespace, since, until, records, isComplete } = matched
  const contents = {
    scope,
    namespace,
    since,
    until,
    records,
    checkedForMissing: matched.checkedForMissing && matched.isPartitionChecked && matched.isNamespaceChecked,
    withheld: matched.statedLeftOut + matched.unreadable + matched.withheld,
    gaps: undefined,
    hasRows: events?.hasRows === true,
    fitsViewer: events !== undefined,
    trailTitle: matched.checkedForMissing
      ? 'Check for erasures and revoked writers'
      : `Check for missing ${nouns[scope]}s`,
  }
  const isPlain = isComplete && matched.binding === 'committed'
  const { says, ...text } = eventsText(matched)
  return { checked: { tone: isPlain ? 'good' : 'warning', ...text, says: says.replaceAll('`', ''), contents }, events }
}

/**
 * The events leave this function only with a valid verdict, and only if all of them fit the viewer.
 * @param kept - the events of the offline step, which learn of revoked writers.
 * @throws as `auditExport`.
 */
export async function checkExport(
  { file, demands, policy }: ExportRequest,
  trail: TrailSource,
  audit: AuditOptions & { readonly onProgress: (progress: Progress) => unknown },
  limits?: ViewerLimits,
  kept?: EventTable,
): Promise<ExportResult> {
  let events: EventTable | undefined = new EventTable(limits)
  const { trustPolicy, onProgress } = audit
  const verified = await verifyExport(
    () => chunksOf(file),
    { ...demands, trustPolicy },
    (scope, checkpoints) =>
      auditAppends(scope, memoryTables, (store, ofHeads) =>
        auditInto(store, trail, { ...audit, ...ofHeads, earlier: [...(audit.earlier ?? []), ...checkpoints] }),
      ),
    (progress) => onProgress(progress.step === 'file' ? { ...progress, total: file.size } : progress),
    (record) => {
      if (events?.add(record) === false) events = undefined
    },
    (record) => {
      if (events?.addListed(record) === false) events = undefined
    },
  )
  ;(kept ?? events)?.finish(verified)
  const { facts, verdict, caveat, isPlain: isUnqualified } = exportText(verified)
  const cluster = toHex(trustPolicy.cluster)
  const revoked = verified.writers.reduce((sum, writer) => sum + (writer.revocation ? writer.records : 0), 0)
  const ofRevoked = `The table marks ${counted(revoked, 'record')} whose writer has since been revoked.`
  const isPlain = policy !== undefined && isUnqualified && revoked === 0 && verified.verdicts === 'recomputed'
  const says =
    policy === undefined
      ? `It matches the log in the range below. ${unknownCluster(trustPolicy)}`
      : `It matches the log of the cluster that you trust, ${cluster.slice(0, 16)}…, in the range below.`
  const { scope, namespace, since, until, records, erased, expired, unreadable, restores, erasedPartitions } = verified
  const gaps = { erased, expired, unreadable, restores, erasedPartitions }
  const table = kept ?? events
  const shown = { hasRows: table?.hasRows === true, fitsViewer: table !== undefined }
  const contents = { scope, namespace, since, until, records, checkedForMissing: true, gaps, ...shown }
  return {
    checked: {
      tone: isPlain ? 'good' : 'warning',
      headline: `This export is ${verdict}`,
      says: [
        says,
        ...(revoked === 0 ? [] : [ofRevoked]),
        ...(caveat === undefined ? [] : [caveat.replaceAll('`', '')]),
      ].join(' '),
      facts,
      contents,
    },
    events,
  }
}

/** The other errors are about the trail or the user's demands, and do not show that the file is wrong. */
const faultsOfFile = new Set(['ERR_EXPORT_FORMAT', 'ERR_EXPORT_RECORD', 'ERR_EXPORT_INCOMPLETE', 'ERR_VERIFY_WRITER'])

/** The trail or a field was lacking, which leaves the result of the offline step as it is. */
const obstacles = new Set([
  'ERR_AUDIT_SOURCE',
  'ERR_AUDIT_MISSING',
  'ERR_EXPORT_SCOPE',
  'ERR_EXPORT_UNREADABLE',
  'ERR_EXPORT_UNPROVEN',
])

/** The messages name the options of the command, for which the page has other means. */
const wordsOfOptions = [
  [
    /give the id that you have noted, with --partition-id/,
    'add the file that you have kept under “You trust”, or enter its id there',
  ],
  [/with --namespace/, 'as “Name of the log” under “Stricter checks”'],
  [
    /, verify (it|the export) with (trustWriter|acceptUnreadable|allowUnproven) or --[\w-]+/,
    ', press the button below',
  ],
  [/with --older/, 'in one dropped folder'],
  [/with --group/, 'to the dropped folder'],
] as const

const acceptable: Readonly<Record<string, CheckedExport['acceptable']>> = {
  ERR_POLICY_BINDING: 'trustWriter',
  ERR_EXPORT_UNREADABLE: 'acceptUnreadable',
  ERR_EXPORT_UNPROVEN: 'allowUnproven',
}

export function failedExport({ code, message }: { readonly code: string; readonly message: string }): CheckedExport {
  const says = `${wordsOfOptions.reduce((text, [option, words]) => text.replace(option, words), message)} (${code})`
  const isOutOfScope = code === 'ERR_EXPORT_SCOPE'
  const ofOther = isOutOfScope ? 'This is not the export that you expect' : 'This export could not be verified'
  const headline = faultsOfFile.has(code) ? 'This export is not valid' : ofOther
  return {
    tone: 'critical',
    headline,
    says,
    isUndecided: obstacles.has(code),
    isOutOfScope,
    acceptable: acceptable[code],
  }
}

async function* chunksOf(file: Blob): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < file.size; at += chunkBytes) {
    const chunk = await bytesIn(file.slice(at, at + chunkBytes))
    if (chunk === undefined) throw new CipherlogError('ERR_FILE', 'The export has changed or is gone; drop it again.')
    yield chunk
  }
}
