import { encode } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import {
  leafRecord,
  orderAnswer,
  unsignedLeaf,
  type GroupCheckpoints,
  type GroupEntry,
  type KeyOperation,
} from '@cipherlog/format'
import { origin as originOf } from '@cipherlog/merkle/verify'
import { describe, expect, test } from 'vitest'
import {
  auditPath,
  cluster,
  codeOf,
  consistencyPath,
  cosignerSetOf,
  ExampleCluster,
  idOf,
  name,
  nodesEvent,
  rootOf,
} from '../example-cluster.fixture.ts'
import { routingKeyOf, successorId } from './group-directory.ts'
import { checkGroupCheckpoint, membersAfter, openedOrder, problemOfOrder, successorsOf } from './group-orders.ts'

const root = new ExampleCluster()
const group = successorId(cluster, 0, 0)
const signed = encode(unsignedLeaf, [encode(orderAnswer, { version: 1, order: 3, accepted: true })])
/** The trail of the group: its last leaf but one is an answer, as are leaf 2 and, to a move, leaf 6. */
const leaves = Array.from({ length: 9 }, (_, i) =>
  encode(leafRecord, {
    kind: i === 7 || i === 2 ? 7 : i === 6 ? 13 : 3,
    group,
    logIndex: i,
    logTime: 1_000,
    digest: sha256(signed),
  }),
)
const entry: GroupEntry = {
  number: 1,
  group,
  generation: 1,
  height: 1,
  from: routingKeyOf('m'),
  to: routingKeyOf('t'),
  members: cosignerSetOf(['r1', 'r2', 'r3']),
  recorded: { treeSize: 5, rootHash: rootOf(leaves.slice(0, 5)) },
  order: { number: 3, change: { type: 'split', at: routingKeyOf('p') } },
}
const { order: _, ...idle } = entry

describe('a checkpoint of a group', () => {
  const checkpointOf = (
    changes: Partial<GroupCheckpoints['checkpoints'][number]> = {},
    { size = 9, rootHash = rootOf(leaves.slice(0, size)) } = {},
  ) => ({
    group,
    checkpoint: root.note(size, {
      replicas: ['r2', 'r3'],
      rootHash,
      origin: originOf({ name, cluster, group, generation: 1 }),
    }),
    consistency: consistencyPath(leaves.slice(0, size), 5),
    ...changes,
  })
  const answer = { leafRecord: leaves[7]!, signed, path: auditPath(leaves, 7) }

  test('is recorded if its tree extends the recorded one, together with the order answer in its last leaf', () => {
    const recorded = { treeSize: 9, rootHash: rootOf(leaves) }
    expect(checkGroupCheckpoint(root.registry, entry, checkpointOf())).toEqual({ recorded, answer: undefined })
    const checked = checkGroupCheckpoint(root.registry, entry, checkpointOf({ answer }))
    expect(checked).toEqual({ recorded, answer: { version: 1, order: 3, accepted: true }, answeredAt: 1_000 })
  })

  test.each<[string, ReturnType<typeof checkpointOf>, string]>([
    ['its tree has another past', checkpointOf({}, { rootHash: new Uint8Array(32) }), 'ERR_VERIFY_CONSISTENCY'],
    ['no proof comes along', checkpointOf({ consistency: [] }), 'ERR_VERIFY_CONSISTENCY'],
    ['it is the recorded one', checkpointOf({ consistency: [] }, { size: 5 }), 'ERR_GROUP_CHECKPOINT'],
    [
      'leaves follow the answer',
      checkpointOf({ answer: { ...answer, leafRecord: leaves[6]!, path: auditPath(leaves, 6) } }),
      'ERR_VERIFY_INCLUSION',
    ],
    [
      'leaves follow the answer, as it says itself',
      checkpointOf({
        answer: { ...answer, leafIndex: 2, leafRecord: leaves[2]!, path: auditPath(leaves, 2) },
      }),
      'ERR_GROUP_CHECKPOINT',
    ],
    [
      'the answer is another than that of the leaf',
      checkpointOf({
        answer: {
          ...answer,
          signed: encode(unsignedLeaf, [encode(orderAnswer, { version: 1, order: 4, accepted: true })]),
        },
      }),
      'ERR_GROUP_CHECKPOINT',
    ],
  ])('is refused if %s', (_, checkpoint, code) => {
    expect(codeOf(() => checkGroupCheckpoint(root.registry, entry, checkpoint))).toBe(code)
  })
})

