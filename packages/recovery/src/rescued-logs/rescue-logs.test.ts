import { expect, test } from 'vitest'
import type { ClusterReplay } from './cluster-replay.ts'
import type { RebuiltLog } from './rebuilt-log.ts'
import { stepBack } from './rescue-logs.ts'

/**
 * The size that a restore keeps of a group with 10 leaves, whose leaf 7 has applied a transaction with another group.
 * @param otherSize - of the other group, whose part is its leaf 3. Undefined if that group is not replayed.
 */
function keptSize(otherSize: number | undefined): number {
  const [own, other] = [{}, {}] as [RebuiltLog, RebuiltLog]
  const groups = new Map([['own', own]])
  const sizes = new Map([[own, 10]])
  if (otherSize !== undefined) {
    groups.set('other', other)
    sizes.set(other, otherSize)
  }
  const transactions = {
    applied: [{ id: 'transfer', group: 'own', groups: ['own', 'other'], leaf: 7, logTime: 1000 }],
    preparedAt: (_id: string, group: string) => (group === 'own' ? 6 : 3),
    lacking: () => [],
  }
  const starts = new Map([own, other].map((log) => [log, { predecessors: [] }]))
  stepBack({ groups, starts, logs: new Map(), transactions } as unknown as ClusterReplay, sizes, 1000)
  return sizes.get(own)!
}

test('stepBack() leaves a transaction out only if its other part lies beyond the end of that group', () => {
  expect([keptSize(3), keptSize(4)]).toEqual([7, 10])
})

test('stepBack() keeps a transaction with a group that has ended before the bases', () => {
  expect(keptSize(undefined)).toBe(10)
})
