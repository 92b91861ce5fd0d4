/**
 * Reads from a disk that may refuse single sectors. An unreadable sector counts as damaged and does not stop the
 * replica, because a second copy or a peer has the data. Its bytes read as ff and not as 00, because zeros at the end
 * of a file mean that nothing was ever written there.
 */
import type { Disk, DiskFile } from '../disk/disk.ts'

/** After an error, a read is repeated in pieces of this size: a page of the kernel. */
const pieceBytes = 4096

/** Reads `length` bytes, or fewer at the end of the file. Unreadable bytes are ff. */
async function readable(file: DiskFile, position: number, length: number): Promise<Uint8Array> {
  try {
    return await file.read(position, length)
  } catch {
    const size = Math.min(length, Math.max(0, (await file.size()) - position))
    const out = new Uint8Array(size).fill(0xff)
    for (let at = 0; at < size; at += pieceBytes) {
      try {
        out.set(await file.read(position + at, Math.min(pieceBytes, size - at)), at)
      } catch {
        // The bytes stay ff.
      }
    }
    return out
  }
}

/** As {@link readable}, for many small reads at rising positions. Each read from the disk takes at least `aheadBytes`. */
export function readingAhead(
  file: DiskFile,
  aheadBytes: number,
): (position: number, length: number) => Promise<Uint8Array> {
  let ahead: { readonly position: number; readonly bytes: Uint8Array } = { position: 0, bytes: new Uint8Array(0) }
  let hasFailed = false
  return async (position, length) => {
    if (position < ahead.position || position + length > ahead.position + ahead.bytes.length) {
      if (hasFailed) return readable(file, position, length)
      try {
        ahead = { position, bytes: await file.read(position, Math.max(length, aheadBytes)) }
      } catch {
        // The unreadable sector may belong to a later record, so each record is read separately from here on.
        hasFailed = true
        return readable(file, position, length)
      }
    }
    return ahead.bytes.subarray(position - ahead.position, position - ahead.position + length)
  }
}

/** The whole file, with ff for unreadable bytes; undefined if there is no file. */
export async function readableFile(
  disk: Pick<Disk, 'open' | 'readFile'>,
  path: string,
): Promise<Uint8Array | undefined> {
  try {
    return await disk.readFile(path)
  } catch {
    const file = await disk.open(path, { readOnly: true })
    try {
      return await readable(file, 0, await file.size())
    } finally {
      await file.close()
    }
  }
}