describe('a split', () => {
  const split = (at: Uint8Array) => ({ type: 'split', at }) as const
  const problem = (at: Uint8Array, changes: Partial<GroupEntry> = {}) =>
    problemOfOrder({ ...idle, ...changes }, { version: 1, number: 1, group, change: split(at) }, root.registry)
  const open = { number: 1, change: split(routingKeyOf('p')), generation: 4 }

  test('needs a split key inside the range of the group and outside any partition, and no other open order', () => {
    expect(problem(routingKeyOf('p'))).toBeUndefined()
    expect(problem(routingKeyOf('p', new Uint8Array(16)))).toBeUndefined()
    expect(problem(routingKeyOf('p', new Uint8Array(17)))).toMatch(/cut a partition/)
    for (const at of [routingKeyOf('a'), entry.from, entry.to!, routingKeyOf('z')]) expect(problem(at)).toMatch(/range/)
    expect(problem(routingKeyOf('p'), { order: open })).toMatch(/has not answered/)
    expect(problem(routingKeyOf('p'), { successors: [group] })).toMatch(/has ended/)
  })

  test('gives two groups that share the range', () => {
    expect(successorsOf(cluster, { ...entry, order: open })).toEqual([
      { group: successorId(cluster, 1, 0), generation: 4, height: 2, from: entry.from, to: routingKeyOf('p') },
      { group: successorId(cluster, 1, 1), generation: 5, height: 2, from: routingKeyOf('p'), to: entry.to },
    ])
  })
})

describe('a merge', () => {
  const other = successorId(cluster, 0, 1)
  const right: GroupEntry = { ...idle, number: 2, group: other, height: 4, from: idle.to!, to: routingKeyOf('x') }
  const merge = { type: 'merge', with: other } as const
  const problem = (changes: Partial<GroupEntry>) =>
    problemOfOrder(idle, { version: 1, number: 1, group, change: merge }, root.registry, { ...right, ...changes })

  test('needs two neighbours with the same members and no other open order', () => {
    expect(problem({})).toBeUndefined()
    expect(problem({ members: cosignerSetOf(['r3', 'r1', 'r2']) })).toBeUndefined()
    expect(problem({ members: cosignerSetOf(['r1', 'r2', 'r4']) })).toMatch(/other members/)
    expect(problem({ members: cosignerSetOf(['r1', 'r2', 'r3'], 3) })).toMatch(/other members/)
    expect(problem({ from: routingKeyOf('u') })).toMatch(/does not begin where/)
    expect(problem({ order: entry.order! })).toMatch(/has not answered/)
    expect(problem({ successors: [group] })).toMatch(/has ended/)
    const order = { version: 1, number: 1, group, change: merge } as const
    expect(problemOfOrder(idle, order, root.registry)).toMatch(/no such group/)
    const { to: _to, ...last } = idle
    expect(problemOfOrder(last, order, root.registry, right)).toMatch(/does not begin where/)
  })

  test('gives one group with both ranges and a greater height than either', () => {
    const order = { number: 1, change: merge, generation: 7 }
    expect(successorsOf(cluster, { ...idle, order }, right)).toEqual([
      { group: successorId(cluster, 1, 0), generation: 7, height: 5, from: idle.from, to: right.to },
    ])
    expect(successorsOf(cluster, { ...right, order })).toEqual([])
  })
})

