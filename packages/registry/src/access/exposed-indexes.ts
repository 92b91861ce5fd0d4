/** Finds the indexes whose keys somebody other than the readers may know (docs/internals/design.md "Field indexes"). */
import { inheritedCountOf } from '@cipherlog/format/indexes'
import type { Registry } from '../registry.ts'
import { versionsOfFormerReaders } from './former-readers.ts'

/** The number of leading indexes of a namespace that need a rebuild. Infinity stands for all. */
export function exposedIndexCount(registry: Registry, name: string): number {
  const { namespace, definitions, definedBy = 0 } = registry.indexesOf(name) ?? {}
  if (namespace !== name || definitions === undefined) return 0
  const keyset = registry.keyset(registry.namespace(name)!.keyset)!
  const hasFormerReader = versionsOfFormerReaders(keyset).some(({ replacedBy }) => replacedBy! > definedBy)
  return hasFormerReader ? Infinity : (inheritedCountOf(definitions) ?? Infinity)
}
