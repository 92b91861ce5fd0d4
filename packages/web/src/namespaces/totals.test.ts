import { expect, test } from 'vitest'
import { parseNamespaces, totalsOf } from './totals.ts'

const log = (origin: string, uncountedLeaves: number, bytes: number) => ({
  origin,
  leaves: 10,
  uncountedLeaves,
  isCounting: uncountedLeaves > 0,
  omittedNamespaces: 0,
  namespaces: [{ name: 'orders', commands: 1, bytes, commandsPerSecond: 0.5 }],
})

test('each log is counted once, from the node that has counted the most', () => {
  const { byName, ...rest } = totalsOf(parseNamespaces({ logs: [log('a', 5, 40), log('a', 0, 100), log('b', 0, 7)] }), [
    'a',
    'b',
  ])
  expect(byName.get('orders')).toEqual({ commands: 2, bytes: 107, commandsPerSecond: 1 })
  expect(rest).toEqual({ isComplete: true, progress: undefined })
})

test('totals are incomplete while a log or a leaf is missing', () => {
  expect(totalsOf([log('a', 0, 1)], ['a', 'b'])).toMatchObject({ isComplete: false, progress: undefined })
  expect(totalsOf([log('a', 4, 1)], ['a'])).toMatchObject({ isComplete: false, progress: 0.6 })
})
