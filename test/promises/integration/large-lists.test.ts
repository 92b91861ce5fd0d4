/** A list receives each bundle once, however small the cache is, and also if the bundles are from before a split. */
import type { ListedValues } from '@cipherlog/api'
import { Cipherlog, type ConnectOptions, type Dial } from '@cipherlog/client'
import { nodeDial } from '@cipherlog/client/dial'
import { listGroups } from '@cipherlog/operator'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { withBundleStore } from '../../../packages/cli/src/export/bundle-store.ts'
import { cipherlog } from '../../released/command.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'

/** Their heads do not fit into the memory of the store. */
const count = 16_000
const names = Array.from({ length: count }, (_, i) => String(i).padStart(6, '0'))

let cluster: ProcessCluster
const command = (...words: string[]) => cipherlog(words, { directory: cluster.directory, passphrase })

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  await command('namespaces', 'create', 'sorted', '--machine', 'kv', '--ordered')
  const scattered = names.map((_, i) => names[(i * 7919) % count]!)
  while (scattered.length > 0) {
    await Promise.all(scattered.splice(0, 1024).map((name) => cluster.log.kv('sorted').put(name, name)))
  }
  await command('cluster', 'groups', 'on', '--yes')
  const { group } = (await listGroups(cluster.log)).find(({ successors }) => successors.length === 0)!
  await command('cluster', 'groups', 'split', group)
  await Promise.all(names.filter((_, i) => i % 100 === 0).map((name) => cluster.log.kv('sorted').put(name, name)))
})
afterAll(() => cluster.close())

/** Lists the first names. @returns how often the most frequent bundle was received. */
async function transfersOfList(limit: number, options: Partial<ConnectOptions>): Promise<number> {
  const transfers = new Map<string, number>()
  const note = (page: ListedValues): ListedValues => {
    const sent = page.values.flatMap(({ leaf }) => (leaf.signed.length > 0 ? `${leaf.generation} ${leaf.leaf}` : []))
    for (const leaf of new Set(sent)) transfers.set(leaf, (transfers.get(leaf) ?? 0) + 1)
    return page
  }
  const dial: Dial = (...args) => {
    const root = nodeDial({ kind: 'pinned' })(...args)
    const inGroup = root.inGroup.bind(root)
    root.inGroup = (id) => {
      const group = inGroup(id)
      const list = group.list.bind(group)
      group.list = (...query) => list(...query).then(note)
      return group
    }
    return root
  }
  const { keyring, trustPolicy } = cluster.log
  const log = await Cipherlog.connect({ endpoints: cluster.profile.endpoints, trustPolicy, keyring, dial, ...options })
  try {
    const values = []
    for await (const { value } of log.kv('sorted').list({ limit })) values.push(value)
    expect(values).toEqual(names.slice(0, limit))
    return Math.max(...transfers.values())
  } finally {
    await log.close()
  }
}

test('without a cache or a store, each page fetches its bundles again', async () => {
  expect(await transfersOfList(1024, { bundleCacheBytesMax: 0 })).toBeGreaterThanOrEqual(4)
})

test('the cache of a group keeps the bundles of its predecessors', async () => {
  expect(await transfersOfList(1024, {})).toBe(1)
})

test('with a store, a list by name across two groups receives each bundle once', async () => {
  expect(await withBundleStore((bundleStore) => transfersOfList(count, { bundleCacheBytesMax: 0, bundleStore }))).toBe(
    1,
  )
})

test('with a cache of a tenth of the heads, a list receives no bundle of a predecessor more than twice', async () => {
  expect(await transfersOfList(1024, { bundleCacheBytesMax: 300_000 })).toBe(2)
})
