import { expect, test } from 'vitest'
import { plan } from './plan.ts'
import type { ClusterView, Memory, Order } from './view.ts'

const minute = 60_000
const group = { id: 'g', from: '00', leaderLoad: 0.1, followerLoad: 0.05, stateBytes: 1e8, diskBytes: 1e9 }

/** The nodes that the driver orders into a group of a and b, if each of its moves is cancelled after a minute. */
function ordered(ids: readonly string[]): unknown[] {
  let memory: Memory = { spreading: false, groups: {} }
  return [0, 1].map((minutes) => {
    const nowMs = minutes * minute
    const nodes = ids.map((id) => ({ id, zone: '', seenMs: nowMs, freeBytes: 2 ** 40 }))
    const view: ClusterView = { nowMs, nodes, groups: [{ ...group, members: ['a', 'b'], leader: 'a' }], memory }
    const result = plan(view)
    memory = result.memory
    return (result.orders[0] as Extract<Order, { kind: 'move' }>).comes
  })
}

test('a group that lacks a member gets another node after a declined move', () => {
  expect(ordered(['a', 'b', 'c', 'd']).sort()).toEqual(['c', 'd'])
})

test('a group that lacks a member gets the same node again if no other has room', () => {
  expect(ordered(['a', 'b', 'c'])).toEqual(['c', 'c'])
})
