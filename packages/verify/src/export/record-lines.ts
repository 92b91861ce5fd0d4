/**
 * Compares the lines of records with the writes that a trail, or the file's own evidence, has proven.
 *
 * Invariant: the working map holds no content of a record and no key.
 */
import {
  CipherlogError,
  counted,
  equalBytes,
  normalized,
  PolicyError,
  toHex,
  utf8,
  VerificationError,
} from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { appendOperation } from '@cipherlog/format'
import { kindOfExport, type ExportKind } from '@cipherlog/format/export-scope'
import { attributionIn } from '@cipherlog/value/attribution'
import { openDisclosed } from '../disclosure/verify-disclosure.ts'
import {
  malformed,
  parseRecord,
  parseUnreadable,
  positionIn,
  recordLine,
  unreadableLine,
  type ExportedRecord,
  type ExportHeader,
} from '../export-lines.ts'
import type { EventDemands, Line } from './export-file.ts'
import { factsOf, listedIn, shownLine, type ListedRecord, type LoggedWrite, type RecordFacts } from './write-lines.ts'

/** A record as its proof opens it. The `value` of a deletion is null. */
export interface OpenedRecord extends RecordFacts, Omit<ExportedRecord, 'messageKey' | 'ciphertext'> {
  /** Present only for a put or a deletion. */
  readonly name?: string
}

export interface ProvenWrite extends LoggedWrite {
  /** Generation, leaf and command. */
  readonly order: readonly number[]
}

/** A line has the content of its record, or only lists it. */
export type SeenRecord = { readonly record?: OpenedRecord; readonly listed?: ListedRecord }

export interface WorkingMap<T> {
  get(key: string | number): T | undefined
  set(key: string | number, value: T): void
}

/** What the lines of records show. */
export interface ShownRecords {
  /** Whether the export has the events of a log, the history of one record, or the records of one person. */
  readonly scope: ExportKind
  /** Only for a history: the name that is sealed in its versions. */
  readonly name?: string
  /** The partition that is sealed in the records of one partition or name. Undefined if the export has none. */
  readonly partition: string | undefined
  /** The number of records whose content the file proves. */
  readonly records: number
  /** The number of records whose content the exporter has chosen to leave out, such as for the sake of another person. */
  readonly withheld: number
  /** The number of records whose content, or even whose place on the log, is only the exporter's claim. */
  readonly unproven: number
  /** The number of records that the exporter lists as unreadable. Nothing proves that they are. */
  readonly unreadable: number
  /** The first 100 of those records, each with the id of its writer. */
  readonly unreadableRecords: readonly { position: string; logTime: number; client: Uint8Array }[]
  /** `writer` if a record has one content only if its writer was honest. */
  readonly binding: 'committed' | 'writer'
}

export const listedMax = 100

export class RecordLines<Write extends ProvenWrite> {
  readonly #header: ExportHeader
  readonly #options: EventDemands
  readonly #writeAt: (position: string) => Write | string
  /** By partition id: the hash of the name that its first record has sealed. */
  readonly #names: WorkingMap<string>
  /** The last record of each log. The logs of one partition follow each other, so they count as one. */
  readonly #last = new Map<string, ProvenWrite['order']>()
  readonly #unreadableRecords: ShownRecords['unreadableRecords'][number][] = []
  readonly #listed = { 'erased-or-expired': 0, unreadable: 0, 'by-exporter': 0, unproven: 0, 'needs-trail': 0 }
  /** The number of records with a proven content, by the id of their client in hex. */
  readonly writtenBy = new Map<string, number>()
  #records = 0
  #unproven = 0
  #partition: string | undefined
  #name: string | undefined
  #binding: ShownRecords['binding'] = 'committed'

  /** @param writeAt - returns the write at a position, or the words that continue a sentence about why there is none. */
  constructor(
    header: ExportHeader,
    options: EventDemands,
    writeAt: (position: string) => Write | string,
    names: WorkingMap<string>,
  ) {
    this.#header = header
    this.#options = options
    this.#writeAt = writeAt
    this.#names = names
  }

