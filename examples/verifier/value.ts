/** Opens one value with its message key (docs/reference/verification.md "Values"), and decodes its content. */
import { createDecipheriv, hkdfSync } from 'node:crypto'
import { bool, bytes, decode, encodeMap, type Reader, text } from './cbor.ts'
import { type CommandHead, timeMax } from './formats.ts'
import { type Check, checksOf, hex, labelled, Refusal, sha256 } from './primitives.ts'

const check: Check = checksOf('values')
const checkContent: Check = checksOf('content')

export type Value =
  | null
  | boolean
  | number
  | bigint
  | string
  | Buffer
  | Date
  | Value[]
  | { [name: string]: Value | undefined }
export type Content = {
  name: string
  value: Value
  partition: string | undefined
  tags: Value | undefined
  by?: string
  reason?: string
}

/** The caller must have proven the cluster, the client and the head. */
export function openValue(
  { cluster, client, head }: { cluster: Buffer; client: Buffer; head: CommandHead },
  { ciphertext, messageKey }: { ciphertext: Buffer; messageKey: Buffer },
  trustWriter = false,
): Content {
  const { valueFormat, namespace, op, key, keyset, keyEpoch, suite, envelope, circuit, args, commandId } = head
  check(head.ciphertext?.sha256.equals(sha256(ciphertext)), 'The head names another ciphertext.')
  const commits = valueFormat === 2
  check(commits || trustWriter, 'The value does not commit to its key. If you trust its writer, pass --trust-writer.')
  const tagAt = ciphertext.length - (commits ? 48 : 16)
  check(tagAt >= 36, 'The ciphertext is too short.')
  const derive = (info: string) => Buffer.from(hkdfSync('sha512', messageKey, ciphertext.subarray(0, 32), info, 32))
  check(!commits || derive('COMMITKEY').equals(ciphertext.subarray(-32)), 'The value commits to another key.')
  const context = encodeMap(
    valueFormat,
    cluster,
    client,
    namespace,
    op,
    key,
    keyset,
    keyEpoch,
    suite,
    envelope,
    circuit,
    args,
    commandId,
  )
  const aes = createDecipheriv('aes-256-gcm', commits ? derive('\x04\x78DERIVEKEY') : messageKey, Buffer.alloc(12))
  aes.setAAD(sha256(labelled('context', context))).setAuthTag(ciphertext.subarray(tagAt, tagAt + 16))
  const plaintext = aes.update(ciphertext.subarray(32, tagAt))
  try {
    aes.final()
  } catch (cause) {
    throw new Refusal('values', 'The key does not open the ciphertext.', { cause })
  }
  const end = 4 + plaintext.readUInt32BE()
  check(plaintext.length === padme(end) && plaintext.subarray(end).every((byte) => byte === 0), 'The padding is wrong.')
  return decodeContent(plaintext.subarray(4, end))
}

const log2 = (integer: number): number => integer.toString(2).length - 1

function padme(length: number): number {
  const unit = 2 ** (log2(length) - log2(log2(length)) - 1)
  return Math.ceil(length / unit) * unit
}

export function decodeContent(content: Buffer): Content {
  const items = decode((reader) => readValue(reader, -1), content)
  checkContent(Array.isArray(items) && items.length <= 5, 'The content is not an array of at most five items.')
  const [name, value, third, fourth, fifth] = items
  const partition = fourth === undefined ? third : (third ?? undefined)
  const tags = fifth === undefined ? fourth : (fourth ?? undefined)
  checkContent(typeof name === 'string' && value !== undefined, 'The content lacks its name or its value.')
  checkContent(partition === undefined || typeof partition === 'string', 'The partition is not a text.')
  if (tags !== undefined) {
    const texts = tags !== null && Object.getPrototypeOf(tags) === Object.prototype ? Object.values(tags) : []
    checkContent(
      texts.length >= 1 && texts.length <= 4 && texts.every((each) => typeof each === 'string'),
      'The tags are malformed.',
    )
  }
  if (fifth === undefined) return { name, value, partition, tags }
  const fields = fifth !== null && Object.getPrototypeOf(fifth) === Object.prototype ? Object.entries(fifth) : []
  const isText = (text: unknown) => typeof text === 'string' && text !== '' && Buffer.byteLength(text) <= 1024
  checkContent(
    fields.length >= 1 && fields.every(([key, text]) => ['by', 'reason'].includes(key) && isText(text)),
    'The author or the reason is malformed.',
  )
  return { name, value, partition, tags, ...(fifth as Pick<Content, 'by' | 'reason'>) }
}

