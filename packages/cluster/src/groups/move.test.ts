import type { Cipherlog } from '@cipherlog/client'
import { fromHex } from '@cipherlog/core'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import type { ClusterAdmin, MoveReports } from '../members/admin.ts'
import { move } from './move.ts'

const [group, first, second, third] = ['01', '0a', '0b', '0c'].map((id) => id.repeat(16)) as [
  string,
  string,
  string,
  string,
]
const moveReports = vi.fn<ClusterAdmin['moveReports']>()
const reports = (leader?: object) => ({ leader, answered: [], holders: [], outdated: [] }) as MoveReports
beforeEach(() => void moveReports.mockResolvedValue(reports()))
afterEach(() => void vi.restoreAllMocks())
const output = { progress: vi.fn() }

/** Asks for an exchange of the first by the third, while the directory shows these members and this open order in turn. */
function exchange(...shown: readonly (readonly [members: readonly string[], order?: number])[]) {
  let turn = 0
  const renew = () => {
    const [members, order] = shown[Math.min(turn++, shown.length - 1)]!
    const entry = { group: fromHex(group), order: order === undefined ? undefined : { number: order } }
    const listed = members.map((peerId) => ({ peerId: fromHex(peerId) }))
    return Promise.resolve({ entries: [{ ...entry, members: { members: listed } }] })
  }
  const moveGroup = vi.fn(() => Promise.resolve(7))
  const log = { view: { logs: { renew } } } as unknown as Cipherlog
  return move(output, { moveGroup, moveReports }, log, { group, comes: third, goes: first })
}

test('waits until the directory has the new members, even if the move order is not listed at first', async () => {
  const before = [first, second]
  await expect(exchange([before], [before], [before, 7], [[second, third]])).resolves.toEqual({
    group,
    members: [second, third],
  })
  expect(output.progress).toHaveBeenCalledWith(expect.stringContaining(`${third} takes the data`))
})

test('says that the group has refused if it keeps its members', async () => {
  const before = [first, second]
  const refused = { code: 'ERR_GROUP_ORDER', message: expect.stringContaining(third) as string }
  await expect(exchange([before], [before, 7], [before])).rejects.toMatchObject(refused)
})

test('waits for hours while the leader reports that the node copies, shows its progress, and otherwise gives up', async () => {
  let now = 0
  vi.spyOn(performance, 'now').mockImplementation(() => now)
  const answer = (leader?: object) => moveReports.mockImplementation(async () => ((now += 3_600_000), reports(leader)))
  vi.mocked(output.progress).mockImplementation(() => void (now += 2000))
  const open = [[first, second], 7] as const
  answer({ order: 7, stage: 'copying', copiedBytes: 5e8, totalBytes: 2e9, lackingEntries: 12 })
  await exchange([open[0]], open, open, open, [[second, third]])
  expect(output.progress).toHaveBeenCalledWith(expect.stringContaining('has copied 500 MB of 2 GB, 12 entries behind'))
  answer()
  await expect(exchange([open[0]], open)).rejects.toMatchObject({ code: 'ERR_TIMEOUT' })
})
