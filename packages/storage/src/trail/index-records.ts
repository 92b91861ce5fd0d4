/**
 * The records of the trail index, in LevelDB. They are derived from the trails, so no write is synced.
 *
 * The binding cannot make LevelDB verify its checksums (https://github.com/Level/leveldown/issues/172). Each value therefore
 * begins with a CRC-32 of its key and the rest.
 *
 * Damage that such a checksum does not catch can end the process. So all tables are verified at each opening. Rot
 * changes neither the size nor the time of a file, so a clean stop proves nothing.
 *
 * Invariant: a record that is returned was written under its key. Any record may be missing.
 */
import { rm } from 'node:fs/promises'
import { crc32 } from 'node:zlib'
import { plainBytes, readU32, writeU32 } from '@cipherlog/core'
import { createDirectory } from '../disk/file-disk.ts'
import { LevelDamage, openLevel } from '../level/open-level.ts'

export type IndexRecord = readonly [key: string, value: Uint8Array]

/** After any error the records are of no further use. */
export interface IndexRecords {
  read(keys: string[]): Promise<(Uint8Array | undefined)[]>
  write(records: readonly IndexRecord[]): Promise<void>
  close(): Promise<void>
}

const checksumBytes = 4

/** Whether an error of the records, or its cause, shows damage and not a full or failing disk. */
export const isIndexDamage = (error: unknown): boolean =>
  error instanceof LevelDamage ||
  (error instanceof Error &&
    ((error as NodeJS.ErrnoException).code === 'LEVEL_CORRUPTION' || isIndexDamage(error.cause)))

/**
 * Opens the records. It first verifies all files, which takes a few seconds for each gigabyte.
 * @param discard - removes the records that the directory has.
 * @param firstKey - a record that sorts before this key is from an older version of the index, which is then discarded.
 */
export async function openIndexRecords(
  directory: string,
  discard: boolean,
  signal?: AbortSignal,
  firstKey?: string,
): Promise<IndexRecords> {
  if (discard) await rm(directory, { recursive: true, force: true })
  await createDirectory(directory)
  // Hashes do not compress. LevelDB maps each open table into memory, so few stay open.
  const settings = { keyEncoding: 'utf8', compression: false, maxOpenFiles: 100 }
  const level = await openLevel<string>(directory, 'all', settings, signal)
  let isUsable = false
  try {
    isUsable = firstKey === undefined || (await level.keys({ lt: firstKey, limit: 1 }).all()).length === 0
  } finally {
    if (!isUsable) await level.close()
  }
  if (!isUsable) return openIndexRecords(directory, true, signal)
  return {
    read: async (keys) =>
      (await level.getMany(keys)).map((stored, at) => stored && verified(directory, keys[at]!, stored)),
    write: (records) =>
      level.batch(records.map(([key, value]) => ({ type: 'put', key, value: withChecksum(key, value) }))),
    close: () => level.close(),
  }
}

/** For an empty array, zlib may return 0 instead of the running value. So the key, which is never empty, comes last. */
const checksumOf = (key: string, value: Uint8Array): number => crc32(key, crc32(value))

function withChecksum(key: string, value: Uint8Array): Uint8Array {
  const stored = Buffer.allocUnsafe(checksumBytes + value.length)
  stored.set(value, checksumBytes)
  writeU32(stored, 0, checksumOf(key, value))
  return stored
}

function verified(directory: string, key: string, stored: Uint8Array): Uint8Array {
  const value = plainBytes(stored).subarray(checksumBytes)
  if (stored.length >= checksumBytes && readU32(stored, 0) === checksumOf(key, value)) return value
  throw new LevelDamage(directory, `record ${key} has a wrong checksum`)
}
