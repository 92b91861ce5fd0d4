import type { Cipherlog } from '@cipherlog/client'
import { fromHex } from '@cipherlog/core'
import { expect, test, vi } from 'vitest'
import type { Output } from '../../terminal/output.ts'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'
import { move } from './move.ts'

const [group, first, second, third] = ['01', '0a', '0b', '0c'].map((id) => id.repeat(16)) as [
  string,
  string,
  string,
  string,
]
const output = { progress: vi.fn() } as unknown as Output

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
  return move({ output }, { moveGroup }, log, { group, comes: third, goes: first })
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

test('requires the node that joins or leaves', async () => {
  const io = testIo()
  expect(await run(['cluster', 'groups', 'move', 'ab'], io)).toBe(2)
  expect(io.err()).toContain('Give --from for the node that leaves')
})
