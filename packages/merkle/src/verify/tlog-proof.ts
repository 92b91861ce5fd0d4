/**
 * Offline proofs (https://c2sp.org/tlog-proof), files ending in `.tlog-proof`: index, inclusion proof, checkpoint.
 *
 * Size and root of the tree are in the checkpoint, and nowhere else in the proof.
 */
import { DecodeError, fromBase64, toBase64, utf8, utf8ToString } from '@cipherlog/core'
import { formatDecimal, parseDecimal } from './decimal.ts'
import { hashBytes } from './hashing.ts'
import { noteBytesMax, parseNote } from './note.ts'
import { decodePart } from './decode-part.ts'

/** Hashes of an inclusion proof. A tree of 2^63 leaves, the largest in C2SP, takes 63. */
const proofHashesMax = 63
/** Largest `extra`, which is data of the application. */
export const proofExtraBytesMax = 65_536
/** Largest file: all its parts are at their limits. */
const tlogProofBytesMax = noteBytesMax + Math.ceil(proofExtraBytesMax / 3) * 4 + proofHashesMax * 45 + 64

const header = 'c2sp.org/tlog-proof@v1'

export interface TlogProof {
  /** Opaque and not authenticated; not empty, absent if there is none. */
  readonly extra?: Uint8Array
  /** Index of the leaf, from 0. */
  readonly index: number
  /** Inclusion proof, the leaf's sibling first; 32 bytes each. */
  readonly proof: readonly Uint8Array[]
  /** The checkpoint note, verbatim. */
  readonly checkpoint: string
}

/** The text of a proof. @throws RangeError on fields that {@link parseTlogProof} would refuse. */
export function formatTlogProof({ extra, index, proof, checkpoint }: TlogProof): string {
  if (extra !== undefined && (extra.length === 0 || extra.length > proofExtraBytesMax)) {
    throw new RangeError(`extra takes 1 to ${proofExtraBytesMax} bytes; leave it out if there is none`)
  }
  if (proof.length > proofHashesMax || proof.some((hash) => hash.length !== hashBytes)) {
    throw new RangeError(`a proof has at most ${proofHashesMax} hashes of 32 bytes`)
  }
  const lines = [header]
  if (extra !== undefined) lines.push(`extra ${toBase64(extra)}`)
  lines.push(`index ${formatDecimal(index)}`, ...proof.map(toBase64))
  parseNote(checkpoint)
  return lines.join('\n') + '\n\n' + checkpoint
}

/**
 * Parses a proof. Checks only its form and that of the note inside.
 * @throws {@link DecodeError} `ERR_DECODE_TLOG_PROOF`; `ERR_DECODE_LIMIT` over a bound; `ERR_DECODE_NOTE`.
 */
export function parseTlogProof(file: string | Uint8Array): TlogProof {
  const text = fileString(file)
  // The first blank line ends the proof; the note inside has its own.
  const separator = text.indexOf('\n\n')
  if (separator < 0) throw malformed('has no blank line before its checkpoint')
  const lines = text.slice(0, separator).split('\n')
  const checkpoint = text.slice(separator + 2)
  let at = 0
  if (lines[at++] !== header) throw malformed(`does not start with ${header}`)
  let extra: Uint8Array | undefined
  if (lines[at]?.startsWith('extra ')) {
    extra = base64Line(lines[at++]!.slice('extra '.length))
    if (extra.length === 0) throw malformed('has an empty extra line')
    if (extra.length > proofExtraBytesMax) throw tooLarge(`extra takes at most ${proofExtraBytesMax} bytes`)
  }
  const indexLine = lines[at++]
  const index = indexLine?.startsWith('index ') ? parseDecimal(indexLine.slice('index '.length)) : undefined
  if (index === undefined) throw malformed('has no index line with a decimal of at most 2^53-1')
  if (lines.length - at > proofHashesMax) throw tooLarge(`a proof has at most ${proofHashesMax} hashes`)
  const proof = lines.slice(at).map(base64Line)
  if (proof.some((hash) => hash.length !== hashBytes)) throw malformed('has a hash that is not 32 bytes')
  parseNote(checkpoint)
  return { ...(extra === undefined ? {} : { extra }), index, proof, checkpoint }
}

function fileString(file: string | Uint8Array): string {
  if (file.length > tlogProofBytesMax) throw tooLarge(`a file takes at most ${tlogProofBytesMax} bytes`)
  if (typeof file !== 'string') {
    return decodePart(utf8ToString, file, malformed, 'is not UTF-8')
  }
  if (!file.isWellFormed()) throw malformed('is not well-formed Unicode')
  if (utf8(file).length > tlogProofBytesMax) throw tooLarge(`a file takes at most ${tlogProofBytesMax} bytes`)
  return file
}

function base64Line(line: string): Uint8Array {
  return decodePart(fromBase64, line, malformed, 'has a line that is not canonical base64')
}

function malformed(what: string, cause?: unknown): DecodeError {
  return new DecodeError('ERR_DECODE_TLOG_PROOF', `The .tlog-proof ${what}; ask for it again.`, { cause })
}

function tooLarge(what: string): DecodeError {
  return new DecodeError('ERR_DECODE_LIMIT', `The .tlog-proof is too large: ${what}.`)
}
