/**
 * Verifies an export with proofs, for the command and the page (docs/reference/protocol.md "Exports with proofs"). The caller's
 * audit of the trail says which appends the export owes, and the export is then read once, line by line.
 *
 * Invariant: the working maps hold no content of a record and no key.
 */
import {
  CipherlogError,
  concatBytes,
  counted,
  equalBytes,
  PolicyError,
  toHex,
  utf8,
  VerificationError,
} from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { CommandHead, TrustPolicy } from '@cipherlog/format'
import { openDisclosed } from '../disclosure/verify-disclosure.ts'
import {
  describeRecord,
  isTrailer,
  lineBytesMax,
  malformed,
  parseHeader,
  parseRecord,
  parseUnreadable,
  recordLine,
  Trailer,
  unreadableLine,
  type ExportedRecord,
  type ExportHeader,
  type ExportScope,
} from '../export-lines.ts'

export interface ExportDemands {
  readonly trustPolicy: TrustPolicy
  /** The id that the customer has noted, 32 hex digits. Without it, the export must cover its whole namespace. */
  readonly partitionId?: string | undefined
  /** The namespace that the export must be of. A partition id usually identifies it. */
  readonly namespace?: string | undefined
  /** The export must begin at this log time or earlier. */
  readonly since?: Date | number | undefined
  /** The export must end at this log time or later. */
  readonly until?: Date | number | undefined
  /** Also accepts values from before rules 5, whose writer could have prepared a second content. */
  readonly trustWriter?: boolean | undefined
  /** Also accepts records that the exporter lists as unreadable. It could hide any record in that way. */
  readonly acceptUnreadable?: boolean | undefined
}

export interface ProvenExport {
  readonly namespace: string
  /** Undefined if the export covers the whole namespace. */
  readonly partitionId: string | undefined
  /** The name that is sealed in the partition's records. Undefined if the export has none. */
  readonly partition: string | undefined
  /** Log times in milliseconds since 1970. `until` is the first time after the range. */
  readonly since: number
  readonly until: number
  /** The number of records in the file. */
  readonly records: number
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
  /** The number of records that the exporter lists as unreadable. Nothing proves that they are. */
  readonly unreadable: number
  /** The first 100 of those records, each with the id of its writer. */
  readonly unreadableRecords: readonly { position: string; logTime: number; client: Uint8Array }[]
  /** The log times of the restores since the start of the range. Records that a restore has lost are in no export. */
  readonly restores: readonly number[]
  /** `writer` if a record has one content only if its writer was honest. */
  readonly binding: 'committed' | 'writer'
  /** `signed` if the verdicts of some appends or erasures may rest on the signatures of the replicas, instead of a replay. */
  readonly verdicts: 'recomputed' | 'signed'
}

/** A record as its proof opens it. */
export type OpenedRecord = Omit<ExportedRecord, 'messageKey' | 'ciphertext'>

interface OwedAppend {
  readonly index: number
  readonly position: string
  readonly order: readonly number[]
  readonly logTime: number
  readonly client: Uint8Array
  readonly head: CommandHead
}

type OfTrail = 'restores' | 'erasedPartitions' | 'partitionErasures'

/** This and {@link AuditedAppends} are documented in the package `audit`, which the SDK does not import. */
interface OwedAppends extends Pick<ProvenExport, OfTrail> {
  readonly count: number
  requireCoverage(trustsNamespace: boolean): void
  at(position: string): OwedAppend | string
  get(index: number): OwedAppend
  isInOrder(first: OwedAppend['order'], second: OwedAppend['order']): boolean
  seeShown(append: OwedAppend): void
  followsShown(append: OwedAppend): boolean
  excuseOf(append: OwedAppend): 'erased' | 'expired' | 'contradicted' | undefined
}

interface WorkingMap<T> {
  get(key: string | number): T | undefined
  set(key: string | number, value: T): void
}

