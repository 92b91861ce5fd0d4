/** The provers without a set-up, and the arithmetic of trustees. They share 15 kB of code, which a browser loads on first use. */
export { dealKey, fitsCommitments, sumOfShares } from '@cipherlog/crypto/seal'
export { babyJubjub, proveAmount, proveBallot } from '@cipherlog/crypto/zk'
