/**
 * The content of a sealed value: deterministic CBOR [name, value] (RFC 8949 §4.2.1), as cbor2 has it within our bounds. In a
 * partition it is [name, value, partition]. An append with tags is ['', value, partition or null, tags]. From rules 8 on,
 * a write that says who has made it or why is [name, value, partition or null, tags or null, { by, reason }].
 *
 * The name is repeated here and compared after opening, so a replica cannot return one name's value for another.
 *
 * A value comes back with the types that it had. CBOR has one integer for 5 and 5n, so a bigint that a number can hold is
 * written as a bignum (tags 2 and 3). A Date is tag 1. Values from rules 1 and 2 lack these tags, so a 5n from then
 * comes back as 5.
 */
import {
  CborReader,
  CborWriter,
  DecodeError,
  equalBytes,
  fromHex,
  majorType,
  plainBytes,
  Slab,
  toHex,
  utf8,
  type CipherlogError,
} from '@cipherlog/core'
import { sealedBytes, type ValueFormat } from '@cipherlog/crypto/seal/value'
import { tagsMax } from '@cipherlog/format'
import { decode, encode, Tag } from 'cbor2'
import { checkArgument } from './arguments.ts'
import { attributionIn, type Attribution } from './attribution.ts'
import { depthMax, readPlain, writePlain, type Encoding } from './plain-values.ts'
import { isBytes, isDate, isPlain, kindOf } from './realm.ts'
import { composed, nameBytesMax } from './unicode-forms.ts'

/**
 * A value that can be sealed. Objects must be plain, with string keys. A field that is `undefined` is omitted. To store
 * your own `interface`, name the type on the handle, as in `log.kv<Customer>('customers')`.
 */
export type Value =
  | null
  | boolean
  | number
  | bigint
  | string
  | Uint8Array
  | Date
  | readonly Value[]
  | { readonly [name: string]: Value }

/** A value by which an index finds records. */
export type FieldValue = string | number | bigint | boolean | Date | Uint8Array

export interface UnreadableValue {
  readonly position: string
  /** The client that wrote it, 16 bytes. */
  readonly client: Uint8Array
  readonly error: CipherlogError
}

/** The tags of an appended record: up to four names, each with a text. */
export type Tags = Readonly<Record<string, string>>

/** CBOR integers have 64 bits. */
const integerMax = 2n ** 64n - 1n
/** ECMAScript's last date. */
const dateMsMax = 8.64e15

/**
 * @param attribution - from {@link checkedAttribution}.
 * @throws TypeError or RangeError if a value cannot be sealed; the message names the path within the value.
 */
export function encodeContent(
  name: string,
  value: Value,
  partition?: string,
  tags?: Tags,
  attribution?: Attribution,
): Uint8Array {
  const length = typeof value === 'string' || value instanceof Uint8Array ? value.length : 0
  const isLarge = length > pieceBytesMax
  const writer = isLarge
    ? new CborWriter(name.length + length + (partition?.length ?? 0) + 32)
    : (idleWriter ?? new CborWriter())
  // A getter within the value may encode another value.
  if (!isLarge) idleWriter = undefined
  const items = attribution !== undefined ? 5 : tags !== undefined ? 4 : partition !== undefined ? 3 : 2
  writer.head(majorType.array, items)
  writer.text(name)
  try {
    writePlain(writer, value, 0, encoding)
  } catch (error) {
    // Only the reference knows the path to the member that is refused.
    checkedValue(value, 'value', 0, encoding.convert)
    throw error
  }
  if (items > 2) writePlain(writer, partition ?? null, 0, encoding)
  if (items > 3) writePlain(writer, tags ?? null, 0, encoding)
  if (items > 4) writePlain(writer, attribution as Value, 0, encoding)
  const encoded = writer.finishView()
  // A writer that has grown for a large value is not kept.
  if (encoded.length > pieceBytesMax) return encoded
  idleWriter = writer
  const piece = pieces.take(encoded.length)
  piece.set(encoded)
  return piece
}

/** Whether a content has five items, which readers before rules 8 cannot decode. */
export const isAttributed = (content: Uint8Array): boolean => content[0] === 0x85

/** Whether two values are stored alike, so the order of fields does not count. @throws as {@link encodeContent}. */
export const isSameValue = (a: Value, b: Value): boolean => equalBytes(encodedAlone(a), encodedAlone(b))

export const encodedAlone = (value: Value): Uint8Array => encodeContent('', value)

/** Contents up to this size share one array, because allocating an array for each costs more than encoding it. */
const pieceBytesMax = 4096
const pieces = new Slab(16 * pieceBytesMax)
let idleWriter: CborWriter | undefined

