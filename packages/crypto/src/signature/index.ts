/** Ed25519 under one cofactorless rule (docs/reference/protocol.md "Signatures"), with the same results in Node and browsers. */
export {
  checkPublicKey,
  generateSigningKey,
  publicKeyOf,
  sign,
  signLabelled,
  verify,
  verifyAhead,
  verifyLabelled,
  type LabelledSignature,
  type VerifyBeside,
} from './signature.ts'
export { besideByWebCrypto } from './web-crypto.ts'
export { isExternalKey, seedOf, useExternalKey } from './external-keys.ts'
