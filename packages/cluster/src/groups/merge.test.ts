import type { Cipherlog } from '@cipherlog/client'
import { fromHex, utf8 } from '@cipherlog/core'
import type { GroupInfo } from '@cipherlog/operator'
import { expect, test, vi } from 'vitest'
import { merge, neighbours } from './merge.ts'

const idOf = (digit: string): string => digit.repeat(32)
const groupOf = (digit: string, from: string, to?: string, successors: string[] = []) =>
  ({
    group: idOf(digit),
    from: utf8(from),
    to: to === undefined ? undefined : utf8(to),
    successors,
  }) as unknown as GroupInfo
const [ended, a, b, c] = [
  groupOf('0', 'g', 'p', [idOf('2')]),
  groupOf('1', '', 'g'),
  groupOf('2', 'g', 'p'),
  groupOf('3', 'p'),
]
const all = [ended, a, b, c]

test('finds the next group, and accepts two adjacent groups in either order', () => {
  expect(neighbours(a, undefined, all)).toEqual([a.group, b.group])
  expect(neighbours(c, b, all)).toEqual([b.group, c.group])
  expect(() => neighbours(a, c, all)).toThrow('not adjacent')
  expect(() => neighbours(c, undefined, all)).toThrow('This is the last group')
})

const output = { progress: vi.fn() }

/** Asks for a merge, while the directory shows this successor or this open order in turn. */
function merged(...shown: readonly { readonly successor?: string; readonly order?: number }[]) {
  let turn = 0
  const renew = () => {
    const { successor, order } = shown[Math.min(turn++, shown.length - 1)]!
    const entry = {
      group: fromHex(a.group),
      order: order === undefined ? undefined : { number: order },
      successors: successor === undefined ? undefined : [fromHex(successor)],
    }
    return Promise.resolve({ entries: [entry] })
  }
  const log = { view: { logs: { renew } } } as unknown as Cipherlog
  return merge(output, { mergeGroups: () => Promise.resolve(7) }, log, [a.group, b.group])
}

test('waits until the directory has the new group, even if the merge order is not listed at first', async () => {
  await expect(merged({}, { order: 7 }, { order: 7, successor: idOf('4') })).resolves.toBe(idOf('4'))
})

test('reports a refusal if both groups keep serving', async () => {
  await expect(merged({ order: 7 }, {})).rejects.toMatchObject({ code: 'ERR_GROUP_ORDER' })
})
