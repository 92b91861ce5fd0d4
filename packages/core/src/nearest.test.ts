import { expect, test } from 'vitest'
import { nearest } from './nearest.ts'

test.each([
  ['custmers', 'customers'],
  ['orders', 'orders'],
  ['ordres', 'orders'],
  ['uadti', 'audit'],
  ['invoices', undefined],
  ['', undefined],
])('nearest(%j) is %j', (word, name) => {
  expect(nearest(word, ['audit', 'orders', 'customers'])).toBe(name)
})
