/**
 * The lines of puts, deletions and appends in version 4 of an export (docs/reference/protocol.md "Self-contained exports").
 *
 * Invariant: these functions are a file format, as those of {@link file://../export-lines.ts} are.
 */
import { concatBytes, fromHex, toBase64 } from '@cipherlog/core'
import { appendOperation, type CommandHead } from '@cipherlog/format'
import type { Content, Value } from '@cipherlog/value/content'
import { isJsonObject, lineOf, type ExportedRecord } from '../export-lines.ts'

/** An applied write, as the log has it. */
export interface LoggedWrite {
  readonly position: string
  readonly logTime: number
  readonly client: Uint8Array
  readonly head: CommandHead
  /** Absent or 0 unless it is a numbered append. */
  readonly number?: number | undefined
}

/** What the log says of a write without any key. */
export interface RecordFacts {
  /** `origin#leaf.command`. */
  readonly position: string
  /** In milliseconds since 1970. */
  readonly logTime: number
  /** The id of the writer, 16 bytes. */
  readonly client: Uint8Array
  readonly namespace: string
  readonly op: 'append' | 'put' | 'delete'
  /** The number of an append in its partition (rules 8). */
  readonly number?: number
}

/** A record whose content the check has not proven. */
export interface ListedRecord extends RecordFacts {
  /**
   * The exporter claims that the record is `erased-or-expired` or `unreadable`, or has chosen to withhold it (`by-exporter`). A value
   * under a rule is `unproven`. A record `needs-trail` if the file lacks its bundle, which has readable names of other people.
   */
  readonly because: 'erased-or-expired' | 'unreadable' | 'by-exporter' | 'unproven' | 'needs-trail'
  /** For the last two: the content that the exporter claims, as the text of a JSON object. */
  readonly claimed?: string
  /** The file omits its leaf, so even its position, time and writer are only the exporter's claim. */
  readonly isUnlocated?: true
}

export function factsOf({ position, logTime, client, head, number = 0 }: LoggedWrite): RecordFacts {
  const { namespace, op } = head
  return { position, logTime, client, namespace, op: op as RecordFacts['op'], ...(number > 0 && { number }) }
}

type Fields = Readonly<Record<string, Value | undefined>>

function lineWith({ position, logTime, client, namespace, op, number }: RecordFacts, fields: Fields): string {
  return lineOf({ position, time: new Date(logTime), client, namespace, op, number, ...fields })
}

/** The partitions that hold the bytes of files. */
export const partsPrefix = 'cipherlog/parts/'

/** The bytes of a file are in its proof anyway, and would take twice their size again as text. */
function fieldsOf({ op }: CommandHead, { name, partition, tags, by, reason, value }: Content): Fields {
  const hasValue = op === appendOperation || (op === 'put' && partition?.startsWith(partsPrefix) !== true)
  return { name: op === appendOperation ? undefined : name, partition, tags, by, reason, ...(hasValue && { value }) }
}

export function shownLine(
  write: LoggedWrite,
  content: Content,
  { messageKey, ciphertext }: Pick<ExportedRecord, 'messageKey' | 'ciphertext'>,
): string {
  const proof = toBase64(concatBytes(messageKey, ciphertext))
  return lineWith(factsOf(write), { ...fieldsOf(write.head, content), proof })
}

/** No key of a single value opens what a circuit has committed to. */
export const unprovenLine = (write: LoggedWrite, content: Content): string =>
  lineWith(factsOf(write), { unproven: fieldsOf(write.head, content) as Value })

const marks = {
  'erased-or-expired': { withheld: 'erased-or-expired' },
  'by-exporter': { withheld: 'by-exporter' },
  unreadable: { unreadable: true },
} as const

export type Withholding = keyof typeof marks

export const withheldLine = (write: LoggedWrite, because: Withholding): string =>
  lineWith(factsOf(write), marks[because])

/** What a line without a proof says of a write. Undefined unless it is exactly such a line. */
export function listedIn(line: string, write: LoggedWrite): ListedRecord | undefined {
  const listed = listedAs(line, factsOf(write))
  return listed?.because === 'unproven' && write.head.circuit === undefined ? undefined : listed
}

function listedAs(line: string, facts: RecordFacts): ListedRecord | undefined {
  const because = (Object.keys(marks) as Withholding[]).find((each) => lineWith(facts, marks[each]) === line)
  if (because !== undefined) return { ...facts, because }
  const claimed = between(line, `${startOf(facts)}"unproven":`, '}\n')
  return claimed !== undefined && isJsonObject(claimed) ? { ...facts, because: 'unproven', claimed } : undefined
}

const startOf = (facts: RecordFacts): string => `${lineWith(facts, {}).slice(0, -2)},`

const between = (text: string, start: string, end: string): string | undefined =>
  text.startsWith(start) && text.endsWith(end) ? text.slice(start.length, -end.length) : undefined

const factsPattern =
  /^\{"position":"([!#-[\]-~]{1,300})","time":"([\w:.+-]{1,30})","client":"([0-9a-f]{32})","namespace":"([\w./-]{1,300})","op":"(append|put|delete)",(?:"number":([1-9]\d{0,14}),)?/

/** What the line of a record claims, if the file lacks its leaf. Undefined if it is no such line. */
export function claimIn(line: string): ListedRecord | undefined {
  const [, position = '', time = '', client = '', namespace = '', op, number] = factsPattern.exec(line) ?? []
  const logTime = Date.parse(time)
  if (Number.isNaN(logTime)) return undefined
  const numbered = number !== undefined && { number: Number(number) }
  const facts = { position, logTime, client: fromHex(client), namespace, op: op as RecordFacts['op'], ...numbered }
  const content = between(line, startOf(facts), '"}\n')
  const end = content?.lastIndexOf(',"proof":"') ?? -1
  if (end < 0) return listedAs(line, facts)
  const claimed = `{${content!.slice(0, end)}}`
  return isJsonObject(claimed) ? { ...facts, because: 'needs-trail', claimed } : undefined
}
