/**
 * Plans a request to decide transactions, in the root log. The verdict `applied` is a transaction's commit point, and any
 * other verdict aborts it.
 *
 * Invariant: a transaction gets at most one verdict. The root log decides it only within a span of log time around its
 * deadline, and remembers it until that span has ended.
 */
import { decode, encode, equalBytes, RefusedError, toHex, type Codec } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import { leafKinds, verdicts, type Verdict } from '@cipherlog/format'
import {
  decideRequest,
  decisionKeptMs,
  signedDecideRequest,
  transactionId,
  transactionMsMax,
  type DecideRequest,
} from '@cipherlog/format/transaction'
import { storedDecideAnswer, storedDecision } from '@cipherlog/format/transaction-state'
import { transactOperation, type Registry } from '@cipherlog/registry'
import {
  checkNoBody,
  entryCostMs,
  leafWithoutBody,
  registeredClient,
  type PlanContext,
  type Planned,
  type PlanMode,
} from '../plan/context.ts'
import type { Proposal } from '../state/entry.ts'
import { transactionKeys } from '../state/state-keys.ts'
import { readStored } from '../state/state.ts'
import { checkKnowsTransactions } from './prepare.ts'

type Requested = DecideRequest['transactions'][number]

export function planDecide(context: PlanContext, proposal: Proposal, mode: PlanMode): Planned {
  const { registry, state, decisionChain, quarantines, group } = context
  const { logTime, quarantined } = mode
  checkKnowsTransactions(context)
  checkNoBody(proposal)
  const [bytes, signature] = decode(signedDecideRequest, proposal.signed)
  const request = decode(decideRequest, bytes)
  checkDestination(context, request)
  const remembered = <T extends { until: number }>(key: Uint8Array, codec: Codec<T>): T | undefined => {
    const found = readStored(state, key, codec)
    // Replicas delete expired records at different times.
    return found !== undefined && logTime <= found.until ? found : undefined
  }
  const digest = sha256(proposal.signed)
  const answer = remembered(transactionKeys.decideAnswer(digest), storedDecideAnswer)
  if (answer !== undefined)
    return { outcome: 'duplicate', answer: { leaf: answer.leaf, digest, verdicts: answer.verdicts } }
  checkClient(registry, request, { bytes, signature }, logTime)

  const { client, transactions } = request
  const ids = transactions.map(({ descriptor }) => transactionId(registry.cluster, client, descriptor))
  for (const requested of transactions) checkTime(requested, mode)
  const isDecided = ids.some((id) => remembered(transactionKeys.decision(id), storedDecision) !== undefined)
  if (isDecided || new Set(ids.map(toHex)).size < ids.length) {
    throw refused('A transaction has been decided by another request, or is listed twice; resend the first request')
  }
  return {
    outcome: 'accepted',
    proofs: [],
    admission: { owner: toHex(client), costMs: entryCostMs, proofsOfRejected: [], inadmissible: undefined },
    run: (_proofs, stamp, leaf) => {
      if (quarantined) quarantines.recordQuarantined({ index: stamp.logIndex, digest }, leaf)
      const decided = transactions.map((each) =>
        quarantined ? verdicts.quarantined : verdictOf(each, registry, logTime),
      )
      const ends = transactions.map(({ descriptor }) => descriptor.deadline + decisionKeptMs)
      for (const [i, id] of ids.entries()) {
        state.put(transactionKeys.decision(id), encode(storedDecision, { until: ends[i]! }))
        decisionChain.add(id, decided[i] === verdicts.applied)
      }
      const stored = { until: Math.max(...ends), leaf, verdicts: decided }
      state.put(transactionKeys.decideAnswer(digest), encode(storedDecideAnswer, stored))
      const record = { kind: leafKinds.decide, group, ...stamp, digest, client, verdicts: decided }
      return leafWithoutBody(proposal.signed, record)
    },
  }
}

/** A group may have ended its locks once the deadline has passed, or once it has seen a newer key event. */
function verdictOf({ descriptor, commit }: Requested, registry: Registry, logTime: number): Verdict {
  if (!commit) return verdicts.aborted
  if (descriptor.registry !== registry.head.number) return verdicts.overtaken
  if (logTime > descriptor.deadline) return verdicts.notAfter
  return verdicts.applied
}

function checkDestination({ registry, log, generation }: PlanContext, request: DecideRequest): void {
  if (!equalBytes(request.cluster, registry.cluster)) {
    throw new RefusedError('ERR_OTHER_CLUSTER', 'The request is for another cluster; connect to the one it names.')
  }
  if (log.directory !== undefined && request.generation === generation) return
  throw new RefusedError(
    'ERR_OTHER_GROUP',
    'Transactions are decided by the root log of a cluster with many logs, in the generation in which they began; send the request there.',
  )
}

function checkClient(
  registry: Registry,
  request: DecideRequest,
  { bytes, signature }: { readonly bytes: Uint8Array; readonly signature: Uint8Array },
  logTime: number,
): void {
  const client = registeredClient(registry, request.client)
  if (!verifyLabelled(client.publicKey, labels.decide, bytes, signature)) {
    throw new RefusedError('ERR_SIGNATURE', "The signature is not the client's; sign with the registered key.")
  }
  const mayTransact = client.grants.some(
    ({ operations, notAfter = Infinity }) => operations.includes(transactOperation) && logTime <= notAfter,
  )
  if (client.revoked === undefined && mayTransact) return
  throw refused(`The client is revoked, or no grant allows the operation ${transactOperation}; ask an operator`)
}

/** Outside this span a request gets no verdict, because a verdict would prove an abort that might not be final. */
function checkTime({ descriptor: { deadline } }: Requested, { logTime, admission }: PlanMode): void {
  if (logTime > deadline + decisionKeptMs) {
    throw refused(
      'The root log no longer records whether it decided this transaction; read the keys of the transaction to learn the outcome',
    )
  }
  // A group searches only this span for a commit. At admission the log time is that of the last entry, which may be old.
  if (admission || logTime >= deadline - transactionMsMax) return
  throw new RefusedError(
    'ERR_DECISION_EARLY',
    `The deadline of a transaction is ${deadline - logTime} ms ahead of the root log's time; resend the request later, and correct the clocks.`,
    { details: { deadline, logTime } },
  )
}

function refused(sentence: string): RefusedError {
  return new RefusedError('ERR_DECISION', `${sentence}.`)
}
