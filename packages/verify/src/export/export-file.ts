/** Reads an export line by line, and compares its header with what the user demands. */
import { concatBytes, utf8, VerificationError } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import { kindOfExport, type ExportScope } from '@cipherlog/format/export-scope'
import { lineBytesMax, malformed, parseHeader, type ExportHeader } from '../export-lines.ts'

/** The bytes of an export in pieces of any size, such as those of a file stream. */
export type ExportChunks = AsyncIterable<Uint8Array | string> | Iterable<Uint8Array | string>

/** What both checks of an export can demand. */
export interface EventDemands {
  readonly trustPolicy: TrustPolicy
  /** The id that the customer has noted, 32 hex digits. Against a trail, an export without it must cover its whole namespace. */
  readonly partitionId?: string | undefined
  /** The namespace that the export must be of. A partition id usually identifies it. */
  readonly namespace?: string | undefined
  /** The export must begin at this log time or earlier. */
  readonly since?: Date | number | undefined
  /** The export must end at this log time or later. */
  readonly until?: Date | number | undefined
  /** Also accepts values from before rules 5, whose writer could have prepared a second content. */
  readonly trustWriter?: boolean | undefined
  /** The public keys of which one must have signed each event, 32 bytes each. It needs a self-contained export. */
  readonly writerKeys?: readonly Uint8Array[] | undefined
  /** As for `verifyDisclosure`: the trail's file `policy-chain`, from a source that you trust. It needs a self-contained export. */
  readonly policyChain?: Uint8Array | undefined
  /** An event of the partition for which the user has a receipt or a disclosure, with its leaf as `origin#leaf`. Its range must list it. */
  readonly knownEvent?: { readonly leaf: string; readonly logTime: number } | undefined
  /** Also accepts a file with records that this check cannot prove, or whose content the exporter has chosen to withhold. */
  readonly allowUnproven?: boolean | undefined
}

export interface Line {
  /** From 1. */
  readonly number: number
  /** With the line feed, because every byte is compared. */
  readonly bytes: Uint8Array
  readonly text: string
}

const lineFeed = 0x0a

export async function* linesOf(file: ExportChunks): AsyncGenerator<Line, undefined> {
  // Bytes that are not UTF-8 are noticed when their line is compared.
  const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
  let [pieces, size, number] = [new Array<Uint8Array>(), 0, 1]
  const take = (): Line => {
    const bytes = concatBytes(...pieces)
    ;[pieces, size] = [[], 0]
    return { number: number++, bytes, text: decoder.decode(bytes) }
  }
  for await (const given of file) {
    const chunk = typeof given === 'string' ? utf8(given) : given
    for (let from = 0; from < chunk.length;) {
      const end = chunk.indexOf(lineFeed, from) + 1
      const piece = chunk.subarray(from, end || chunk.length)
      from += piece.length
      size += piece.length
      if (size > lineBytesMax) throw malformed(`Line ${number} has more than ${lineBytesMax} bytes`, number)
      pieces.push(piece)
      if (end > 0) yield take()
    }
  }
  if (size > 0 && number > 1) throw malformed(`The export is cut off in the middle of line ${number}`, number)
  if (size > 0) yield take()
}

/** @throws VerificationError `ERR_EXPORT_FORMAT` */
export async function readHeader(lines: AsyncGenerator<Line, undefined>): Promise<ExportHeader> {
  const { text = '' } = (await lines.next()).value ?? {}
  // In UTF-16, a zero byte comes before or after the first brace.
  if (/^\ufeff|^\ufffd*(?:\{\0|\0\{)|\r\n$/.test(text))
    throw malformed('An editor has saved the file in UTF-16, with a byte order mark or with other line ends', 1)
  return parseHeader(text)
}

const outOfScope = (message: string): VerificationError => new VerificationError('ERR_EXPORT_SCOPE', message)

/** The claims of an export prove nothing, so they must match the demands of the auditor. */
export function requireScope(
  scope: ExportScope,
  { partitionId, namespace, since, until }: Omit<EventDemands, 'trustPolicy'>,
): void {
  if (partitionId !== undefined && !/^[0-9a-f]{32}$/i.test(partitionId)) {
    throw new RangeError('a partition id has 32 hex digits; `cipherlog receipt verify` shows it')
  }
  const [from, to] = [Number(since ?? scope.since), Number(until ?? scope.until)]
  if (Number.isNaN(from + to)) throw new RangeError('since and until must be dates, or milliseconds since 1970')
  if (kindOfExport(scope) !== 'events' && partitionId !== undefined)
    throw outOfScope(
      'The export is of one record or one person, and must not pass for the events of your partition. If you have asked for it, check it with the trust policy alone.',
    )
  if (kindOfExport(scope) === 'subject' && namespace !== undefined)
    throw outOfScope(`The export has only the records of one person; ask for one of ${namespace}.`)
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
