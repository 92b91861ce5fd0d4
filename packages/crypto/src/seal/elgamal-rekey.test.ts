import { babyjubjub } from '@noble/curves/misc.js'
import { bigintToBytes, concatBytes, systemRandom } from '@cipherlog/core'
import { describe, expect, test } from 'vitest'
import {
  addElgamal,
  decodeElgamalPoint,
  elgamalIdentity,
  encodeElgamalPoint,
  rekeyShiftBytes,
  shiftElgamal,
  verifyElgamalRekey,
} from '../evaluate/elgamal/index.ts'
import { bn254ScalarOrder } from '../hash/index.ts'
import { elgamalSecretScalar, encryptElgamal, generateElgamalKey } from './elgamal.ts'
import { openElgamal } from './elgamal-open.ts'
import { rekeyElgamal } from './elgamal-rekey.ts'

const { Point } = babyjubjub
const order2 = Point.fromAffine({ x: 0n, y: bn254ScalarOrder - 1n })
const [before, after] = [generateElgamalKey(systemRandom), generateElgamalKey(systemRandom)]
const keys = concatBytes(before.publicKey, after.publicKey)
const context = systemRandom.bytes(32)
const amounts = [5n, 70_000n, 0n]
const sums = amounts.map(
  (amount) => encryptElgamal({ publicKey: before.publicKey, amount, random: systemRandom }).ciphertext,
)
const rekeyed = rekeyElgamal({ from: before.secretKey, to: after.secretKey, sums, context, random: systemRandom })
const { shifts, proof } = rekeyed
const shiftOf = (bytes: Uint8Array, i: number) => bytes.subarray(i * rekeyShiftBytes + 64, (i + 1) * rekeyShiftBytes)

/** The shifts with `change` applied to the E of some sums. */
function changed(places: readonly number[], change: (point: typeof Point.ZERO) => typeof Point.ZERO): Uint8Array {
  const out = shifts.slice()
  for (const i of places) {
    const point = Point.fromAffine(decodeElgamalPoint(shifts, i * rekeyShiftBytes + 64))
    out.set(encodeElgamalPoint(change(point).toAffine()), i * rekeyShiftBytes + 64)
  }
  return out
}

test('rekeyed sums open to the same values under the new key, and no longer under the old key', async () => {
  expect(verifyElgamalRekey({ keys, context, shifts }, proof)).toBe(true)
  for (const [i, amount] of amounts.entries()) {
    const ciphertext = shiftElgamal(sums[i]!, shiftOf(shifts, i))
    expect(await openElgamal({ secretKey: after.secretKey, ciphertext, max: 100_000n })).toBe(amount)
    await expect(openElgamal({ secretKey: before.secretKey, ciphertext, max: 1000n })).rejects.toThrow(/No amount/)
    const fresh = encryptElgamal({ publicKey: after.publicKey, amount: 9n, random: systemRandom }).ciphertext
    const total = addElgamal(ciphertext, fresh)
    expect(await openElgamal({ secretKey: after.secretKey, ciphertext: total, max: 100_000n })).toBe(amount + 9n)
  }
})

test('a sum that equals the identity can be rekeyed too', () => {
  const moved = rekeyElgamal({
    from: before.secretKey,
    to: after.secretKey,
    context,
    random: systemRandom,
    sums: [elgamalIdentity, sums[0]!],
  })
  expect(verifyElgamalRekey({ keys, context, shifts: moved.shifts }, moved.proof)).toBe(true)
  expect(shiftElgamal(elgamalIdentity, shiftOf(moved.shifts, 0))).toEqual(elgamalIdentity)
})

