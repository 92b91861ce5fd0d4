/**
 * The rules for key events that concern permanent logs (docs/reference/protocol.md "Permanent logs").
 *
 * Invariants: a permanent log is the only namespace of its keyset, its term never falls, and its retention is never below its term.
 */
import { equalBytes, spellDuration, unitMs } from '@cipherlog/core'
import type { NamespaceDefinition } from '@cipherlog/format'
import type { Operation, RegistryState } from '../registry-state.ts'
import { refuse } from './refusal.ts'
import { permanentLogsSince, requireRules } from './rules.ts'

/** The longest term. A slip of the hand could otherwise fill a disk for ever. */
export const permanentMsMax = 100 * unitMs['y']!

/** The permanent log that a keyset belongs to. */
export function permanentLogOf(
  namespaces: Iterable<NamespaceDefinition>,
  keyset: Uint8Array,
): NamespaceDefinition | undefined {
  return Iterator.from(namespaces).find((each) => each.permanentMs !== undefined && equalBytes(each.keyset, keyset))
}

/** The sentences that a person reads before a term is set. The date shows a slip such as `25y` for `25d`. */
export function describeTerm(namespace: string, permanentMs: number, now: number): string {
  const end = new Date(now + Math.min(permanentMs, permanentMsMax)).toISOString().slice(0, 10)
  return `Each event of ${namespace} stays for ${spellDuration(permanentMs)}, so one of today stays until ${end}. Nobody can shorten that, or free the space earlier, so give its writers a quota (bytesPerMinute).`
}

/** Checks the term of a namespace as an event would leave it. */
export function checkTerm(state: Pick<RegistryState, 'rulesVersion'>, definition: NamespaceDefinition): void {
  const { name, machine, application, permanentMs, retention } = definition
  if (permanentMs === undefined) return
  requireRules(state, permanentLogsSince, 'know no permanent logs', 'ERR_REGISTRY_NAMESPACE')
  if (machine !== 'log' || application !== undefined || definition.poll !== undefined) {
    refuse('ERR_REGISTRY_NAMESPACE', 'Only a namespace of the machine log can be permanent.')
  }
  if (permanentMs > permanentMsMax) {
    refuse('ERR_REGISTRY_NAMESPACE', `A log is permanent for at most 100 years; give ${name} a shorter term.`)
  }
  if (retention?.keepMs !== undefined && retention.keepMs < permanentMs) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      `A retention of ${spellDuration(retention.keepMs)} would drop events of the permanent log ${name} within their term of ${spellDuration(permanentMs)}; set a retention of at least that term.`,
    )
  }
}

/** A subject, a rewrap and a key version belong to a keyset, so another namespace could reach a permanent log through it. */
export function checkOwnKeyset({ namespaces }: RegistryState, definition: NamespaceDefinition): void {
  const other = namespaces.values().find(({ keyset }) => equalBytes(keyset, definition.keyset))
  if (other === undefined || (other.permanentMs ?? definition.permanentMs) === undefined) return
  refuse(
    'ERR_REGISTRY_NAMESPACE',
    `${definition.name} would share a keyset with ${other.name}, but a permanent log needs a keyset of its own; create one for ${definition.name}.`,
  )
}

export function checkExtendPermanence(
  state: RegistryState,
  { namespace, permanentMs }: Operation<'extendPermanence'>,
): void {
  requireRules(state, permanentLogsSince, 'know no permanent logs')
  const definition = state.namespaces.get(namespace)
  if (definition === undefined) refuse('ERR_REGISTRY_UNKNOWN', `There is no namespace ${namespace}.`)
  if (definition.permanentMs === undefined) {
    refuse('ERR_REGISTRY_NAMESPACE', `${namespace} is not permanent, and only a new log can be; create one.`)
  }
  if (permanentMs <= definition.permanentMs) {
    refuse(
      'ERR_REGISTRY_NAMESPACE',
      `The term of ${namespace} is ${spellDuration(definition.permanentMs)}, and can only grow; name a longer one.`,
    )
  }
  checkTerm(state, { ...definition, permanentMs })
}

/** @throws RefusedError `ERR_REGISTRY_KEY_STATE` if the keyset is that of a permanent log. */
export function checkMayDestroy(namespaces: Iterable<NamespaceDefinition>, keyset: Uint8Array): void {
  const log = permanentLogOf(namespaces, keyset)
  if (log === undefined) return
  refuse(
    'ERR_REGISTRY_KEY_STATE',
    `The keyset belongs to the permanent log ${log.name}, so none of its versions can be destroyed; retire the version instead.`,
  )
}