function readValue(reader: Reader, depth: number): Value {
  checkContent(depth <= 64, 'The value is nested too deeply.')
  const [first, lengthMax] = [reader.rest[0] ?? 0, reader.rest.length]
  switch (first >> 5) {
    case 2:
      return bytes(0, lengthMax)(reader)
    case 3:
      return text(lengthMax)(reader)
    case 4: {
      const items: Value[] = []
      for (let left = reader.head(4, 0, lengthMax); left > 0; left--) items.push(readValue(reader, depth + 1))
      return items
    }
    case 5:
      return readObject(reader, depth)
    case 6:
      return readTagged(reader)
    default:
      if (first === 0xf4 || first === 0xf5) return bool(reader)
      if (first !== 0xf6) return readNumber(reader)
      reader.take(1)
      return null
  }
}

function readObject(reader: Reader, depth: number): Value {
  const fields: [string, Value][] = []
  let previous: Buffer = Buffer.alloc(0)
  for (let left = reader.head(5, 0, reader.rest.length); left > 0; left--) {
    const { rest } = reader
    const name = text(rest.length)(reader)
    const encoded = rest.subarray(0, rest.length - reader.rest.length)
    checkContent(previous.compare(encoded) < 0, 'The names of an object are repeated or out of order.')
    previous = encoded
    fields.push([name, readValue(reader, depth + 1)])
  }
  return Object.fromEntries(fields)
}

function readTagged(reader: Reader): Date | bigint {
  const tag = reader.head(6, 1, 3)
  if (tag === 1) {
    const seconds = Number(readNumber(reader))
    const ms = Math.round(seconds * 1000)
    checkContent(Math.abs(ms) <= timeMax && ms / 1000 === seconds && !Object.is(seconds, -0), 'A date is malformed.')
    return new Date(ms)
  }
  const digits = bytes(0, 7)(reader)
  const magnitude = BigInt(`0x0${hex(digits)}`)
  checkContent(digits[0] !== 0 && magnitude < 2n ** 53n, 'A bigint is malformed.')
  return tag === 2 ? magnitude : -1n - magnitude
}

function readNumber(reader: Reader): number | bigint {
  const major = (reader.rest[0] ?? 0) >> 5
  if (major <= 1) {
    const magnitude = reader.argument(major)
    const integer = major === 0 ? magnitude : -1n - magnitude
    return magnitude < 2n ** 53n ? Number(integer) : integer
  }
  const first = reader.take(1)[0]
  if (first === 0xfb) return reader.take(8).readDoubleBE()
  if (first === 0xfa) return reader.take(4).readFloatBE()
  checkContent(first === 0xf9, 'The value has an unknown type.')
  const half = reader.take(2).readUInt16BE()
  const [sign, exponent, fraction] = [half >> 15 ? -1 : 1, (half >> 10) & 31, half & 1023]
  if (exponent === 31) return fraction === 0 ? sign * Infinity : NaN
  return sign * (exponent === 0 ? 2 * fraction : 1024 + fraction) * 2 ** (exponent - 25)
}

const escaped = /[\u007f-\u009f\u00ad\u061c\u200b-\u200f\u2028-\u202e\u2060-\u206f\ufeff\ufff9-\ufffb]/g

/** The text of a value in an export (docs/reference/verification.md "JSON of values"). @param isExact - from version 4 on. */
export function toJson(value: Value, isExact = false): string {
  if (typeof value === 'string')
    return JSON.stringify(value).replaceAll(escaped, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`)
  if (Object.is(value, -0)) return '-0'
  if (isExact && Number.isInteger(value) && Math.abs(value as number) < 1e21) return String(BigInt(value as number))
  if (typeof value === 'number' && !Number.isFinite(value)) return toJson(String(value))
  if (value === null || typeof value !== 'object') return String(value)
  if (Buffer.isBuffer(value)) return toJson(hex(value))
  if (value instanceof Date) return toJson(value.toISOString())
  if (Array.isArray(value)) return `[${value.map((item) => toJson(item, isExact)).join(',')}]`
  const fields = Object.entries(value).flatMap(([name, item]) =>
    item === undefined ? [] : `${toJson(name)}:${toJson(item, isExact)}`,
  )
  return `{${fields.join(',')}}`
}
