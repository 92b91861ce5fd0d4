/**
 * Name keys (docs/reference/protocol.md "Name keys"). All writers and readers share one, and a new one keeps later
 * names secret from clients who have left.
 *
 * Invariant: versions follow each other without gaps. The log does not know the first key: it is the one before the
 * first event.
 */
import type { NamespaceDefinition } from '@cipherlog/format'
import type { ReplaceNameKey } from '@cipherlog/format/name-key'
import { hasRule } from '../model/own-circuits.ts'
import { refuse } from '../model/refusal.ts'
import { nameKeysSince, requireRules } from '../model/rules.ts'

/** A name key that an event has made current. */
export interface NameKeyEntry extends ReplaceNameKey {
  /** Number of the event. */
  readonly eventNumber: number
}

/** The versions under which names of a namespace may be blinded. */
export interface NameKeyVersions {
  /** The version that was current when the namespace was created. */
  readonly first: number
  readonly current: number
}

interface NameKeyState {
  readonly rulesVersion: number
  /** In order of version. */
  readonly nameKeys: readonly NameKeyEntry[]
  /** The first version of each namespace that was created after the first event. */
  readonly firstNameKeys: ReadonlyMap<string, number>
}

export function checkReplaceNameKey(state: NameKeyState, { version, check }: ReplaceNameKey): void {
  requireRules(state, nameKeysSince, 'keep the first name key')
  const last = state.nameKeys.at(-1)?.version
  if (last !== undefined && version !== last + 1) {
    refuse('ERR_REGISTRY_KEY_STATE', `Version ${last} of the name key is current; the next one is ${last + 1}.`)
  }
  if (check[0] !== version) refuse('ERR_REGISTRY_KEY_STATE', 'The check value of the name key is of another version.')
}

/**
 * Undefined while no name key was ever replaced. A namespace with a rule keeps its first name key, because under another
 * key each name would begin anew.
 */
export function nameKeyVersions(
  { nameKeys, firstNameKeys, namespaces }: NameKeyState & { namespaces: ReadonlyMap<string, NamespaceDefinition> },
  namespace: string,
): NameKeyVersions | undefined {
  const current = nameKeys.at(-1)?.version
  if (current === undefined) return undefined
  const first = firstNameKeys.get(namespace) ?? nameKeys[0]!.version - 1
  return { first, current: hasRule(namespaces.get(namespace)) ? first : current }
}
