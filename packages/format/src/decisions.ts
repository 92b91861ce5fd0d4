/**
 * The decisions of the root log about transactions, as groups learn them (rules 4). From its first decision on, the root log
 * extends a hash chain by one link for each batch, and the batch record holds the head. A run of links therefore proves both
 * which transactions were decided in those batches, and that no others were.
 */
import { array, bytes, constant, decode, encode, record, text, tuple, uint, type TypeOf } from '@cipherlog/core'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { digest, formatVersion, id16, timeMs } from './common.ts'
import { decisionsPerRequestMax } from './transaction.ts'
import { leafRecord } from './leaf-record.ts'
import { leafKinds } from './numbers.ts'

/** Links in one leaf. */
export const decisionLinksMax = 4096

const decidedIds = array(id16, 255 * decisionsPerRequestMax)

/** The ids of the transactions that one batch of the root log has decided, in log order. */
export const decisionLink = record('decision-link', {
  /** The first leaf of the batch. */
  firstLeaf: [1, uint()],
  /** No earlier link has a decision after this log time: the time of the previous batch record, or 0 in the first link. */
  since: [2, timeMs],
  committed: [3, decidedIds],
  aborted: [4, decidedIds],
})
export type DecisionLink = TypeOf<typeof decisionLink>

/** CBOR [head, link]: its hash is the next head of the chain; label `decision-chain`. */
export const decisionChainInput = tuple(digest, decisionLink)

/** The head of a chain without links. */
export const emptyDecisionChain: Uint8Array = new Uint8Array(32)

/** The head of the chain after one more link. */
export function extendDecisionChain(head: Uint8Array, link: DecisionLink): Uint8Array {
  return labelledHash(labels.decisionChain, encode(decisionChainInput, [head, link]))
}

/** In a group: consecutive links of the chain, proven by the root log. The leaf is unsigned, and is stored as CBOR [bytes]. */
export const decisionsLeaf = record(
  'decisions-leaf',
  {
    version: [0, constant(formatVersion)],
    /** The batch record whose head ends the links. It is any leaf under the checkpoint in `tlogProof`. */
    rootBatchRecord: [1, bytes(1, 1024)],
    tlogProof: [2, text(131_072)],
    /** The head before the first link. */
    before: [3, digest],
    /** Empty if the root log had decided nothing at that batch record. */
    links: [4, array(decisionLink, decisionLinksMax)],
  },
  /** The policy chain of the root log, if its cosigners have changed by a key event that the group lacks. */
  { policyChain: [5, bytes(1, 4_194_304)] },
)
export type DecisionsLeaf = TypeOf<typeof decisionsLeaf>

/** The leaves of the prepares that a leaf aborts. @param entry - any record of a tree. @throws DecodeError */
export function abortedIn(entry: Uint8Array): readonly number[] {
  // Both formats of records begin with a small map whose first value is the kind.
  const endsLocks = entry[2] === leafKinds.decisions || entry[2] === leafKinds.settle
  return (endsLocks ? decode(leafRecord, entry).aborted : undefined) ?? []
}
