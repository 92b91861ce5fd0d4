/** Plans a quarantine, with which operators make replicas skip an earlier entry of the log. */
import { decode, DecodeError, RefusedError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafKinds, quarantine, signedQuarantine } from '@cipherlog/format'
import { decodeKeyEvent, lastingQuarantinesSince, openQuarantine } from '@cipherlog/registry'
import type { EntryStamp, Proposal } from '../state/entry.ts'
import { checkNoBody, leafWithoutBody, operatorsWork, type PlanContext, type Planned } from './context.ts'
import type { LaterQuarantine, NamedEntry } from '../state/quarantines.ts'

/** @param closedIndex - log index of the last batch record. */
export function planQuarantine(
  context: PlanContext,
  proposal: Proposal,
  { stamp, closedIndex }: { readonly stamp: EntryStamp | undefined; readonly closedIndex: number },
): Planned {
  const { quarantines, group } = context
  checkNoBody(proposal)
  const { signed } = proposal
  const entry = quarantinedByEarlierOperators(signed, context) ?? entryNamedBy(signed, context)
  if (stamp !== undefined && entry.index >= stamp.logIndex) {
    throw new RefusedError(
      'ERR_QUARANTINE_ENTRY',
      `A quarantine must come after the entry that it names, and entry ${entry.index} is not earlier.`,
    )
  }
  // A restart applies the entries after the last batch record again, so they can still be quarantined.
  const answer = quarantines.reached(entry, stamp !== undefined || entry.index <= closedIndex)
  if (answer !== undefined) return { outcome: 'duplicate', answer }
  return {
    outcome: 'accepted',
    proofs: [],
    admission: operatorsWork,
    run: (_proofs, at, leaf) => {
      const digest = sha256(signed)
      quarantines.record(entry, { leaf, digest })
      return leafWithoutBody(signed, { kind: leafKinds.quarantine, group, ...at, digest })
    },
  }
}

/**
 * A change of operators can lie between an entry and its quarantine. The quarantine has taken effect under the earlier
 * operators, so it needs its leaf: an audit could not explain the rejection otherwise.
 * @throws as {@link entryNamedBy}
 */
function quarantinedByEarlierOperators(signed: Uint8Array, context: PlanContext): NamedEntry | undefined {
  const { registry, group, generation, quarantines } = context
  if (registry.rulesVersion < lastingQuarantinesSince) return undefined
  const { index, digest, operatorSetVersion } = decode(quarantine, decode(signedQuarantine, signed)[0])
  if (operatorSetVersion >= registry.operatorSetVersion || !quarantines.wasQuarantined({ index, digest }))
    return undefined
  let { operators } = registry.genesis
  if (operatorSetVersion > 0) {
    const { operation } = decodeKeyEvent(registry.event(operatorSetVersion)!.signed).event
    if (operation.type !== 'setOperators') return undefined
    operators = operation.operators
  }
  openQuarantine(signed, { cluster: registry.cluster, operatorSetVersion, operators, group, generation })
  return { index, digest }
}

/** The entry that a signed quarantine names. @throws RefusedError, DecodeError as the quarantine would be refused. */
export function entryNamedBy(signed: Uint8Array, { registry, group, generation }: PlanContext): NamedEntry {
  const { cluster, operatorSetVersion, operators } = registry
  const { index, digest } = openQuarantine(signed, { cluster, operatorSetVersion, operators, group, generation })
  return { index, digest }
}

/**
 * Records the entry that a later quarantine names, and returns it unless it was known or is applied already.
 * @throws CipherlogError `ERR_QUARANTINE_APPLIED` if the entry was applied as usual.
 */
export function lookAhead(context: PlanContext, later: LaterQuarantine, appliedIndex: number): NamedEntry | undefined {
  const { quarantines } = context
  try {
    const entry = entryNamedBy(later.signed, context)
    if (entry.index >= later.logIndex || quarantines.names(entry)) return undefined
    if (entry.index > appliedIndex) {
      quarantines.lookAhead(entry)
      return entry
    }
    quarantines.reached(entry, true)
  } catch (error) {
    if (!(error instanceof RefusedError || error instanceof DecodeError)) throw error
    if (error.code === 'ERR_REGISTRY_OPERATOR_SET') quarantines.postponed.push(later)
  }
  return undefined
}

/** Checks the postponed quarantines again, after the entry at `appliedIndex` has changed the operators. */
export function lookAgain(context: PlanContext, appliedIndex: number): void {
  for (const later of context.quarantines.postponed.splice(0)) {
    if (later.logIndex > appliedIndex) lookAhead(context, later, appliedIndex)
  }
}
