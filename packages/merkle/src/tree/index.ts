/** Functions with which a replica extends a tree, proves its leaves and signs its checkpoints. */
export { CompactRange } from './compact-range.ts'
export { consistencyProof, InclusionProofs, inclusionProof, rootFromTiles, type ReadTile } from './tile-proofs.ts'
export { assembleNote, cosignCheckpoint, signCheckpoint } from './sign-checkpoint.ts'
export { smallTree } from './small-tree.ts'
export { tileBytes, tileHeight, tileSlot, tileWidth } from './tile-hashes.ts'
