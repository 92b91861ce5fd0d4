import { groupNamed } from '@cipherlog/cluster/groups/group-named'
import type { GroupInfo } from '@cipherlog/operator'
import { expect, test } from 'vitest'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'

test.each([
  [['--members-min', '8'], '"8" is not'],
  [['--zones-min', '0'], '"0" is not'],
  [['--registry-age', 'soon'], 'soon'],
])('`cluster groups on` refuses %j before it connects', async (options, named) => {
  const io = testIo()
  expect(await run(['cluster', 'groups', 'on', ...options], io)).toBe(2)
  expect(io.err()).toContain(named)
})

test('a group can be named by a prefix of its id, if the prefix is unique and the group serves data', () => {
  const group = (id: string, successors: readonly string[] = []): GroupInfo => ({
    group: id,
    generation: 1,
    from: new Uint8Array(0),
    to: undefined,
    members: [],
    successors,
    leaderId: undefined,
    treeSize: undefined,
  })
  const groups = [group('00', ['ab12']), group('ab12'), group('ab34')]
  expect(groupNamed('AB1', groups)).toBe(groups[1])
  expect(() => groupNamed('ab', groups)).toThrow('Several groups')
  expect(() => groupNamed('', groups.slice(1, 2))).toThrow('is empty')
  expect(() => groupNamed('00', groups)).toThrow('No group')
})

test('`move` requires the node that joins or leaves', async () => {
  const io = testIo()
  expect(await run(['cluster', 'groups', 'move', 'ab'], io)).toBe(2)
  expect(io.err()).toContain('Give --from for the node that leaves')
})
