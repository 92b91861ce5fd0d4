import { runInNewContext } from 'node:vm'
import * as fc from 'fast-check'
import { sealValue } from '@cipherlog/crypto/seal'
import { describe, expect, test } from 'vitest'
import { encode as encodeAny, Tag } from 'cbor2'
import * as content from './content.ts'
import { checkFits, checkedName, decodeContent, type Value } from './content.ts'

const { encodeContent } = content

const value: fc.Arbitrary<Value> = fc.letrec<{ value: Value }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 4 },
    fc.constant(null),
    fc.boolean(),
    fc.integer(),
    fc.double(),
    fc.bigInt({ min: -(2n ** 64n), max: 2n ** 64n - 1n }),
    fc.bigInt({ min: -300n, max: 300n }),
    fc.date({ noInvalidDate: true }).filter((date) => Math.abs(date.getTime()) < 2 ** 51),
    fc.string({ unit: 'grapheme' }),
    fc.uint8Array(),
    fc.array(tie('value'), { maxLength: 5 }),
    fc.dictionary(fc.string({ unit: 'grapheme' }), tie('value'), { maxKeys: 5, noNullPrototype: true }),
  ),
})).value

test('decodeContent() reads strings and bytes as the general decoder does, also if they are damaged', async () => {
  const text = fc.oneof(fc.string({ unit: 'binary', maxLength: 30, size: 'max' }), fc.constant('\uFEFFa'))
  const strings = fc.oneof(text, fc.uint8Array({ maxLength: 300, size: 'max' }))
  const edits = fc.array(fc.tuple(fc.nat(), fc.nat(1), fc.uint8Array({ maxLength: 2 })), { maxLength: 2 })
  const outcomeOf = (decode: typeof decodeContent, bytes: Uint8Array) => {
    try {
      return decode(bytes)
    } catch (error) {
      return (error as { code: string }).code
    }
  }
  const same = (bytes: Uint8Array) =>
    expect(outcomeOf(decodeContent, bytes)).toStrictEqual(outcomeOf(content.decodeAnyContent, bytes))
  await fc.assert(
    fc.property(text, strings, fc.option(text, { nil: undefined }), edits, (name, given, partition, changes) => {
      const bytes = [...encodeContent(name, given, partition)]
      for (const [at, removed, added] of changes) bytes.splice(at % (bytes.length + 1), removed, ...added)
      same(new Uint8Array(bytes))
    }),
    { numRuns: 300 },
  )
  // Every head in the places of the array, the name, the value and the partition.
  for (const at of [0, 1, 3, 5]) {
    for (let head = 0; head < 256; head++) same(Uint8Array.of(0x83, 0x61, 0x01, 0x41, 0x01, 0x61, 0x00).with(at, head))
  }
})

// Reported elsewhere: −0 came back as 0.
// https://github.com/hildjj/node-cbor/issues/76
test('decodeContent() returns what encodeContent() was given', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: 'grapheme' }), value, fc.string({ unit: 'grapheme' }), (name, given, partition) => {
      expect(decodeContent(encodeContent(name, given))).toEqual({ name, value: given })
      expect(decodeContent(encodeContent(name, given, partition))).toEqual({ name, value: given, partition })
    }),
  )
})

