/**
 * Warns that a restore undoes later rewraps. A rewrap is no key event, so an exported list does not show it, and it may need a
 * second reader, so the restore cannot repeat it. The warning therefore names every keyset in which one would matter.
 */
import { decode, equalBytes } from '@cipherlog/core'
import { suites, wraps as wrapsCodec } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import type { Ledger } from '@cipherlog/machine'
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

/**
 * Names the values of a restored group that only retired or destroyed key versions open. The root log keeps those ends, although
 * the copy may be older than the rewrap that allowed them.
 * @param registry - the present registry of the root log.
 */
export async function endedVersionWarnings(group: Ledger, registry: Registry): Promise<string[]> {
  const namespaces = registry.namespaces()
  const warnings = new Set<string>()
  for await (const { envelope, wraps } of group.reads.envelopes(new Uint8Array(0))) {
    const versions = registry.keyset(envelope.keyset)?.versions
    const epochs = decode(wrapsCodec, wraps).map(({ wrapEpoch }) => wrapEpoch)
    const ends = epochs.map((epoch) => versions?.get(epoch)?.end ?? keyEnds.decryptOnly)
    if (ends.length === 0 || ends.includes(keyEnds.decryptOnly)) continue
    const { name } = namespaces.find(({ keyset }) => equalBytes(keyset, envelope.keyset))!
    const retired = epochs[ends.indexOf(keyEnds.retired)]
    warnings.add(
      retired === undefined
        ? `Values in this copy need version ${epochs[0]} of the key of ${name}, which is destroyed, so nobody can read them in the restored group. Only a backup or a node from after the rewrap keeps them.`
        : `Values in this copy need version ${retired} of the key of ${name}, which is retired. To read them, run \`cipherlog keys retire ${name} ${retired} --undo\`.`,
    )
  }
  return [...warnings]
}
