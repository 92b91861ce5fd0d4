/** What a cluster says of what was written to it, in the form in which it is expected. */
import type { Cipherlog } from '@cipherlog/client'
import { toHex } from '@cipherlog/core'
import type { Expected } from './releases.ts'
import { toTagged } from './harness/tagged.ts'

type Contents = Pick<Expected, 'values' | 'counters' | 'vectors'>
type NameOf<T> = T extends readonly (infer Item)[]
  ? Pick<Item, Extract<keyof Item, 'namespace' | 'name' | 'cell'>>
  : never

/** Names of values and sums; what else is known of them does not matter. */
export type Names = { readonly [K in keyof Contents]?: readonly NameOf<Contents[K]>[] }

/** Reads values and sums by name; one that is not there has nothing but its name. */
export async function readBack(log: Cipherlog, names: Names): Promise<Record<keyof Contents, object[]>> {
  const { values = [], counters = [], vectors = [] } = names
  const [readValues, readCounters, readVectors] = await Promise.all([
    Promise.all(
      values.map(async ({ namespace, name }) => {
        const read = await log.kv(namespace).get(name)
        return { namespace, name, ...(read && { value: toTagged(read.value), position: read.position }) }
      }),
    ),
    Promise.all(
      counters.map(async ({ namespace, cell }) => {
        const options = cell === undefined ? {} : { cell }
        const read = await log.counter(namespace).read(options)
        return { namespace, ...options, ...(read && { value: String(read.value), count: read.count }) }
      }),
    ),
    Promise.all(
      vectors.map(async ({ namespace, cell }) => {
        const options = cell === undefined ? {} : { cell }
        const read = await log.vector(namespace).read(options)
        return { namespace, ...options, ...(read && { values: read.values, count: read.count }) }
      }),
    ),
  ])
  return { values: readValues, counters: readCounters, vectors: readVectors }
}

/** The first records of the namespace `audit`. */
export async function recordsOf(log: Cipherlog, count: number): Promise<Expected['records']> {
  const records: Expected['records'] = []
  for await (const { position, verdictName, value } of log.watch({ namespace: 'audit' })) {
    records.push({ position, verdictName, value: toTagged(value) })
    if (records.length === count) break
  }
  return records
}

/** Who may do what, as far as every version knows it. */
export function registryOf({ view }: Cipherlog): Pick<Expected, 'clients' | 'namespaces' | 'keysets'> {
  const { registry } = view.current
  return {
    clients: registry.clients().map(({ id, label, revoked, grants }) => ({
      id: toHex(id),
      label,
      grants,
      ...(revoked && { revoked: revoked.reason }),
    })),
    namespaces: registry.namespaces().map(({ name, machine, suite }) => ({ name, machine, suite })),
    keysets: registry.keysets().map(({ suite, members, versions }) => ({
      suite,
      members: members.length,
      versions: versions.size,
    })),
  }
}
