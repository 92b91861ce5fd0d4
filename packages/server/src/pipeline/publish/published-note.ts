/**
 * A checkpoint that another replica published, adopted unchanged. A new replica needs it for transition sizes, whose
 * signers may be gone. The note carries the signatures of its quorums, so its sender need not be trusted.
 *
 * Invariant: only verified lines of the note are kept, one for each key.
 */
import type { CosignerSet } from '@cipherlog/format'
import { formatNote, keyId, parseNote, type NoteSignature, type VerifierKey } from '@cipherlog/merkle/verify'
import { noteKeysOf, verifyCheckpoint } from '@cipherlog/registry'
import type { CosigningNames } from './cosignatures.ts'

export interface PublishedNote {
  readonly size: number
  readonly rootHash: Uint8Array
  readonly text: string
  /** The q-th newest cosignature time, in seconds. With two sets, the older of their times. */
  readonly timeSeconds: number
  /** Number of log keys that have signed it. */
  readonly logLines: number
}

/**
 * Checks a note against the sets that govern its size. Each set must have its quorum and a log signature.
 * @throws CipherlogError `ERR_DECODE_*`, `ERR_VERIFY_NOTE_*`, `ERR_POLICY_*` if the note is invalid.
 */
export function openPublishedNote(note: string, names: CosigningNames, sets: readonly CosignerSet[]): PublishedNote {
  const demand = { ...names, sets, witnesses: [], witnessesRequired: 0 }
  const { size, rootHash, cosignedAtSeconds } = verifyCheckpoint(note, demand)
  const { text, signatures } = parseNote(note)
  // The first line of a key is the line that was verified.
  const lineOf = (key: VerifierKey): NoteSignature | undefined =>
    signatures.find(({ name, keyId: id }) => name === key.name && id === keyId(key))
  const logLines = new Set<NoteSignature>()
  const cosignerLines = new Set<NoteSignature>()
  for (const { log, cosigners } of sets.map((set) => noteKeysOf(set, names))) {
    for (const line of log.flatMap((key) => lineOf(key) ?? [])) logLines.add(line)
    for (const line of cosigners.flatMap((key) => lineOf(key) ?? [])) cosignerLines.add(line)
  }
  return {
    size,
    rootHash,
    text: formatNote(text, [...logLines, ...cosignerLines]),
    timeSeconds: cosignedAtSeconds,
    logLines: logLines.size,
  }
}