describe('encodeContent()', () => {
  test('encodes text and bytes exactly as cbor2 does', async () => {
    const long = fc.integer({ min: 0, max: 70_000 })
    const text = fc.oneof(
      fc.string({ unit: 'grapheme' }),
      long.map((length) => 'a'.repeat(length)),
    )
    const bytes = fc.oneof(
      fc.uint8Array(),
      long.map((length) => new Uint8Array(length).fill(length)),
    )
    await fc.assert(
      fc.property(text, fc.oneof(text, bytes), (name, given) => {
        expect(encodeContent(name, given)).toEqual(new Uint8Array(encodeAny([name, given], { cde: true })))
      }),
    )
  })

  test('a hole in an array is undefined, and refused', () => {
    const sparse: number[] = []
    sparse[2] = 1
    expect(() => encodeContent('n', sparse)).toThrow('value[0] is undefined')
  })

  test('bigints and dates keep their type up to their bounds', () => {
    const bigints = [0n, -1n, 255n, 256n, 2n ** 53n - 1n, 2n ** 53n, -(2n ** 53n) + 1n, -(2n ** 53n), 2n ** 64n - 1n]
    const dates = [0, -1, 1, 999, 1_735_689_599_123, -62_135_596_800_000, 8.64e15, -8.64e15].map((ms) => new Date(ms))
    expect(decodeContent(encodeContent('x', { bigints, dates })).value).toEqual({ bigints, dates })
    expect(() => encodeContent('x', new Date(Number.NaN))).toThrow(RangeError)
  })

  test('a row from a database driver survives a round trip, without its undefined fields', () => {
    const row = { id: 7n, email: 'a@b.example', phone: null, nick: undefined, createdAt: new Date('2026-03-01T10:00Z') }
    const { value: back } = decodeContent(encodeContent('row', row as unknown as Value))
    expect(back).toStrictEqual({ id: 7n, email: 'a@b.example', phone: null, createdAt: row.createdAt })
  })

  test('a Buffer is sealed as its own bytes, not as its underlying pool', () => {
    const bytes = Buffer.from('hello').subarray(1, 3)
    expect(decodeContent(encodeContent('b', bytes)).value).toEqual(new Uint8Array([101, 108]))
  })

  test("equal content has equal bytes, whatever the order of an object's keys", () => {
    expect(encodeContent('o', { b: 1, a: [2] })).toEqual(encodeContent('o', { a: [2], b: 1 }))
  })

  test('a property called __proto__ stays a property', () => {
    const given = JSON.parse('{"__proto__":{"polluted":true}}') as Value
    const { value: decoded } = decodeContent(encodeContent('p', given))
    expect(Object.keys(decoded as object)).toEqual(['__proto__'])
    expect((decoded as { polluted?: boolean }).polluted).toBeUndefined()
  })

  test.each<[string, unknown]>([
    ['undefined', undefined],
    ['undefined in an array', [undefined]],
    ['a function', () => 1],
    ['a symbol', Symbol('s')],
    ['an instance of a class', new URL('https://a.example')],
    ['a map', new Map()],
    ['a lone surrogate', '\ud800'],
    ['a name with a lone surrogate', { '\ud800': 1 }],
  ])('refuses %s', (_what, given) => {
    expect(() => encodeContent('x', given as Value)).toThrow(TypeError)
  })

  test.each<[unknown, string]>([
    [{ nicks: [undefined] }, 'value.nicks[0] is undefined, which cannot be stored; write null instead'],
    [[new Map()], 'value[0] is a Map; write Object.fromEntries(value[0])'],
    [new Set([1]), 'value is a Set; write [...value]'],
    [new Float64Array(1), 'value is a Float64Array; write a Uint8Array'],
    [{ a: new URL('https://a.example') }, 'value.a is an instance of a class; write a plain object'],
  ])('says what to write instead of %o', (given, advice) => {
    expect(() => encodeContent('x', given as Value)).toThrow(advice)
  })

  test('refuses integers just beyond 64 bits, and nesting just beyond 64 levels', () => {
    expect(() => encodeContent('x', 2n ** 64n)).toThrow(RangeError)
    expect(() => encodeContent('x', -(2n ** 64n) - 1n)).toThrow(RangeError)
    const nested = (depth: number): Value => (depth === 0 ? 1 : [nested(depth - 1)])
    expect(decodeContent(encodeContent('x', nested(64))).value).toEqual(nested(64))
    expect(() => encodeContent('x', nested(65))).toThrow(RangeError)
  })
})

