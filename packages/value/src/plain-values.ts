/**
 * A fast path for the CBOR of values. cbor2 is the reference ({@link file://./content.ts}).
 *
 * Invariant: it writes the bytes of the reference, and reads and refuses the same encodings. The reference words the refusal
 * of a value that cannot be written.
 */
import { Tag } from 'cbor2'
import { majorType, plainBytes, utf8, type CborReader, type CborWriter } from '@cipherlog/core'
import { lentBytesMax } from '@cipherlog/crypto/seal/value'
import { isBytes, isPlain } from './realm.ts'

/** The maximum nesting depth of arrays and objects. */
export const depthMax = 64

const [negativeType, tagType] = [1, 6]
const [falseByte, trueByte, nullByte, halfByte, singleByte, doubleByte] = [0xf4, 0xf5, 0xf6, 0xf9, 0xfa, 0xfb]
/** In the low five bits of a head: eight bytes follow. */
const eightBytes = 27

/** One number with its head. */
const scratch = new Uint8Array(9)
const numbers = new DataView(scratch.buffer)
const [half, single] = [scratch.subarray(0, 3), scratch.subarray(0, 5)]

/** How the rules of a log store what {@link writePlain} does not know. */
export interface Encoding {
  /** A tag for a bigint or an instance of a class. Any other result means that there is none. */
  readonly convert: (value: bigint | object, path: string) => unknown
  /** The reference's encoding of one member. */
  readonly encode: (value: unknown, depth: number) => Uint8Array
}

/** Reads each property once. @throws if the value cannot be stored; the error does not name the right path. */
export function writePlain(writer: CborWriter, value: unknown, depth: number, encoding: Encoding): void {
  if (depth > depthMax || !write(writer, value, depth, encoding)) writer.raw(encoding.encode(value, depth))
}

/** @returns false if it has left the value to the reference. */
function write(writer: CborWriter, value: unknown, depth: number, encoding: Encoding): boolean {
  if (typeof value === 'string') writer.text(value)
  else if (typeof value === 'number') return writeNumber(writer, value)
  else if (typeof value === 'boolean') writer.boolean(value)
  else if (value === null) writer.head(majorType.simple, nullByte & 31)
  else if (typeof value !== 'object' && typeof value !== 'bigint') return false
  else if (Array.isArray(value)) {
    // A getter within an item could change the length.
    const items = [...(value as unknown[])]
    writer.head(majorType.array, items.length)
    for (const item of items) writePlain(writer, item, depth + 1, encoding)
  } else if (isBytes(value)) writer.bytes(plainBytes(value))
  else if (typeof value === 'object' && isPlain(value)) return writeObject(writer, value, depth, encoding)
  else {
    const tag = encoding.convert(value, '')
    if (!(tag instanceof Tag)) return typeof value === 'bigint' && writeBigint(writer, value)
    writer.head(tagType, Number(tag.tag))
    writePlain(writer, tag.contents, depth, encoding)
  }
  return true
}

function writeObject(writer: CborWriter, value: object, depth: number, encoding: Encoding): boolean {
  const fields: { readonly name: string; readonly order: string; readonly item: unknown }[] = []
  for (const [name, item] of Object.entries(value)) {
    const isAscii = !/[\u0080-\uffff]/.test(name)
    if (!isAscii && !name.isWellFormed()) return false
    // RFC 8949 §4.2.1 orders names by their UTF-8, the shorter first.
    const order = isAscii ? name : utf8(name).reduce((text, byte) => text + String.fromCharCode(byte), '')
    if (item !== undefined) fields.push({ name, order, item })
  }
  fields.sort((a, b) => a.order.length - b.order.length || (a.order < b.order ? -1 : 1))
  writer.head(majorType.map, fields.length)
  for (const { name, item } of fields) {
    writer.text(name)
    writePlain(writer, item, depth + 1, encoding)
  }
  return true
}

function writeNumber(writer: CborWriter, value: number): boolean {
  if (Number.isSafeInteger(value) && !Object.is(value, -0)) {
    writer.head(value < 0 ? negativeType : majorType.uint, value < 0 ? -1 - value : value)
    return true
  }
  // Below this size, the 16-bit floats have another layout.
  if (!Number.isFinite(value) || Math.abs(value) < 2 ** -14) return false
  if (Math.fround(value) !== value) {
    numbers.setFloat64(1, value)
    return writeScratch(writer, doubleByte, scratch)
  }
  numbers.setFloat32(1, value)
  const bits = numbers.getUint32(1)
  if ((bits & 0x1fff) !== 0 || Math.abs(value) >= 2 ** 16) return writeScratch(writer, singleByte, single)
  // The exponent's bias is 15 instead of 127, and the fraction has 10 bits instead of 23.
  numbers.setUint16(1, ((bits >>> 16) & 0x8000) | (((bits & 0x7fff_ffff) >>> 13) - (112 << 10)))
  return writeScratch(writer, halfByte, half)
}

