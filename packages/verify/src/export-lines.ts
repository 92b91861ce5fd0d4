/**
 * The lines of an export with proofs (docs/reference/protocol.md "Exports with proofs"). The verifier writes each line again
 * from what it has proven, and compares the bytes. So the text that a customer reads is the text that was verified.
 *
 * Invariant: these functions are a file format. Their results must not depend on the version of the runtime or of Unicode.
 */
import { concatBytes, fromBase64, parseJson, toBase64, toHex, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { bodiesBytesMax } from '@cipherlog/format'
import type { ExportScope } from '@cipherlog/format/export-scope'
import type { Content, Value } from '@cipherlog/value/content'

/** A byte of CBOR takes fewer than ten bytes as JSON, and less than two in the proof. */
export const lineBytesMax: number = 12 * bodiesBytesMax
/** A name has up to 256 stored keys in each of two Unicode forms, and a subject's export can name many namespaces. */
const headerBytesMax = 2 ** 20
const messageKeyBytes = 32

export interface ExportHeader extends ExportScope {
  /** Version 2 may have lines for records that nobody can open. Versions 3 and 4 may too, and are self-contained. */
  readonly version: 1 | 2 | 3 | 4
}

export interface ExportedRecord extends Omit<Content, 'name'> {
  readonly position: string
  readonly logTime: number
  readonly client: Uint8Array
  readonly messageKey: Uint8Array
  readonly ciphertext: Uint8Array
}

export function headerLine(header: ExportHeader): string {
  const { version, partitionId, keys, subjects, namespaces, since, until } = header
  const scope = { namespace: header.namespace || undefined, partitionId, keys, subjects, namespaces }
  return lineOf({ cipherlogExport: version, ...scope, since: new Date(since), until: new Date(until) })
}

/** The line of a record before version 4. */
export function recordLine(record: ExportedRecord): string {
  const { position, logTime, client, partition, tags, value, messageKey, ciphertext } = record
  const proof = toBase64(concatBytes(messageKey, ciphertext))
  return `${jsonOf({ position, time: new Date(logTime), client, partition, tags, value, proof } as Value, String)}\n`
}

/** The line of a record that nobody can open, before version 4. Only the exporter claims that. */
export function unreadableLine({
  position,
  logTime,
  client,
}: Pick<ExportedRecord, 'position' | 'logTime' | 'client'>): string {
  return lineOf({ position, time: new Date(logTime), client, unreadable: true })
}

/** Computes the last line. Before version 3 its digest is not signed, and only finds damage that leaves every other line true. */
export class Trailer {
  #digest: Uint8Array = new Uint8Array(32)

  get digest(): Uint8Array {
    return this.#digest
  }

  add(line: Uint8Array): void {
    this.#digest = sha256(concatBytes(this.#digest, line))
  }

  /** @param unreadable - undefined in version 1. */
  line(records: number, leftOut: number, unreadable?: number): string {
    return lineOf({ records, leftOut, unreadable, digest: this.#digest })
  }
}

const [name, hex] = [String.raw`"[\w./-]+"`, '"(?:[0-9a-f]{2})+"']
const listOf = (item: string): string => String.raw`\[${item}(?:,${item}){0,4095}\]`
const ofLog = `"namespace":${name}(?:,"partitionId":"[0-9a-f]{32}")?`
const ofName = `"namespace":${name},"keys":${listOf(hex)}`
const ofSubject = `"subjects":${listOf(hex)}(?:,"namespaces":${listOf(name)})?`
const headerPattern = new RegExp(
  String.raw`^\{"cipherlogExport":(?:[1-4],${ofLog}|4,${ofName}|4,${ofSubject}),"since":"[\w:.+-]+","until":"[\w:.+-]+"\}\n$`,
)

/** @throws VerificationError `ERR_EXPORT_FORMAT` */
export function parseHeader(line: string): ExportHeader {
  if (line.length <= headerBytesMax && headerPattern.test(line)) {
    const { cipherlogExport: version, since, until, ...scope } = JSON.parse(line) as WrittenHeader
    const range = { since: Date.parse(since), until: Date.parse(until) }
    const header = { version, namespace: '', partitionId: undefined, ...scope, ...range }
    if (range.since < range.until && headerLine(header) === line) return header
  }
  const newer = /^\{"cipherlogExport":([5-9]|[1-9]\d{1,3}),/.exec(line)?.[1]
  if (newer === undefined)
    throw malformed('Line 1 is not the header that `cipherlog export` writes with --proof or --self-contained', 1)
  const message = `The export has version ${newer}, which this release cannot read; use a newer release.`
  throw new VerificationError('ERR_EXPORT_FORMAT', message, { details: { line: 1 } })
}

type WrittenHeader = Partial<Omit<ExportScope, 'since' | 'until'>> & {
  readonly cipherlogExport: ExportHeader['version']
  readonly since: string
  readonly until: string
}

/** The unverified parts of a line from which the verifier makes it again. Undefined if the line has none. */
export function parseRecord(line: string): Pick<ExportedRecord, 'position' | 'messageKey' | 'ciphertext'> | undefined {
  const position = positionIn(line)
  const at = line.lastIndexOf(proofField)
  if (position === undefined || at < 0 || !line.endsWith('"}\n')) return undefined
  const text = line.slice(at + proofField.length, -3)
  // A proof that cannot be decoded is reported like any other that does not fit its record.
  const isBase64 =
    text.length % 4 === 0 && /^[\w+/]*(?:[AQgw]==|[AEIMQUYcgkosw048]=)?$/.test(text) && !text.includes('_')
  const proof = isBase64 ? fromBase64(text) : new Uint8Array(0)
  return { position, messageKey: proof.subarray(0, messageKeyBytes), ciphertext: proof.subarray(messageKeyBytes) }
}

/** The unverified position in the line of a record that nobody can open. Undefined for any other line. */
export function parseUnreadable(line: string): string | undefined {
  return line.endsWith(',"unreadable":true}\n') ? positionIn(line) : undefined
}

export const positionIn = (line: string): string | undefined => /^\{"position":"([!#-[\]-~]{1,300})",/.exec(line)?.[1]

/** @param what - a sentence without its full stop. */
export function malformed(what: string, line?: number): VerificationError {
  const message = `${what}; ask for the export again, and copy it unchanged.`
  return new VerificationError('ERR_EXPORT_FORMAT', message, { details: line === undefined ? {} : { line } })
}

/** Names a record by its position, its writer and its time. */
export function describeRecord(record: {
  readonly position: string
  readonly client: Uint8Array
  readonly logTime?: number | undefined
}): string {
  const { position, client, logTime } = record
  const time = logTime === undefined ? '' : ` at ${new Date(logTime).toISOString()}`
  return `the record at ${position}, which client ${toHex(client)} wrote${time}`
}

const proofField = ',"proof":"'

export function lineOf(fields: Readonly<Record<string, Value | undefined>>): string {
  return `${jsonOf(fields as Value)}\n`
}

/** `String` pads the shortest digits of a large integer with zeros, which a reader of exact integers takes for another number. */
const exactText = (value: number): string =>
  String(Number.isInteger(value) && Math.abs(value) < 1e21 ? BigInt(value) : value)

/** @param numberText - versions 1 to 3 have `String`. */
export function jsonOf(value: Value, numberText: (value: number) => string = exactText): string {
  if (typeof value === 'string') return JSON.stringify(value).replaceAll(unsafe, escaped)
  if (typeof value === 'number')
    return !Number.isFinite(value) ? `"${value}"` : Object.is(value, -0) ? '-0' : numberText(value)
  if (typeof value !== 'object' || value === null) return String(value)
  if (value instanceof Uint8Array) return `"${toHex(value)}"`
  if (value instanceof Date) return `"${value.toISOString()}"`
  if (Array.isArray(value)) return `[${(value as readonly Value[]).map((item) => jsonOf(item, numberText)).join()}]`
  const fields = Object.entries(value).filter(([, inner]) => inner !== undefined)
  return `{${fields.map(([field, inner]) => `${jsonOf(field)}:${jsonOf(inner, numberText)}`).join()}}`
}

/** Whether a text is one JSON object on one line, with none of the characters that {@link jsonOf} escapes. */
export function isJsonObject(text: string): boolean {
  if (!text.startsWith('{') || text.search(unsafe) >= 0 || /[\t\r\n]/.test(text)) return false
  return parseJson(text) !== undefined
}

/** Characters that JSON allows, but that a terminal obeys or that reorder or hide text. */
const unsafe = /[\u007f-\u009f\u00ad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/g
const escaped = (unit: string): string => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
