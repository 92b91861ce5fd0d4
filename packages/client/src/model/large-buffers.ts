/**
 * Frees the large buffers of an upload at once. V8 would otherwise collect its whole heap for each 64 MB of them.
 *
 * Invariant: only the code that has allocated a buffer frees it, and only once nothing can read it again.
 */

/** Smaller buffers are left to the garbage collector. */
export const largeBytes = 256 * 1024

/** Bodies that a transport has copied. Another transport, such as that of a log in this process, may keep the array itself. */
export const copiedBodies = new WeakSet<Uint8Array>()

/** Frees the whole buffer of a large array. Every view of that buffer is then empty. */
export function freeIfLarge({ buffer, length }: Uint8Array): void {
  if (length >= largeBytes) (buffer as { transfer?(length: number): unknown }).transfer?.(0)
}