/** An opened value with the name under which it was sealed. */
export interface Content extends Attribution {
  readonly name: string
  readonly value: Value
  readonly partition?: string
  readonly tags?: Tags
}

/**
 * Decodes an opened value, whose writer may be hostile.
 * @throws DecodeError `ERR_DECODE_CONTENT` unless it is the deterministic encoding of a name and a {@link Value}.
 */
export function decodeContent(content: Uint8Array): Content {
  let items: unknown
  try {
    const reader = new CborReader(content)
    // The array of name and value is no level of the value.
    items = readPlain(reader, -1, untag)
    reader.end()
  } catch (cause) {
    throw badContent(cause)
  }
  return contentOf(items)
}

/** The reference of {@link decodeContent}, with the general decoder. Only tests call it, so browsers do not download that decoder. */
export function decodeAnyContent(content: Uint8Array): Content {
  let decoded: unknown
  try {
    // cbor2 returns views of its input, which may lie in a buffer that the next value overwrites.
    decoded = decode(plainBytes(content).slice(), {
      cde: true,
      // cbor2 counts two for each level, and one for a tag. The array of name and value is one level.
      maxDepth: 2 * (depthMax + 1) + 1,
      collapseBigInts: true,
      rejectDuplicateKeys: true,
      rejectUndefined: true,
      rejectSimple: true,
      rejectStreaming: true,
      requirePreferred: true,
      ignoreGlobalTags: true,
      createObject: (entries) => Object.fromEntries(entries.map(([key, value]) => [stringKey(key), value])),
    })
  } catch (cause) {
    throw badContent(cause)
  }
  const found = contentOf(decoded)
  try {
    return { ...found, value: checkedValue(found.value, 'value', 0, untag) as Value }
  } catch (cause) {
    // Other tags, and other data that no {@link Value} has.
    throw badContent(cause)
  }
}

/** Checks all items but the value. */
function contentOf(items: unknown): Content {
  if (!Array.isArray(items)) throw badContent()
  const [name, value, partition, tags, attribution] = items as [
    unknown,
    Value,
    unknown,
    Tags | null | undefined,
    unknown,
  ]
  const hasPartition = typeof partition === 'string'
  const isRight =
    items.length < 4
      ? items.length === (hasPartition ? 3 : 2)
      : (hasPartition || partition === null) &&
        (items.length === 4
          ? areTags(tags)
          : items.length === 5 && (tags === null || areTags(tags)) && isAttribution(attribution))
  if (!isRight || typeof name !== 'string') throw badContent()
  const placed = hasPartition ? { name, value, partition } : { name, value }
  return tags === undefined ? placed : { ...placed, ...(tags && { tags }), ...(attribution as Attribution | undefined) }
}

function areTags(tags: unknown): boolean {
  const values = typeof tags === 'object' && tags !== null && isPlain(tags) ? Object.values(tags) : []
  return values.length >= 1 && values.length <= tagsMax && values.every((text) => typeof text === 'string')
}

function isAttribution(item: unknown): item is Attribution {
  const fields = typeof item === 'object' && item !== null && isPlain(item) ? Object.entries(item) : []
  const isField = ([name, text]: [string, unknown]): boolean =>
    (name === 'by' || name === 'reason') && typeof text === 'string' && text !== '' && utf8(text).length <= nameBytesMax
  return fields.length > 0 && fields.every(isField)
}

/** The fields as they are stored; undefined if neither is given. Throws as {@link checkedName}, and for a blank `by`. */
export function checkedAttribution({ by, reason }: Attribution): Attribution | undefined {
  if (by === undefined && reason === undefined) return undefined
  if (typeof by === 'string' && /^[\s\p{Cc}\p{Default_Ignorable_Code_Point}]+$/u.test(by))
    throw new RangeError('the option by is blank; name the person who makes the write')
  return attributionIn({
    by: by === undefined ? undefined : checkedName(by, 'the option by'),
    reason: reason === undefined ? undefined : checkedName(reason, 'the option reason'),
  })
}

/**
 * The tags as they are stored; undefined if there are none.
 * @throws TypeError, RangeError unless they are at most four, and each name and value is as {@link checkedName} demands.
 */
