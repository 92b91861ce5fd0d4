/**
 * Compares the lines of records with the appends that a trail, or the file's own evidence, has proven.
 *
 * Invariant: the working map holds no content of a record and no key.
 */
import { CipherlogError, equalBytes, PolicyError, toHex, utf8, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { CommandHead } from '@cipherlog/format'
import { attributionIn } from '../../model/attribution.ts'
import { openDisclosed } from '../disclosure/verify-disclosure.ts'
import {
  malformed,
  parseRecord,
  parseUnreadable,
  recordLine,
  unreadableLine,
  type ExportedRecord,
  type ExportHeader,
} from '../export-lines.ts'
import type { EventDemands, Line } from './export-file.ts'

/** A record as its proof opens it. */
export type OpenedRecord = Omit<ExportedRecord, 'messageKey' | 'ciphertext'>

export interface ProvenAppend {
  readonly position: string
  /** Generation, leaf and command. */
  readonly order: readonly number[]
  readonly logTime: number
  readonly client: Uint8Array
  readonly head: CommandHead
}

export interface WorkingMap<T> {
  get(key: string | number): T | undefined
  set(key: string | number, value: T): void
}

/** What the lines of records show. */
export interface ShownRecords {
  /** The name that is sealed in the partition's records. Undefined if the export has none. */
  readonly partition: string | undefined
  /** The number of records in the file. */
  readonly records: number
  /** The number of records that the exporter lists as unreadable. Nothing proves that they are. */
  readonly unreadable: number
  /** The first 100 of those records, each with the id of its writer. */
  readonly unreadableRecords: readonly { position: string; logTime: number; client: Uint8Array }[]
  /** `writer` if a record has one content only if its writer was honest. */
  readonly binding: 'committed' | 'writer'
}

export const listedMax = 100

export class RecordLines<Append extends ProvenAppend> {
  readonly #header: ExportHeader
  readonly #options: EventDemands
  readonly #appendAt: (position: string) => Append | string
  /** By partition id: the hash of the name that its first record has sealed. */
  readonly #names: WorkingMap<string>
  /** The last record of each log. The logs of one partition follow each other, so they count as one. */
  readonly #last = new Map<string, ProvenAppend['order']>()
  readonly #unreadableRecords: ShownRecords['unreadableRecords'][number][] = []
  #records = 0
  #unreadable = 0
  #partition: string | undefined
  #binding: ShownRecords['binding'] = 'committed'

  /** @param appendAt - returns the append at a position, or the words that continue a sentence about why there is none. */
  constructor(
    header: ExportHeader,
    options: EventDemands,
    appendAt: (position: string) => Append | string,
    names: WorkingMap<string>,
  ) {
    this.#header = header
    this.#options = options
    this.#appendAt = appendAt
    this.#names = names
  }

  get shown(): ShownRecords {
    return {
      partition: this.#partition,
      records: this.#records,
      unreadable: this.#unreadable,
      unreadableRecords: this.#unreadableRecords,
      binding: this.#binding,
    }
  }

  /** @returns no record if the line lists it as unreadable. */
  see({ number, bytes, text }: Line): { readonly append: Append; readonly record?: OpenedRecord } {
    const { version, partitionId } = this.#header
    const claimed = parseRecord(text)
    const position = claimed?.position ?? (version === 1 ? undefined : parseUnreadable(text))
    if (position === undefined) throw malformed(`Line ${number} is not a record`, number)
    const details = { position, line: number }
    const wrong = (why: string, cause?: unknown): VerificationError => {
      const message = `The record in line ${number}, at ${position}, ${why}; do not accept this export.`
      return new VerificationError('ERR_EXPORT_RECORD', message, { details, cause })
    }
    const append = this.#appendAt(position)
    if (typeof append === 'string') throw wrong(append)
    const { order, head, logTime, client } = append
    const log = partitionId ?? String(order[0])
    const last = this.#last.get(log) ?? [-1]
    const differs = order.findIndex((each, i) => each !== last[i])
    if (differs === -1) throw wrong('is repeated')
    if (order[differs]! < last[differs]!) throw wrong('is out of order')
    this.#last.set(log, order)

    if (claimed === undefined) {
      if (!equalBytes(utf8(unreadableLine(append)), bytes)) throw wrong('shows another text than the log has recorded')
      if (++this.#unreadable <= listedMax) this.#unreadableRecords.push({ position, logTime, client })
      return { append }
    }
    let opened: ReturnType<typeof openDisclosed>
    try {
      opened = openDisclosed({ ...append, ...claimed, cluster: this.#options.trustPolicy.cluster })
    } catch (cause) {
      if (!(cause instanceof CipherlogError)) throw cause
      throw wrong(`has a proof that does not open the record on the log (${cause.code})`, cause)
    }
    const { content, binding } = opened
    if (!equalBytes(utf8(recordLine({ ...claimed, ...append, ...content })), bytes)) {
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
    if (partitionId !== undefined) this.#partition = content.partition
    this.#records++
    const { partition, tags, value } = content
    const sealed = {
      ...(partition !== undefined && { partition }),
      ...(tags && { tags }),
      ...attributionIn(content),
      value,
    }
    return { append, record: { position: append.position, logTime, client, ...sealed } }
  }

  #fitsPartition(key: Uint8Array | undefined, partition: string | undefined): boolean {
    if (key === undefined || partition === undefined) return key === partition
    const [id, name] = [toHex(key), toHex(sha256(utf8(partition)))]
    const first = this.#names.get(id)
    if (first === undefined) this.#names.set(id, name)
    return (first ?? name) === name
  }
}
