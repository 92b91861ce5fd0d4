/**
 * Encrypts and decrypts, for clients and readers only. No server module may import this file; a test walks the modules
 * that a server has loaded.
 */
export {
  encapsulatedKeyBytes,
  generateReaderKey,
  openFromSender,
  type ReaderKeyPair,
  readerKeyId,
  readerPublicKeyBytes,
  readerSecretKeyBytes,
  sealToReader,
} from './reader.ts'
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
  type ValuesInPlace,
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
export {
  elgamalAmountMax,
  type ElgamalKeyPair,
  elgamalPop,
  elgamalPublicKeyOf,
  encryptElgamal,
  generateElgamalKey,
} from './elgamal.ts'
export { type ElgamalRekey, rekeyElgamal } from './elgamal-rekey.ts'
export { dealKey, fitsCommitments, proveShares, sumOfShares } from './trustee.ts'
export { openElgamal } from './elgamal-open.ts'
export { type BfvClient, type BfvKeyPair, loadBfvClient } from './bfv.ts'
