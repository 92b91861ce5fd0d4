/**
 * Reads what the kernel has cached on the calling thread, which saves the two switches to and from a thread for files. With
 * `RWF_NOWAIT` (preadv2(2)), such a read never waits for a disk.
 *
 * Invariant: nothing here reports an error or the end of a file. The caller reads all missing bytes with `fs.read`, which also
 * covers platforms without the binary, and kernels and file systems without the flag.
 */
import { constants } from 'node:os'
import { fileURLToPath } from 'node:url'

/** The binary that is built from `native/read-cached.c`. */
export interface NativeReads {
  /** SHA-256 of the source that it was built from. */
  readonly source: string
  /** @returns the number of bytes, or -1. */
  readonly readCached: (fd: number, into: Uint8Array, position: number) => number
}

/** Longer reads take a thread, so that their copying does not hold up the event loop. */
export const cachedBytesMax = 32 * 1024
/** After so many reads in a row, one takes a thread. A loop over a file would otherwise keep timers and sockets waiting. */
export const readsInRowMax = 64

/** Undefined if there is no usable binary, and with `CIPHERLOG_NATIVE=off`. */
export const nativeReads = loadNativeReads()
let readsInRow = 0

function loadNativeReads(): NativeReads | undefined {
  if (process.env['CIPHERLOG_NATIVE'] === 'off') return undefined
  const module = { exports: {} }
  try {
    const file = new URL(`../../native/read-cached-${process.platform}-${process.arch}.node`, import.meta.url)
    process.dlopen(module, fileURLToPath(file), constants.dlopen.RTLD_NOW)
  } catch {
    return undefined // every read takes a thread
  }
  return module.exports as NativeReads
}

/** @returns how many of the first bytes of `into` were read, which may be none. */
export function readCached(fd: number, into: Uint8Array, position: number): number {
  if (nativeReads === undefined || into.length > cachedBytesMax) return 0
  if (readsInRow++ < readsInRowMax) return Math.max(0, nativeReads.readCached(fd, into, position))
  readsInRow = 0
  return 0
}

/** Whether the kernel has filled all of `into`. The caller bounds the number of such reads in a row. */
export function fillFromCache(fd: number, into: Uint8Array, position: number): boolean {
  return nativeReads?.readCached(fd, into, position) === into.length
}