interface AuditedAppends<Report> extends Pick<ProvenExport, 'verdicts'> {
  readonly owed: OwedAppends
  readonly trail: Report
  readonly createMap: <T>() => WorkingMap<T>
  readonly settle: () => Promise<void>
}

const leftOutMax = 100
const namedInErrorMax = 3
const lineFeed = 0x0a

/**
 * @param file - the bytes of the export, in the chunks of a file stream.
 * @param audit - is called once the header fits the demands.
 * @param onProgress - may pause the check with a promise.
 * @param onRecord - gets each record that matches the log. A later line can still make the export invalid.
 * @throws as `auditExport`.
 */
export async function verifyExport<Report>(
  file: AsyncIterable<Uint8Array>,
  options: ExportDemands,
  audit: (scope: ExportScope) => Promise<AuditedAppends<Report>>,
  onProgress: (progress: { step: 'records'; done: number; total: number }) => unknown,
  onRecord?: (record: OpenedRecord) => void,
): Promise<ProvenExport & { readonly trail: Report }> {
  const lines = linesOf(file)
  // Bytes that are not UTF-8 are noticed when their line is compared.
  const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
  try {
    const header = (await lines.next()).value ?? new Uint8Array(0)
    if (/^\ufeff|\r\n$/.test(decoder.decode(header))) {
      throw malformed('An editor has saved the file with a byte order mark or with other line ends')
    }
    const { version, ...scope } = parseHeader(decoder.decode(header))
    requireScope(scope, options)
    const { owed, trail, verdicts, createMap, settle } = await audit(scope)
    owed.requireCoverage(options.namespace !== undefined)
    const check = new RecordCheck(owed, { version, ...scope }, options, createMap)
    const trailer = new Trailer()
    trailer.add(header)
    let last: string | undefined
    for await (const line of lines) {
      const text = decoder.decode(line)
      if (last !== undefined) throw malformed('The export continues after its last line')
      if (isTrailer(text)) last = text
      else {
        const record = check.see(line, text)
        if (record !== undefined) onRecord?.(record)
        trailer.add(line)
        await settle()
        await onProgress({ step: 'records', done: check.lines, total: owed.count })
      }
    }
    if (last === undefined) throw malformed(`The export is cut off after line ${check.lines + 1}`)
    const found = check.finish()
    if (
      last !== trailer.line(found.records, found.erased + found.expired, version === 1 ? undefined : found.unreadable)
    ) {
      throw malformed('The last line does not match the others, so the file was changed')
    }
    if (found.unreadable > 0 && options.acceptUnreadable !== true) throw notAccepted(found)
    const { restores, erasedPartitions } = owed
    const partitionErasures = owed.partitionErasures.toSorted((a, b) => a.logTime - b.logTime)
    return { ...scope, ...found, erasedPartitions, partitionErasures, restores, verdicts, trail }
  } finally {
    await lines.return(undefined)
  }
}

const outOfScope = (message: string): VerificationError => new VerificationError('ERR_EXPORT_SCOPE', message)

/** The claims of an export prove nothing, so they must match the demands of the auditor. */
function requireScope(scope: ExportScope, { partitionId, namespace, since, until }: ExportDemands): void {
  if (partitionId !== undefined && !/^[0-9a-f]{32}$/i.test(partitionId)) {
    throw new RangeError('a partition id has 32 hex digits; `cipherlog receipt verify` shows it')
  }
  const [from, to] = [Number(since ?? scope.since), Number(until ?? scope.until)]
  if (Number.isNaN(from + to)) throw new RangeError('since and until must be dates, or milliseconds since 1970')
  if (scope.partitionId !== partitionId?.toLowerCase()) {
    throw outOfScope(
      partitionId === undefined
        ? 'The export is of one partition; give the id that you have noted, with --partition-id.'
        : `The export is not of the partition ${partitionId}; check the id, or ask for the right export.`,
    )
  }
  if (namespace !== undefined && namespace !== scope.namespace) {
    throw outOfScope(`The export is of the namespace ${scope.namespace}; ask for one of ${namespace}.`)
  }
  if (Math.max(from, 0) >= scope.since && from < scope.until && to > scope.since && to <= scope.until) return
  const [first, end] = [scope.since, scope.until].map((time) => new Date(time).toISOString())
  throw outOfScope(`The export covers only the time from ${first} until ${end}; ask for one of the whole range.`)
}

