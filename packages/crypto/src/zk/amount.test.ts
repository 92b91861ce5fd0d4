import { createHash } from 'node:crypto'
import { babyjubjub } from '@noble/curves/misc.js'
import { bigintToBytes, bytesToBigint, concatBytes, toHex, utf8 } from '@cipherlog/core'
import { byForm } from '@cipherlog/testkit/long-form'
import { seededRandom } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import { addElgamal, decodeElgamalPoint } from '../evaluate/elgamal/index.ts'
import { encryptElgamal, generateElgamalKey } from '../seal/elgamal.ts'
import { openElgamal } from '../seal/elgamal-open.ts'
import { amountProofBytes, amountTranscript, proveAmount, readAmount, sameAmount } from './amount.ts'
import type { AmountStatement, ProvenAmount } from './amount.ts'
import { babyJubjub, babyJubjubOnNoble, registeredPoint } from './baby-jubjub.ts'
import { allHold, readProof } from './batch.ts'
import type { Group, Point } from './group.ts'
import { proveLinear } from './linear.ts'
import { proveRange } from './range-proof.ts'
import { writeCiphertext } from './stated-points.ts'
import { ProofWriter, transcriptOf, type Transcript } from './transcript.ts'

const Curve = babyjubjub.Point
const group = babyJubjub()
const random = seededRandom('amounts')
const { publicKey, secretKey } = generateElgamalKey(random)
const statement: AmountStatement = { bits: 32, publicKey, context: random.bytes(32) }
const good = proveAmount(group, statement, 1999, random)

const read = (proven: ProvenAmount, of = statement, on = group) => readProof(() => readAmount(on, of, proven))
const holds = (proven: ProvenAmount, of = statement, on = group) => allHold(on, [read(proven, of, on)])
const pointAt = (bytes: Uint8Array, at: number): Point => Curve.fromAffine(decodeElgamalPoint(bytes, at))

interface Cheat {
  readonly encrypted?: bigint
  readonly committed?: bigint
  readonly r?: bigint
  readonly transcript?: Transcript
  readonly on?: Group
}

/** The steps of `proveAmount`, without its checks. */
function cheat({ encrypted = 7n, committed = encrypted, r = 12_345n, transcript, on = group }: Cheat): ProvenAmount {
  const out = new ProofWriter(on, transcript ?? amountTranscript(on, statement), random)
  const [m, inV, gamma] = [on.secrets.of(encrypted), on.secrets.of(committed), out.randomSecret()]
  const key = registeredPoint(publicKey)
  const ciphertext = writeCiphertext(out, key, m, on.secrets.of(r))
  out.secretPoint('V', [[inV, on.G], [gamma, on.H]]) // prettier-ignore
  proveLinear(out, sameAmount(on, key), [m, on.secrets.of(r), gamma])
  proveRange(out, statement.bits, [{ m: inV, gamma }])
  return { ciphertext, proof: out.bytes() }
}

describe('proveAmount()', () => {
  test.each([
    [16, 0],
    [16, 65_535],
    [32, 0],
    [32, 2 ** 32 - 1],
  ] as const)(
    // prettier-ignore
    'with %i bits proves %i, in a ciphertext that adds to those of Groth16 counters',
    async (bits, amount) => {
      const proven = proveAmount(group, { ...statement, bits }, amount, random)
      expect(proven.proof).toHaveLength(amountProofBytes(bits))
      expect(holds(proven, { ...statement, bits })).toBe(true)
      const ciphertext = addElgamal(proven.ciphertext, encryptElgamal({ publicKey, amount: 5n, random }).ciphertext)
      const [from, max] = [BigInt(amount), BigInt(amount + 10)]
      expect(await openElgamal({ secretKey, ciphertext, from, max })).toBe(from + 5n)
    },
  )

  test('refuses an amount outside the range', () => {
    for (const amount of [-1, 2 ** 32, 0.5, NaN])
      expect(() => proveAmount(group, statement, amount, random)).toThrow(RangeError)
    expect(() => proveAmount(group, { ...statement, bits: 16 }, 2 ** 16, random)).toThrow(RangeError)
  })

  test('gives the same bytes on noble, and matches the recorded bytes', () => {
    const [fast, slow] = [group, babyJubjubOnNoble].map((on) => proveAmount(on, statement, 1999, seededRandom('twins')))
    expect(fast).toEqual(slow)
    expect(holds(fast!, statement, babyJubjubOnNoble)).toBe(true)
    // Logs hold such proofs, so generators, transcript and layout must never change.
    expect(createHash('sha256').update(fast!.proof).digest('hex')).toBe(
      '4411f349baa875bcb509df71b52bc90adcbfdb51e168987eac4d72e0fa44ff60',
    )
  })
})