export function checkedTags(tags: Tags | undefined): Tags | undefined {
  if (tags === undefined) return undefined
  if (!isPlain(tags)) throw new TypeError(`tags must be a plain object, such as { actor: 'ada' }`)
  const given = Object.entries(tags)
  if (given.length > tagsMax) throw new RangeError(`a record has at most ${tagsMax} tags, not ${given.length}`)
  // A value that is undefined is refused too, because a read without that tag would return more than its caller meant.
  const stored = new Map(
    given.map(([name, text]) => [checkedName(name, 'the name of a tag'), checkedName(text, `the tag ${name}`)]),
  )
  if (stored.size < given.length)
    throw new TypeError('two tags have the same name in different Unicode forms; give each once')
  return stored.size === 0 ? undefined : Object.fromEntries(stored)
}

/** The name as it is stored ({@link composed}). @throws TypeError or RangeError unless it is 1 to 1,024 bytes of well-formed text. */
export function checkedName(name: string, what = 'a name'): string {
  if (typeof name === 'number') throw new TypeError(`${what} must be a string, not a number; convert it with String()`)
  if (typeof name !== 'string') checkArgument(what, name, 'string')
  if (!name.isWellFormed()) throw new TypeError(`${what} must be well-formed text`)
  // A UTF-16 unit has at most three bytes, so most names need no counting.
  if (name !== '' && name.length * 3 <= nameBytesMax) return composed(name)
  const { length } = utf8(name)
  if (length < 1 || length > nameBytesMax)
    throw new RangeError(`${what} must have 1 to ${nameBytesMax} bytes, not ${length}`)
  return composed(name)
}

/** The partition as it is stored. Throws as {@link checkedName}. */
export function checkedPartition(partition: string): string {
  return checkedName(partition, 'a partition')
}

/** As {@link checkedName}, but also accepts the empty name, which means the namespace's default cell. */
export function checkedCellName(name: string): string {
  return name === '' ? '' : checkedName(name)
}

/**
 * @param bodiesBytesMax - the limit on the total size of a bundle's bodies, from the genesis.
 * @throws RangeError if `content` does not fit once it is padded and sealed.
 */
export function checkFits({ length }: Uint8Array, bodiesBytesMax: number, valueFormat?: ValueFormat): void {
  if (sealedBytes(length, valueFormat) <= bodiesBytesMax) return
  let [fits, tooMany] = [0, length]
  while (tooMany - fits > 1) {
    const middle = Math.floor((fits + tooMany) / 2)
    if (sealedBytes(middle, valueFormat) <= bodiesBytesMax) fits = middle
    else tooMany = middle
  }
  throw new RangeError(
    `the value has ${length} bytes with its name, and the log accepts at most ${fits}; write it in several parts`,
  )
}

/** Converts a value that CBOR has no type for, when encoding or decoding. Returns undefined to refuse it. */
type Convert = Encoding['convert']

const tagged: Convert = (value, path) => {
  if (typeof value === 'bigint') return becomesNumber(value) ? tagOfBigint(value) : value
  return isDate(value) ? tagOfDate(value, path) : undefined
}
const untag: Convert = (value) => {
  if (typeof value === 'bigint') return value
  return value instanceof Tag ? (dateOf(value) ?? bigintOf(value)) : undefined
}

const encoding: Encoding = {
  convert: tagged,
  encode: (value, depth) =>
    encode(checkedValue(value as Value, 'value', depth, tagged), { cde: true, collapseBigInts: true }),
}

/** The reference for the encoding of a value, with the general encoder alone. Throws as {@link encodeContent}. */
export function encodeAnyValue(value: Value): Uint8Array {
  return encoding.encode(value, 0)
}

/** Returns a copy that contains only what {@link Value} allows, with plain `Uint8Array`s for bytes. */
function checkedValue(value: Value, path: string, depth: number, convert: Convert): unknown {
  if (depth > depthMax)
    throw new RangeError(`${path} is nested deeper than ${depthMax} levels; flatten it, or remove its cycle`)
  switch (typeof value) {
    case 'boolean':
    case 'number':
      return value
    case 'bigint':
      if (value > integerMax || value < -integerMax - 1n)
        throw new RangeError(`${path} does not fit 64 bits; write it as a string`)
      return convert(value, path)
    case 'string':
      if (!value.isWellFormed()) throw new TypeError(`${path} holds a lone surrogate; repair it with toWellFormed()`)
      return value
    case 'object':
      if (value === null) return null
      if (isBytes(value)) return plainBytes(value)
      if (Array.isArray(value)) {
        // Not map(), which skips holes.
        return Array.from(value as readonly Value[], (item, i) =>
          checkedValue(item, `${path}[${i}]`, depth + 1, convert),
        )
      }
      return checkedObject(value as { readonly [name: string]: Value }, path, depth, convert)
    case 'undefined':
      throw new TypeError(`${path} is undefined, which cannot be stored; write null instead`)
    case 'function':
    case 'symbol':
      throw new TypeError(
        `${path} is a ${typeof value}, which cannot be stored; write null, a boolean, a number, a string, bytes, an array or a plain object`,
      )
  }
}

