/**
 * Recognises the product's files by their content, for `cipherlog verify` and the page.
 *
 * Invariant: a kind only chooses the check. Nothing here is verified, and a damaged file keeps its kind, so that it fails
 * instead of being passed over.
 */
import { CipherlogError, decode, toHex, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafRecord } from '@cipherlog/format'
import { decodeDisclosure, disclosureBytesMax } from '@cipherlog/format/disclosure'
import { decodeReceipt, decodeTrustPolicy } from '@cipherlog/registry'
import { linesOf, readHeader } from '../export/export-file.ts'
import { keptCheckpointsIn, type EarlierCheckpoint } from './earlier.ts'
import { reportBytesMax } from './report-file.ts'

/** Why a file cannot be decoded. It is plain data, so that a worker can send it. */
export interface Damage {
  readonly code: string
  readonly message: string
}

export type KnownFile = { readonly damage?: Damage } & (
  | {
      /** `evidence`: of a split view. `other`: of no known kind, or a damaged trust policy. */
      readonly is: 'receipt' | 'bundle' | 'disclosure' | 'policy' | 'evidence' | 'other'
      readonly bytes: Uint8Array
    }
  | {
      readonly is: 'export'
      readonly version: number
      readonly isSelfContained: boolean
      readonly isOfSubject: boolean
    }
  /** A checkpoint, a report of the page, or the state of a monitor. */
  | { readonly is: 'checkpoint'; readonly seen: readonly EarlierCheckpoint[] }
  /** The file was deleted meanwhile, or is a folder that was given as a file. */
  | { readonly is: 'unreadable' }
)

/** The starts of the CBOR files, in hex. Each goes beyond the version, which the keyrings and secrets have too. */
const starts = {
  /** The first field is a leaf record, which has a kind and a group. */
  receipt: /^..000[12]01(?:58..|59....)[ab].01..0250/,
  /** The first field is a receipt. */
  disclosure: /^..000[12]01(?:59....|5a........)a[47]000[12]01/,
  /** A cluster, a group and a generation are followed by the list of witnesses. */
  policy: /^..0001015820.{64}0250.{32}03(?:..){1,9}?04[89]/,
  /** A signature follows the bytes of the bundle, which begin with its cluster. */
  bundle: /^82(?:58..|59....|5a........)a.0001015820/,
}

/** Identifies a single file. Undefined if it is too large to be of any known kind. */
export async function identifyFile(file: Blob): Promise<KnownFile | undefined> {
  const start = await bytesIn(file.slice(0, 96))
  if (start === undefined) return { is: 'unreadable' }
  // Without its zeros, UTF-16 reads as ASCII. A byte order mark or a changed byte may come first.
  const text = String.fromCharCode(...start.filter((byte) => byte !== 0))
  const version = /^.{0,8}"cipherlogExport": ?(\d*)/s.exec(text)?.[1]
  // An export has any size.
  if (version !== undefined) return identifyExport(file, Number(version), text.includes(',"subjects":'))
  if (file.size > Math.max(disclosureBytesMax, reportBytesMax)) return undefined
  const bytes = await bytesIn(file)
  if (bytes === undefined) return { is: 'unreadable' }
  if (/^.{0,8}"splitView":/s.test(text)) return { is: 'evidence', bytes }
  const hex = toHex(start)
  if (starts.receipt.test(hex)) return { is: 'receipt', bytes, ...damageOf('receipt', () => digestIn(bytes)) }
  if (starts.bundle.test(hex)) return { is: 'bundle', bytes }
  if (starts.disclosure.test(hex))
    return { is: 'disclosure', bytes, ...damageOf('disclosure', () => decodeDisclosure(bytes)) }
  if (starts.policy.test(hex)) {
    const found = damageOf('trust policy', () => decodeTrustPolicy(bytes))
    return { is: found.damage === undefined ? 'policy' : 'other', bytes, ...found }
  }
  const seen = attempt(() => keptCheckpointsIn(bytes))
  return seen instanceof CipherlogError ? { is: 'other', bytes } : { is: 'checkpoint', seen }
}

async function identifyExport(file: Blob, version: number, isOfSubject: boolean): Promise<KnownFile> {
  const found = { is: 'export', version, isSelfContained: version >= 3, isOfSubject } as const
  const lines = linesOf(piecesOf(file))
  try {
    await readHeader(lines)
    return found
  } catch (error) {
    if (error instanceof DOMException) return { is: 'unreadable' }
    if (!(error instanceof CipherlogError)) throw error
    return { ...found, damage: { code: error.code, message: error.message } }
  } finally {
    await lines.return(undefined)
  }
}

async function* piecesOf(file: Blob): AsyncGenerator<Uint8Array> {
  const pieceBytes = 65_536
  for (let at = 0; at < file.size; at += pieceBytes)
    yield new Uint8Array(await file.slice(at, at + pieceBytes).arrayBuffer())
}

function damageOf(kind: string, read: () => unknown): { readonly damage?: Damage } {
  const error = attempt(read)
  if (!(error instanceof CipherlogError)) return {}
  const cause =
    {
      ERR_DECODE_TRUNCATED: 'is cut off',
      ERR_DECODE_TRAILING: 'has bytes after its end, such as a line end that an editor or a mail program has added',
    }[error.code] ?? `is damaged (${error.message.replace(/\.$/, '')})`
  return { damage: { code: error.code, message: `The ${kind} ${cause}. Get the file again, and copy it unchanged.` } }
}

function attempt<T>(read: () => T): T | CipherlogError {
  try {
    return read()
  } catch (error) {
    if (error instanceof CipherlogError) return error
    throw error
  }
}

/** The digest of the bundle that a receipt claims to be about. The receipt of a batch record has none. */
function digestIn(receipt: Uint8Array): Uint8Array | undefined {
  const record = decodeReceipt(receipt).leafRecord
  const leaf = attempt(() => decode(leafRecord, record))
  return leaf instanceof CipherlogError ? undefined : leaf.digest
}

interface HasBytes {
  readonly bytes: Uint8Array
}

/**
 * Gives each receipt the bundle whose digest it names, whatever the names and the order of the files.
 * @param candidates - the files of the kinds `bundle` and `other`, because a receipt can also be about a key event.
 * @returns also the candidates that belong to no receipt. A `bundle` among them is changed, or lacks its receipt, and must fail
 *   with {@link strayBundle}.
 */
export function pairBundles<R extends HasBytes, B extends HasBytes>(
  receipts: readonly R[],
  candidates: readonly B[],
): { readonly pairs: { readonly receipt: R; readonly bundle: B | undefined }[]; readonly unpaired: B[] } {
  const byDigest = Map.groupBy(candidates, ({ bytes }) => toHex(sha256(bytes)))
  const unpaired = new Set(candidates)
  const pairs = receipts.map((receipt) => {
    const digest = attempt(() => digestIn(receipt.bytes))
    const copies = (digest instanceof Uint8Array && byDigest.get(toHex(digest))) || []
    for (const copy of copies) unpaired.delete(copy)
    return { receipt, bundle: copies[0] }
  })
  return { pairs, unpaired: [...unpaired] }
}

export function strayBundle(name: string): VerificationError {
  const message = `${name} is a bundle that none of the given receipts is about. It has been changed, or its receipt is missing.`
  return new VerificationError('ERR_VERIFY_BUNDLE', message)
}

/** Undefined if the file cannot be read. */
export async function bytesIn(file: Blob): Promise<Uint8Array | undefined> {
  try {
    return new Uint8Array(await file.arrayBuffer())
  } catch (error) {
    if (error instanceof DOMException) return undefined
    throw error
  }
}
