import type { Cipherlog } from '@cipherlog/client'
import { fromHex } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { isPosition, longPosition, shortPosition } from './positions.ts'

const cluster = 'example.test/dev/0123456789abcdef'
const [root, group, twin, otherTwin] = ['', '3fa85f64', 'aaaaaaaa1', 'aaaaaaaa2'].map((id) => id.padEnd(32, '0'))
const entries = [root!, group!, twin!, otherTwin!].map((id) => ({ group: fromHex(id) }))
/** A cluster that was restored twice. */
const log = {
  origin: `${cluster}/${root}/2`,
  view: { logs: { areMany: true, renew: () => Promise.resolve({ entries }) } },
} as unknown as Cipherlog

test.each([
  ['17.0', `${cluster}/${root}/0#17.0`],
  ['0#17', `${cluster}/${root}/0#17`],
  ['2#17.3', `${cluster}/${root}/2#17.3`],
  ['3fa85f64/1#17.0', `${cluster}/${group}/1#17.0`],
  ['5.1,3fa85f64/1#17', `${cluster}/${root}/0#5.1,${cluster}/${group}/1#17`],
])('%s is short for %s', async (short, long) => {
  expect(shortPosition(long)).toBe(short)
  expect(await longPosition(log, short)).toBe(long)
  expect(await longPosition(log, long)).toBe(long)
})

test('longPosition() leaves other text to the SDK', async () => {
  for (const text of [undefined, '', 'yesterday', '17.0.1', '17', '3fa85f64/17.0'])
    expect(await longPosition(log, text)).toBe(text)
})

test('longPosition() refuses an unknown or ambiguous group', async () => {
  await expect(longPosition(log, 'bbbbbbbb/1#1.0')).rejects.toThrow('has no group bbbbbbbb')
  await expect(longPosition(log, 'aaaaaaaa/1#1.0')).rejects.toThrow('Several groups')
})

test('isPosition() distinguishes positions from times', () => {
  expect(['17.0', '1#17', '3fa85f64/1#17', '5.1,3fa85f64/1#17'].filter((text) => !isPosition(text))).toEqual([])
  expect(['2026', '2026/12/24', '2026-12-24', '2026-12-24T18:00:00.5', '2h', '1.5h'].filter(isPosition)).toEqual([])
})
