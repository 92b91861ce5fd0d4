import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { concatBytes, toHex } from '@cipherlog/core'
import { byForm } from '@cipherlog/testkit/long-form'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import { ed25519 } from '@noble/curves/ed25519.js'
import { bytesToNumberLE, numberToBytesLE } from '@noble/curves/utils.js'
import { seed } from '@cipherlog/testkit/seed'
import { afterEach, expect, test, vi } from 'vitest'
import { verifierFor } from '../ed25519-node.ts'
import { publicKeyOf, sign, useTables, verify } from '../signature.ts'
import { verifyWithTables } from './index.ts'
import { signaturesToEarn } from './key-tables.ts'
import { nativeTables, tableVerifierFor } from './tables.fixture.ts'

const { Point } = ed25519
const L = Point.Fn.ORDER
const p = Point.Fp.ORDER
const order8 = Point.fromHex('26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05')
const torsion = Array.from({ length: 8 }, (_, i) => order8.multiplyUnsafe(BigInt(i)))

let draws = 0
const draw = (length: number): Uint8Array =>
  new Uint8Array(createHash('shake256', { outputLength: length }).update(`${seed} ${draws++}`).digest())
const drawScalar = (): bigint => (bytesToNumberLE(draw(40)) % (L - 1n)) + 1n
const bytesOf = (n: bigint): Uint8Array => numberToBytesLE(n, 32)

/** A signature with chosen R bytes, whose equation holds if R = nonce·B and A = secret·B. */
function signWith(secret: bigint, publicKey: Uint8Array, nonce: bigint, r: Uint8Array, message: Uint8Array) {
  const k = bytesToNumberLE(createHash('sha512').update(r).update(publicKey).update(message).digest())
  return concatBytes(r, bytesOf((nonce + k * secret) % L))
}

/** Signatures that the owner of a key can make, and changes of a good one. */
function edgeCases(secret: bigint, publicKey: Uint8Array, message: Uint8Array): Uint8Array[] {
  const withTorsion = [0n, 1n, L - 1n, drawScalar()].flatMap((nonce) => {
    const r = Point.BASE.multiplyUnsafe(nonce)
    return torsion.map((small) => signWith(secret, publicKey, nonce, r.add(small).toBytes(), message))
  })
  const notCanonical = [p, p + 1n, 2n ** 255n + 1n, 2n ** 255n + p - 1n, 2n ** 256n - 1n].map((r) =>
    signWith(secret, publicKey, 0n, bytesOf(r), message),
  )
  // R differs from the computed point in one bit: the lowest, the highest of y, or the sign of x.
  const nearMisses = [0n, 254n, 255n].map((bit) =>
    signWith(secret, publicKey, 1n, bytesOf(bytesToNumberLE(Point.BASE.toBytes()) ^ (1n << bit)), message),
  )
  const good = withTorsion.at(-8)!
  const s = bytesToNumberLE(good.subarray(32))
  const otherS = [0n, 1n, L - 1n, L, L + 1n, L - s, s + L, s + 8n * L, 2n ** 252n - 1n, 2n ** 252n, 2n ** 256n - 1n]
  return [
    ...withTorsion,
    ...notCanonical,
    ...nearMisses,
    ...otherS.map((other) => concatBytes(good.subarray(0, 32), bytesOf(other))),
  ]
}

test('the binary for Linux on x64 was built from the current sources', () => {
  const hash = createHash('sha256')
  for (const name of ['verify-tables.c', 'ed25519-tables.h', 'ed25519-field.h']) {
    hash.update(readFileSync(new URL(`../../../native/${name}`, import.meta.url)))
  }
  // On failure: npm run native.
  if (process.platform === 'linux' && process.arch === 'x64') expect(nativeTables).toBeDefined()
  if (nativeTables !== undefined) expect(nativeTables.source).toBe(hash.digest('hex'))
})

