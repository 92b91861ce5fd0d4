/** The provers without a set-up. They are a module of their own, so that a browser loads them only for its first proof. */
export { babyJubjub, proveAmount, proveBallot } from '@cipherlog/crypto/zk'
