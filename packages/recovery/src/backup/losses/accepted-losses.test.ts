import { utf8 } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { acceptedByQuorum, type LogMembers } from './accepted-losses.ts'

const logOf = (origin: string, nodes: readonly number[], inherited: readonly string[] = []) =>
  ({
    origin,
    inherited,
    members: { members: nodes.map((node) => ({ tlsKey: Uint8Array.of(node) })), quorum: (nodes.length >> 1) + 1 },
  }) as unknown as LogMembers
const logs = [
  logOf('root', [1, 2, 3, 4, 5]),
  logOf('three', [1, 2, 3]),
  logOf('lone', [5], ['restored', 'split']),
  logOf('other', [4], ['split']),
]

async function isAccepted(origin: string, claimants: readonly number[], isAccepted = true): Promise<boolean> {
  const losses = [{ name: '0'.repeat(12), origin, positions: ['7.0'], isAccepted }]
  const answer = { status: 200, size: 0, bytes: utf8(JSON.stringify({ uncheckedLeaves: 0, losses })) }
  const nodes = { all: claimants.map((node) => ({ tlsKey: Uint8Array.of(node) })), request: async () => answer }
  const found = await acceptedByQuorum(nodes as never, logs, [`${origin}#7.0`, `${origin}#7.1`])
  expect(found).not.toContain(`${origin}#7.1`)
  return found.length > 0
}

test.each([
  ['root', [1], false],
  ['root', [1, 1, 1], false],
  ['root', [1, 8, 9], false],
  ['root', [5], false],
  ['root', [3, 4, 5], true],
  ['three', [1, 4], false],
  ['three', [1, 2], true],
  ['ended', [2, 3], true],
  ['ended', [5], false],
  ['lone', [5], true],
  ['restored', [5], true],
  ['restored', [4], false],
  ['split', [5], false],
  ['split', [4, 5], true],
])('a loss in the log %s that the nodes %j call accepted counts as accepted: %s', async (origin, nodes, expected) => {
  expect(await isAccepted(origin, nodes)).toBe(expected)
})

test('a loss that all nodes report is not accepted by that', async () => {
  expect(await isAccepted('root', [1, 2, 3, 4, 5], false)).toBe(false)
})
