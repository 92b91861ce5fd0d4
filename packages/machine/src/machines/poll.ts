/**
 * `poll`: one proven ballot for each voter, and the trustees' decryption shares of their sums (docs/reference/protocol.md
 * "Polls"). The state keeps the tally and the voters. The shares are in the trail only.
 *
 * Invariant: log time never decreases, so the tally does not change once a command `open` has been applied.
 */
import { encode } from '@cipherlog/core'
import { elgamalCiphertextBytes, elgamalPointBytes } from '@cipherlog/crypto/evaluate/elgamal'
import { verdicts, type CommandHead, type Verdict } from '@cipherlog/format'
import { pollTally, storedVoter, type PollDefinition, type PollTally } from '@cipherlog/format/poll'
import { ballotProofBytes, sharesProofBytes } from '@cipherlog/proof'
import { emptyTally, isSameTally, openingOf, withBallot } from '@cipherlog/registry'
import { hasExactly } from '../state/head-parts.ts'
import { stateKeys } from '../state/state-keys.ts'
import { readStored } from '../state/state.ts'
import type { CommandContext, StateMachine } from './state-machine.ts'

/** The time to check a proof in a batch grows with its number of points. */
const costMsPerProofByte = 0.001

export const pollMachine: StateMachine = {
  name: 'poll',
  version: 1,
  operations: ['vote', 'open'],
  accepts: (head, { poll }) => fitsPoll(head, poll!),
  costOf: ({ proof }) => 0.02 + costMsPerProofByte * (proof?.bytes ?? 0),
  apply: (context, head, { ciphertext }) => (head.op === 'vote' ? vote(context, ciphertext!) : open(context, head)),
}

/** Whether a command `vote` or `open` has exactly the parts and sizes that the poll needs. */
export function fitsPoll(head: CommandHead, poll: PollDefinition): boolean {
  const { length: options } = poll.options
  const has = (ciphertextBytes: number, proofBytes: number): boolean =>
    head.ciphertext!.bytes === ciphertextBytes && head.proof!.bytes === proofBytes
  if (head.op === 'vote') {
    return (
      hasExactly(head, ['ciphertext', 'proof']) &&
      has(options * elgamalCiphertextBytes, ballotProofBytes(options, poll))
    )
  }
  const opening = openingOf(head)
  if (opening?.tally.sums.length !== options * elgamalCiphertextBytes) return false
  if (opening.trustee === undefined) return hasExactly(head, ['args'])
  return (
    hasExactly(head, ['args', 'ciphertext', 'proof']) && has(options * elgamalPointBytes, sharesProofBytes(options))
  )
}

function vote(context: CommandContext, ballot: Uint8Array): Verdict {
  const { namespace, state, logTime } = context
  const { opensAt, closesAt } = namespace.poll!
  if (logTime < opensAt || logTime >= closesAt) return verdicts.pollClosed
  const voter = stateKeys.voter(namespace.name, context.voter!)
  if (state.get(voter) !== undefined) return verdicts.voted
  const tally = tallyOf(context)
  state.put(voter, encode(storedVoter, { ballot: tally.ballots }))
  state.put(stateKeys.tally(namespace.name), encode(pollTally, withBallot(tally, context.client!, ballot)))
  return verdicts.applied
}

function open(context: CommandContext, head: CommandHead): Verdict {
  const { closesAt, ballotsMin } = context.namespace.poll!
  if (context.logTime < closesAt) return verdicts.pollRunning
  const tally = tallyOf(context)
  if (tally.ballots < ballotsMin) return verdicts.fewBallots
  return isSameTally(openingOf(head)!.tally, tally) ? verdicts.applied : verdicts.changed
}

function tallyOf({ state, namespace }: CommandContext): PollTally {
  return readStored(state, stateKeys.tally(namespace.name), pollTally) ?? emptyTally(namespace.poll!)
}
