/** The parts of an audit with which `recovery` replays and finishes the logs of a rescue. */
export { ErasedBodies, type UnexplainedBody } from '../erased-bodies.ts'
export { inheritance } from '../groups/group-trails.ts'
export { TransactionCheck, type SeeLeaf } from '../groups/transaction-check.ts'
export { kindOf } from '../leaf-check.ts'
export { LeafProblem } from '../leaf-problem.ts'
export {
  attestationIn,
  erasedIn,
  Replay,
  type Attestation,
  type FoundQuarantine,
  type OlderGeneration,
  type ReplayStart,
  type ReplayTools,
} from '../replay-leaf.ts'
export { Remarks } from '../report.ts'
export { rootOfBatch } from '../root-of-batch.ts'
export { TableList, TableMap, type Tables } from '../store/tables.ts'
export { hashRow, readTile, recordRow } from '../tile-files.ts'
export { readLeaves, type TrailLeaf } from '../trail-leaves.ts'
export { TrailReader } from '../trail-reader.ts'
