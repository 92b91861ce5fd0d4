import { concatBytes } from '@cipherlog/core'
import { opaque, seededRandom } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import {
  addElgamalEach,
  elgamalIdentity,
  openWithShares,
  publicShareOf,
  sumOfPoints,
  verifyElgamalPop,
} from '../evaluate/elgamal/index.ts'
import { allHold, babyJubjub, readProof, readShares, sharesProofBytes } from '../zk/index.ts'
import { encryptElgamal } from './elgamal.ts'
import { dealKey, fitsCommitments, proveShares, sumOfShares } from './trustee.ts'

const random = seededRandom('trustees')
const trustees = [0, 1, 2, 3, 4]
const dealer = { cluster: opaque('cluster', 32), keyset: opaque('keyset and dealer', 48), keyEpoch: 1 }
const dealt = trustees.map(() => dealKey({ threshold: 3, trustees: 5 }, dealer, random))
const commitments = [0, 1, 2].map((degree) => sumOfPoints(dealt.map((each) => each.commitments[degree]!)))
const shares = trustees.map((trustee) => sumOfShares(dealt.map((each) => each.shares[trustee]!)))

const encrypted = (amount: bigint) => encryptElgamal({ publicKey: commitments[0]!, amount, random }).ciphertext
const sum = addElgamalEach(encrypted(3n), encrypted(4n))
const statementOf = (trustee: number, sums = sum) => ({
  publicShare: publicShareOf(commitments, trustee),
  context: opaque('context', 32),
  sums,
})
const holds = (...[statement, made]: [ReturnType<typeof statementOf>, ReturnType<typeof proveShares>]) =>
  allHold(babyJubjub(), [readProof(() => readShares(babyJubjub(), statement, made))])
const made = trustees.map((trustee) => proveShares(statementOf(trustee), shares[trustee]!, random))
const openedBy = (some: readonly number[], max = 10) =>
  openWithShares(sum, new Map(some.map((trustee) => [trustee, made[trustee]!.shares])), max)

describe('a dealing', () => {
  const [{ commitments: own, possession, shares: given }] = dealt as [(typeof dealt)[0]]

  test('gives each trustee a share that is valid for no other trustee', () => {
    expect(trustees.map((trustee) => fitsCommitments(given[1]!, own, trustee))).toEqual([
      false,
      true,
      false,
      false,
      false,
    ])
  })

  test('proves possession for its own dealer only', () => {
    expect(verifyElgamalPop({ ...dealer, publicKey: own[0]! }, possession)).toBe(true)
    expect(verifyElgamalPop({ ...dealer, keyset: opaque('another dealer', 48), publicKey: own[0]! }, possession)).toBe(
      false,
    )
  })
})

describe('decryption shares', () => {
  test('of any three or more of five trustees open a sum, in any order', () => {
    expect([[0, 1, 2], [4, 2, 0], [1, 3, 4], trustees].map((some) => openedBy(some))).toEqual([7, 7, 7, 7])
  })

  test('of only two trustees do not open a sum', () => {
    expect(openedBy([1, 3], 100)).toBeUndefined()
  })

  test('open a sum at its bound, but not above it', () => {
    expect([openedBy([0, 1, 2], 7), openedBy([0, 1, 2], 6)]).toEqual([7, undefined])
  })

  test('can be proven for several sums, including the identity', () => {
    const statement = statementOf(0, concatBytes(sum, elgamalIdentity))
    const both = proveShares(statement, shares[0]!, random)
    expect(both.proof).toHaveLength(sharesProofBytes(2))
    expect(holds(statement, both)).toBe(true)
  })

  test('fail verification for another secret, trustee, command or sum', () => {
    expect(holds(statementOf(0), made[0]!)).toBe(true)
    expect(holds(statementOf(0), proveShares(statementOf(0), shares[1]!, random))).toBe(false)
    expect(holds(statementOf(1), made[0]!)).toBe(false)
    expect(holds(statementOf(0), { ...made[0]!, shares: made[1]!.shares })).toBe(false)
    expect(holds({ ...statementOf(0), context: opaque('another context', 32) }, made[0]!)).toBe(false)
    const otherC2 = concatBytes(sum.subarray(0, 64), encrypted(1n).subarray(64))
    expect(holds(statementOf(0, otherC2), made[0]!)).toBe(false)
  })

  test('fail verification with a changed or missing byte', () => {
    const { proof } = made[0]!
    const changed = [proof.subarray(1)]
    for (let at = proof.length - 1; at >= 0; at -= 32) changed.push(proof.with(at, proof[at]! ^ 1))
    expect(changed.filter((each) => holds(statementOf(0), { ...made[0]!, proof: each }))).toEqual([])
    expect(holds(statementOf(0, sum.subarray(1)), made[0]!)).toBe(false)
  })
})