function writeBigint(writer: CborWriter, value: bigint): boolean {
  const [major, argument] = value < 0n ? [negativeType, -1n - value] : [majorType.uint, value]
  if (argument < 2n ** 32n) return writeNumber(writer, Number(value))
  numbers.setBigUint64(1, argument)
  return argument < 2n ** 64n && writeScratch(writer, (major << 5) | eightBytes, scratch)
}

function writeScratch(writer: CborWriter, head: number, bytes: Uint8Array): true {
  scratch[0] = head
  writer.raw(bytes)
  return true
}

/**
 * Reads a value that a hostile writer may have made. Nothing is allocated for a length that the bytes only claim.
 * @param untag - gives the value of a tag, or undefined.
 * @throws DecodeError unless the bytes are the deterministic encoding of a value.
 */
export function readPlain(reader: CborReader, depth: number, untag: Encoding['convert']): unknown {
  const { input, at } = reader
  const head = input[at]
  if (head === undefined || depth > depthMax) return refuse(reader)
  const major = head >> 5
  switch (major) {
    case majorType.text:
      return reader.text(input.length)
    case majorType.bytes:
      // A short content lies in a buffer that the next value overwrites.
      return input.length <= lentBytesMax ? reader.bytes(0, input.length).slice() : reader.bytes(0, input.length)
    case majorType.map:
      return readObject(reader, depth, untag)
    case majorType.array: {
      const items: unknown[] = []
      for (let left = reader.head(major); left > 0; left--) items.push(readPlain(reader, depth + 1, untag))
      return items
    }
    case tagType:
      return readTag(reader, untag)
    case majorType.simple:
      return readSimple(reader, head)
  }
  // Integers from 2⁵³ on are bigints.
  if ((head & 31) === eightBytes && (input[at + 1]! > 0 || input[at + 2]! >= 0x20)) {
    const argument = readScratch(reader, 9).getBigUint64(1)
    return major === negativeType ? -1n - argument : argument
  }
  return major === negativeType ? -1 - reader.head(major) : reader.head(major)
}

/** A tag holds a number or bytes, so it adds no level. */
function readTag(reader: CborReader, untag: Encoding['convert']): unknown {
  const tag = reader.head(tagType)
  if (reader.input[reader.at]! >> 5 === tagType) refuse(reader)
  return untag(new Tag(tag, readPlain(reader, depthMax, untag)), '') ?? refuse(reader)
}

function readObject(reader: CborReader, depth: number, untag: Encoding['convert']): unknown {
  const { input } = reader
  const object: Record<string, unknown> = {}
  let before = -1
  for (let left = reader.head(majorType.map); left > 0; left--) {
    const start = reader.at
    const name = readName(reader)
    if (before >= 0) {
      // No encoded name is the beginning of another, so two names differ before the shorter one ends.
      let i = 0
      while (start + i < reader.at && input[before + i] === input[start + i]) i++
      if (start + i === reader.at || input[before + i]! > input[start + i]!) refuse(reader)
    }
    before = start
    const value = readPlain(reader, depth + 1, untag)
    // An assignment would call the setter of `__proto__`, and fail for the names of a frozen prototype.
    if (name in Object.prototype)
      Object.defineProperty(object, name, { value, enumerable: true, writable: true, configurable: true })
    else object[name] = value
  }
  return object
}

/** Short names by a hash of their encoding. Records repeat their names, and a known string is also a faster key. */
const knownNames = new Array<{ readonly encoded: Uint8Array; readonly name: string } | undefined>(512)

function readName(reader: CborReader): string {
  const { input, at } = reader
  const length = input[at]! - (majorType.text << 5)
  if (!(length >= 0 && length < 24)) return reader.text(input.length)
  let slot = 0
  for (let i = at; i <= at + length; i++) slot = (slot * 31 + input[i]!) & 511
  const known = knownNames[slot]
  if (known !== undefined && reader.take(known.encoded)) return known.name
  const name = reader.text(length)
  knownNames[slot] = { encoded: input.slice(at, reader.at), name }
  return name
}

/** The reference accepts a float of any width. */
function readSimple(reader: CborReader, head: number): unknown {
  if (head === doubleByte) return readScratch(reader, 9).getFloat64(1)
  if (head === singleByte) return readScratch(reader, 5).getFloat32(1)
  if (head === halfByte) {
    const bits = readScratch(reader, 3).getUint16(1)
    const [exponent, fraction] = [(bits >> 10) & 31, bits & 1023]
    if (exponent === 31 && fraction > 0) return NaN
    const size =
      exponent === 31 ? Infinity : exponent === 0 ? fraction / 2 ** 24 : (1024 + fraction) * 2 ** (exponent - 25)
    return bits >= 0x8000 ? -size : size
  }
  reader.at++
  return head === nullByte ? null : head === trueByte || (head !== falseByte && refuse(reader))
}

function readScratch(reader: CborReader, length: number): DataView {
  if (reader.at + length > reader.input.length) refuse(reader)
  for (let i = 0; i < length; i++) scratch[i] = reader.input[reader.at++]!
  return numbers
}

function refuse(reader: CborReader): never {
  return reader.fail('ERR_DECODE_VALUE', 'no value has this encoding')
}