function notAccepted({
  unreadable,
  unreadableRecords,
}: Pick<ProvenExport, 'unreadable' | 'unreadableRecords'>): PolicyError {
  const named = unreadableRecords.slice(0, namedInErrorMax).map(describeRecord)
  const list = [...named, ...(unreadable > named.length ? [`and ${unreadable - named.length} more`] : [])].join('; ')
  const message = `The export lists ${counted(unreadable, 'record')} as unreadable: ${list}. A faulty writer causes that, but an exporter could also hide a record in this way. If you accept the gap, verify the export with acceptUnreadable or --accept-unreadable.`
  return new PolicyError('ERR_EXPORT_UNREADABLE', message, { details: { unreadable, unreadableRecords } })
}

class RecordCheck {
  /** The lines between the header and the last one. */
  lines = 0
  #unreadable = 0
  readonly #unreadableRecords: ProvenExport['unreadableRecords'][number][] = []
  readonly #owed: OwedAppends
  readonly #scope: ExportHeader
  readonly #options: ExportDemands
  /** By the index of an owed append. */
  readonly #shown: WorkingMap<true>
  /** By partition id: the hash of the name that its first record has sealed. */
  readonly #names: WorkingMap<string>
  /** The last record of each log. The logs of one partition follow each other, so they count as one. */
  readonly #last = new Map<string, OwedAppend['order']>()
  #partition: string | undefined
  #binding: ProvenExport['binding'] = 'committed'

  constructor(owed: OwedAppends, scope: ExportHeader, options: ExportDemands, createMap: <T>() => WorkingMap<T>) {
    this.#owed = owed
    this.#scope = scope
    this.#options = options
    this.#shown = createMap()
    this.#names = createMap()
  }

