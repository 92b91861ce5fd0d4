/**
 * Names are hidden under the name key in force (docs/reference/protocol.md "Name keys"). What an earlier key hides can be read and erased,
 * and never changes again.
 */
import { type CommandHead, type NamespaceDefinition } from '@cipherlog/format'
import { nameKeyVersionOf } from '@cipherlog/format/name-key'
import { type Registry } from '@cipherlog/registry'
import { type Route } from './routes.ts'

/** Whether an older value of a name may stand under an earlier key. Then the newest one leaves a record when it goes. */
export function hasEarlierNames(
  registry: Pick<Registry, 'nameKeysOf'>,
  namespace: Pick<NamespaceDefinition, 'name' | 'ordered'> | undefined,
): boolean {
  if (namespace === undefined || namespace.ordered === true) return false
  const versions = registry.nameKeysOf(namespace.name)
  return versions !== undefined && versions.first < versions.current
}

/** Whether a command for a state machine names something under a key that is not in force. */
export function hasOtherNameKey(
  registry: Pick<Registry, 'nameKeysOf'>,
  { key, op }: CommandHead,
  { namespace, machine }: Route,
): boolean {
  // Erasures and moved sums are no operations of a machine.
  if (namespace === undefined || namespace.ordered === true || namespace.application !== undefined) return false
  if (key === undefined || machine?.operations.includes(op) !== true) return false
  const [versions, version] = [registry.nameKeysOf(namespace.name), nameKeyVersionOf(key)]
  return versions !== undefined && version !== undefined && version !== versions.current
}
