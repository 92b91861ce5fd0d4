/**
 * Verifies the block checksums of an uncompressed LevelDB database that is not open
 * (https://github.com/google/leveldb/blob/main/doc/table_format.md). LevelDB skips them, and an assertion in it ends the whole
 * process when it compacts a block with a damaged key.
 */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'

const footerBytes = 48
const magic = 0xdb47_7524_8b80_fb57n

/** @throws Error for the first damaged table. */
export async function verifyLevelTables(directory: string, signal?: AbortSignal): Promise<void> {
  for (const name of await readdir(directory)) {
    if (!name.endsWith('.ldb')) continue
    const table = await readFile(join(directory, name), { signal })
    // A crash leaves a table without a footer. LevelDB deletes it, or reports it if it is in use.
    if (table.length < footerBytes || table.readBigUInt64LE(table.length - 8) !== magic) continue
    try {
      verifyTable(table)
    } catch (cause) {
      throw new Error(`${join(directory, name)} is damaged`, { cause })
    }
  }
}

/** The footer names two blocks, whose entries name all other blocks. */
function verifyTable(table: Buffer): void {
  let at = table.length - footerBytes
  const varint = (): number => {
    for (let [value, factor] = [0, 1]; ; factor *= 128) {
      const byte = table.readUInt8(at++)
      value += (byte & 127) * factor
      if (byte < 128) return value
    }
  }
  const verifyBlock = () => {
    const start = varint()
    const end = start + varint()
    // One byte for the compression follows the block, and then the checksum of both.
    if (table.readUInt32LE(end + 1) === maskedCrc32c(table.subarray(start, end + 1))) return { start, end }
    throw new Error(`the block at ${start} has a wrong checksum`)
  }
  for (const { start, end } of [verifyBlock(), verifyBlock()]) {
    const entriesEnd = end - 4 * (1 + table.readUInt32LE(end - 4))
    for (at = start; at < entriesEnd; verifyBlock()) {
      const [_sharedKeyBytes, keyBytes, _valueBytes] = [varint(), varint(), varint()]
      at += keyBytes
    }
  }
}

const crcTable = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f6_3b78 : 0)
  return crc
})

function maskedCrc32c(bytes: Uint8Array): number {
  let crc = -1
  for (let at = 0; at < bytes.length; at++) crc = crcTable[(crc ^ bytes[at]!) & 0xff]! ^ (crc >>> 8)
  return (((~crc >>> 15) | (~crc << 17)) + 0xa282_ead8) >>> 0
}
