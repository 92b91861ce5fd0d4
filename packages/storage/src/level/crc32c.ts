/** CRC-32C (RFC 3720 §12.1), which Node lacks. It takes eight bytes in each step, because a start checks the whole state. */

/** Entry `256 * n + byte` is the remainder of that byte with n zeros after it. */
const table = new Int32Array(8 * 256)
for (let at = 0; at < table.length; at++) {
  let crc = at < 256 ? at : table[at - 256]!
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f6_3b78 : 0)
  table[at] = crc
}

/** @param before - the checksum of the preceding bytes. */
export function crc32c(bytes: Uint8Array, before = 0): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let crc = ~before
  let at = 0
  for (const last = bytes.length - 8; at <= last; at += 8) {
    crc = remainderOf(crc ^ view.getInt32(at, true), 1024) ^ remainderOf(view.getInt32(at + 4, true), 0)
  }
  for (; at < bytes.length; at++) crc = table[(crc ^ bytes[at]!) & 0xff]! ^ (crc >>> 8)
  return ~crc >>> 0
}

const remainderOf = (word: number, from: number): number =>
  table[from + 768 + (word & 0xff)]! ^
  table[from + 512 + ((word >>> 8) & 0xff)]! ^
  table[from + 256 + ((word >>> 16) & 0xff)]! ^
  table[from + (word >>> 24)]!
