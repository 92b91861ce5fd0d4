/** Samples of the formats of transactions across groups. */
import { encode, utf8 } from '@cipherlog/core'
import { batchRecord } from '@cipherlog/format'
import * as decisions from '@cipherlog/format/decisions'
import * as transaction from '@cipherlog/format/transaction'
import * as state from '@cipherlog/format/transaction-state'
import { sample, type Sample } from './sample.ts'
import { bundleBatch, clientId, cluster, createdAt, derived, transitionCheckpoint } from './world.ts'

const descriptor = {
  nonce: derived('nonce of a transaction', 16),
  deadline: createdAt + 15_000,
  registry: 5,
  groups: [derived('left group', 16), derived('right group', 16)],
}
const id = transaction.transactionId(cluster, clientId, descriptor)
const request: transaction.DecideRequest = {
  version: 1,
  cluster,
  generation: 0,
  client: clientId,
  transactions: [{ descriptor, commit: true }],
}
const link = { firstLeaf: 12, since: 0, committed: [id], aborted: [] }
const before = decisions.emptyDecisionChain
const head = decisions.extendDecisionChain(before, link)
const key = utf8('accounts\0ada')
const until = descriptor.deadline + transaction.decisionKeptMs

export const transactionSamples: readonly Sample[] = [
  sample(transaction.transactionDescriptor, descriptor),
  sample(transaction.transactionIdInput, [cluster, clientId, descriptor]),
  sample(transaction.decideRequest, request),
  sample(transaction.signedDecideRequest, [
    encode(transaction.decideRequest, request),
    derived('signature of a request to decide', 64),
  ]),
  sample(decisions.decisionLink, link),
  sample(decisions.decisionChainInput, [before, link]),
  sample(decisions.decisionsLeaf, {
    version: 1,
    rootBatchRecord: encode(batchRecord, { ...bundleBatch, decisions: head }),
    tlogProof: `c2sp.org/tlog-proof@v1\nindex 13\n\n${transitionCheckpoint}`,
    before,
    links: [link],
  }),
  sample(state.storedLock, {
    id,
    client: clientId,
    deadline: descriptor.deadline,
    bytes: 640,
    committed: false,
    keys: [{ key, mode: state.lockModes.write }],
  }),
  sample(
    state.storedLock,
    { id, client: clientId, deadline: descriptor.deadline, bytes: 640, committed: false, keys: [], leaf: 12 },
    'with-leaf',
  ),
  sample(state.storedAborted, { leaves: new Uint8Array(32).with(1, 0x10) }),
  sample(state.storedWantedKeys, [{ key, until: createdAt + 11_000 }]),
  sample(state.storedDecision, { until }),
  sample(state.storedDecideAnswer, { until, leaf: 12, verdicts: [0] }),
  sample(state.storedDecisionChain, { head, logTime: createdAt + 10_040 }),
]
