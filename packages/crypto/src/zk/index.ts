/** Zero-knowledge proofs on Baby Jubjub that need no set-up. Nothing here decrypts, so servers and auditors may import it. */
export { amountProofBytes, type AmountStatement, proveAmount, type ProvenAmount, readAmount } from './amount.ts'
export { babyJubjub, babyJubjubOnNoble, hasFastProofs } from './baby-jubjub.ts'
export { type Ballot, ballotProofBytes, type BallotStatement, proveBallot, readBallot } from './ballot.ts'
export { allHold, readProof, type ReadProof } from './batch.ts'
export { type DecryptionShares, readShares, sharesProofBytes, type SharesStatement } from './decryption-shares.ts'
export type { Group } from './group.ts'
export type { Secret } from './secret.ts'
export { demand, ProofReader } from './transcript.ts'