describe('verifyElgamalRekey() rejects', () => {
  const [, other] = [0, generateElgamalKey(systemRandom)]
  const response = BigInt('0x' + Buffer.from(proof.subarray(32)).toString('hex'))
  test.each<[string, Parameters<typeof verifyElgamalRekey>]>([
    ['one-sum-shifted-by-an-amount', [{ keys, context, shifts: changed([1], (e) => e.add(Point.BASE)) }, proof]],
    [
      'two-sums-shifted-by-amounts-that-cancel',
      [
        {
          keys,
          context,
          shifts: changed([0], (e) => e.add(Point.BASE)).map((byte, i) =>
            i < 128 ? byte : changed([1], (e) => e.subtract(Point.BASE))[i]!,
          ),
        },
        proof,
      ],
    ],
    ['another-old-key', [{ keys: concatBytes(other.publicKey, after.publicKey), context, shifts }, proof]],
    ['another-new-key', [{ keys: concatBytes(before.publicKey, other.publicKey), context, shifts }, proof]],
    ['exchanged-keys', [{ keys: concatBytes(after.publicKey, before.publicKey), context, shifts }, proof]],
    ['another-command', [{ keys, context: systemRandom.bytes(32), shifts }, proof]],
    ['a-sum-left-out', [{ keys, context, shifts: shifts.subarray(rekeyShiftBytes) }, proof]],
    ['truncated-proof', [{ keys, context, shifts }, proof.subarray(0, 63)]],
    ['trailing-garbage', [{ keys, context, shifts }, concatBytes(proof, Uint8Array.of(0))]],
    [
      'response-plus-L',
      [{ keys, context, shifts }, concatBytes(proof.subarray(0, 32), bigintToBytes(response + Point.Fn.ORDER, 32))],
    ],
  ])('%s', (_name, [statement, bytes]) => {
    expect(verifyElgamalRekey(statement, bytes)).toBe(false)
  })
})

test('points of order 2 that cancel in the proof of two shifts do not corrupt the sums', async () => {
  const poisoned = changed([0, 1], (e) => e.add(order2))
  for (const [i, amount] of amounts.entries()) {
    const ciphertext = shiftElgamal(sums[i]!, shiftOf(poisoned, i))
    expect(ciphertext).toEqual(shiftElgamal(sums[i]!, shiftOf(shifts, i)))
    expect(await openElgamal({ secretKey: after.secretKey, ciphertext, max: 100_000n })).toBe(amount)
  }
  // The earlier design, which added E itself: such a sum can never be opened.
  const added = Point.fromAffine(decodeElgamalPoint(sums[0]!, 64)).add(
    Point.fromAffine(decodeElgamalPoint(shifts, 64)).double().double().double().add(order2),
  )
  const lost = concatBytes(sums[0]!.subarray(0, 64), encodeElgamalPoint(added.toAffine()))
  await expect(openElgamal({ secretKey: after.secretKey, ciphertext: lost, max: 1000n })).rejects.toThrow(/No amount/)
})

test('the old key and the shift of a c1 reveal its plaintext, which is why a c1 needs a proof', async () => {
  const victim = encryptElgamal({ publicKey: after.publicKey, amount: 4242n, random: systemRandom }).ciphertext
  // The victim's c1 as a contribution under the old key, by somebody who does not know its r.
  const stolen = rekeyElgamal({
    from: before.secretKey,
    to: after.secretKey,
    context,
    random: systemRandom,
    sums: [concatBytes(victim.subarray(0, 64), elgamalIdentity.subarray(64))],
  })
  const oldMultiple = Point.fromAffine(decodeElgamalPoint(victim)).multiply(elgamalSecretScalar(before.secretKey))
  const shift = Point.fromAffine(decodeElgamalPoint(stolen.shifts, 64)).double().double().double()
  const message = Point.fromAffine(decodeElgamalPoint(victim, 64)).subtract(oldMultiple).subtract(shift)
  expect(message.equals(Point.BASE.multiply(4242n))).toBe(true)
})

test('equal and malformed keys are refused', () => {
  const input = { sums, context, random: systemRandom }
  const { secretKey } = before
  expect(() => rekeyElgamal({ ...input, from: secretKey, to: secretKey })).toThrow('both keys are the same')
  expect(() => rekeyElgamal({ ...input, from: secretKey.subarray(1), to: after.secretKey })).toThrow(RangeError)
})
