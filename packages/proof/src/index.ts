/** Checks of proofs, their statements, and the known circuits. Runs in Node and in browsers. */
export { findAmountCircuit, type AmountCircuit } from './amount-circuits.ts'
export { circuits, findCircuit, type Circuit, type CircuitId } from './circuits.ts'
export { sealedAmountStatement, type SealedAmountInputs } from './statements/sealed-amount.ts'
export {
  createInlineVerifier,
  verifierVersion,
  type ProofCheck,
  type ProofVerifier,
  type VerifyOptions,
} from './verifier.ts'
export type { ProofKind } from './kinds.ts'
export { rangeCheck } from './statements/range.ts'
export { ballotProofBytes, hasFastProofs, sharesProofBytes } from '@cipherlog/crypto/zk'
export { ballotCheck, sharesCheck } from './statements/poll.ts'
export { problemOfTransitionKey, transitionStatement, type TransitionInputs } from './statements/transition.ts'
export { rekeyCheck } from './rekey.ts'
export { cachedVerifier } from './cached-verifier.ts'
export { verifyGroth16BatchNoble, verifyGroth16Noble } from './groth16/noble.ts'
export { batchProofsMax, batchWeights, verificationKeyDigest, type BatchItem } from './groth16/engine.ts'
export {
  decodeProof,
  decodeVerificationKey,
  encodeProof,
  encodeVerificationKey,
  proofBytes,
  type Fp2,
  type G1Affine,
  type G2Affine,
  type Groth16Proof,
  type VerificationKey,
} from './groth16/encoding.ts'
export { proofFromSnarkjs, verificationKeyFromSnarkjs } from './groth16/snarkjs-json.ts'
export { parseCircuitManifest, type CircuitManifest, type ManifestCircuit, type ManifestFile } from './manifest.ts'