  get shown(): ShownRecords {
    return {
      scope: kindOfExport(this.#header),
      ...(this.#name !== undefined && { name: this.#name }),
      partition: this.#partition,
      records: this.#records,
      withheld: this.#listed['by-exporter'],
      unproven: this.#unproven,
      unreadable: this.#listed.unreadable,
      unreadableRecords: this.#unreadableRecords,
      binding: this.#binding,
    }
  }

  /** The number of lines without a proven content, by their reason. */
  get listed(): Readonly<Record<ListedRecord['because'], number>> {
    return this.#listed
  }

  see({ number, bytes, text }: Line): SeenRecord & { readonly write: Write } {
    const { version, partitionId } = this.#header
    const claimed = parseRecord(text)
    const position =
      claimed?.position ?? (version === 1 ? undefined : version < 4 ? parseUnreadable(text) : positionIn(text))
    if (position === undefined) throw malformed(`Line ${number} is not a record`, number)
    const details = { position, line: number }
    const wrong = (why: string, cause?: unknown): VerificationError => {
      const message = `The record in line ${number}, at ${position}, ${why}; do not accept this export.`
      return new VerificationError('ERR_EXPORT_RECORD', message, { details, cause })
    }
    const write = this.#writeAt(position)
    if (typeof write === 'string') throw wrong(write)
    const { order, head } = write
    const log = partitionId ?? String(order[0])
    const last = this.#last.get(log) ?? [-1]
    const differs = order.findIndex((each, i) => each !== last[i])
    if (differs === -1) throw wrong('is repeated')
    if (order[differs]! < last[differs]!) throw wrong('is out of order')
    this.#last.set(log, order)

    if (claimed === undefined) {
      const isOlderLine = version < 4 && equalBytes(utf8(unreadableLine(write)), bytes)
      const listed = version === 4 ? listedIn(text, write) : isOlderLine ? unreadable(write) : undefined
      if (listed === undefined) throw wrong(otherText)
      return { write, listed: this.count(listed) }
    }
    let opened: ReturnType<typeof openDisclosed>
    try {
      opened = openDisclosed({ ...write, ...claimed, cluster: this.#options.trustPolicy.cluster })
    } catch (cause) {
      if (!(cause instanceof CipherlogError)) throw cause
      throw wrong(`has a proof that does not open the record on the log (${cause.code})`, cause)
    }
    const { content, binding } = opened
    const line = version === 4 ? shownLine(write, content, claimed) : recordLine({ ...claimed, ...write, ...content })
    if (!equalBytes(utf8(line), bytes)) throw wrong(otherText)
    if (binding === 'writer') {
      if (this.#options.trustWriter !== true) {
        const message = `The record at ${position} does not commit to its key, so a dishonest writer could show somebody else another content. If you trust its writer, verify the export with trustWriter or --trust-writer.`
        throw new PolicyError('ERR_POLICY_BINDING', message, { details })
      }
      this.#binding = binding
    }
    const { name, partition, tags, value } = content
    const isAppend = head.op === appendOperation
    if (isAppend && !this.#fitsPartition(head.key, partition))
      throw wrong('is sealed for another partition than the other records with its partition id')
    if (this.#header.keys !== undefined) {
      // Early releases stored a name in the Unicode form in which it was given.
      if (this.#name !== undefined && (normalized(name) !== normalized(this.#name) || partition !== this.#partition))
        throw wrong('is sealed for another name than the other versions')
      this.#name = name
    }
    if ((partitionId ?? this.#header.keys) !== undefined) this.#partition = partition
    this.#records++
    const writer = toHex(write.client)
    this.writtenBy.set(writer, (this.writtenBy.get(writer) ?? 0) + 1)
    const sealed = {
      ...(!isAppend && { name }),
      ...(partition !== undefined && { partition }),
      ...(tags && { tags }),
      ...attributionIn(content),
      value: head.op === 'delete' ? null : value,
    }
    return { write, record: { ...factsOf(write), ...sealed } }
  }

  /** Counts a line that proves no content. */
  count(listed: ListedRecord): ListedRecord {
    const { because, position, logTime, client } = listed
    this.#unproven += Number(because === 'unproven' || listed.isUnlocated === true)
    if (++this.#listed[because] <= listedMax && because === 'unreadable')
      this.#unreadableRecords.push({ position, logTime, client })
    return listed
  }

  #fitsPartition(key: Uint8Array | undefined, partition: string | undefined): boolean {
    if (key === undefined || partition === undefined) return key === partition
    const [id, name] = [toHex(key), toHex(sha256(utf8(partition)))]
    const first = this.#names.get(id)
    if (first === undefined) this.#names.set(id, name)
    return (first ?? name) === name
  }
}

const otherText = 'shows another text than the log has recorded'

const unreadable = (write: LoggedWrite): ListedRecord => ({ ...factsOf(write), because: 'unreadable' })

/** @throws PolicyError `ERR_EXPORT_UNPROVEN` unless the user accepts what the check has not proven. */
export function requireProven(
  { withheld, unproven }: ShownRecords,
  { allowUnproven }: Pick<EventDemands, 'allowUnproven'>,
  hasUnprovenEdge = false,
): void {
  const gaps = [
    ...(withheld === 0 ? [] : [`has chosen to withhold the content of ${counted(withheld, 'record')}`]),
    ...(unproven === 0 ? [] : [`gives ${counted(unproven, 'record')} that this check cannot prove`]),
    ...(hasUnprovenEdge ? ['does not prove where the range begins or ends'] : []),
  ]
  if (gaps.length === 0 || allowUnproven === true) return
  const message = `The exporter ${gaps.join(', and ')}. A check against a trail proves all but withheld contents and values under a rule. If you accept that, verify the export with allowUnproven or --allow-unproven.`
  throw new PolicyError('ERR_EXPORT_UNPROVEN', message, { details: { withheld, unproven } })
}
