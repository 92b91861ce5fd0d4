/**
 * Selects the key events that a restore loses, and verifies them. Their sources are old disks and files, and the restore
 * signs their operations again, so it accepts only what the operators of this cluster have signed.
 */
import { equalBytes, RefusedError, toHex } from '@cipherlog/core'
import { splitOrigin, type KeyOperation } from '@cipherlog/format'
import {
  checkEventSignatures,
  decodeKeyEvent,
  type OpenedKeyEvent,
  type OperatorSet,
  type Registry,
} from '@cipherlog/registry'
import type { ListedEvent } from '../erasure-list.ts'
import { fateOf } from './event-fates.ts'

export type Operators = Pick<OperatorSet, 'quorum' | 'recovery'>

export interface LostEvent {
  readonly operation: KeyOperation
  /** The generation of the log that had the event. */
  readonly generation: number
  /** The operators before the event. Undefined if none that are known have signed it. */
  readonly signedBy: Operators | undefined
}

/** @throws RefusedError `ERR_REGISTRY_UNDECODABLE` */
export const mattersToRestore = ({ signed }: Pick<ListedEvent, 'signed'>): boolean =>
  fateOf(decodeKeyEvent(signed).event.operation) !== 'harmless'

/** @returns the events that the registry of a backup lacks, each once, in the order in which they were applied. */
export function lostEvents(registry: Registry, found: readonly ListedEvent[]): LostEvent[] {
  const opened = new Map<string, OpenedKeyEvent & { readonly generation: number }>()
  for (const { signed, position } of found) {
    const each = { ...decodeKeyEvent(signed), generation: splitOrigin(position.origin).generation }
    const { cluster, number, operation } = each.event
    if (!equalBytes(cluster, registry.cluster) || fateOf(operation) === 'harmless') continue
    if (equalBytes(registry.eventDigest(number) ?? new Uint8Array(0), each.digest)) continue
    opened.set(toHex(signed), each)
  }
  const sets = operatorSetsOf(registry)
  const verified = [...opened.values()]
    .sort((a, b) => a.generation - b.generation || a.event.number - b.event.number)
    .map((each) => {
      const { operation, operatorSetVersion, number } = each.event
      // The registry checks a new key against the client's present one.
      const isSelfSigned = operation.type === 'changeClientKey'
      const signedBy = isSelfSigned
        ? registry.operatorSet
        : sets.findLast((set) => set.version === operatorSetVersion && hasSigned(set, each))
      if (signedBy !== undefined && operation.type === 'setOperators') {
        sets.push({ version: number, quorum: operation.operators, recovery: operation.recovery ?? signedBy.recovery })
      }
      return { operation, generation: each.generation, signedBy }
    })
  return withoutOutdated(registry, verified)
}

/**
 * The backup is newer than the events of earlier generations, and may have given their rights again. Only a revocation is
 * permanent. It needs the registration of its client, which the backup may lack.
 */
function withoutOutdated(registry: Registry, events: readonly LostEvent[]): LostEvent[] {
  const revoked = new Set(
    events.flatMap(({ operation }) => (operation.type === 'revokeClient' ? [toHex(operation.client)] : [])),
  )
  return events.filter(({ operation, generation }) => {
    if (generation >= registry.generation) return true
    if (operation.type === 'revokeClient') return registry.client(operation.client)?.revoked === undefined
    if (operation.type !== 'addClient') return false
    return revoked.has(toHex(operation.client)) && registry.client(operation.client) === undefined
  })
}

/** The present operators, and all earlier ones. An abandoned generation may have branched off under any of them. */
function operatorSetsOf(registry: Registry): OperatorSet[] {
  const { operators, recovery } = registry.genesis
  const sets: OperatorSet[] = [{ version: 0, quorum: operators, recovery }]
  for (const { eventNumber: version, operatorsChange } of registry.cosignerSets) {
    const signed = operatorsChange === true ? registry.event(version)?.signed : undefined
    const operation = signed && decodeKeyEvent(signed).event.operation
    if (operation?.type !== 'setOperators') continue
    sets.push({ version, quorum: operation.operators, recovery: operation.recovery ?? sets.at(-1)!.recovery })
  }
  return sets
}

function hasSigned(operators: Operators, event: OpenedKeyEvent): boolean {
  try {
    checkEventSignatures(event, operators)
    return true
  } catch (error) {
    if (error instanceof RefusedError) return false
    throw error
  }
}
