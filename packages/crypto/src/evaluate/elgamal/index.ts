/** Exponential ElGamal on Baby Jubjub without secrets, for servers and auditors (suite 2). */
export {
  addElgamal,
  addElgamalEach,
  decodeElgamalCiphertext,
  elgamalCiphertextBytes,
  elgamalIdentity,
  encodeElgamalCiphertext,
  encryptedConstant,
} from './ciphertext.ts'
export {
  babyJubjubOrder,
  checkElgamalPublicKey,
  decodeElgamalPoint,
  elgamalPointBytes,
  encodeElgamalPoint,
} from './point.ts'
export { elgamalPopBytes, elgamalPopChallenge, type ElgamalPopStatement, verifyElgamalPop } from './possession.ts'
export {
  encodeRekeyProof,
  rekeyBatch,
  rekeyProofBytes,
  rekeyShiftBytes,
  shiftElgamal,
  verifyElgamalRekey,
} from './rekey.ts'
export { openWithShares, publicShareOf, sumOfPoints } from './threshold.ts'
