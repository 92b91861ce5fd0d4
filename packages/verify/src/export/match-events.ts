/** The first step of verifying an export: its events against its own evidence, with the trust policy alone. */
import { PolicyError, refuseUnknownOptions } from '@cipherlog/core'
import { trustPolicy as trustPolicyCodec } from '@cipherlog/format'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import type { ExportHeader } from '../export-lines.ts'
import { EventCheck, type MatchedEvents } from './event-check.ts'
import { linesOf, readHeader, requireScope, type EventDemands, type ExportChunks, type Line } from './export-file.ts'
import { requireProven, type OpenedRecord } from './record-lines.ts'
import type { ListedRecord } from './write-lines.ts'

export interface MatchOptions extends EventDemands {
  /** Gets each event that matches the log, in order. A later line can still refute the file, so show none before the call returns. */
  readonly onEvent?: ((event: OpenedRecord) => unknown) | undefined
  /** Gets each record whose content is withheld or not proven, at its place among the events. */
  readonly onListed?: ((record: ListedRecord) => unknown) | undefined
  /** Gets the number of bytes that are checked. All callbacks may pause the check with a promise. */
  readonly onProgress?: ((bytes: number) => unknown) | undefined
}

const optionKinds: OptionKinds<MatchOptions> = {
  trustPolicy: ['object'],
  partitionId: ['string'],
  namespace: ['string'],
  since: ['Date', 'number'],
  until: ['Date', 'number'],
  trustWriter: ['boolean'],
  writerKeys: ['Array'],
  policyChain: ['Uint8Array'],
  knownEvent: ['object'],
  allowUnproven: ['boolean'],
  onEvent: ['function'],
  onListed: ['function'],
  onProgress: ['function'],
}

/**
 * Checks offline that each record of a self-contained export is on a log that the cluster has signed. **Records can be missing
 * unless the result has `isComplete`,** which needs the numbered events of one partition. `auditExport` compares any file with a trail.
 * @param file - the bytes of a file from `exportWithProof({ selfContained: true })`, `exportHistory` or `exportSubject`, or a stream of them.
 * @throws VerificationError `ERR_EXPORT_FORMAT`, `ERR_EXPORT_RECORD`, `ERR_VERIFY_WRITER`, each with `details.line`; `ERR_EXPORT_SCOPE`,
 *   `ERR_EXPORT_INCOMPLETE`.
 * @throws PolicyError `ERR_EXPORT_NEEDS_TRAIL` for any other export; `ERR_POLICY_BINDING`, `ERR_POLICY_WRITER_KEY`, `ERR_POLICY_CHAIN`,
 *   `ERR_EXPORT_UNPROVEN`, and as `verifyReceipt`.
 */
export async function matchExportedEvents(
  file: Uint8Array | ExportChunks,
  options: MatchOptions,
): Promise<MatchedEvents> {
  if (typeof file === 'string') throw new TypeError('give the bytes of the export, such as createReadStream(path)')
  checkArgument('the export', file, 'object')
  checkOptions('matchExportedEvents', options, optionKinds)
  checkArgument('the trust policy', options.trustPolicy, 'object')
  refuseUnknownOptions('matchExportedEvents', options.trustPolicy, trustPolicyCodec)
  const lines = linesOf(ArrayBuffer.isView(file) ? [file] : file)
  try {
    const header = await readHeader(lines)
    // The result says whether the caller has named the partition.
    const { namespace, since, until, partitionId = header.partitionId } = options
    requireScope(header, { partitionId, namespace, since, until })
    const { matched, hasOmittedEdge } = await matchLines(header, lines, options, options)
    requireProven(matched, options, hasOmittedEdge)
    return matched
  } finally {
    await lines.return(undefined)
  }
}

/** @param lines - those after the header. @returns also the digest of all lines but the last. */
export async function matchLines(
  header: ExportHeader,
  lines: AsyncIterable<Line>,
  demands: EventDemands,
  { onEvent, onListed, onProgress }: Pick<MatchOptions, 'onEvent' | 'onListed' | 'onProgress'>,
): Promise<{ readonly matched: MatchedEvents; readonly digest: Uint8Array; readonly hasOmittedEdge: boolean }> {
  const { writerKeys } = demands
  if (header.version < 3) throw notSelfContained('so only a trail can verify it')
  if (writerKeys?.length === 0 || writerKeys?.some((key) => !ArrayBuffer.isView(key) || key.length !== 32))
    throw new RangeError('writerKeys must have at least one key, and each must have 32 bytes')
  const check = new EventCheck(header, demands)
  let bytes = 0
  for await (const line of lines) {
    const { record, listed } = check.see(line)
    if (record !== undefined) await onEvent?.(record)
    if (listed !== undefined) await onListed?.(listed)
    bytes += line.bytes.length
    await onProgress?.(bytes)
  }
  return { matched: check.finish(), digest: check.digest, hasOmittedEdge: check.hasOmittedEdge }
}

export function notSelfContained(effect: string): PolicyError {
  return new PolicyError(
    'ERR_EXPORT_NEEDS_TRAIL',
    `The export is not self-contained, ${effect}. Ask for one that is made with selfContained or --self-contained.`,
  )
}
