/**
 * Reads the files of an uncompressed LevelDB database as far as their checksums need it: `doc/table_format.md`,
 * `doc/log_format.md` and `db/version_edit.cc` in https://github.com/google/leveldb. Each function throws a RangeError for damage.
 */
import { crc32c } from './crc32c.ts'

const footerBytes = 48
const magic = 0xdb47_7524_8b80_fb57n
const logBlockBytes = 32_768
const headerBytes = 7
const sectorBytes = 512
const fragmentTypes = { full: 1, first: 2, last: 4 }
const editTags = { logNumber: 2, deletedTable: 6, newTable: 7 }
/** The fields after each tag of a manifest: `n` is a number, and `s` is a string with its length. */
const editFields: Record<number, string> = { 1: 's', 2: 'n', 3: 'n', 4: 'n', 5: 'ns', 6: 'nn', 7: 'nnnss', 9: 'n' }

/** The footer names two blocks, whose entries name all other blocks. */
export function verifyTable(table: Buffer): void {
  if (table.readBigUInt64LE(table.length - 8) !== magic) throw new RangeError('the footer is missing')
  const cursor = { bytes: table, at: table.length - footerBytes }
  const verifyBlock = () => {
    const start = readVarint(cursor)
    const end = start + readVarint(cursor)
    // One byte for the compression follows the block, and then the checksum of both.
    if (table.readUInt32LE(end + 1) === masked(crc32c(table.subarray(start, end + 1)))) return { start, end }
    throw new RangeError(`the block at ${start} has a wrong checksum`)
  }
  for (const { start, end } of [verifyBlock(), verifyBlock()]) {
    const entriesEnd = end - 4 * (1 + table.readUInt32LE(end - 4))
    for (cursor.at = start; cursor.at < entriesEnd; verifyBlock()) {
      const [_sharedKeyBytes, keyBytes, _valueBytes] = [readVarint(cursor), readVarint(cursor), readVarint(cursor)]
      cursor.at += keyBytes
    }
  }
}

/** The records of a log or a manifest, each as its fragments. A last record that a crash has torn is left out. */
export function readRecords(log: Buffer): Buffer[][] {
  const records: Buffer[][] = []
  let fragments: Buffer[] = []
  for (let at = 0; at + headerBytes <= log.length;) {
    const end = at + headerBytes + log.readUInt16LE(at + 4)
    // The checksum covers the type, which is the last byte of the header.
    const covered = log.subarray(at + headerBytes - 1, end)
    if (end > log.length || masked(crc32c(covered)) !== log.readUInt32LE(at)) {
      if (isTorn(log, at, end)) break
      throw new RangeError(`the record at ${at} has a wrong checksum`)
    }
    const [type] = covered
    if (type === fragmentTypes.full || type === fragmentTypes.first) fragments = []
    fragments.push(covered.subarray(1))
    if (type === fragmentTypes.full || type === fragmentTypes.last) records.push(fragments)
    const left = logBlockBytes - (end % logBlockBytes)
    at = left < headerBytes ? end + left : end
  }
  return records
}

/** After a crash, a file may end within a fragment, or with sectors of zeros. */
function isTorn(log: Buffer, at: number, end: number): boolean {
  if ((at % logBlockBytes) + end - at > logBlockBytes) return false
  // If fewer bytes have the checksum, the fragment is whole and its length is damaged.
  for (let [next, crc] = [at + headerBytes - 1, 0]; next < Math.min(end, log.length); next++) {
    crc = crc32c(log.subarray(next, next + 1), crc)
    if (masked(crc) === log.readUInt32LE(at)) return false
  }
  if (end > log.length) return true
  const rest = log.subarray(Math.max(at, end - 1 - ((end - 1) % sectorBytes)))
  // A few zeros may be the end of a value.
  return rest.length >= headerBytes && rest.every((byte) => byte === 0)
}

/** The files in use: the logs from `logNumber` on, and the tables with their sizes, by number. */
export function readManifest(manifest: Buffer): { logNumber: number; tables: Map<number, number> } {
  const inUse = { logNumber: 0, tables: new Map<number, number>() }
  for (const fragments of readRecords(manifest)) {
    for (const cursor = { bytes: Buffer.concat(fragments), at: 0 }; cursor.at < cursor.bytes.length;) {
      const tag = readVarint(cursor)
      const fields = editFields[tag]
      if (fields === undefined) throw new RangeError(`the tag ${tag} is unknown`)
      const [first, table, size] = Array.from(fields, (field) => {
        const number = readVarint(cursor)
        if (field === 's') cursor.at += number
        return number
      })
      if (tag === editTags.logNumber) inUse.logNumber = first!
      if (tag === editTags.deletedTable) inUse.tables.delete(table!)
      if (tag === editTags.newTable) inUse.tables.set(table!, size!)
    }
  }
  return inUse
}

function readVarint(cursor: { readonly bytes: Buffer; at: number }): number {
  for (let value = 0, factor = 1; ; factor *= 128) {
    const byte = cursor.bytes.readUInt8(cursor.at++)
    value += (byte & 127) * factor
    if (byte < 128) return value
  }
}

const masked = (crc: number): number => (((crc >>> 15) | (crc << 17)) + 0xa282_ead8) >>> 0
