/**
 * The request with which a log asks a witness for its cosignature (https://c2sp.org/tlog-witness, `add-checkpoint`): the
 * size that the witness signed last, a consistency proof from there, a blank line, and the checkpoint.
 *
 * Parsing checks the form only. The witness verifies signatures and proof.
 */
import { DecodeError, fromBase64, toBase64, utf8ToString } from '@cipherlog/core'
import { formatDecimal, parseDecimal } from './decimal.ts'
import { hashBytes } from './hashing.ts'
import { noteBytesMax } from './note.ts'
import { decodePart } from './decode-part.ts'

/** Hashes of a consistency proof in a request. */
export const addCheckpointHashesMax = 63
/** Bytes of a request: the longest proof, and the largest note. */
export const addCheckpointBytesMax = noteBytesMax + 4096

export interface AddCheckpoint {
  /** Leaves of the checkpoint that the witness signed last, as far as the log knows; 0: none. */
  readonly oldSize: number
  /** From `oldSize` to the checkpoint's size, 32 bytes each. */
  readonly proof: readonly Uint8Array[]
  /** The signed note. */
  readonly checkpoint: string
}

/** @throws RangeError on parts that {@link parseAddCheckpoint} would refuse. */
export function formatAddCheckpoint({ oldSize, proof, checkpoint }: AddCheckpoint): string {
  if (proof.length > addCheckpointHashesMax || proof.some((hash) => hash.length !== hashBytes)) {
    throw new RangeError(`a request takes at most ${addCheckpointHashesMax} hashes of ${hashBytes} bytes`)
  }
  return [`old ${formatDecimal(oldSize)}`, ...proof.map(toBase64), '', checkpoint].join('\n')
}

/** @throws {@link DecodeError} `ERR_DECODE_ADD_CHECKPOINT` if it is not exactly such a request; `ERR_DECODE_LIMIT`. */
export function parseAddCheckpoint(request: Uint8Array): AddCheckpoint {
  if (request.length > addCheckpointBytesMax) {
    throw new DecodeError('ERR_DECODE_LIMIT', `The request has over ${addCheckpointBytesMax} bytes.`)
  }
  const text = decodePart(utf8ToString, request, malformed, 'is not UTF-8')
  // The first blank line ends the proof. The note after it has its own.
  const end = text.indexOf('\n\n')
  if (end < 0) throw malformed('has no blank line before its checkpoint')
  const [first, ...hashes] = text.slice(0, end).split('\n')
  const oldSize = first!.startsWith('old ') ? parseDecimal(first!.slice('old '.length)) : undefined
  if (oldSize === undefined) throw malformed('does not begin with a line such as "old 42"')
  if (hashes.length > addCheckpointHashesMax) throw malformed(`has over ${addCheckpointHashesMax} hashes`)
  return { oldSize, proof: hashes.map(parseHash), checkpoint: text.slice(end + 2) }
}

function parseHash(line: string): Uint8Array {
  const hash = decodePart(fromBase64, line, malformed, 'has a hash that is not canonical base64')
  if (hash.length !== hashBytes) throw malformed(`has a hash that is not ${hashBytes} bytes`)
  return hash
}

function malformed(what: string, cause?: unknown): DecodeError {
  return new DecodeError('ERR_DECODE_ADD_CHECKPOINT', `The request to the witness ${what}.`, { cause })
}
