import { expect, test } from 'vitest'
import { cacheLimitsOf, memoryBudgetBytesMin } from './memory-budget.ts'

const limitsOf = (budgetBytes?: number): number[] => Object.values(cacheLimitsOf(budgetBytes)) as number[]

test('the default budget gives the caches the megabytes that the configuration reference names', () => {
  expect(limitsOf().map((bytes) => Math.round(bytes / 1e6))).toEqual([46, 26, 11, 5])
})

test('the smallest budget leaves room in every cache, and every cache grows with the budget', () => {
  const [smallest, larger] = [limitsOf(memoryBudgetBytesMin), limitsOf(1e9)]
  expect(Math.min(...smallest)).toBeGreaterThan(500_000)
  expect(limitsOf().map((bytes, at) => smallest[at]! < bytes && bytes < larger[at]!)).toEqual([true, true, true, true])
})
