import { createHash, createHmac } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { equalBytes, type Random, systemRandom, toHex } from '@cipherlog/core'
import * as fc from 'fast-check'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { describe, expect, test } from 'vitest'
import { labelledHash, labels, sha256 } from '../hash/index.ts'
import { contentAt, openValue, padme, sealedBytes, sealValue, sealValues, type ValueFormat } from './index.ts'
import { native } from './native.ts'
import { openValueInJavaScript, sealValuesInJavaScript } from './value.ts'

type Seal = typeof sealValuesInJavaScript

interface Value {
  readonly key: number
  readonly context: Uint8Array
  readonly content: Uint8Array
  readonly valueFormat?: ValueFormat
  /** Bytes before it in the body that belong to something else. */
  readonly before: number
}

/** Where padding begins to cost another step, and lengths around it. */
const borders = Array.from({ length: 3000 }, (_, n) => n).filter((n) => padme(n + 4) !== padme(n + 5))
const contentBytes = fc.oneof(
  fc.constantFrom(...borders).chain((n) => fc.constantFrom(n, n + 1)),
  fc.integer({ min: 0, max: 5000 }),
)
const bytesOf = (length: fc.Arbitrary<number>) =>
  fc
    .tuple(length, fc.nat(255))
    .map(([bytes, seed]) => Uint8Array.from({ length: bytes }, (_, i) => (i * 31 + seed) & 255))
const format = fc.constantFrom<ValueFormat>(undefined, 2)
const values: fc.Arbitrary<Value[]> = fc.array(
  fc.record({
    key: fc.nat(2),
    context: bytesOf(fc.nat(600)),
    content: bytesOf(contentBytes),
    valueFormat: format,
    before: fc.nat(70),
  }),
  { maxLength: 12 },
)

/** All that sealing is given, the contents in their places, and 0xee wherever nothing stands yet. */
function laidOut(all: readonly Value[]) {
  const keys = new Uint8Array(all.flatMap(({ key }) => Array.from({ length: 32 }, (_, i) => 17 * key + i)))
  const places: number[] = []
  let [context, end] = [0, 0]
  for (const value of all) {
    const at = end + value.before
    places.push((context += value.context.length), at, value.content.length, value.valueFormat ?? 1)
    end = at + sealedBytes(value.content.length, value.valueFormat)
  }
  const body = new Uint8Array(end + 5).fill(0xee)
  all.forEach(({ content }, i) => body.set(content, places[4 * i + 1]! + contentAt))
  const contexts = new Uint8Array(Buffer.concat(all.map((value) => value.context)))
  return { keys, contexts, places: new Uint32Array(places), body }
}

function sealedBy(seal: Seal, all: readonly Value[], entropy: Uint8Array) {
  const { keys, contexts, places, body } = laidOut(all)
  const digests = new Uint8Array(32 * all.length)
  seal(keys, entropy, contexts, places, body, digests)
  return { body, digests, keys, places }
}

test('the binary for Linux on x64 was built from the current source', () => {
  const source = readFileSync(new URL('../../native/seal-values.c', import.meta.url))
  // On failure: npm run native.
  if (process.platform === 'linux' && process.arch === 'x64') expect(native).toBeDefined()
  if (native !== undefined) expect(native.source).toBe(createHash('sha256').update(source).digest('hex'))
})

describe.each<[string, Seal | undefined]>([
  ['the native one', native?.sealValues],
  ['the one in JavaScript', sealValuesInJavaScript],
])('sealing many values, %s', (_name, seal = sealValuesInJavaScript) => {
  test('gives the same bytes as sealValue() for each value, with its digest, and leaves the bytes between values unchanged', async () => {
    await fc.assert(
      fc.property(values, fc.nat(255), (all, seed) => {
        const entropy = Uint8Array.from({ length: 32 * all.length }, (_, i) => (i * 7 + seed) & 255)
        const { body, digests, keys, places } = sealedBy(seal, all, entropy)
        const parts: Uint8Array[] = []
        all.forEach(({ context, content, valueFormat, before }, i) => {
          const own = (of: Uint8Array) => of.slice(32 * i, 32 * i + 32)
          const random: Random = { bytes: () => own(entropy) }
          const input = { contentKey: own(keys), context: labelledHash(labels.context, context), valueFormat }
          const sealed = sealValue({ ...input, content, random })
          const opened = openValue({ ...input, sealed: body.subarray(places[4 * i + 1]!).subarray(0, sealed.length) })
          expect(equalBytes(opened, content) && equalBytes(own(digests), sha256(sealed))).toBe(true)
          parts.push(new Uint8Array(before).fill(0xee), sealed)
        })
        expect(Buffer.concat([...parts, new Uint8Array(5).fill(0xee)]).equals(body)).toBe(true)
      }),
    )
  })

  test.each<[string, number[]]>([
    ['starts behind the body', [10, 4_294_967_295, 1, 1]],
    ['ends behind the body', [10, 100, 50, 1]],
    ['has its commitment behind the body', [10, 100, 20, 2]],
    ['is longer than anything', [10, 0, 4_294_967_295, 2]],
  ])('refuses a value that %s, and leaves the body as it was', (_what, place) => {
    const body = new Uint8Array(200).fill(7)
    const [key, digests] = [new Uint8Array(32), new Uint8Array(32)]
    expect(() => seal(key, key, new Uint8Array(10), new Uint32Array(place), body, digests)).toThrow(RangeError)
    expect(body).toEqual(new Uint8Array(200).fill(7))
  })

  test('refuses arrays of mismatched lengths, and contexts that are out of bounds', () => {
    const [one, two, contexts] = [new Uint8Array(32), new Uint8Array(64), new Uint8Array(10)]
    const body = new Uint8Array(200)
    const place = new Uint32Array([10, 0, 1, 1])
    expect(() => seal(one, one, contexts, place, body, two)).toThrow(RangeError)
    expect(() => seal(one, two, contexts, place, body, one)).toThrow(RangeError)
    expect(() => seal(two, one, contexts, place, body, one)).toThrow(RangeError)
    expect(() => seal(one, one, contexts, place.subarray(0, 2), body, one)).toThrow(RangeError)
    expect(() => seal(one, one, contexts, new Uint32Array([11, 0, 1, 1]), body, one)).toThrow(RangeError)
  })
})

