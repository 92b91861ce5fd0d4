/**
 * Encrypts and decrypts, for clients and readers only. No server module may import this file; a test walks the modules
 * that a server has loaded.
 */
export { generateReaderKey, openFromSender, readerKeyId, sealToReader } from './reader.ts'
export {
  contentAt,
  messageKeyOf,
  openValue,
  openWithMessageKey,
  sealedBytes,
  sealValue,
  sealValues,
  withOpenedValue,
  type ValueFormat,
} from './value.ts'
export { padme } from './padme.ts'
export { blindName, blindPartition, blindTag, commitContentKey } from './content-key.ts'
export {
  agreeWithReaders,
  agreeWithWriter,
  type CellNameAgreement,
  cellNameKeyOf,
  openCellName,
  sealCellName,
} from './cell-name.ts'
export { blindIdempotencyKey, contentSecretOf, privateContentHash } from './idempotency-key.ts'
export { openWithPassphrase, passphraseCostDefault, passphraseCostOf, sealWithPassphrase } from './passphrase.ts'
export { elgamalPop, elgamalPublicKeyOf, encryptElgamal, generateElgamalKey } from './elgamal.ts'
export { rekeyElgamal } from './elgamal-rekey.ts'
export { dealKey, fitsCommitments, proveShares, sumOfShares } from './trustee.ts'
export { openElgamal } from './elgamal-open.ts'
export { type BfvClient, type BfvKeyPair, loadBfvClient } from './bfv.ts'
