import { create } from '@bufbuild/protobuf'
import { GetPlacementResponseSchema } from '@cipherlog/api'
import { expect, test } from 'vitest'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'
import { about, choiceText, explained } from './placement.ts'

const id = (digit: string): string => digit.repeat(32)
const [ada, ben, first, second] = ['a', 'b', '1', '2'].map(id) as [string, string, string, string]

const placement = create(GetPlacementResponseSchema, {
  nodes: [
    { peerId: ada, zone: 'Bern', load: 0.81, groups: 2, leads: 2, freeBytes: 12_345_678_901n, silentMs: 1_900n },
    { peerId: ben, zone: 'Chur', load: 0.2, groups: 2, leads: 0, freeBytes: 1_000_000_000n, silentMs: 65_000n },
  ],
  groups: [
    { group: first, leaderId: ada, leaderLoad: 0.4 },
    { group: second, leaderId: ada, order: { kind: 'move', group: second, comes: ben, goes: ada } },
  ],
  steps: [{ kind: 'split', group: first, why: `${ada} is too busy` }],
  reasons: [
    { wish: 'spread', obstacle: 'settling', peerId: ada, says: `${ada} does 81 %.` },
    { wish: 'replace', obstacle: 'away', group: second, says: `${ben} is silent for 65 s.` },
  ],
})

test('`cluster groups explain` lists the actions taken and not taken, with readable ids', () => {
  const text = explained(placement)
  expect(text.split('\n').slice(0, 4)).toEqual([
    'node      zone  load  groups  leads  free     last contact',
    '────────  ────  ────  ──────  ─────  ───────  ────────────',
    'aaaaaaaa  Bern  81 %  2       2      12.3 GB  2s ago',
    'bbbbbbbb  Chur  20 %  2       0      1.0 GB   65s ago',
  ])
  expect(text).toContain('  put bbbbbbbb in the place of aaaaaaaa in 22222222: under way\n')
  expect(text).toContain('  split 11111111: aaaaaaaa is too busy\n')
  expect(text).toContain('  22222222: bbbbbbbb is silent for 65 s.')
  expect(text).not.toMatch(/[0-9a-f]{32}|paused/)
  expect(explained({ ...placement, paused: true })).toMatch(/^Placement is paused: `cipherlog cluster groups resume`/)
})

test('`cluster groups explain` for one group shows only what concerns that group or its leader', () => {
  const { nodes, groups, steps, reasons } = about(placement, second)
  expect(groups.map(({ group }) => group)).toEqual([second])
  expect(nodes.map(({ peerId }) => peerId)).toEqual([ada])
  expect(steps).toEqual([])
  expect(reasons.map(({ obstacle }) => obstacle)).toEqual(['settling', 'away'])
  const quiet = { ...placement, steps: [], reasons: [], groups: placement.groups.slice(0, 1) }
  expect(explained(about(quiet, first))).toContain('There is nothing to do.')
})

test.each([
  [['limits', '--lost', 'soon'], 'soon'],
  [['limits', '--node-millicores', '0'], '"0" is not'],
  [['limits', '--orders-max', '65'], '"65" is not'],
])('`cluster groups %j` is refused before it connects', async (options, named) => {
  const io = testIo()
  expect(await run(['cluster', 'groups', ...options], io)).toBe(2)
  expect(io.err()).toContain(named)
})

test('names the choice in use, its fault, and the nodes that would use another', () => {
  expect(choiceText({ choice: 'ring', choiceFault: '' }, { [ada]: 'ring' })).toBe(
    'New members are chosen by the hash ring.',
  )
  expect(choiceText({ choice: 'own', choiceFault: 'no map' }, { [ada]: 'own', [ben]: 'jump' }).split('\n')).toEqual([
    "New members are chosen by the application's own function.",
    'That function has failed, so rendezvous hashing is used instead: no map',
    'As leader of the root log, bbbbbbbb would use jump hashing. Give all nodes the same choice.',
  ])
})
