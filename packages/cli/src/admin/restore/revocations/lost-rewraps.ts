/**
 * Warns that a restore undoes later rewraps. A rewrap is no key event, so an exported list does not show it, and it may need a
 * second reader, so the restore cannot repeat it. The warning therefore names every keyset in which one would matter.
 */
import { equalBytes } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import type { KeysetEntry, Registry } from '@cipherlog/registry'
import { versionsOfFormerReaders } from '@cipherlog/registry/access'

const hasExposedVersion = (keyset: KeysetEntry): boolean =>
  versionsOfFormerReaders(keyset).length > 0 ||
  [...keyset.versions.values()].some(({ compromised }) => compromised !== undefined)

/** @param registry - the registry of the restored cluster, with the repeated events. */
export function rewrapWarnings(registry: Registry): string[] {
  const namespaces = registry.namespaces()
  // A rewrap covers a whole keyset, so one of its namespaces is enough.
  const names = registry
    .keysets()
    .filter((keyset) => keyset.suite === suites.hpkeXwing && hasExposedVersion(keyset))
    .flatMap(({ id }) => namespaces.find(({ keyset }) => equalBytes(keyset, id))?.name ?? [])
  if (names.length === 0) return []
  return [
    `A rewrap that came after the restored data is undone, so former readers and revoked key versions open older values again. If you ran one, repeat \`cipherlog keys rewrap NAMESPACE\` before they can reach the nodes. This concerns the keysets of ${names.join(', ')}.`,
  ]
}
