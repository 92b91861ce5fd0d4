/** Verifies receipts and disclosures offline. It needs no key, no connection and no module of Node, and is small enough for any page. */
export { decodeTrustPolicy, verifyReceipt, type VerifiedReceipt } from '@cipherlog/registry'
export { verifyDisclosure, type VerifiedDisclosure } from './disclosure/verify-disclosure.ts'
export type { DisclosedOperators, DisclosedRestore } from './disclosure/signers.ts'
export type { Value } from '../model/content.ts'
export type { TrustPolicy } from '@cipherlog/format'
export { CipherlogError, PolicyError, VerificationError } from '@cipherlog/core'
