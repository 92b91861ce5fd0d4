import type { ClusterStatus } from '@cipherlog/cluster/members/admin'
import { expect, test } from 'vitest'
import { obstacleTo, unfinishedOf, type Shrinking } from './shrink.ts'

const leaving = [{ peerId: 'd' }]
const staying = ['a', 'b', 'c'].map((peerId) => ({ peerId, voter: true, own: {} as ClusterStatus }))
const nodes = ['a', 'b', 'c', 'd'].map((peerId) => ({
  peerId,
  zone: peerId,
  isCosigner: true,
  isRetired: false,
  groups: [],
}))
const possible: Shrinking = { staying, leaving, nodes, groups: { membersMin: 3, zonesMin: 3 }, isPaused: false }

test.each<[string, Partial<Shrinking>]>([
  ['does not answer', { staying: staying.map((node) => ({ ...node, own: undefined })) }],
  ['No voter would stay', { staying: staying.map((node) => ({ ...node, voter: false })) }],
  ['is still joining', { leaving: [] }],
  ['is paused', { isPaused: true }],
  ['needs 4 nodes', { groups: { membersMin: 4, zonesMin: 1 } }],
  ['3 in 1 would stay', { nodes: nodes.map((node) => ({ ...node, zone: 'a' })) }],
])('obstacleTo() names the reason: %s', (reason, change) => {
  expect(obstacleTo(possible)).toBeUndefined()
  expect(obstacleTo({ ...possible, ...change })).toContain(reason)
})

test('unfinishedOf() waits for the move, for the old member to leave, and for a majority with the history', () => {
  const rest = { voting: ['g'], leavesLacking: 0, leavesOpen: 0 }
  const [whole, fetching] = [
    { serving: ['g'], whole: ['g'], ...rest },
    { serving: ['g'], whole: [], ...rest },
  ]
  const reason = (members: string, held: Record<string, typeof whole>) =>
    unfinishedOf([{ group: 'g', members: members.split('') }], new Map(Object.entries(held)), leaving)
  expect(reason('abd', { a: whole, b: whole })).toBe('group g is still on node d')
  expect(reason('abc', { a: whole, b: whole, d: whole })).toBe('group g is still on node d')
  expect(reason('abc', { a: whole, b: fetching })).toContain('still fetching')
  expect(reason('abc', { a: whole, b: whole, c: fetching })).toBeUndefined()
})
