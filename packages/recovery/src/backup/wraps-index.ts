/**
 * Finds the wrapped keys of a backup without holding them in memory. The index has only their locations, so that a killed
 * run leaves no copy that an erasure would miss.
 */
import { open, readFile } from 'node:fs/promises'
import { TableMap, type Tables } from '@cipherlog/audit/store'
import { CipherlogError, decode, DecodeError, plainBytes, toHex } from '@cipherlog/core'
import { backedUpEnvelopes, backedUpEnvelopesBytesMax } from '@cipherlog/format'
import type { Backup } from '@cipherlog/server'

/** @returns a function that answers as the backup's `wrapsOf` does. @throws CipherlogError `ERR_BACKUP_WRAPS` */
export async function indexWraps({ envelopeFiles, wrapsOf }: Backup, tables: Tables): Promise<Backup['wrapsOf']> {
  if (envelopeFiles === undefined) return wrapsOf
  const locations = new TableMap<[file: number, offset: number, length: number]>(tables.create())
  for (const [file, path] of envelopeFiles.entries()) {
    const bytes = await readFile(path)
    let offset = 0
    for (const { id, wraps } of decodeFile(path, plainBytes(bytes))) {
      offset = bytes.indexOf(wraps, offset)
      locations.set(toHex(id), [file, offset, wraps.length])
      offset += wraps.length
    }
    await tables.settle()
  }
  return async (envelope) => {
    const location = locations.get(toHex(envelope))
    if (location === undefined) return undefined
    const [file, offset, length] = location
    const handle = await open(envelopeFiles[file]!)
    try {
      const { buffer, bytesRead } = await handle.read(new Uint8Array(length), 0, length, offset)
      return buffer.subarray(0, bytesRead)
    } finally {
      await handle.close()
    }
  }
}

function decodeFile(path: string, bytes: Uint8Array) {
  try {
    return decode(backedUpEnvelopes, bytes, backedUpEnvelopesBytesMax)
  } catch (cause) {
    if (!(cause instanceof DecodeError)) throw cause
    throw new CipherlogError('ERR_BACKUP_WRAPS', `${path} is damaged, so wrapped keys are missing.`, { cause })
  }
}
