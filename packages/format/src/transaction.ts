/**
 * Transactions across groups (rules 4): the descriptor that names one, and the client's request to decide it. Each group
 * gets its part as an atomic command bundle that carries the descriptor.
 *
 * A request travels as CBOR [request bytes, signature]; label `decide`, by the client's key. It needs no session, because
 * the root log decides each transaction once.
 */
import { array, boolean, bytes, constant, encode, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { clusterId, formatVersion, groupId, id16, signature, timeMs } from './common.ts'

/** Groups of one transaction. */
export const transactionGroupsMax = 32

/** A transaction is prepared and committed within this time before its deadline. It bounds the life of a lock. */
export const transactionMsMax = 10_000

/** The root log answers about a transaction for this long after its deadline, so that a lost answer can be repeated. */
export const decisionKeptMs = 60_000

/** Transactions in one request. With 255 requests, the decisions of a batch still fit into one log entry. */
export const decisionsPerRequestMax = 64

/** Signed bytes and bodies of a transaction's part in one group. The group's state holds them while the keys are locked. */
export const preparedBytesMax = 4_194_304

/** The same in each part of a transaction and in its decision. */
export const transactionDescriptor = record('transaction-descriptor', {
  /** Random. */
  nonce: [1, id16],
  /** The last log time of the root log at which the transaction can commit. */
  deadline: [2, timeMs],
  /** Number of the newest key event. The transaction cannot commit after the next one. */
  registry: [3, uint()],
  /** The groups that get a part. */
  groups: [4, array(groupId, transactionGroupsMax, 1)],
})
export type TransactionDescriptor = TypeOf<typeof transactionDescriptor>

/** CBOR [cluster, client, descriptor]: the first 16 bytes of its hash are the id of a transaction; label `transaction`. */
export const transactionIdInput = tuple(clusterId, id16, transactionDescriptor)

/** The id of a transaction, 16 bytes. It covers the client, so no other client can decide the transaction. */
export function transactionId(cluster: Uint8Array, client: Uint8Array, descriptor: TransactionDescriptor): Uint8Array {
  return labelledHash(labels.transaction, encode(transactionIdInput, [cluster, client, descriptor])).slice(0, 16)
}

/** In the root log: commits or aborts transactions of one client. Its leaf record has one verdict for each. */
export const decideRequest = record('decide-request', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  /** The generation of the root log. */
  generation: [2, uint()],
  client: [3, id16],
  transactions: [
    4,
    array(
      record('requested-decision', { descriptor: [1, transactionDescriptor], commit: [2, boolean()] }),
      decisionsPerRequestMax,
      1,
    ),
  ],
})
export type DecideRequest = TypeOf<typeof decideRequest>

export const signedDecideRequest = tuple(bytes(1, 65_536), signature)
