import { expect, test } from 'vitest'
import type { Erasure } from './erasure-list.ts'
import { erasedAfter } from './group-erasures.ts'

const hour = 3_600_000
const fromNode = { origin: 'lost', treeSize: 50, logTime: 10 * hour, endOf: undefined }
const fromBackup = { ...fromNode, endOf: (origin: string) => (origin === 'other' ? 80 : 0) }
const subject = Uint8Array.of(5)
const name = { namespace: 'people', key: Uint8Array.of(1) }
const at = (origin: string, leaf: number, logTime?: number): Erasure => ({
  subject,
  position: { origin, leaf },
  ...(logTime === undefined ? {} : { logTime }),
})

test.each<[string, Erasure, Erasure[], boolean[]]>([
  ['its own log, after the copy', at('lost', 50), [], [true, true]],
  ['its own log, within the copy', at('lost', 49), [], [false, false]],
  ['another log, later', at('other', 80, 11 * hour), [at('lost', 9, 10 * hour)], [true, true]],
  ['a log that began later', at('new', 2, 11 * hour), [], [true, true]],
  ['another log, long before', at('other', 10, hour), [], [false, false]],
  ['another log, just before the copy ended', at('other', 79, 10 * hour - 5), [at('lost', 9, hour)], [true, true]],
  ['both logs, just before', at('other', 79, 10 * hour - 5), [at('lost', 40, 10 * hour - 9)], [false, false]],
  ['a list, which has no times', at('other', 80), [], [true, false]],
  ['a list that was written by hand', { name }, [], [true, true]],
  ['the name of another range', { name, position: { origin: 'other', leaf: 99 } }, [], [false, false]],
])('erasedAfter() decides whether to repeat an erasure found in %s', (_, erasure, own, repeated) => {
  expect([fromBackup, fromNode].map((copy) => erasedAfter(copy, [erasure], own).length === 1)).toEqual(repeated)
})