testUnless(needs('the native addon', native !== undefined))(
  'the native hmacSha256() gives the MAC of OpenSSL, and touches nothing before it',
  () => {
    for (let length = 0; length <= 130; length++) {
      const message = Uint8Array.from({ length }, (_, i) => (i * 11 + length) & 255)
      const key = Uint8Array.from({ length: 32 }, (_, i) => (i + length) & 255)
      const out = new Uint8Array(35).fill(9)
      native!.hmacSha256(key, message, out)
      expect(out.subarray(3)).toEqual(new Uint8Array(createHmac('sha256', key).update(message).digest()))
      expect(out.subarray(0, 3)).toEqual(new Uint8Array(3).fill(9))
    }
    const [key, short] = [new Uint8Array(32), new Uint8Array(31)]
    expect(() => native!.hmacSha256(short, key, key)).toThrow(RangeError)
    expect(() => native!.hmacSha256(key, key, short)).toThrow(RangeError)
  },
)

test('sealValues() draws new randomness for each value, and matches both reference implementations', () => {
  const { keys, contexts, places, body } = laidOut([
    { key: 1, context: new Uint8Array(40), content: new Uint8Array(9), before: 0 },
    { key: 1, context: new Uint8Array(40), content: new Uint8Array(9), before: 0 },
  ])
  const digests = sealValues({ contentKeys: keys, contexts, places, body, random: systemRandom })
  const bytes = sealedBytes(9)
  expect(body.subarray(0, 32)).not.toEqual(body.subarray(bytes, bytes + 32))
  expect(digests.subarray(32)).toEqual(sha256(body.subarray(bytes, 2 * bytes)))
})

testUnless(needs('the native addon', native !== undefined))(
  'the native openValue() agrees with the TypeScript one, for sealed values and for those with a changed byte',
  async () => {
    const arrays = fc.tuple(bytesOf(fc.constant(32)), bytesOf(fc.constant(32)), bytesOf(contentBytes), format)
    await fc.assert(
      fc.property(
        arrays,
        fc.option(fc.tuple(fc.nat(2), fc.nat()), { freq: 2 }),
        ([contentKey, context, content, valueFormat], change) => {
          const sealed = sealValue({
            contentKey,
            context,
            content,
            valueFormat,
            random: { bytes: () => context.toReversed() },
          })
          if (change !== null) {
            const changed = [contentKey, context, sealed][change[0]]!
            changed[change[1] % changed.length]! ^= 1
          }
          const [fast, slow] = [native!.openValue, openValueInJavaScript].map((open) => {
            const room = new Uint8Array(padme(content.length + 4) + 2).fill(9)
            return { isRight: open(contentKey, context, sealed, room.subarray(1, -1)), room: toHex(room) }
          })
          expect(fast).toEqual(slow)
          expect(fast!.isRight).toBe(change === null)
        },
      ),
    )
    const [key, sealed, text] = [new Uint8Array(32), new Uint8Array(52), new Uint8Array(4)]
    expect(native!.openValue(key, key, sealed, text)).toBe(false)
    expect(() => native!.openValue(text, key, sealed, text)).toThrow(RangeError)
    expect(() => native!.openValue(key, text, sealed, text)).toThrow(RangeError)
    expect(() => native!.openValue(key, key, sealed.subarray(1), text)).toThrow(RangeError)
    expect(() => native!.openValue(key, key, sealed.subarray(4), text.subarray(4))).toThrow(RangeError)
  },
)

test('openValue() returns independent copies, whether or not they fit its shared array', () => {
  const [contentKey, context] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)]
  const contents = [0, 5, 16_380, 16_381, 7].map((length) => new Uint8Array(length).fill(length % 251))
  const opened = contents.map((content) =>
    openValue({ contentKey, context, sealed: sealValue({ contentKey, context, content, random: systemRandom }) }),
  )
  expect(opened.map(toHex)).toEqual(contents.map(toHex))
})
