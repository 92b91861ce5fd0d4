/** The namespaces in which the ledger accepts the erasure of a partition. The SDK refuses the others beforehand. */
import { suites, type NamespaceDefinition } from '@cipherlog/format'

/** The names of an ordered namespace are clear, and have no partition id. */
export function hasErasablePartitions({ machine, application, ordered, suite }: NamespaceDefinition): boolean {
  const isBuiltIn = (machine === 'kv' || machine === 'log') && application === undefined
  return isBuiltIn && ordered !== true && suite === suites.hpkeXwing
}

/** The namespaces of a cluster in which a partition can have records. */
export function namespacesWithPartitions(registry: {
  namespaces(): readonly NamespaceDefinition[]
  indexesOf(name: string): { readonly companion: string } | undefined
}): string[] {
  return registry
    .namespaces()
    .filter((each) => hasErasablePartitions(each) && registry.indexesOf(each.name)?.companion !== each.name)
    .map(({ name }) => name)
    .sort()
}
