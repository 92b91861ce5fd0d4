import { isDeepStrictEqual } from 'node:util'
import { runInNewContext } from 'node:vm'
import { CborReader, CborWriter, fromHex, toHex } from '@cipherlog/core'
import { byForm } from '@cipherlog/testkit/long-form'
import { encode, Tag } from 'cbor2'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { decodeAnyContent, decodeContent, encodeAnyValue, encodeContent, type Value } from './content.ts'
import { readPlain, writePlain } from './plain-values.ts'

const seed = 64_004
const text = fc.oneof(
  fc.string(),
  fc.string({ unit: 'binary' }),
  fc.string({ minLength: 22, maxLength: 26 }),
  fc
    .tuple(fc.string({ minLength: 45, maxLength: 50 }), fc.constantFrom('', 'é', '\u{10000}'))
    .map((parts) => parts.join('')),
  // UTF-8 and UTF-16 order the last two differently.
  fc.constantFrom('\ufeffa', '__proto__', 'constructor', 'toJSON', '1', '10', '9', 'é', 'zz', '\uffffa', '\u{10000}'),
)
const around = (power: bigint) => fc.bigInt({ min: 2n ** power - 2n, max: 2n ** power + 1n })
const edges = fc.oneof(...[0n, 8n, 16n, 32n, 53n, 63n, 64n].map(around)).chain((n) => fc.constantFrom(n, -n))
const number = fc.oneof(
  fc.double(),
  fc.float(),
  fc.maxSafeInteger(),
  edges.map(Number),
  fc.tuple(fc.integer({ min: -4100, max: 4100 }), fc.integer({ min: -30, max: 8 })).map(([n, power]) => n * 2 ** power),
  fc.constantFrom(-0, NaN, Infinity, -Infinity, 19.5, 19.99),
)
const foreign = runInNewContext('[new Date(5), Uint8Array.of(1), { b: [1], a: 2 }, new Map()]') as unknown[]
const odd = fc.constantFrom(
  undefined,
  '\ud800',
  `${'a'.repeat(60)}\ud800`,
  { '\udc00': undefined },
  Symbol.iterator,
  Math.abs,
  ...foreign,
)
const { value } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.oneof(fc.constant(null), fc.boolean(), number, number, text, edges, fc.date(), fc.uint8Array(), odd),
    fc.array(tie('value'), { maxLength: 4 }),
    fc.dictionary(text, tie('value'), { maxKeys: 5 }),
  ),
}))

function outcomeOf(run: () => unknown): unknown {
  try {
    return run()
  } catch (error) {
    return String(error)
  }
}

/** The array of two items and the name `n`. */
const start = '82616e'

function expectSameEncoding(given: unknown): void {
  expect(outcomeOf(() => toHex(encodeContent('n', given as Value)))).toBe(
    outcomeOf(() => start + toHex(encodeAnyValue(given as Value))),
  )
}

function expectSameDecoding(bytes: Uint8Array): void {
  const [fast, slow] = [decodeContent, decodeAnyContent].map((decode) => outcomeOf(() => decode(bytes)))
  if (!isDeepStrictEqual(fast, slow)) expect.fail(`the decoders differ on ${toHex(bytes)}`)
}

test('the fast path gives the bytes and the refusals of cbor2', async () => {
  await fc.assert(fc.property(value, expectSameEncoding), { seed, numRuns: byForm(600, 3000) })
})

test('neither decoder returns a view of a short content, which the next value overwrites', () => {
  for (const decode of [decodeContent, decodeAnyContent]) {
    const content = encodeContent('n', { bytes: Uint8Array.of(1, 2) })
    const decoded = decode(content)
    content.fill(0)
    expect(decoded.value).toEqual({ bytes: Uint8Array.of(1, 2) })
  }
})

test('the fast path reads what cbor2 reads, also from altered encodings', async () => {
  const edit = fc.tuple(fc.nat(), fc.nat(1), fc.uint8Array({ maxLength: 2 }))
  await fc.assert(
    fc.property(value, fc.array(edit, { minLength: 6, maxLength: 6 }), (given, edits) => {
      const bytes = outcomeOf(() => encodeContent('n', given as Value))
      fc.pre(bytes instanceof Uint8Array)
      expectSameDecoding(bytes)
      expectSameDecoding(bytes.slice(0, -1))
      for (const [at, removed, added] of edits)
        expectSameDecoding(Uint8Array.from([...bytes].toSpliced(at % bytes.length, removed, ...added)))
    }),
    { seed, numRuns: byForm(300, 1500) },
  )
})