  /** Returns undefined for a record that is listed as unreadable. */
  see(line: Uint8Array, text: string): OpenedRecord | undefined {
    const number = ++this.lines + 1
    const claimed = parseRecord(text)
    const position = claimed?.position ?? (this.#scope.version === 1 ? undefined : parseUnreadable(text))
    if (position === undefined) throw malformed(`Line ${number} is not a record`)
    const details = { position, line: number }
    const wrong = (why: string, cause?: unknown): VerificationError => {
      const message = `The record in line ${number}, at ${position}, ${why}; do not accept this export.`
      return new VerificationError('ERR_EXPORT_RECORD', message, { details, cause })
    }
    const append = this.#owed.at(position)
    if (typeof append === 'string') throw wrong(append)
    const { index, order, head } = append
    if (this.#shown.get(index) !== undefined) throw wrong('is repeated')
    this.#shown.set(index, true)
    const log = this.#scope.partitionId ?? String(order[0])
    if (!this.#owed.isInOrder(this.#last.get(log) ?? [-1], order)) throw wrong('is out of order')
    this.#last.set(log, order)

    if (claimed === undefined) {
      if (!equalBytes(utf8(unreadableLine(append)), line)) throw wrong('shows another text than the log has recorded')
      const { logTime, client } = append
      if (++this.#unreadable <= leftOutMax) this.#unreadableRecords.push({ position, logTime, client })
      return undefined
    }
    let opened: ReturnType<typeof openDisclosed>
    try {
      opened = openDisclosed({ ...append, ...claimed, cluster: this.#options.trustPolicy.cluster })
    } catch (cause) {
      if (!(cause instanceof CipherlogError)) throw cause
      throw wrong(`has a proof that does not open the record on the log (${cause.code})`, cause)
    }
    const { content, binding } = opened
    if (!equalBytes(utf8(recordLine({ ...append, ...claimed, ...content })), line)) {
      throw wrong('shows another text than the log has recorded')
    }
    if (binding === 'writer') {
      if (this.#options.trustWriter !== true) {
        const message = `The record at ${position} does not commit to its key, so a dishonest writer could show somebody else another content. If you trust its writer, verify the export with trustWriter or --trust-writer.`
        throw new PolicyError('ERR_POLICY_BINDING', message, { details })
      }
      this.#binding = binding
    }
    if (!this.#fitsPartition(head.key, content.partition)) {
      throw wrong('is sealed for another partition than the other records with its partition id')
    }
    if (this.#scope.partitionId !== undefined) this.#partition = content.partition
    this.#owed.seeShown(append)
    return { ...content, position: append.position, logTime: append.logTime, client: append.client }
  }

  #fitsPartition(key: Uint8Array | undefined, partition: string | undefined): boolean {
    if (key === undefined || partition === undefined) return key === partition
    const [id, name] = [toHex(key), toHex(sha256(utf8(partition)))]
    const first = this.#names.get(id)
    if (first === undefined) this.#names.set(id, name)
    return (first ?? name) === name
  }

  /** Accounts for the appends that the export does not show. */
  finish(): Omit<ProvenExport, keyof ExportScope | OfTrail | 'verdicts'> {
    const counts = { erased: 0, expired: 0, expiredAfterShown: 0, missing: 0 }
    const leftOut: ProvenExport['leftOut'][number][] = []
    let first: (OwedAppend & { readonly isContradicted: boolean }) | undefined
    for (let index = 0; index < this.#owed.count; index++) {
      if (this.#shown.get(index) !== undefined) continue
      const append = this.#owed.get(index)
      const because = this.#owed.excuseOf(append)
      if (because === undefined || because === 'contradicted') {
        counts.missing++
        first ??= { ...append, isContradicted: because !== undefined }
        continue
      }
      counts[because]++
      if (because === 'expired' && this.#owed.followsShown(append)) counts.expiredAfterShown++
      if (leftOut.length < leftOutMax) leftOut.push({ position: append.position, logTime: append.logTime, because })
    }
    const { erased, expired, expiredAfterShown, missing } = counts
    if (first !== undefined) {
      const { position, logTime, isContradicted } = first
      const ofErasure = isContradicted
        ? ' An erasure covers that record, but also one that the file shows. An export that ran during the erasure must be repeated.'
        : ''
      const message = `The export lacks ${counted(missing, 'record')} that no erasure or retention explains, such as the one at ${position} of ${new Date(logTime).toISOString()}; do not accept this export.${ofErasure}`
      throw new VerificationError('ERR_EXPORT_INCOMPLETE', message, { details: { position, missing } })
    }
    const [unreadable, unreadableRecords] = [this.#unreadable, this.#unreadableRecords]
    return {
      partition: this.#partition,
      records: this.lines - unreadable,
      erased,
      expired,
      expiredAfterShown,
      leftOut,
      unreadable,
      unreadableRecords,
      binding: this.#binding,
    }
  }
}

/** The bytes of each line with its line feed, because every byte is compared. */
async function* linesOf(file: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, undefined> {
  let [pieces, bytes] = [new Array<Uint8Array>(), 0]
  for await (const chunk of file) {
    for (let from = 0; from < chunk.length;) {
      const end = chunk.indexOf(lineFeed, from) + 1
      const piece = chunk.subarray(from, end || chunk.length)
      from += piece.length
      bytes += piece.length
      if (bytes > lineBytesMax) throw malformed(`A line has more than ${lineBytesMax} bytes`)
      pieces.push(piece)
      if (end === 0) break
      yield concatBytes(...pieces)
      ;[pieces, bytes] = [[], 0]
    }
  }
  if (bytes > 0) yield concatBytes(...pieces)
}
