/**
 * Derives the limits of a node's caches from `tuning.memory_budget_bytes`. The budget is an aim for the resident memory
 * under load. Nothing enforces it, because a node that refused to allocate would have to stop.
 */

export const memoryBudgetBytesDefault = 400_000_000
export const memoryBudgetBytesMin = 250_000_000

/** The program, V8's young generation, LevelDB's buffers and the requests under way. */
const uncachedBytes = 225_000_000
/** Garbage grows by 60 % of what is alive (bin/cipherlog-node.js), and the allocator keeps some of what the caches free. */
const residentPerCachedByte = 2

export interface CacheLimits {
  readonly layoutBytesMax: number
  readonly valueBytesMax: number
  readonly tileBytesMax: number
  readonly termBytesMax: number
}

/** Layouts get the most, because a miss decodes a bundle or reads the index. The kernel caches the values as well. */
export function cacheLimitsOf(budgetBytes = memoryBudgetBytesDefault): CacheLimits {
  const cachedBytes = (budgetBytes - uncachedBytes) / residentPerCachedByte
  const percent = (share: number): number => Math.floor((cachedBytes * share) / 100)
  return {
    layoutBytesMax: percent(52),
    valueBytesMax: percent(30),
    tileBytesMax: percent(12),
    termBytesMax: percent(6),
  }
}
