/** Finds the indexes whose keys somebody other than the readers may know (docs/internals/indexes.md "Trust"). */
import { toHex } from '@cipherlog/core'
import { inheritedCountOf } from '@cipherlog/format/indexes'
import { readersOf, type KeyVersionEntry } from '../model/key-versions.ts'
import type { Registry } from '../registry.ts'

/** The number of leading indexes of a namespace that need a rebuild. Infinity stands for all. */
export function exposedIndexCount(registry: Registry, name: string): number {
  const { namespace, definitions, definedBy = 0 } = registry.indexesOf(name) ?? {}
  if (namespace !== name || definitions === undefined) return 0
  const { suite, versions, current } = registry.keyset(registry.namespace(name)!.keyset)!
  const holdersOf = ({ version, members, joined }: KeyVersionEntry): string[] =>
    [...readersOf(suite, version), ...(joined?.members ?? [])].map((index) => toHex(members[index]!.signingKey))
  const present = new Set(holdersOf(current))
  const hasFormerReader = [...versions.values()].some(
    (held) => (held.replacedBy ?? 0) > definedBy && holdersOf(held).some((reader) => !present.has(reader)),
  )
  return hasFormerReader ? Infinity : (inheritedCountOf(definitions) ?? Infinity)
}
