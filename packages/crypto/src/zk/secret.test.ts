import { bigintToBytes, bytesToBigint } from '@cipherlog/core'
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { babyJubjubOrder } from '../evaluate/elgamal/index.ts'
import { SecretField } from './secret.ts'

describe.each([
  ['Baby Jubjub', babyJubjubOrder],
  ['ristretto255', 2n ** 252n + 27742317777372353535851937790883648493n],
  ['the largest prime of 256 bits', 2n ** 256n - 189n],
])('secrets below the order of %s', (_name, order) => {
  const field = new SecretField(order)
  const mod = (n: bigint): bigint => ((n % order) + order) % order
  const edges = [0n, 1n, 2n ** 14n - 1n, 2n ** 14n, order - 1n, order, order + 1n, 2n ** 256n - 1n]
  const number = fc.oneof(fc.constantFrom(...edges), fc.bigInt(0n, 2n ** 256n - 1n))
  const secretOf = (n: bigint) => field.fromBytes(bigintToBytes(n, 32))

  test('match bigint in addition, subtraction, multiplication and bit decomposition', async () => {
    const agrees = (a: bigint, b: bigint): void => {
      const [x, y] = [secretOf(a), secretOf(b)]
      const results = [x.plus(y), x.minus(y), x.times(y), x.minus(y).isZero(), field.of(-a * b)]
      expect(results.map((each) => each.reveal())).toEqual(
        [a + b, a - b, a * b, BigInt(mod(a - b) === 0n), -a * b].map(mod),
      )
      expect(x.bits(33).reduceRight((n, bit) => 2n * n + bit.reveal(), 0n)).toBe(mod(a) % 2n ** 33n)
    }
    for (const a of edges) for (const b of edges) agrees(a, b)
    await fc.assert(fc.property(number, number, agrees))
  })

  test('are drawn by reducing 512 random bits', async () => {
    const draws = (bytes: Uint8Array): void => {
      expect(field.random({ bytes: () => bytes }).reveal()).toBe(mod(bytesToBigint(bytes)))
    }
    draws(new Uint8Array(64).fill(255))
    await fc.assert(fc.property(fc.uint8Array({ minLength: 64, maxLength: 64 }), draws))
  })

  test('accept numbers up to 2^32 - 1, and byte strings of one fixed length', () => {
    for (const n of [0, 1, 2 ** 31, 2 ** 32 - 1]) expect(field.ofSmall(n).reveal()).toBe(BigInt(n))
    expect(() => field.fromBytes(new Uint8Array(31))).toThrow(RangeError)
  })
})