describe('a move', () => {
  const settings = { type: 'groups', membersMin: 3, zonesMin: 2, registryAgeMsMax: 60_000 } as const
  const zones = nodesEvent({ r1: 'north', r2: 'south', r3: 'south', r4: 'south', r5: 'east', r6: 'east', r7: 'south' })
  const after = (...operations: readonly KeyOperation[]) => {
    const example = new ExampleCluster()
    for (const operation of [{ type: 'setRules', rulesVersion: 3 } as const, zones, ...operations])
      example.apply(operation)
    return example.registry
  }
  const registry = after(settings, nodesEvent({}, ['r6']))
  const order = (comes?: string, goes?: string) => ({
    version: 1 as const,
    number: 4,
    group,
    change: {
      type: 'move' as const,
      ...(comes === undefined ? {} : { comes: idOf(comes) }),
      ...(goes === undefined ? {} : { goes: idOf(goes) }),
    },
  })
  const movedTo = (before: readonly string[], quorum: number, ...nodes: Parameters<typeof order>) =>
    membersAfter(cosignerSetOf(before, quorum), openedOrder(order(...nodes), registry))

  test.each<[string, readonly string[], Parameters<typeof order>, RegExp | undefined]>([
    ['a listed node comes', ['r1', 'r2', 'r3'], ['r5'], undefined],
    ['one comes for another', ['r1', 'r2', 'r3'], ['r5', 'r1'], undefined],
    ['one goes', ['r1', 'r2', 'r3', 'r4'], [undefined, 'r4'], undefined],
    ['no node is named', ['r1', 'r2', 'r3'], [], /names no node/],
    ['the coming node is there', ['r1', 'r2', 'r3'], ['r2', 'r1'], /a member of the group already/],
    ['one comes for itself', ['r1', 'r2', 'r3'], ['r1', 'r1'], /a member of the group already/],
    ['the leaving node is not there', ['r1', 'r2', 'r3'], ['r5', 'r4'], /not a member/],
    ['nobody knows the coming node', ['r1', 'r2', 'r3'], ['r9'], /neither a replica/],
    ['the coming node has retired', ['r1', 'r2', 'r3'], ['r6'], /has not retired/],
    ['too few would be left', ['r1', 'r2', 'r3'], [undefined, 'r3'], /have 2 members, and the settings ask for 3/],
    ['all would be in one zone', ['r1', 'r2', 'r3'], ['r4', 'r1'], /in 1 zones, and the settings ask for 2/],
    ['a group with too few members exchanges one', ['r1', 'r2'], ['r5', 'r1'], undefined],
    ['a group in too few zones exchanges a node', ['r2', 'r3', 'r4'], ['r7', 'r3'], undefined],
    ['nobody would be left', ['r1'], [undefined, 'r1'], /have 0 members/],
    ['an eighth member comes', ['r1', 'r2', 'r3', 'r4', 'r7', 'r8', 'r9'], ['r5'], /have 8 members/],
  ])('is checked: %s', (_, before, nodes, problem) => {
    const found = problemOfOrder({ ...idle, members: cosignerSetOf(before) }, order(...nodes), registry)
    if (problem === undefined) expect(found).toBeUndefined()
    else expect(found).toMatch(problem)
  })

  test('accepts replicas of the root log that were never listed as nodes', () => {
    const example = new ExampleCluster()
    const [first] = example.registry.presentCosignerSets
    const there = { ...idle, members: cosignerSetOf(['r8', 'r9']) }
    expect(problemOfOrder(there, order('r2', 'r8'), example.registry)).toBeUndefined()
    expect(openedOrder(order('r2', 'r8'), example.registry).member).toEqual(first!.set.members[1])
  })

  test('keeps the margin by which the quorum exceeds a majority', () => {
    expect(movedTo(['r1', 'r2', 'r3'], 2, 'r5', 'r2')).toEqual(cosignerSetOf(['r1', 'r3', 'r5'], 2))
    expect(movedTo(['r1', 'r2', 'r3'], 2, 'r5')).toEqual(cosignerSetOf(['r1', 'r2', 'r3', 'r5'], 3))
    expect(movedTo(['r1', 'r2', 'r3'], 3, 'r5')).toEqual(cosignerSetOf(['r1', 'r2', 'r3', 'r5'], 4))
    expect(movedTo(['r1', 'r2'], 2, undefined, 'r1')).toEqual(cosignerSetOf(['r2'], 1))
  })

  test('is recorded with any later checkpoint that the old and the new members have signed', () => {
    const number = 3
    const open = { ...entry, order: openedOrder({ ...order('r5', 'r2'), number }, registry) }
    const answer = { leafRecord: leaves[6]!, signed, path: auditPath(leaves, 6), leafIndex: 6 }
    const checkpointBy = (...replicas: string[]) => ({
      group,
      checkpoint: root.note(9, {
        replicas,
        rootHash: rootOf(leaves),
        origin: originOf({ name, cluster, group, generation: 1 }),
      }),
      consistency: consistencyPath(leaves, 5),
      answer,
    })
    const check = (...replicas: string[]) => checkGroupCheckpoint(root.registry, open, checkpointBy(...replicas))
    expect(check('r1', 'r3').answer).toEqual({ version: 1, order: number, accepted: true })
    expect(codeOf(() => check('r1', 'r2'))).toBe('ERR_POLICY_QUORUM')
    expect(codeOf(() => check('r1', 'r5'))).toBe('ERR_POLICY_QUORUM')
  })
})