function checkedObject(
  value: { readonly [name: string]: Value | undefined },
  path: string,
  depth: number,
  convert: Convert,
): unknown {
  if (!isPlain(value)) {
    const converted = convert(value, path)
    if (converted === undefined) throw new TypeError(`${path} is ${insteadOf(value, path)}`)
    return converted
  }
  const fields: [string, unknown][] = []
  for (const [name, item] of Object.entries(value)) {
    if (!name.isWellFormed())
      throw new TypeError(`${path} has a name with a lone surrogate; repair it with toWellFormed()`)
    // Database drivers return such fields for empty columns. Reading a missing field gives undefined too.
    if (item !== undefined) fields.push([name, checkedValue(item, `${path}.${name}`, depth + 1, convert)])
  }
  return Object.fromEntries(fields)
}

/** Whether an integer of this value comes back as a number. */
const becomesNumber = (value: bigint): boolean => value >= -(2n ** 53n) && value < 2n ** 53n

/** RFC 8949 §3.4.3: n, or −1 − n under tag 3, in as few bytes as possible. */
function tagOfBigint(value: bigint): Tag {
  const magnitude = value < 0n ? -1n - value : value
  const hex = magnitude === 0n ? '' : magnitude.toString(16)
  return new Tag(value < 0n ? 3 : 2, fromHex(hex.length % 2 === 0 ? hex : `0${hex}`))
}

function bigintOf({ tag, contents }: Tag): bigint | undefined {
  if (!(contents instanceof Uint8Array) || contents.length > 7 || contents[0] === 0) return undefined
  const magnitude = BigInt(`0x0${toHex(contents)}`)
  const value = tag === 2 ? magnitude : tag === 3 ? -1n - magnitude : undefined
  // A larger one is written as an integer.
  return value !== undefined && becomesNumber(value) ? value : undefined
}

/** RFC 8949 §3.4.2: seconds since 1970. */
function tagOfDate(value: Date, path: string): Tag {
  const tag = new Tag(1, value.getTime() / 1000)
  if (dateOf(tag) === undefined) throw new RangeError(`${path} is not a valid date, or is out of range`)
  return tag
}

function dateOf({ tag, contents }: Tag): Date | undefined {
  if (tag !== 1 || typeof contents !== 'number') return undefined
  const ms = Math.round(contents * 1000)
  // Only one encoding is accepted, with no more precision than a Date has.
  return Math.abs(ms) <= dateMsMax && ms / 1000 === contents && !Object.is(contents, -0) ? new Date(ms) : undefined
}

/** Describes an object that cannot be sealed, and suggests a replacement. */
function insteadOf(value: object, path: string): string {
  if (kindOf(value) === 'Map') return `a Map; write Object.fromEntries(${path})`
  if (kindOf(value) === 'Set') return `a Set; write [...${path}]`
  if (ArrayBuffer.isView(value)) return `a ${value.constructor.name}; write a Uint8Array, or an array of numbers`
  return `an instance of a class; write a plain object, such as { ...${path} }`
}

function stringKey(key: unknown): string {
  if (typeof key !== 'string') throw new TypeError('the names of an object are text')
  return key
}

function badContent(cause?: unknown): CipherlogError {
  return new DecodeError(
    'ERR_DECODE_CONTENT',
    'The opened value is not deterministic CBOR of a name and a value; its writer uses other software.',
    { cause },
  )
}

/**
 * `T` itself if all of it can be sealed: an `interface` as well as a `type`, with fields that may be `undefined`. A field
 * that cannot be sealed, such as a `Map` or a method, becomes `never`, so that the compiler names it.
 * What is `unknown` is checked when it is sealed.
 */
export type Sealable<T> = T extends Value
  ? T
  : T extends (...args: never) => unknown
    ? never
    : T extends readonly unknown[]
      ? { [K in keyof T]: Sealable<T[K]> }
      : T extends object
        ? { [K in keyof T]: SealableField<T[K]> }
        : Exclude<T, symbol | void>

/** An `undefined` field is left out. */
type SealableField<T> = T extends undefined ? T : Sealable<T>

/** What a write takes. The compiler cannot resolve {@link Sealable} for a type parameter, even one that extends `Value`. */
export type WrittenValue<T> = Sealable<T> | (T & Value)
