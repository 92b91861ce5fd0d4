/** Proofs, notes, checkpoints, cosignatures and trail paths: pure, for Node and browsers alike. */
export { parseTlogProof, formatTlogProof } from './tlog-proof.ts'
export { openCheckpoint, type OpenedCheckpoint } from './open-checkpoint.ts'
export { rootFromInclusionProof, verifyInclusion } from './inclusion-proof.ts'
export { verifyConsistency } from './consistency-proof.ts'
export { checkpointIn, formatCheckpoint, parseCheckpoint, type Checkpoint } from './checkpoint.ts'
export { openNote, verifyNoteSignature } from './open-note.ts'
export {
  formatNote,
  formatSignatureLine,
  noteBytesMax,
  parseNote,
  parseSignatureLine,
  type Note,
  type NoteSignature,
} from './note.ts'
export { cosignatureMessage, formatTimedSignature } from './cosignature.ts'
export { cosignatureKeyType, ed25519KeyType, formatVkey, keyId, parseVkey, type VerifierKey } from './verifier-key.ts'
export { cosignerName, isClusterName, origin } from './names.ts'
export { emptyRoot, hashBytes, leafHash, nodeHash } from './hashing.ts'
export { bodyPath, bundlePath, entriesPath, parseTilePath, tilePath, tileWidthMax, type TilePath } from './tile-path.ts'
export { addCheckpointBytesMax, formatAddCheckpoint, parseAddCheckpoint, type AddCheckpoint } from './add-checkpoint.ts'
export { entryBytesMax, formatEntryBundle, parseEntryBundle } from './entry-bundle.ts'
