import type { PolicyError } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { GroupLineage, RootLineage, type GroupOfLineage, type RootGenerations } from '../trust/lineage.ts'
import type { Logs } from '../trust/logs.ts'
import { requireKept } from './restored-cursor.ts'

const restoredAt = 500
const end = (treeSize: number) => ({ treeSize, rootHash: new Uint8Array(32) })

const rootStart = { start: { generation: 10, startedAt: restoredAt, end: end(9) } }
const policy: RootGenerations = {
  groupStarts: [rootStart],
  originOf: (generation) => `root/${generation}`,
  endOf: (generation) => (generation === 0 ? rootStart : undefined),
}

/** The groups of a lineage, with one more that succeeds the last. */
function after(
  groups: GroupOfLineage[],
  [origin, size]: [string, number],
  next: string,
  startedAt: number,
): GroupOfLineage[] {
  const generation = Number(next.split('/')[1])
  const start = async () => ({ generation, startedAt, predecessors: [{ origin, end: end(size) }] })
  return [...groups, { generation, origin: next, before: [groups.at(-1)?.generation ?? 0], start }]
}

// The backup has the groups left/2 with 20 leaves and right/3 with 30, which come from a split of first/1.
const first = after([], ['root/0', 5], 'first/1', 100)
const lineages = [
  after(after(first, ['first/1', 10], 'left/2', 200), ['left/2', 20], 'left/11', restoredAt),
  after(after(first, ['first/1', 10], 'right/3', 200), ['right/3', 30], 'right/12', restoredAt),
].map((groups) => new GroupLineage(new RootLineage(policy, 0), groups))
const logs = {
  root: { view: { lineage: new RootLineage(policy, 10) } },
  generationOf: (origin: string) => (origin.startsWith('foreign') ? undefined : Number(origin.split('/')[1])),
} as unknown as Logs

async function goOnAfter(place: string): Promise<unknown> {
  try {
    await requireKept(logs, lineages, place.split(','))
    return 'kept'
  } catch (error) {
    return (error as PolicyError).details['goOnAfter']
  }
}

test.each([
  ['both positions are kept', 'left/2#19.0,right/3#7.1', 'kept'],
  ['one position is lost', 'left/2#12.0,right/3#30.0', 'left/2#12.0,right/3#29'],
  ['both positions are lost', 'left/2#25.0,right/3#31.4', 'left/2#19,right/3#29'],
  ['a group was split after the backup', 'left/2#12.0,lower/4#3.0,upper/5#1.0', 'left/2#12.0,right/3#29'],
  ['the groups were merged after the backup', 'both/4#3.0', 'left/2#19,right/3#29'],
  ['the position is of another cluster, which the caller refuses', 'foreign/4#3.0', 'kept'],
])('goOnAfter names every group if %s', async (_what, place, expected) => {
  expect(await goOnAfter(place)).toBe(expected)
})
