/** New operators of a cluster. They travel in key events, and their public keys come as a line of text. */
import { array, constant, record, type TypeOf } from '@cipherlog/core'
import { clusterId, formatVersion, keyQuorum, publicKey, signature } from './common.ts'
import { possession, recovery } from './genesis.ts'

export const newOperators = record(
  'new-operators',
  {
    operators: [1, keyQuorum],
    /** A proof of possession by each new key. */
    possessions: [2, array(possession, 32)],
  },
  {
    /** Absent: the recovery set stays as it is. */
    recovery: [3, recovery],
  },
)
export type NewOperators = TypeOf<typeof newOperators>

/**
 * The request of a person who is to become an operator or hold a key of the recovery set: `cipherlog-operator:` and
 * base64. It holds no secret.
 */
export const operatorRequest = record('operator-request', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  publicKey: [2, publicKey],
  /** Proofs of possession as an operator, and as a key of the recovery set. */
  asOperator: [3, signature],
  asRecovery: [4, signature],
})
export type OperatorRequest = TypeOf<typeof operatorRequest>
