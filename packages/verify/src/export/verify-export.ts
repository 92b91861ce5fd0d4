/**
 * Verifies an export with proofs against a trail, for the command and the page (docs/reference/protocol.md "Exports with proofs"). The
 * caller's audit of the trail says which writes the export owes, and the export is then read line by line.
 *
 * Invariant: the working maps hold no content of a record and no key.
 */
import { CipherlogError, counted, equalBytes, fromHex, PolicyError, utf8, VerificationError } from '@cipherlog/core'
import type { ExportScope } from '@cipherlog/format/export-scope'
import type { EarlierCheckpoint } from '../evidence/earlier.ts'
import { describeRecord, headerLine, malformed, Trailer } from '../export-lines.ts'
import type { MatchedEvents } from './event-check.ts'
import type { NumberedEvents } from './event-numbers.ts'
import { kindOfLine } from './evidence-lines.ts'
import { linesOf, readHeader, requireScope, type EventDemands, type ExportChunks } from './export-file.ts'
import { matchLines, notSelfContained } from './match-events.ts'
import {
  listedMax,
  RecordLines,
  requireProven,
  type OpenedRecord,
  type ProvenWrite,
  type ShownRecords,
  type WorkingMap,
} from './record-lines.ts'
import type { ListedRecord } from './write-lines.ts'

export type { ListedRecord, OpenedRecord }

export interface ExportDemands extends EventDemands {
  /** Also accepts records that the exporter lists as unreadable. It could hide any record in that way. */
  readonly acceptUnreadable?: boolean | undefined
  /** The user's own earlier checkpoints, which the audit of the trail gets too. They decide `isHistoryBound`. */
  readonly earlier?: readonly EarlierTree[] | undefined
}

/** Without an origin, it is of the newest root log. */
type EarlierTree = Pick<EarlierCheckpoint, 'treeSize' | 'rootHash'> & { readonly origin?: string | undefined }

/** A client that has written records of an export. */
export interface ExportWriter {
  readonly client: Uint8Array
  readonly label: string | undefined
  /** The number of its records whose content the file proves. */
  readonly records: number
  /** Set if operators have revoked it, before or after the export. A routine replacement is a revocation too. */
  readonly revocation?: { readonly logTime: number; readonly reason: string }
}

/** An entry of the audit's timeline. `TimelineEntry` of `cipherlog/audit` has all its facts. */
export interface ExportEntry {
  readonly kind: string
  readonly position: string
  readonly logTime: number
  readonly says: string
  readonly client?: NamedClient
  readonly reason?: string
}

/** The id is in hex. */
interface NamedClient {
  readonly id: string
  readonly label?: string
}

export interface ProvenExport extends ExportScope, ShownRecords {
  /** Only for the events of one partition in a file of version 4, under rules 8. */
  readonly numbers?: Pick<NumberedEvents, 'first' | 'last'>
  /** Only for a subject: the namespaces that also have records without any subject, which no such export covers. */
  readonly withoutSubject?: readonly string[]
  /** The number of records that are left out because an erasure on the log covers them. */
  readonly erased: number
  /** The number of records that are left out because they have outlived the retention of the namespace. */
  readonly expired: number
  /**
   * The number of those expired records that are later than a record in the file. Retention takes the oldest records first, so
   * the exporter may have cut them out. Replicas drop records independently, so an honest export can have such gaps too.
   */
  readonly expiredAfterShown: number
  /** How often a whole partition of the export was erased since the start of the range, before or after the export was made. */
  readonly erasedPartitions: number
  /** Up to 100 of those erasures. One that a restore has repeated has the log time of that restore. */
  readonly partitionErasures: readonly { partitionId: string; logTime: number }[]
  /** The first 100 records that are left out. */
  readonly leftOut: readonly { position: string; logTime: number; because: 'erased' | 'expired' }[]
  /**
   * Up to 100 causes of the records that are left out, each with their number. An erasure has its own log time, and retention that
   * of its newest record.
   */
  readonly omissions: readonly Omission[]
  /** Only for a self-contained export: the log time at which it ended. Later erasures and expiries excuse nothing. */
  readonly asOf?: number
  /** Only for a self-contained export: the client that has signed it. */
  readonly exporter?: MatchedEvents['exporter']
  /** The revoked ones come first. */
  readonly writers: readonly ExportWriter[]
  /** The entries about the export's namespaces, partition and writers, and all restores and quarantines, oldest first. */
  readonly timeline: readonly ExportEntry[]
  /** Witnesses, or the user's earlier checkpoints, cover every log that may hold its records, up to the end of the export. */
  readonly isHistoryBound: boolean
  /** The times that operators give for the restores that may be later than the start of the range. Records that those have lost are in no export. */
  readonly restores: readonly number[]
  /** `signed` if the verdicts of some writes or erasures may rest on the signatures of the replicas, instead of a replay. */
  readonly verdicts: 'recomputed' | 'signed'
}

