/**
 * Saves and restores the memory of QuickJS. The pinned build has static data, then a stack of 5 MiB that grows downwards, and
 * then the heap. No frame is live between two calls, and QuickJS limits itself to the top 64 KiB of the stack.
 *
 * Invariant: only stack that no call has reached is skipped. So not even a read of an uninitialised variable sees an earlier call.
 */

/** The initial value of the module's stack pointer. */
export const stackTop = 5_333_088
const stackBottom = stackTop - 5 * 1024 * 1024
/**
 * A few recursions of QuickJS do not check its limit. Their frames have at most about 1 KiB, so they cannot pass the bytes from
 * `guardStart` to `guardEnd` without writing to them.
 */
const [guardStart, guardEnd] = [stackTop - 128 * 1024, stackTop - 96 * 1024]
const pageBytes = 65_536
const zeros = Buffer.alloc(pageBytes)

/** @returns the function that brings the present contents back. */
export function saveMemory(memory: Buffer): (hasBrokenOff: boolean) => void {
  const isZero = (from: number, to: number): boolean => zeros.compare(memory, from, to, 0, to - from) === 0
  // The allocator marks the end of its heap, and assumes nothing about the bytes beyond it.
  let end = memory.length
  while (isZero(end - pageBytes, end)) end -= pageBytes
  const saved = Buffer.from(memory.subarray(0, end))
  return (hasBrokenOff) => {
    const mayHaveGoneDeep = hasBrokenOff || !isZero(guardStart, guardEnd)
    const from = mayHaveGoneDeep ? stackBottom : guardEnd
    saved.copy(memory, 0, 0, stackBottom)
    saved.copy(memory, from, from)
  }
}
