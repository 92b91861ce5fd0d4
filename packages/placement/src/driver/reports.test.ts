import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { plan } from './plan.ts'
import type { ClusterView, GroupView, NodeView } from './view.ts'

const nowMs = 10 ** 12
/** What a faulty node may report. */
const amount = fc.oneof(fc.double(), fc.constantFrom(0, 0.1, 0.5, -1, NaN, Infinity, -Infinity, 1e300, 2 ** 40))
const nodeId = fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f', 'unlisted')

const node = fc.record(
  {
    id: nodeId,
    zone: fc.constantFrom('x', 'y'),
    seenMs: fc.constantFrom(nowMs, nowMs - 60_000, 0, nowMs + 60_000),
    freeBytes: amount,
    otherLoad: amount,
    retired: fc.boolean(),
  },
  { requiredKeys: ['id', 'zone', 'seenMs', 'freeBytes'] },
)
const group = fc.record(
  {
    members: fc.uniqueArray(nodeId, { minLength: 1, maxLength: 5 }),
    leader: nodeId,
    leaderLoad: amount,
    followerLoad: amount,
    stateBytes: amount,
    diskBytes: amount,
    splitAt: fc.constant('80'),
  },
  { requiredKeys: ['members', 'leaderLoad', 'followerLoad', 'stateBytes', 'diskBytes'] },
)
const view = fc
  .record({
    nodes: fc.uniqueArray(node, { maxLength: 6, selector: ({ id }) => id }),
    groups: fc.array(group, { maxLength: 8 }),
    isSettled: fc.boolean(),
  })
  .map(({ nodes, groups, isSettled }): ClusterView => {
    const all = groups.map((group, i) => ({ ...group, id: `g${i}`, from: `${i}`, to: `${i + 1}` }) as GroupView)
    const memory = { spreading: true, groups: Object.fromEntries(all.map(({ id }) => [id, { sinceMs: 0 }])) }
    return { nowMs, nodes: nodes as NodeView[], groups: all, ...(isSettled ? { memory } : {}) }
  })

test('for any reports, a plan has one order per group, names only existing members, and has readable numbers', async () => {
  await fc.assert(
    fc.property(view, (view) => {
      const { orders, transfers, reasons } = plan(view)
      expect(new Set(orders.map(({ group }) => group)).size).toBe(orders.length)
      for (const order of orders) {
        const { members } = view.groups.find(({ id }) => id === order.group)!
        if (order.kind !== 'move') continue
        if (order.goes !== undefined) expect(members).toContain(order.goes)
        if (order.comes !== undefined) expect(members).not.toContain(order.comes)
      }
      for (const { group, to } of transfers) expect(view.groups.find(({ id }) => id === group)!.members).toContain(to)
      for (const says of [...orders.map(({ why }) => why), ...reasons.map(({ says }) => says)]) {
        expect(says).not.toMatch(/NaN|Infinity|undefined|-\d+ %|\de\+/)
      }
    }),
    { numRuns: 2000 },
  )
})
