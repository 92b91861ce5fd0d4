import type { NodeInfo } from '@cipherlog/operator'
import { expect, test } from 'vitest'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'
import { nodeRows } from './cluster-nodes.ts'

test('`cluster nodes` shows a retired node until it has left its groups', () => {
  const node = (peerId: string, changes: Partial<NodeInfo> = {}): NodeInfo => ({
    peerId,
    zone: undefined,
    isCosigner: false,
    isRetired: false,
    groups: [],
    ...changes,
  })
  const shown = nodeRows([
    node('signer', { isCosigner: true, zone: 'north' }),
    node('follower'),
    node('leaving', { isRetired: true, groups: ['ab'] }),
    node('gone', { isRetired: true }),
  ])
  expect(shown).toMatch(/signer +north +signs +0/)
  expect(shown).toMatch(/follower +follows +0/)
  expect(shown).toMatch(/leaving +follows +1 +retired/)
  expect(shown).not.toContain('gone')
})

test('`cluster nodes zone` requires a zone of at most 64 characters', async () => {
  const io = testIo()
  expect(await run(['cluster', 'nodes', 'zone', '1', 'z'.repeat(65)], io)).toBe(2)
  expect(io.err()).toContain('1 to 64 characters')
})
