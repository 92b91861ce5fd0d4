/**
 * Asks one witness to sign a checkpoint (https://c2sp.org/tlog-witness). The witness wants a proof that the tree
 * extends the one that it signed last. If this replica assumes the wrong size, the answer names the right one.
 *
 * Only the signature in an answer is trusted, after it has been verified.
 */
import { CipherlogError } from '@cipherlog/core'
import { consistencyProof, rootFromTiles, type ReadTile } from '@cipherlog/merkle/tree'
import {
  formatAddCheckpoint,
  parseSignatureLine,
  verifyConsistency,
  type Checkpoint,
  type NoteSignature,
  type VerifierKey,
} from '@cipherlog/merkle/verify'
import { TrailDamagedError } from '@cipherlog/storage'
import { lineOf, type WitnessLine } from './witness-lines.ts'

export interface WitnessAnswer {
  /** The HTTP status code. */
  readonly status: number
  readonly body: string
}

/** Sends a request to a witness. @throws CipherlogError `ERR_WITNESS` if no answer comes, or a too large one. */
export type SendToWitness = (url: string, request: string) => Promise<WitnessAnswer>

export interface OutsideWitness {
  readonly key: VerifierKey
  /** The submission prefix of the witness. */
  readonly url: string
}

/** A published checkpoint. */
export interface OfferedCheckpoint {
  readonly note: string
  readonly text: string
  readonly checkpoint: Checkpoint
}

/** Other replicas may ask the same witness, so the answer to a retry can be outdated too. */
const attemptsMax = 4

/**
 * @param knownSize - leaves of the tree that the witness signed last, as far as this replica knows.
 * @throws CipherlogError `ERR_WITNESS` with the reason; `ERR_TRAIL_*` of this replica's own tiles.
 */
export async function askWitness(
  { key, url }: OutsideWitness,
  send: SendToWitness,
  { note, text, checkpoint }: OfferedCheckpoint,
  knownSize: number,
  readTile: ReadTile,
): Promise<WitnessLine> {
  const { size, origin } = checkpoint
  let oldSize = Math.min(knownSize, size)
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    const proof = await extensionProof(oldSize, checkpoint, readTile)
    const { status, body } = await send(url, formatAddCheckpoint({ oldSize, proof, checkpoint: note }))
    if (status === 200) return signatureIn(body, text, key)
    const signedSize = status === 409 && /^(0|[1-9]\d{0,14})\n?$/.test(body) ? Number(body) : undefined
    // A conflict about the old size names a size. The protocol's only other conflict is another root for the same size.
    const isOtherRoot = status === 409 && signedSize === undefined && (body.trim() === '' || oldSize === size)
    if (status === 422 || signedSize === oldSize || isOtherRoot) {
      throw failed(key, `has signed another history of ${origin}; keep this note, and ask for the one that it has`, {
        evidence: note,
      })
    }
    if (signedSize === undefined) throw failed(key, refusals[status] ?? `answers ${status}`, { status, origin })
    if (signedSize > size) {
      throw failed(
        key,
        `has signed ${signedSize} leaves of ${origin}, and ${size} are published here; check whether this log has lost leaves`,
      )
    }
    oldSize = signedSize
  }
  throw failed(key, 'names another size with each answer')
}

const refusals: Readonly<Record<number, string>> = {
  403: 'knows none of the keys that signed the checkpoint; give its operator what `cipherlog audit policy` prints',
  404: 'does not know this log; give its operator what `cipherlog audit policy` prints',
  429: 'wants fewer requests',
}

/**
 * The proof is verified, so that damaged tiles are not mistaken for a fault of the witness.
 * @throws TrailDamagedError
 */
async function extensionProof(
  size1: number,
  { size: size2, rootHash: root2 }: Checkpoint,
  readTile: ReadTile,
): Promise<Uint8Array[]> {
  const proof = await consistencyProof(size1, size2, readTile)
  const root1 = await rootFromTiles(size1, readTile)
  try {
    verifyConsistency({ size1, root1, size2, root2, proof })
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    throw new TrailDamagedError('tile', `holds other hashes than the published tree of ${size2} leaves`)
  }
  return proof
}

/** @throws CipherlogError `ERR_WITNESS` unless the answer has a valid signature of the witness. */
function signatureIn(body: string, text: string, key: VerifierKey): WitnessLine {
  let signed: WitnessLine | undefined
  try {
    signed = lineOf(text, linesOf(body), key)
  } catch (error) {
    if (!(error instanceof CipherlogError)) throw error
    throw failed(key, 'answers with a signature that does not verify; check its URL, and tell its operator')
  }
  if (signed === undefined) throw failed(key, 'signs with another key than the settings name; copy its vkey again')
  return signed
}

/** Lines that this version cannot read may be of newer algorithms. */
function linesOf(body: string): NoteSignature[] {
  return body.split(/(?<=\n)/).flatMap((line) => {
    try {
      return [parseSignatureLine(line)]
    } catch (error) {
      if (!(error instanceof CipherlogError)) throw error
      return []
    }
  })
}

function failed({ name }: VerifierKey, what: string, details: Readonly<Record<string, unknown>> = {}): CipherlogError {
  return new CipherlogError('ERR_WITNESS', `The outside witness ${name} ${what}.`, { details })
}