test('both decoders agree on every head, with short, long and missing arguments', () => {
  const tails = ['', '00', '17', '18', '00ff', '0100', '7e01', 'fc00', '8001', '0000ffff', '7fc00001']
  tails.push('00000000ffffffff', '001fffffffffffff', '0020000000000000', 'ffffffffffffffff', '0020', '4101', 'c101')
  for (let head = 0; head < 256; head++)
    for (const tail of tails) expectSameDecoding(Uint8Array.of(...fromHex(start), head, ...fromHex(tail)))
})

test('both paths agree on 16-bit floats of every exponent', () => {
  for (let bits = 0; bits < 2 ** 16; bits += 31) {
    const bytes = Uint8Array.of(...fromHex(start), 0xf9, bits >> 8, bits)
    expectSameDecoding(bytes)
    expectSameEncoding(decodeContent(bytes).value)
  }
})

test('both decoders agree on repeated, unsorted and malformed names', () => {
  const names = ['', 'a', 'b', 'aa', 'é', '__proto__', 'a'.repeat(24), 'b'.repeat(24), 1].map((name) =>
    toHex(encode(name)),
  )
  names.push('780161', '61ff', '4161', '7f6161ff')
  for (const first of names) for (const second of names) expectSameDecoding(fromHex(`${start}a2${first}a0${second}01`))
})

test.each([63, 64, 65, 66])('both paths agree on %i levels of arrays, objects and tags', (levels) => {
  for (const wrap of [(inner: unknown) => [inner], (inner: unknown) => ({ a: inner })]) {
    const nested = (leaf: unknown): unknown => Array.from({ length: levels }).reduce(wrap, leaf)
    for (const leaf of [1, [], {}, new Date(5), 5n, NaN]) expectSameEncoding(nested(leaf))
    for (const leaf of [1, [], {}, new Tag(1, 5), new Tag(1, new Tag(1, 5)), new Tag(1, [5])])
      expectSameDecoding(encode(['n', nested(leaf)]))
  }
})

test.each(['c1', 'c181', 'a16161'])('an endless chain of %s is refused before the stack ends', (link) => {
  expect(() => decodeContent(fromHex(start + link.repeat(100_000)))).toThrow('not deterministic CBOR')
})

test('a partition and tags are encoded as cbor2 encodes them', () => {
  const tags = { zone: 'é', by: 'ada' }
  expect(toHex(encodeContent('', [1], 'p'))).toBe(toHex(encode(['', [1], 'p'])))
  for (const partition of ['p', undefined])
    expect(toHex(encodeContent('', 1, partition, tags))).toBe(
      toHex(encode(['', 1, partition ?? null, tags], { cde: true })),
    )
})

test('a getter is read once, and may encode another value or lengthen its array', () => {
  let reads = 0
  const list: Value[] = [
    {
      get inner() {
        list.push(++reads)
        return encodeContent('other', { b: 2 })
      },
    },
  ]
  const inner = encodeContent('other', { b: 2 })
  expect(decodeContent(encodeContent('n', list)).value).toEqual([{ inner }])
  expect(reads).toBe(1)
})

test('the error of a getter reaches the caller, and later values are encoded whole', () => {
  const failure = new Error('not loaded')
  const lazy = {
    get field(): Value {
      throw failure
    },
  }
  expect(() => encodeContent('n', ['a', lazy])).toThrow(failure)
  expectSameEncoding({ a: 1 })
})

test('contents of every size stay intact while later ones are encoded', () => {
  const values = Array.from({ length: 120 }, (_, i) => ({ text: String(i % 10).repeat(i * 83) }))
  const contents = values.map((each) => encodeContent('n', each))
  expect(contents.map((content) => decodeContent(content).value)).toEqual(values)
})

test('prices, dates and bigints take the fast path, and an unusual member takes the slow one alone', () => {
  const [date, slow] = [new Date(1_700_000_000_123), new Array<unknown>()]
  const record = { a: [19.5, 19.99, 100_000.5, -3, 5n, 2n ** 63n, date], größe: NaN }
  const writer = new CborWriter()
  writePlain(writer, record, 0, {
    convert: (member) => (member === date ? new Tag(1, date.getTime() / 1000) : undefined),
    encode: (member) => (slow.push(member), encode(member)),
  })
  expect(slow).toEqual([NaN])
  expect(readPlain(new CborReader(writer.finish()), 0, () => date)).toEqual({ ...record, a: record.a.with(4, 5) })
})
