/**
 * What the registry knows of field indexes (docs/reference/protocol.md "Indexes"): which namespaces have some, where their
 * entries are, and which event a write must name.
 */
import { compareBytes, concatBytes, decode, DecodeError, utf8 } from '@cipherlog/core'
import { successorStart, type NamespaceDefinition, type SuccessorStart } from '@cipherlog/format'
import { transactOperation } from '../model/checks.ts'
import { refuse } from '../model/refusal.ts'
import { indexesSince, requireRules } from '../model/rules.ts'
import type { MutableRegistryState, Operation, RegistryState } from '../registry-state.ts'

const companionSuffix = '.indexes'
const namespaceLengthMax = 128

export interface NamespaceIndexes {
  readonly namespace: string
  /** The namespace of the entries and definitions. */
  readonly companion: string
  /** Names the sealed definitions. Undefined while the namespace has no index. */
  readonly definitions: Uint8Array | undefined
  /** The number of the event that named these definitions. */
  readonly definedBy: number
  /** The number of the last event that changed or restored the indexes. */
  readonly eventNumber: number
  /** The number of the last event that restored a group with records or entries; 0 if there was none. */
  readonly restoredBy: number
}

export const companionOf = (namespace: string): string => namespace + companionSuffix

/** The indexes that a namespace has or had, or whose companion it is. */
export function indexesOf({ indexes }: Pick<RegistryState, 'indexes'>, name: string): NamespaceIndexes | undefined {
  if (indexes.size === 0) return undefined
  const own = indexes.get(name)
  return own ?? (name.endsWith(companionSuffix) ? indexes.get(name.slice(0, -companionSuffix.length)) : undefined)
}

/**
 * The operations of which a grant on the indexed namespace must allow one. Whoever writes a record also writes its entries,
 * in a transaction that any split can spread over groups.
 */
export function grantsInIndexed(
  { companion, definitions }: NamespaceIndexes,
  name: string,
  operation: string,
): string[] {
  if (operation === transactOperation && definitions !== undefined) return [operation, 'put', 'delete']
  const writesEntry = name === companion && (operation === 'put' || operation === 'delete')
  return writesEntry ? ['put', 'delete'] : [operation]
}

export function checkSetIndexes(state: RegistryState, { namespace, replaces }: Operation<'setIndexes'>): void {
  requireRules(state, indexesSince, 'know no indexes')
  const definition = state.namespaces.get(namespace)
  if (definition === undefined) refuse('ERR_REGISTRY_UNKNOWN', `There is no namespace ${namespace}.`)
  checkNoCompanion(state, namespace)
  if (definition.machine !== 'kv' || definition.application !== undefined) {
    refuse('ERR_REGISTRY_NAMESPACE', `Only a kv can have indexes, and ${namespace} is a ${definition.machine}.`)
  }
  const before = state.indexes.get(namespace)
  if (replaces !== (before?.eventNumber ?? 0)) {
    refuse('ERR_REGISTRY_NAMESPACE', `The indexes of ${namespace} have changed meanwhile; make the change again.`)
  }
  if (before !== undefined) return
  const companion = companionOf(namespace)
  if (state.namespaces.has(companion)) {
    refuse(
      'ERR_REGISTRY_ID_USED',
      `The indexes of ${namespace} need the name ${companion}, which another namespace has.`,
    )
  }
  if (companion.length > namespaceLengthMax) {
    const lengthMax = namespaceLengthMax - companionSuffix.length
    refuse('ERR_REGISTRY_NAMESPACE', `The name of a namespace with indexes has at most ${lengthMax} characters.`)
  }
}

/** A companion has the settings of its namespace, and none of its own. */
export function checkNoCompanion(state: RegistryState, name: string): void {
  const indexes = indexesOf(state, name)
  if (indexes?.companion !== name) return
  refuse('ERR_REGISTRY_NAMESPACE', `${name} holds the indexes of ${indexes.namespace}; name that namespace instead.`)
}

/** @returns the companion, if this event creates it. */
export function applySetIndexes(
  state: MutableRegistryState,
  { namespace, definitions }: Operation<'setIndexes'>,
  eventNumber: number,
): NamespaceDefinition | undefined {
  const before = state.indexes.get(namespace)
  const companion = companionOf(namespace)
  state.indexes.set(namespace, {
    namespace,
    companion,
    definitions,
    definedBy: eventNumber,
    eventNumber,
    restoredBy: before?.restoredBy ?? 0,
  })
  if (before !== undefined) return undefined
  const { suite, keyset, readPolicy, retention } = state.namespaces.get(namespace)!
  return { name: companion, machine: 'kv', suite, keyset, readPolicy, ...(retention && { retention }) }
}

/**
 * The indexes that may have records or entries in a restored group. It has lost writes that other groups still have.
 * @throws RefusedError `ERR_REGISTRY_UNDECODABLE` if there are indexes, and the event's start is malformed.
 */
export function indexesInGroup({ indexes }: RegistryState, { start }: Operation<'restoreGroup'>): NamespaceIndexes[] {
  if (indexes.size === 0) return []
  const { from, to } = rangeIn(start)
  const boundOf = (name: string, byte: number) => concatBytes(utf8(name), Uint8Array.of(byte))
  const overlaps = (name: string) =>
    compareBytes(from, boundOf(name, 1)) < 0 && (to === undefined || compareBytes(boundOf(name, 0), to) < 0)
  return [...indexes.values()].filter(({ namespace, companion }) => overlaps(namespace) || overlaps(companion))
}

function rangeIn(start: Uint8Array): Pick<SuccessorStart, 'from' | 'to'> {
  try {
    return decode(successorStart, start)
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error
    return refuse('ERR_REGISTRY_UNDECODABLE', 'The start of the restored group is malformed.', error)
  }
}
