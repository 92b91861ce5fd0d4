/** The flags that a schema declares for a namespace (docs/reference/protocol.md "Declarations"). They change no verdict. */
import type { Operation, RegistryState } from '../registry-state.ts'
import { checkNoCompanion } from '../events/indexes.ts'
import { refuse } from './refusal.ts'

export type DeclaredFlags = Omit<Operation<'declare'>, 'type' | 'namespace'>

export function checkDeclare(state: RegistryState, { namespace }: Operation<'declare'>): void {
  const definition = state.namespaces.get(namespace)
  if (definition === undefined) refuse('ERR_REGISTRY_UNKNOWN', `There is no namespace ${namespace}.`)
  checkNoCompanion(state, namespace)
  if ((definition.machine !== 'kv' && definition.machine !== 'log') || definition.application !== undefined)
    refuse('ERR_REGISTRY_NAMESPACE', 'Only namespaces of the machines kv and log have subjects, partitions or expiry.')
}