interface Excuse {
  readonly because: 'subject erased' | 'partition erased' | 'name erased' | 'expired'
  readonly logTime: number
  /** Undefined for retention, and if a restore or a rescue has listed the erasure. */
  readonly eraser?: NamedClient | undefined
}

type Omission = Excuse & { readonly records: number }

interface OwedWrite extends ProvenWrite {
  readonly index: number
}

/** This and the next two are documented in the package `audit`, which the SDK does not import. */
interface Excuses extends Pick<ProvenExport, 'erasedPartitions' | 'partitionErasures'> {
  seeShown(write: OwedWrite): void
  followsShown(write: OwedWrite): boolean
  excuseOf(write: OwedWrite): Excuse | 'contradicted' | undefined
}

interface OwedWrites extends Pick<ProvenExport, 'restores'> {
  readonly excuses: Excuses
  readonly count: number
  readonly withoutSubject: readonly string[] | undefined
  readonly backdatedRestore: number | undefined
  isBoundBy(earlier: readonly EarlierTree[]): boolean
  labelOf(client: Uint8Array): string | undefined
  requireCoverage(trustsNamespace: boolean): void
  findSubject(settle: () => Promise<void>): Promise<void>
  at(position: string): OwedWrite | string
  get(index: number): OwedWrite
}

interface AuditedWrites<Report> extends Pick<ProvenExport, 'verdicts'> {
  readonly owed: OwedWrites
  readonly trail: Report
  readonly timelineFor: (writers: ReadonlySet<string>) => readonly ExportEntry[]
  readonly createMap: <T>() => WorkingMap<T>
  readonly settle: () => Promise<void>
}

const namedInErrorMax = 3

/**
 * @param open - returns the bytes of the export. A self-contained one is first checked offline, and so is opened twice.
 * @param audit - is called once the header fits the demands. Its trail must extend the checkpoints of the file.
 * @param onProgress - may pause the check with a promise. The step `file` counts bytes, and does not know their total.
 * @param onRecord - gets each record that matches the log. A later line can still make the export invalid.
 * @param onListed - gets each record that the file lists without a proven content.
 * @throws as `auditExport`.
 */
