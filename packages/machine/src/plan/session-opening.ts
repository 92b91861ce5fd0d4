/**
 * Plans a session opening. It is refused if it is not for this log, not signed by its client, or if its number is used
 * up. Any other fault is a verdict, which uses the number up.
 */
import { decode, equalBytes, RefusedError, toHex } from '@cipherlog/core'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { verifyLabelled } from '@cipherlog/crypto/signature'
import { leafKinds, sessionOpening, signedSessionOpening, verdicts } from '@cipherlog/format'
import type { Proposal } from '../state/entry.ts'
import {
  checkNoBody,
  checkServes,
  entryCostMs,
  leafWithoutBody,
  registeredClient,
  type PlanContext,
  type Planned,
  type PlanMode,
} from './context.ts'
import { checkOpening, recordOpening } from '../state/sessions.ts'

export function planOpening(context: PlanContext, proposal: Proposal, { logTime, quarantined }: PlanMode): Planned {
  const { registry, state, seen, quarantines, endedSessions, log, group, generation } = context
  checkNoBody(proposal)
  checkServes(log)
  const [openingBytes, signature] = decode(signedSessionOpening, proposal.signed)
  const opening = decode(sessionOpening, openingBytes)
  if (!equalBytes(opening.cluster, registry.cluster)) {
    throw new RefusedError('ERR_OTHER_CLUSTER', 'The session is for another cluster; connect to the one it names.')
  }
  if (!equalBytes(opening.group, group) || opening.generation !== generation) {
    throw new RefusedError(
      'ERR_OTHER_GROUP',
      'The session is for another group or generation; open a session for the current one.',
    )
  }
  const client = registeredClient(registry, opening.client)
  if (!verifyLabelled(client.publicKey, labels.openSession, openingBytes, signature)) {
    throw new RefusedError('ERR_SIGNATURE', "The signature is not the client's; sign with the registered key.")
  }
  const digest = sha256(proposal.signed)
  const answer = checkOpening(state, opening, opening.number, digest)
  if (answer !== undefined) return { outcome: 'duplicate', answer }
  const verdict = quarantined
    ? verdicts.quarantined
    : logTime > opening.notAfter
      ? verdicts.notAfter
      : client.revoked !== undefined
        ? verdicts.revoked
        : seen.knows(opening.seen)
          ? verdicts.applied
          : verdicts.seen
  return {
    outcome: 'accepted',
    proofs: [],
    admission: { owner: toHex(opening.client), costMs: entryCostMs, proofsOfRejected: [], inadmissible: undefined },
    run: (_proofs, stamp, leaf) => {
      if (quarantined) quarantines.recordQuarantined({ index: stamp.logIndex, digest }, leaf)
      const { number } = opening
      const evicted = recordOpening(
        state,
        opening,
        number,
        { leaf, digest, verdicts: [verdict] },
        verdict === verdicts.applied,
        registry.genesis.limits.sessionsPerClientMax,
      )
      if (evicted !== undefined) endedSessions.add(opening.client, evicted)
      return leafWithoutBody(proposal.signed, {
        kind: leafKinds.sessionOpening,
        group,
        ...stamp,
        digest,
        client: opening.client,
        session: number,
        firstSequence: 0,
        sequenceCount: 1,
        verdicts: [verdict],
      })
    },
  }
}
