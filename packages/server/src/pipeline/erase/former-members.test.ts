import { expect, test } from 'vitest'
import { FormerMembers } from './former-members.ts'

test.each([
  ['keeps', 'votersOutgoing', []],
  ['forgets', 'learners', ['02']],
  ['forgets', 'voters', ['02']],
])('a restarted member %s the stored answer of a node that it sees among the %s', (_, role, holders) => {
  const alone = { voters: ['01'], learners: [], votersOutgoing: [] }
  let configuration = { ...alone, [role]: ['02'] }
  const signers = { sets: [{ set: { members: [{ peerId: Uint8Array.of(1) }] } }] }
  const member = {
    ledger: { role: { answeredOrder: { order: 1 } }, signers },
    replicator: { status: () => ({ configuration, commitIndex: 9 }) },
  } as never
  const progress = { of: () => ({ clearNodes: { order: 1, nodes: ['02'] } }) } as never
  const former = new FormerMembers({ nodes: () => ['02'], send: () => true, progress })
  expect(former.holders(member)).toEqual(['02'])
  configuration = alone
  expect(former.holders(member)).toEqual(holders)
})