export async function verifyExport<Report>(
  open: () => ExportChunks | Promise<ExportChunks>,
  options: ExportDemands,
  audit: (
    scope: ExportScope & { readonly asOf?: number | undefined; readonly origins?: readonly string[] },
    checkpoints: readonly EarlierCheckpoint[],
  ) => Promise<AuditedWrites<Report>>,
  onProgress: (progress: { step: 'file' | 'records'; done: number; total: number }) => unknown,
  onRecord?: (record: OpenedRecord) => void,
  onListed?: (record: ListedRecord) => void,
): Promise<ProvenExport & { readonly trail: Report }> {
  let lines = linesOf(await open())
  try {
    const header = await readHeader(lines)
    const { version, ...scope } = header
    requireScope(scope, options)
    if (version < 3 && (options.writerKeys ?? options.policyChain) !== undefined)
      throw notSelfContained('so it has no keys of writers and no policy chain to compare')
    const onBytes = (done: number) => onProgress({ step: 'file', done, total: 0 })
    const offline = version >= 3 ? await matchLines(header, lines, options, { onProgress: onBytes }) : undefined
    const { asOf, exporter, checkpoints = [] } = offline?.matched ?? {}
    const origins = checkpoints.map(({ origin }) => origin)
    const { owed, trail, timelineFor, verdicts, createMap, settle } = await audit(
      { ...scope, asOf, origins },
      checkpoints,
    )
    owed.requireCoverage(options.namespace !== undefined)
    await owed.findSubject(settle)
    if (offline !== undefined) {
      lines = linesOf(await open())
      if ((await lines.next()).value?.text !== headerLine(header)) throw changedMeanwhile()
    }
    /** By the index of an owed write. */
    const listed = createMap<true>()
    const writeAt = (position: string): OwedWrite | string => {
      const write = owed.at(position)
      return typeof write !== 'string' && listed.get(write.index) !== undefined ? 'is repeated' : write
    }
    const [records, trailer] = [new RecordLines(header, options, writeAt, createMap<string>()), new Trailer()]
    trailer.add(utf8(headerLine(header)))
    let [last, number, done] = [undefined as string | undefined, 1, 0]
    for await (const line of lines) {
      ;({ number } = line)
      if (last !== undefined) throw malformed(`The export continues after its last line, in line ${number}`, number)
      const kind = kindOfLine(line.text)
      if (kind === 'records') {
        last = line.text
        continue
      }
      trailer.add(line.bytes)
      if (kind !== undefined && offline !== undefined) continue
      const { write, record, listed: unshown } = records.see(line)
      // Only the trail excuses what the exporter calls erased or expired.
      if (unshown?.because !== 'erased-or-expired') listed.set(write.index, true)
      if (unshown !== undefined) onListed?.(unshown)
      if (record !== undefined) {
        owed.excuses.seeShown(write)
        onRecord?.(record)
      }
      await settle()
      await onProgress({ step: 'records', done: ++done, total: owed.count })
    }
    if (offline !== undefined && !equalBytes(offline.digest, trailer.digest)) throw changedMeanwhile()
    if (last === undefined) throw malformed(`The export is cut off after line ${number}`, number)
    const found = { ...records.shown, ...accountForGaps(owed, listed, asOf) }
    const leftOut = found.erased + found.expired
    if (leftOut > 0 && owed.backdatedRestore !== undefined) throw undated(leftOut, owed.backdatedRestore)
    if (offline === undefined) {
      if (last !== trailer.line(found.records, leftOut, version === 1 ? undefined : found.unreadable))
        throw malformed('The last line does not match the others, so the file was changed', number)
    } else if (offline.matched.statedLeftOut !== leftOut) {
      const message = `The exporter states that it has left out ${offline.matched.statedLeftOut}, but the file lacks ${counted(leftOut, 'record')}; do not accept this export.`
      throw new VerificationError('ERR_EXPORT_INCOMPLETE', message, { details: { line: number, missing: leftOut } })
    }
    if (found.unreadable > 0 && options.acceptUnreadable !== true) throw notAccepted(found)
    requireProven(found, options)
    const [{ restores, withoutSubject }, { erasedPartitions }] = [owed, owed.excuses]
    const numbers = offline?.matched.numbers
    const partitionErasures = owed.excuses.partitionErasures.toSorted((a, b) => a.logTime - b.logTime)
    const signed = offline && {
      asOf: asOf!,
      exporter: exporter!,
      ...(numbers && { numbers: { first: numbers.first, last: numbers.last } }),
      ...(withoutSubject && { withoutSubject }),
    }
    const timeline = timelineFor(new Set(records.writtenBy.keys()))
    const isHistoryBound = options.trustPolicy.witnessesRequired > 0 || owed.isBoundBy(options.earlier ?? [])
    const history = { writers: writersOf(records.writtenBy, owed, timeline), timeline, isHistoryBound }
    return { ...scope, ...found, ...signed, ...history, erasedPartitions, partitionErasures, restores, verdicts, trail }
  } finally {
    await lines.return(undefined)
  }
}