describeUnless(needs('the native addon', nativeTables !== undefined))(`a table (CIPHERLOG_SEED=${seed})`, () => {
  afterEach(() => useTables(undefined))

  test('gives the verdict of OpenSSL on edge cases of R and S, for extreme and random keys', () => {
    for (const secret of [1n, L - 1n, ...Array.from({ length: byForm(2, 200) }, drawScalar)]) {
      const publicKey = Point.BASE.multiply(secret).toBytes()
      const message = draw(52)
      // The rule refuses R = the identity before it asks either of them.
      const cases = edgeCases(secret, publicKey, message).slice(1)
      const verdicts = [tableVerifierFor(publicKey), verifierFor(publicKey)].map((verifier) =>
        cases.filter((signature) => verifier(message, signature)).map(toHex),
      )
      expect(verdicts[0]).toEqual(verdicts[1])
      expect(verdicts[0]).toHaveLength(3)
    }
  })

  test('verifies messages of every length around the blocks of SHA-512, and long ones, up to their last byte', () => {
    const secretKey = draw(32)
    const verifier = tableVerifierFor(publicKeyOf(secretKey))
    for (const length of [...Array.from({ length: 200 }, (_, i) => i), 65_536, 1_000_001]) {
      const message = Buffer.from(draw(length + 3)).subarray(3)
      const signature = sign(secretKey, message)
      expect(verifier(message, signature), `${length} bytes`).toBe(true)
      if (length === 0) continue
      message[length - 1]! ^= 1
      expect(verifier(message, signature), `${length} bytes, changed`).toBe(false)
    }
  })

  test('changes no verdict of verify(), for R = the identity and for keys of mixed order too', () => {
    const secret = drawScalar()
    const keys = [0, 1, 4].map((small) => Point.BASE.multiply(secret).add(torsion[small]!).toBytes())
    const acceptedNow = () =>
      keys.map((publicKey) => {
        const message = draw(52)
        const cases = edgeCases(secret, publicKey, message)
        return cases.flatMap((signature, i) => (verify(publicKey, message, signature) ? [i] : []))
      })
    const without = acceptedNow()
    expect(without).toEqual([[8, 16, 24], [], []])
    let samples = 0
    const random = { bytes: (length: number) => new Uint8Array(length).fill(++samples) }
    verifyWithTables({ bytesMax: 1_000_000, random, onDifference: (error) => expect.fail(error.message) })
    for (let good = 0; good <= signaturesToEarn; good += 3) expect(acceptedNow()).toEqual(without)
    expect(acceptedNow()).toEqual(without)
    // Only the acceptance by a table draws randomness.
    expect(samples).toBe(1)
  })

  test('is not used with a bound of 0, or with CIPHERLOG_NATIVE=off', ({ onTestFinished }) => {
    const isOn = (bytesMax: number) =>
      verifyWithTables({ bytesMax, random: { bytes: draw }, onDifference: (error) => expect.fail(error.message) })
    expect([isOn(1_000_000), isOn(0)]).toEqual([true, false])
    onTestFinished(() => void vi.unstubAllEnvs())
    vi.stubEnv('CIPHERLOG_NATIVE', 'off')
    expect(isOn(1_000_000)).toBe(false)
  })

  test('is refused for arrays of other sizes, and for bytes that are no canonical point', () => {
    const native = nativeTables!
    const [base, table] = [new Uint8Array(native.baseTableBytes), new Uint8Array(native.keyTableBytes)]
    const [key, signature] = [Point.BASE.toBytes(), new Uint8Array(64)]
    for (const call of [
      () => native.fillBaseTable(table),
      () => native.fillKeyTable(base, key),
      () => native.fillKeyTable(new Uint8Array(table.length + 1).subarray(1), key),
      () => native.fillKeyTable(table, key.subarray(1)),
      ...[2n, p + 1n, 2n ** 255n + 1n].map((bad) => () => native.fillKeyTable(table, bytesOf(bad))),
      () => native.verify(table, table, key, signature),
      () => native.verify(base, base, key, signature),
      () => native.verify(base, table, key, signature.subarray(1)),
    ]) {
      expect(call).toThrow(RangeError)
    }
  })
})

describeUnless(needs('the native addon', nativeTables !== undefined))(
  `the check of keys (CIPHERLOG_SEED=${seed})`,
  () => {
    const byNoble = (key: Uint8Array): boolean =>
      ed25519.utils.isValidPublicKey(key, false) && !Point.fromBytes(key).is0() && Point.fromBytes(key).isTorsionFree()

    test('accepts one of the eight cosets of a point, and no point of small order', () => {
      for (const secret of [0n, 1n, L - 1n, ...Array.from({ length: byForm(20, 2000) }, drawScalar)]) {
        const keys = torsion.map((small) => Point.BASE.multiplyUnsafe(secret).add(small).toBytes())
        expect(keys.map((key) => nativeTables!.hasPrimeOrder(key))).toEqual(keys.map((_, i) => i === 0 && secret > 0n))
      }
    })

    test('gives the verdict of noble on all encodings that are not canonical, and on random bytes', () => {
      const ys = [...Array(19).keys()].map(BigInt).flatMap((y) => [y, p + y, p - y])
      const edges = ys.flatMap((y) => [bytesOf(y), bytesOf(y + 2n ** 255n)])
      for (const key of [...edges, ...Array.from({ length: byForm(200, 10_000) }, () => draw(32))])
        expect(nativeTables!.hasPrimeOrder(key), toHex(key)).toBe(byNoble(key))
      expect(() => nativeTables!.hasPrimeOrder(draw(31))).toThrow(RangeError)
    })
  },
)
