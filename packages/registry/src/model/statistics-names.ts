/**
 * The names of statistics (docs/reference/formats/statistics.md). They are stored in the `vector` namespace `NAME/HASH`, where the
 * hash is that of their declaration. Replicas know nothing of this; clients and tools show and accept `NAME`.
 */
import type { NamespaceDefinition } from '@cipherlog/format'
import type { Registry } from '../registry.ts'

const storedName = /^(.+)\/stats-[0-9a-f]{32}$/

/** @param hash - 32 hex digits. */
export const storedNameOf = (name: string, hash: string): string => `${name}/stats-${hash}`

/** The name under which statistics were declared. Undefined for any other namespace. */
export function declaredNameOf({ name, machine }: Pick<NamespaceDefinition, 'name' | 'machine'>): string | undefined {
  return machine === 'vector' ? storedName.exec(name)?.[1] : undefined
}

/** The namespaces that hold statistics of this name. There are several only if it was declared in different ways. */
export function statisticsNamed(registry: Pick<Registry, 'namespaces'>, name: string): NamespaceDefinition[] {
  return registry.namespaces().filter((each) => declaredNameOf(each) === name)
}
