/**
 * Plans a `registry` entry, by which a group syncs with the root log. The group's leader proposes it, and it is
 * unsigned: each replica checks the signatures of the root log's cosigners and of the operators.
 *
 * Operators cannot quarantine such an entry, because the key events of later ones build on it.
 */
import { decode, emptyBytes, encode, equalBytes, PolicyError, RefusedError, VerificationError } from '@cipherlog/core'
import { leafKinds, registryLeaf, unsignedLeaf, type GroupEntry, type RegistryLeaf } from '@cipherlog/format'
import { followedEvents } from '@cipherlog/format/group-leaves'
import { syncRegistry } from '@cipherlog/registry'
import type { Proposal } from '../state/entry.ts'
import { acceptUnsigned, type PlanContext, type Planned, type PlanMode } from './context.ts'
import { checkKnown } from './key-event.ts'
import { checkNoLocks } from '../transactions/prepare.ts'

/** The proposal of a `registry` entry. @param events - the signed key events since the last one, in order. */
export function registryProposal(leaf: RegistryLeaf, events: readonly Uint8Array[]): Proposal {
  return {
    kind: leafKinds.registry,
    signed: encode(unsignedLeaf, [encode(registryLeaf, leaf)]),
    body: events.length === 0 ? emptyBytes : encode(followedEvents, [...events]),
  }
}

export function planRegistry(context: PlanContext, proposal: Proposal, { logTime }: PlanMode): Planned {
  const { signed, body } = proposal
  const { log, registry, machines, group } = context
  if (log.kind !== 'group') {
    throw new RefusedError('ERR_OTHER_GROUP', 'The root log does not sync with another log; send the entry to a group.')
  }
  const leaf = decode(registryLeaf, decode(unsignedLeaf, signed)[0])
  const events = body.length === 0 ? [] : decode(followedEvents, body)
  const synced = checkedAttestation(() => syncRegistry(registry, leaf, events, logTime))
  log.checkNewer(synced)
  const own = synced.entries.find((entry) => equalBytes(entry.group, group))
  if (!synced.entries.every((entry) => entry === own || isNeighbour(own, entry))) {
    throw new RefusedError(
      'ERR_GROUP_WORD',
      'The root log attestation contains the directory entry of another group; send the entry of this group.',
    )
  }
  const lastBackup = synced.events.findLast(({ event }) => event.operation.type === 'backup')
  if (lastBackup !== undefined && lastBackup !== synced.events.at(-1)) {
    throw new RefusedError('ERR_GROUP_WORD', 'Key events follow a backup in the root log attestation; send them later.')
  }
  if (synced.events.length > 0) checkNoLocks(context, 'Key events')
  for (const { event } of synced.events) checkKnown(event.operation, machines)
  return acceptUnsigned(context, proposal, (leafIndex) => log.sync(synced, logTime, leafIndex))
}

/** Whether an order merges another group into this one. */
function isNeighbour(own: GroupEntry | undefined, { group }: GroupEntry): boolean {
  const change = own?.order?.change
  return change?.type === 'merge' && equalBytes(change.with, group)
}

/** Reports an invalid attestation as a refusal. Other errors, such as unknown rules, pass through and stop the node. */
export function checkedAttestation<T>(open: () => T): T {
  try {
    return open()
  } catch (cause) {
    if (!(cause instanceof VerificationError || cause instanceof PolicyError)) throw cause
    throw new RefusedError('ERR_GROUP_WORD', `The root log attestation is not valid: ${cause.message}`, {
      cause,
      details: { cause: cause.code },
    })
  }
}
