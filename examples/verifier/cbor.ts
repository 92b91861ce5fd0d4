/** Deterministic CBOR (docs/reference/formats/README.md). A rule reads one item, and checks each length before it allocates. */
import { isUtf8 } from 'node:buffer'
import { type Check, checksOf } from './primitives.ts'

const check: Check = checksOf('encoding')

export class Reader {
  rest: Buffer

  constructor(input: Buffer) {
    this.rest = input
  }

  take(length: number): Buffer {
    check(length <= this.rest.length, 'The bytes end inside an item.')
    const taken = this.rest.subarray(0, length)
    this.rest = this.rest.subarray(length)
    return taken
  }

  argument(major: number): bigint {
    const info = this.take(1)[0]! - 32 * major
    // A lower major type gives a negative number, which is below the minimum of every head.
    check(info < 28, 'An item has another type, or an indefinite length.')
    if (info < 24) return BigInt(info)
    const width = 2 ** (info - 24)
    const value = BigInt(`0x${this.take(width).toString('hex')}`)
    check(value >= (width === 1 ? 24 : 16 ** width), 'A number is not in its shortest form.')
    return value
  }

  head(major: number, min: number, max: number): number {
    const value = this.argument(major)
    check(value >= min && value <= max, `A number or a length is not between ${min} and ${max}.`)
    return Number(value)
  }
}

export type Rule<T> = (reader: Reader) => T

export function decode<T>(rule: Rule<T>, input: Buffer): T {
  const reader = new Reader(input)
  const value = rule(reader)
  check(reader.rest.length === 0, 'Bytes follow the item.')
  return value
}

export function uint(min = 0, max = Number.MAX_SAFE_INTEGER): Rule<number> {
  return (reader) => reader.head(0, min, max)
}

export const bool: Rule<boolean> = (reader) => reader.head(7, 20, 21) === 21

export function bytes(min: number, max = min): Rule<Buffer> {
  return (reader) => reader.take(reader.head(2, min, max))
}

export function text(max: number, pattern = /^/): Rule<string> {
  return (reader) => {
    const utf8 = reader.take(reader.head(3, 0, max))
    check(isUtf8(utf8) && pattern.test(utf8.toString()), 'A text is malformed.')
    return utf8.toString()
  }
}

export function list<T>(min: number, max: number, rule: Rule<T>): Rule<T[]> {
  return (reader) => Array.from({ length: reader.head(4, min, max) }, () => rule(reader))
}

export function tuple<T extends unknown[]>(...rules: { [I in keyof T]: Rule<T[I]> }): Rule<T> {
  return (reader) => {
    reader.head(4, rules.length, rules.length)
    return rules.map((rule) => rule(reader)) as T
  }
}

type Fields = Record<string, readonly [key: number, rule: Rule<unknown>]>
type Values<F extends Fields> = { [Name in keyof F]: ReturnType<F[Name][1]> }

export function map<R extends Fields, O extends Fields = Record<never, never>>(
  required: R,
  optional?: O,
): Rule<Values<R> & Partial<Values<O>>> {
  const fields = Object.entries<Fields[string]>({ ...required, ...optional })
  return (reader) => {
    const values: Record<string, unknown> = {}
    for (let left = reader.head(5, 0, fields.length), key = -1; left > 0; left--) {
      key = reader.head(0, key + 1, 23)
      const field = fields.find(([, [own]]) => own === key)
      check(field, `A map has the unknown key ${key}.`)
      const [name, [, rule]] = field
      values[name] = rule(reader)
    }
    for (const name of Object.keys(required)) check(name in values, `A map lacks its field ${name}.`)
    return values as Values<R> & Partial<Values<O>>
  }
}

/** Reads [number, item], and returns an object with the one field that the number selects. */
export function choice<F extends Fields>(fields: F, other?: Rule<unknown>): Rule<Partial<Values<F>>> {
  return (reader) => {
    reader.head(4, 2, 2)
    const key = uint()(reader)
    const [name, [, rule]] = Object.entries(fields).find(([, [own]]) => own === key) ?? ['other', [key, other]]
    check(rule, `The choice ${key} is unknown.`)
    return { [name]: rule(reader) } as Partial<Values<F>>
  }
}

type Scalar = number | string | Buffer

function encodeHead(major: number, value: number): Buffer {
  if (value < 24) return Buffer.of(32 * major + value)
  const width = value < 256 ? 1 : value < 65_536 ? 2 : value < 2 ** 32 ? 4 : 8
  const digits = value.toString(16).padStart(2 * width, '0')
  return Buffer.concat([Buffer.of(32 * major + 24 + Math.log2(width)), Buffer.from(digits, 'hex')])
}

function encodeScalar(item: Scalar): Buffer {
  if (typeof item === 'number') return encodeHead(0, item)
  return Buffer.concat([encodeHead(typeof item === 'string' ? 3 : 2, Buffer.byteLength(item)), Buffer.from(item)])
}

export function encodeArray(...items: Scalar[]): Buffer {
  return Buffer.concat([encodeHead(4, items.length), ...items.map(encodeScalar)])
}

/** The key of each item is its index. */
export function encodeMap(...items: (Scalar | undefined)[]): Buffer {
  const pairs = items.flatMap((item, key) => (item === undefined ? [] : [key, item]))
  return Buffer.concat([encodeHead(5, pairs.length / 2), ...pairs.map(encodeScalar)])
}
