/**
 * The records of the trail index, in LevelDB. They are derived from the trails, so no write is synced.
 *
 * The binding cannot make LevelDB verify its checksums (https://github.com/Level/leveldown/issues/172). Each value therefore
 * begins with a CRC-32 of its key and the rest.
 *
 * Damage that such a checksum does not catch can end the process. So all tables are verified, unless a marker file shows
 * that they were closed in order and not written since. A clean start thus reads none, however long the trails are.
 *
 * Invariant: a record that is returned was written under its key. Any record may be missing.
 */
import { readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { equalBytes, plainBytes, readU32, utf8, writeU32 } from '@cipherlog/core'
import { replaceFile } from '../disk/disk.ts'
import { createDirectory, createFileDisk } from '../disk/file-disk.ts'
import { openLevel } from '../level/open-level.ts'

export type IndexRecord = readonly [key: string, value: Uint8Array]

/** After any error the records are of no further use. */
export interface IndexRecords {
  read(keys: string[]): Promise<(Uint8Array | undefined)[]>
  write(records: readonly IndexRecord[]): Promise<void>
  close(): Promise<void>
}

const checksumBytes = 4
const closedName = 'CLOSED'

/**
 * Opens the records. After an unclean stop it first verifies all files, which takes a few seconds for each gigabyte.
 * @param discard - removes the records that the directory has.
 */
export async function openIndexRecords(
  directory: string,
  discard: boolean,
  signal?: AbortSignal,
): Promise<IndexRecords> {
  if (discard) await rm(directory, { recursive: true, force: true })
  await createDirectory(directory)
  // Hashes do not compress. LevelDB maps each open table into memory, so few stay open.
  const settings = { keyEncoding: 'utf8', compression: false, maxOpenFiles: 100 }
  const disk = createFileDisk(directory)
  const marker = await disk.readFile(closedName)
  const wasClosed = marker !== undefined && equalBytes(marker, await fingerprintOf(directory))
  await disk.remove(closedName)
  await disk.syncDirectory('')
  const level = await openLevel<string>(directory, wasClosed ? 'logs' : 'all', settings, signal)
  let hasFailed = false
  const noteFailure = (error: unknown): never => {
    hasFailed ||= level.status === 'open'
    throw error
  }
  return {
    read: (keys) =>
      level
        .getMany(keys)
        .then((values) => values.map((stored, at) => stored && verified(keys[at]!, stored)))
        .catch(noteFailure),
    write: (records) =>
      level
        .batch(records.map(([key, value]) => ({ type: 'put', key, value: withChecksum(key, value) })))
        .catch(noteFailure),
    async close() {
      // This turns the log into a table, which the next start would otherwise do. A failure only leaves that to it.
      await level.compactRange('', '').catch(() => (hasFailed = true))
      await level.close()
      // Without the marker the next start only takes longer, so a disk that refuses it must not fail the stop.
      if (hasFailed) return
      await fingerprintOf(directory)
        .then((bytes) => replaceFile(disk, closedName, bytes))
        .catch(() => undefined)
    },
  }
}

/** Changes when a table is written. Release 0.3.0 uses the folder too, and leaves the marker file as it is. */
async function fingerprintOf(directory: string): Promise<Uint8Array> {
  let checksum = 0
  for (const name of (await readdir(directory)).filter((each) => each.endsWith('.ldb')).sort()) {
    const { size, mtimeMs } = await stat(join(directory, name))
    checksum = crc32(`${name} ${size} ${Math.round(mtimeMs)}\n`, checksum)
  }
  return utf8(`${checksum}\n`)
}

/** For an empty array, zlib may return 0 instead of the running value. So the key, which is never empty, comes last. */
const checksumOf = (key: string, value: Uint8Array): number => crc32(key, crc32(value))

function withChecksum(key: string, value: Uint8Array): Uint8Array {
  const stored = Buffer.allocUnsafe(checksumBytes + value.length)
  stored.set(value, checksumBytes)
  writeU32(stored, 0, checksumOf(key, value))
  return stored
}

function verified(key: string, stored: Uint8Array): Uint8Array {
  const value = plainBytes(stored).subarray(checksumBytes)
  if (stored.length >= checksumBytes && readU32(stored, 0) === checksumOf(key, value)) return value
  throw new Error(`record ${key} has a wrong checksum`)
}