describe('decodeContent()', () => {
  test.each<[string, Uint8Array]>([
    ['nothing', new Uint8Array(0)],
    ['another array', encodeAny([1, 2])],
    ['a partition that is no text', encodeAny(['a', 1, 2])],
    ['four items', encodeAny(['a', 1, 'b', 'c'])],
    ['a name alone', encodeAny(['a'])],
    ['trailing bytes', new Uint8Array([...encodeAny(['a', 1]), 0])],
    ['an integer in a longer form', new Uint8Array([0x82, 0x61, 0x61, 0x18, 0x01])],
    ['an indefinite array', new Uint8Array([0x9f, 0x61, 0x61, 0x01, 0xff])],
    ['undefined', new Uint8Array([0x82, 0x61, 0x61, 0xf7])],
    ['another tag', new Uint8Array([0x82, 0x61, 0x61, 0xc9, 0x01])],
    ['a date as text', encodeAny(['a', new Tag(0, '2026-03-01T10:00:00Z')])],
    ['a date finer than a millisecond', encodeAny(['a', new Tag(1, 0.0001)])],
    ['a date that is none', encodeAny(['a', new Tag(1, 8.65e12)])],
    ['a date at infinity', encodeAny(['a', new Tag(1, Infinity)])],
    ['a bignum with a leading zero', encodeAny(['a', new Tag(2, new Uint8Array([0, 1]))])],
    ['a bignum that is an integer', encodeAny(['a', new Tag(2, new Uint8Array(7).fill(255))])],
    ['a bignum of a megabyte', encodeAny(['a', new Tag(3, new Uint8Array(2 ** 20).fill(1))])],
    ['a regular expression', new Uint8Array([0x82, 0x61, 0x61, 0xd8, 0x23, 0x61, 0x2e])],
    ['a map with a number for a name', new Uint8Array([0x82, 0x61, 0x61, 0xa1, 0x01, 0x01])],
    ['a map with a name twice', new Uint8Array([0x82, 0x61, 0x61, 0xa2, 0x61, 0x62, 0x01, 0x61, 0x62, 0x02])],
    ['a map out of order', new Uint8Array([0x82, 0x61, 0x61, 0xa2, 0x61, 0x63, 0x01, 0x61, 0x62, 0x02])],
    ['a nest of 10,000 arrays', new Uint8Array([0x82, 0x61, 0x61, ...new Array<number>(10_000).fill(0x81), 0x01])],
  ])('refuses %s', (_what, bytes) => {
    expect(() => decodeContent(bytes)).toThrow(expect.objectContaining({ code: 'ERR_DECODE_CONTENT' }))
  })
})

test('checkedName() takes 1 to 1,024 bytes of UTF-8', () => {
  expect(checkedName('é'.repeat(512))).toHaveLength(512)
  expect(() => checkedName('é'.repeat(512) + 'a')).toThrow(RangeError)
  expect(() => checkedName('')).toThrow(RangeError)
  expect(() => checkedName('\udc00')).toThrow(TypeError)
})

test('checkFits() accepts content that fits after padding, and its error names the size and the limit', () => {
  const bodiesBytesMax = 8_388_608
  // The next larger one is padded to 2^23 bytes, and salt and tag come on top.
  const most = 8_257_532
  const sealed = (length: number) => {
    const content = new Uint8Array(length)
    const random = { bytes: (count: number) => new Uint8Array(count) }
    return sealValue({ contentKey: new Uint8Array(32), context: new Uint8Array(32), content, random }).length
  }
  expect([sealed(most) <= bodiesBytesMax, sealed(most + 1) <= bodiesBytesMax]).toEqual([true, false])
  checkFits(new Uint8Array(most), bodiesBytesMax)
  expect(() => checkFits(new Uint8Array(most + 1), bodiesBytesMax)).toThrow(/ 8257533 bytes .* at most 8257532;/)
})

test('values from another JavaScript realm are encoded like local ones, and its class instances are refused', () => {
  const source = '({ at: new Date(5), bytes: Uint8Array.of(1), list: [{ deep: Object.create(null) }] })'
  const value = { at: new Date(5), bytes: Uint8Array.of(1), list: [{ deep: {} }] }
  expect(encodeContent('x', runInNewContext(source) as Value)).toEqual(encodeContent('x', value))
  expect(() => encodeContent('x', runInNewContext('new Map()') as Value)).toThrow(/a Map/)
  expect(() => encodeContent('x', runInNewContext('new (class A {})()') as Value)).toThrow(/instance of a class/)
})

test.each([new Date(5), 5n])('the tagged value %s comes back from the deepest level that a writer accepts', (leaf) => {
  const nested = (depth: number): Value => (depth === 0 ? leaf : [nested(depth - 1)])
  expect(decodeContent(content.encodeContent('', nested(64))).value).toEqual(nested(64))
  expect(() => content.encodeContent('', nested(65))).toThrow('deeper')
})