describe('the proof of an amount fails', () => {
  test.each<[string, Cheat]>([
    ['for 2^32', { encrypted: 2n ** 32n }],
    ['for -1', { encrypted: -1n }],
    ['if V holds another amount', { encrypted: 2n ** 40n, committed: 7n }],
    ['if c1 is the identity', { r: 0n }],
  ])('%s', (_name, how) => {
    expect(holds(cheat({}))).toBe(true)
    const forged = cheat(how)
    expect([holds(forged), holds(forged, statement, babyJubjubOnNoble)]).toEqual([false, false])
    expect(allHold(group, [read(good), read(forged), read(good)])).toBe(false)
  })

  test('for another command, key, range or ciphertext', () => {
    const others = [
      { context: random.bytes(32) },
      { publicKey: generateElgamalKey(random).publicKey },
      { bits: 16 } as const,
    ]
    for (const other of others) expect(holds(good, { ...statement, ...other })).toBe(false)
    const { ciphertext } = cheat({})
    for (const half of [0, 64]) {
      const mixed = good.ciphertext.slice()
      mixed.set(ciphertext.subarray(half, half + 64), half)
      expect(holds({ ...good, ciphertext: mixed })).toBe(false)
    }
  })

  test('if a byte is changed, missing or added', () => {
    for (const part of ['proof', 'ciphertext'] as const) {
      const bytes = good[part]
      for (let at = bytes.length - 1; at >= 0; at -= byForm(32, 1)) {
        expect(holds({ ...good, [part]: bytes.with(at, bytes[at]! ^ 1) }), `byte ${at} of the ${part}`).toBe(false)
      }
      for (const other of [bytes.subarray(0, -1), concatBytes(bytes, Uint8Array.of(0)), new Uint8Array(0)]) {
        expect(read({ ...good, [part]: other })).toBeUndefined()
      }
    }
  })

  test('if the order is added to a scalar', () => {
    const last = bytesToBigint(good.proof.subarray(-32))
    const proof = concatBytes(good.proof.subarray(0, -32), bigintToBytes(last + group.Fn.ORDER, 32))
    expect(read({ ...good, proof })).toBeUndefined()
  })

  test('in a batch with another proof whose error would cancel its own', () => {
    const shifted = (by: bigint): ProvenAmount => {
      const last = group.Fn.create(bytesToBigint(good.proof.subarray(-32)) + by)
      return { ...good, proof: concatBytes(good.proof.subarray(0, -32), bigintToBytes(last, 32)) }
    }
    // The last scalar enters one equation linearly, and no challenge follows it.
    expect(allHold(group, [read(shifted(1n)), read(shifted(-1n))])).toBe(false)
    expect(read(shifted(1n))!.digest).not.toEqual(read(good)!.digest)
  })
})

describe('a point of small order', () => {
  const { Fp } = Curve
  const order2 = Curve.fromAffine({ x: 0n, y: Fp.neg(1n) })
  const order4 = Curve.fromAffine({ x: Fp.inv(Fp.sqrt(Curve.CURVE().a)), y: 0n })

  test('in a ciphertext is refused, alone and in a batch where two would cancel', () => {
    for (const small of [order2, order4]) {
      for (const at of [0, 64]) {
        const ciphertext = good.ciphertext.slice()
        ciphertext.set(group.encodePoint(pointAt(ciphertext, at).add(small)), at)
        const proven = read({ ...good, ciphertext })
        expect([allHold(group, [proven]), allHold(group, [proven, proven])]).toEqual([false, false])
      }
    }
  })

  test('in a proof is cleared by the cofactor, so batch and single verification agree', () => {
    for (const small of [order2, order4]) {
      const on: Group = { ...group, encodePoint: (point) => group.encodePoint(point.add(small)) }
      const { proof } = cheat({ on })
      const ciphertext = concatBytes(...[0, 64].map((at) => group.encodePoint(pointAt(proof, at).clearCofactor())))
      const proven = { ciphertext, proof }
      expect(pointAt(proof, 128).isTorsionFree()).toBe(false)
      expect([holds(proven), holds(proven, statement, babyJubjubOnNoble)]).toEqual([true, true])
      expect(allHold(group, [read(good), read(proven)])).toBe(true)
    }
  })
})

describe('the transcript', () => {
  const parts = [statement.context, publicKey]

  test('is the chain of hashes that the protocol describes', () => {
    const hash = (...all: Uint8Array[]) =>
      new Uint8Array(
        createHash('sha256')
          .update(concatBytes(...all))
          .digest(),
      )
    let state = hash(utf8('cipherlog/v1/transcript\0range-32'))
    const append = (name: string, bytes: Uint8Array) => (state = hash(state, utf8(`${name}\0`), bytes))
    for (const part of parts) append('statement', part)
    append('range', Uint8Array.of(0, 0, 0, 32, 0, 0, 0, 1))
    const expected = BigInt(`0x${toHex(append('y', Uint8Array.of(0)))}${toHex(append('y', Uint8Array.of(1)))}`)
    const transcript = amountTranscript(group, statement)
    transcript.begin('range', 32, 1)
    expect(transcript.challenge('y')).toBe(expected % group.Fn.ORDER)
  })

  test('of the verifier covers the kind and the statement, so a proof that omits either is rejected', () => {
    const mutants = [transcriptOf(group, '', ...parts), ...parts.map((part) => transcriptOf(group, 'range-32', part))]
    for (const transcript of mutants) expect(holds(cheat({ transcript }))).toBe(false)
  })

  test('of the verifier covers every size and message, so a proof that omits one is rejected', () => {
    const omitting = (omitted: number, names: string[] = []): Transcript => {
      const real = amountTranscript(group, statement)
      return {
        challenge: (label) => real.challenge(label),
        begin: (name, ...sizes) => void (names.push(name) - 1 === omitted || real.begin(name, ...sizes)),
        append: (name, bytes) => void (names.push(name) - 1 === omitted || real.append(name, bytes)),
      }
    }
    const names: string[] = []
    expect(holds(cheat({ transcript: omitting(-1, names) }))).toBe(true)
    expect(names.join(' ')).toBe(
      `c1 c2 V linear K K K z z z range A S T_1 T_2 t_x t_x_blinding e_blinding inner-product ${'L R '.repeat(5)}ipp_a ipp_b`,
    )
    // No challenge of the proof follows the last two. They enter the weights of a batch.
    for (const [i, name] of names.slice(0, -2).entries()) {
      expect(holds(cheat({ transcript: omitting(i) })), `${name}, input ${i}`).toBe(false)
    }
  })
})
