import { RefusedError, toHex } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { obstaclesToLoss, obstaclesToMove, settleStep, type Settling } from './group-safety.ts'
import { warningsOf, type Held, type Survey } from './group-survey.ts'

const group = '99'.repeat(16)
/** A capital letter is the next incarnation of the node with the small one. */
const id = (name: string): string => name.toLowerCase().repeat(24) + (name < 'a' ? '00000001' : '00000000')
const lacksNothing = { leavesLacking: 0, leavesOpen: 0 }
const states = {
  whole: { serving: [group], whole: [group], voting: [group], ...lacksNothing },
  joint: { serving: [group], whole: [group], voting: [], ...lacksNothing },
  fetching: { serving: [group], whole: [], voting: [group], ...lacksNothing },
  empty: { serving: [], whole: [], voting: [], ...lacksNothing },
  down: undefined,
} satisfies Record<string, Held | undefined>

type Nodes = Record<string, keyof typeof states>

function survey(members: string, nodes: Nodes, { hasOrder = false, membersMin = 3 } = {}): Survey {
  const entries = Object.entries(nodes).map(
    ([name, state]) => [id(name), { held: states[state], trailFrom: 0, isActive: true }] as const,
  )
  return { groups: [{ group, members: members.split('').map(id), hasOrder }], nodes: new Map(entries), membersMin }
}

test.each<[string, string, Nodes, string[]]>([
  ['the others are whole', 'abc', { a: 'whole', b: 'whole', c: 'whole' }, []],
  ['it is down itself', 'abc', { a: 'down', b: 'whole', c: 'whole' }, []],
  ['two of five are down', 'abcde', { a: 'down', b: 'down', c: 'whole', d: 'whole', e: 'whole' }, []],
  ['another member is down', 'abc', { a: 'whole', b: 'down', c: 'whole' }, ['node']],
  ['another member was replaced', 'abc', { a: 'whole', B: 'empty', c: 'whole' }, ['node']],
  ['it is the only member', 'a', { a: 'whole', b: 'empty' }, ['node']],
  ['another member lacks the state', 'abc', { a: 'whole', b: 'empty', c: 'whole' }, ['history']],
  ['the last move is still joint', 'abc', { a: 'whole', b: 'joint', c: 'joint' }, ['history']],
  ['its successor lacks the history', 'b', { a: 'empty', b: 'fetching' }, ['history']],
  ['it may have the trail of a lost group', 'b', { a: 'empty', b: 'down' }, ['node']],
])('obstaclesToLoss() of a node when %s', (_, members, nodes, kinds) => {
  expect(obstaclesToLoss(survey(members, nodes), id('a')).map(({ kind }) => kind)).toEqual(kinds)
})

test('obstaclesToLoss() keeps a node while the trail of another is damaged, also without groups', () => {
  const { nodes, ...rest } = survey('abc', { a: 'down', b: 'whole', c: 'whole' })
  const damaged = {
    ...rest,
    groups: [],
    nodes: new Map(nodes).set(id('b'), { ...nodes.get(id('b'))!, damagedTiles: 1 }),
  }
  expect(['a', 'b'].map((name) => obstaclesToLoss(damaged, id(name)).map(({ kind }) => kind))).toEqual([['damage'], []])
})

test('obstaclesToMove() refuses a node that is down, and a move that leaves no majority', () => {
  const found = survey('abc', { a: 'whole', b: 'whole', c: 'down', d: 'empty', e: 'down' })
  const says = (comes?: string, goes?: string) =>
    obstaclesToMove(found, { group, comes: comes && id(comes), goes: goes && id(goes) })[0]?.says
  expect(says('e', 'c')).toBe(`node ${id('e')} does not answer`)
  expect(says(undefined, 'a')).toContain('no majority')
  expect([says('d', 'c'), says('d', 'a'), says(undefined, 'c')]).toEqual([undefined, undefined, undefined])
})

async function step(found: Survey, settling: Settling = {}, refused: readonly string[] = []) {
  const orders: (string | undefined)[][] = []
  const moveGroup = (_: Uint8Array, { comes, goes }: { comes?: Uint8Array; goes?: Uint8Array }) => {
    if (comes && refused.includes(toHex(comes))) throw new RefusedError('ERR_GROUP_ORDER', 'Too few zones; look.')
    return Promise.resolve(orders.push([comes && toHex(comes), goes && toHex(goes)]))
  }
  return { orders, says: (await settleStep({ moveGroup }, found, settling)).map(({ says }) => says) }
}

test('settleStep() swaps a replaced node for its next incarnation, or for another eligible node', async () => {
  const nodes: Nodes = { d: 'empty', A: 'empty', b: 'whole', c: 'whole' }
  expect((await step(survey('abc', nodes))).orders).toEqual([[id('A'), id('a')]])
  expect((await step(survey('abc', nodes), {}, [id('A')])).orders).toEqual([[id('d'), id('a')]])
  expect((await step(survey('abc', nodes), {}, [id('A'), id('d')])).says[0]).toContain('Too few zones')
  expect(await step(survey('abc', nodes, { hasOrder: true }))).toMatchObject({ orders: [], says: [expect.any(String)] })
})

test('settleStep() fills a group up to the minimum of members', async () => {
  const found = survey('a', { a: 'whole', b: 'down', c: 'empty' })
  expect((await step(found)).orders).toEqual([[id('c'), undefined]])
})

test.each<[Nodes, string]>([
  [{ A: 'empty', b: 'whole', c: 'whole' }, 'lacks the state'],
  [{ A: 'fetching', b: 'whole', c: 'whole' }, 'lacks the history'],
  [{ A: 'whole', b: 'whole', c: 'joint' }, 'has not finished its change'],
  [{ A: 'down', b: 'whole', c: 'whole' }, 'does not answer'],
  [{ A: 'whole', b: 'down', c: 'down' }, 'has no majority'],
  [{ A: 'whole', b: 'whole' }, 'no node can replace'],
])('settleStep() is not done with %j', async (nodes, reason) => {
  expect((await step(survey('Abc', nodes), { joined: id('A') })).says).toEqual([expect.stringContaining(reason)])
})

test('another node that is down, and a small group, cause warnings but do not block', async () => {
  const found = survey('Abc', { A: 'whole', b: 'whole', c: 'down' })
  expect(await step(found, { joined: id('A') })).toEqual({ orders: [], says: [] })
  expect(warningsOf(found)).toEqual([expect.stringContaining(`${id('c')} does not answer`)])
  const small = survey('a', { a: 'whole', b: 'empty', c: 'empty' }, { membersMin: 1 })
  expect(warningsOf(small)).toEqual([expect.stringContaining('--members-min 3')])
})
