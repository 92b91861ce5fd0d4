/**
 * Plans a `registry` entry, by which a group follows the root log. The group's leader proposes it, and nobody signs it:
 * each replica checks the signatures of the root log's cosigners and of the operators.
 *
 * Operators cannot set such an entry aside, because the key events of later ones build on it.
 */
import { decode, emptyBytes, encode, equalBytes, PolicyError, RefusedError, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafKinds, registryLeaf, unsignedLeaf, type GroupEntry, type RegistryLeaf } from '@cipherlog/format'
import { followedEvents } from '@cipherlog/format/group-leaves'
import { syncRegistry, type SyncedRegistry } from '@cipherlog/registry'
import { type Proposal } from '../state/entry.ts'
import { leafWithoutBody, operatorsWork, type PlanContext, type Planned, type PlanMode } from './context.ts'
import { checkKnown } from './key-event.ts'

/** The proposal of a `registry` entry. @param events - the signed key events since the last one, in order. */
export function registryProposal(leaf: RegistryLeaf, events: readonly Uint8Array[]): Proposal {
  return {
    kind: leafKinds.registry,
    signed: encode(unsignedLeaf, [encode(registryLeaf, leaf)]),
    body: events.length === 0 ? emptyBytes : encode(followedEvents, [...events]),
  }
}

export function planRegistry(context: PlanContext, { signed, body }: Proposal, { logTime }: PlanMode): Planned {
  const { log, registry, machines, group } = context
  if (log.kind !== 'group') {
    throw new RefusedError('ERR_OTHER_GROUP', 'The root log follows no other log; send the entry to a group.')
  }
  const leaf = decode(registryLeaf, decode(unsignedLeaf, signed)[0])
  const events = body.length === 0 ? [] : decode(followedEvents, body)
  const followed = checked(() => syncRegistry(registry, leaf, events, logTime))
  log.checkNewer(followed)
  const own = followed.entries.find((entry) => equalBytes(entry.group, group))
  if (!followed.entries.every((entry) => entry === own || isNeighbour(own, entry))) {
    throw new RefusedError('ERR_GROUP_WORD', 'The word of the root log has the entry of another group; send its own.')
  }
  const lastBackup = followed.events.findLast(({ event }) => event.operation.type === 'backup')
  if (lastBackup !== undefined && lastBackup !== followed.events.at(-1)) {
    throw new RefusedError('ERR_GROUP_WORD', 'Key events follow a backup in the word of the root log; send them later.')
  }
  for (const { event } of followed.events) checkKnown(event.operation, machines)
  return {
    outcome: 'accepted',
    proofs: [],
    admission: operatorsWork,
    run: (_proofs, place, leafIndex) => {
      log.follow(followed, place.logTime, leafIndex)
      return leafWithoutBody(signed, { kind: leafKinds.registry, group, ...place, digest: sha256(signed) })
    },
  }
}

/** Whether an order merges another group into this one. */
function isNeighbour(own: GroupEntry | undefined, { group }: GroupEntry): boolean {
  const change = own?.order?.change
  return change?.type === 'merge' && equalBytes(change.with, group)
}

/** A word that does not hold is refused. This software may lack something: that error stops the node as it is. */
function checked(follow: () => SyncedRegistry): SyncedRegistry {
  try {
    return follow()
  } catch (cause) {
    if (!(cause instanceof VerificationError || cause instanceof PolicyError)) throw cause
    throw new RefusedError('ERR_GROUP_WORD', `The word of the root log does not hold: ${cause.message}`, {
      cause,
      details: { cause: cause.code },
    })
  }
}
