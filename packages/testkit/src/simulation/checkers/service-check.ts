/**
 * Asks every group of a cluster for its service: a name in its range is written and read, and the receipt comes. So
 * each key is served and each leaf is proven.
 */
import { blindName } from '@cipherlog/crypto/seal'
import type { GroupEntry } from '@cipherlog/format'
import { routingKeyOf, rangeContains } from '@cipherlog/registry'
import { namespaces, type Blueprint } from '../world/blueprint.ts'
import { canaryText, type SimulatedClient, type WorkloadWorld } from '../actors/workload.ts'

const pauseMs = 100
/** A group has at least a quarter of the blinded names, or none. */
const namesTried = 200

/** @param groups - entries of the directory. Those that have ended are left out. */
export async function useEachGroup(
  client: SimulatedClient,
  groups: readonly GroupEntry[],
  { blueprint, counts, history }: WorkloadWorld,
): Promise<void> {
  for (const entry of groups) {
    const name = entry.successors === undefined ? nameIn(entry, blueprint) : undefined
    if (name === undefined) continue
    for (let attempt = 1; ; attempt++) {
      const value = `${name}, attempt ${attempt}`
      history.writing(value, client.process.name)
      try {
        const log = await client.log()
        const done = await log.kv(namespaces.kv).put(name, value)
        history.acknowledged(value, done)
        await done.receipt()
        await log.kv(namespaces.kv).get(name)
        break
      } catch (error) {
        client.expected(error)
        await client.sleep(pauseMs)
      }
    }
    counts.add('group served')
  }
}

/** A name whose blinded form lies in the range of a group. */
export function nameIn(entry: GroupEntry, { cluster, keyring }: Blueprint): string | undefined {
  const { key: nameKey, version: nameKeyVersion } = keyring().nameKey(cluster)!
  const namespace = namespaces.kv
  return Array.from({ length: namesTried }, (_, i) => `${canaryText} service ${i}`).find((name) =>
    rangeContains(entry, routingKeyOf(namespace, blindName({ nameKey, nameKeyVersion, cluster, namespace, name }))),
  )
}