function writersOf(
  counts: ReadonlyMap<string, number>,
  owed: OwedWrites,
  timeline: readonly ExportEntry[],
): ExportWriter[] {
  const revocations = new Map(
    timeline.filter(({ kind }) => kind === 'revocation').map((entry) => [entry.client!.id, entry]),
  )
  const writers = [...counts].map(([id, records]): ExportWriter => {
    const [client, entry] = [fromHex(id), revocations.get(id)]
    const revoked = entry && { revocation: { logTime: entry.logTime, reason: entry.reason! } }
    return { client, label: owed.labelOf(client), records, ...revoked }
  })
  return writers.sort((a, b) => Number(a.revocation === undefined) - Number(b.revocation === undefined))
}

function undated(missing: number, startedAt: number): VerificationError {
  const message = `The export lacks ${counted(missing, 'record')}. It was made before a restore, which operators have dated back to ${new Date(startedAt).toISOString()}, so the trail cannot show that an erasure or retention came first. Ask the operators why, and ask for a new export.`
  return new VerificationError('ERR_EXPORT_INCOMPLETE', message, { details: { missing, startedAt } })
}

const changedMeanwhile = (): CipherlogError =>
  new CipherlogError(
    'ERR_FILE',
    'The export is read twice, and was different the second time. Save it as a file, and do not change it meanwhile.',
  )

function notAccepted({
  unreadable,
  unreadableRecords,
}: Pick<ProvenExport, 'unreadable' | 'unreadableRecords'>): PolicyError {
  const named = unreadableRecords.slice(0, namedInErrorMax).map(describeRecord)
  const list = [...named, ...(unreadable > named.length ? [`and ${unreadable - named.length} more`] : [])].join('; ')
  const message = `The export lists ${counted(unreadable, 'record')} as unreadable: ${list}. A faulty writer causes that, but an exporter could also hide a record in this way. If you accept the gap, verify the export with acceptUnreadable or --accept-unreadable.`
  return new PolicyError('ERR_EXPORT_UNREADABLE', message, { details: { unreadable, unreadableRecords } })
}

/** Accounts for the writes that the export does not list. */
function accountForGaps(
  owed: OwedWrites,
  listed: WorkingMap<true>,
  asOf: number | undefined,
): Pick<ProvenExport, 'erased' | 'expired' | 'expiredAfterShown' | 'leftOut' | 'omissions'> {
  const counts = { erased: 0, expired: 0, expiredAfterShown: 0 }
  const leftOut: ProvenExport['leftOut'][number][] = []
  const omissions = new Map<string, Omission>()
  let [missing, first] = [0, undefined as (OwedWrite & { readonly isContradicted: boolean }) | undefined]
  for (let index = 0; index < owed.count; index++) {
    if (listed.get(index) !== undefined) continue
    const write = owed.get(index)
    const excuse = owed.excuses.excuseOf(write)
    if (excuse === undefined || excuse === 'contradicted') {
      missing++
      first ??= { ...write, isContradicted: excuse !== undefined }
      continue
    }
    const because = excuse.because === 'expired' ? 'expired' : 'erased'
    counts[because]++
    if (because === 'expired' && owed.excuses.followsShown(write)) counts.expiredAfterShown++
    if (leftOut.length < listedMax) leftOut.push({ position: write.position, logTime: write.logTime, because })
    const name = because === 'expired' ? because : `${excuse.because} ${excuse.logTime} ${excuse.eraser?.id}`
    const { records = 0, logTime = 0 } = omissions.get(name) ?? {}
    if (records > 0 || omissions.size < listedMax)
      omissions.set(name, { ...excuse, logTime: Math.max(logTime, excuse.logTime), records: records + 1 })
  }
  if (first === undefined)
    return { ...counts, leftOut, omissions: [...omissions.values()].sort((a, b) => a.logTime - b.logTime) }
  const { position, logTime, isContradicted } = first
  const ofErasure = isContradicted
    ? ' An erasure covers that record, but also one that the file shows. An export that ran during the erasure must be repeated.'
    : ''
  const upTo = asOf === undefined ? '' : ` up to ${new Date(asOf).toISOString()}`
  const message = `The export lacks ${counted(missing, 'record')} that no erasure or retention${upTo} explains, such as the one at ${position} of ${new Date(logTime).toISOString()}; do not accept this export.${ofErasure}`
  throw new VerificationError('ERR_EXPORT_INCOMPLETE', message, { details: { position, missing } })
}
