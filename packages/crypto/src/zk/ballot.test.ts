import { babyjubjub } from '@noble/curves/misc.js'
import { concatBytes } from '@cipherlog/core'
import { byForm } from '@cipherlog/testkit/long-form'
import { opaque, seededRandom } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import { decodeElgamalPoint, encodeElgamalPoint } from '../evaluate/elgamal/index.ts'
import { generateElgamalKey, openElgamal } from '../seal/index.ts'
import { babyJubjub, babyJubjubOnNoble } from './baby-jubjub.ts'
import { ballotProofBytes, proveBallot, readBallot, type Ballot, type BallotStatement } from './ballot.ts'
import { allHold, readProof } from './batch.ts'
import type { Group } from './group.ts'

const random = seededRandom('ballots')
const { publicKey, secretKey } = generateElgamalKey(random)
const one: BallotStatement = { publicKey, context: opaque('context', 32), least: 1, most: 1 }

const prove = (votes: readonly number[], statement = one) => proveBallot(babyJubjub(), statement, votes, random)
const read = (ballot: Ballot, statement = one, group: Group = babyJubjub()) =>
  readProof(() => readBallot(group, statement, ballot))
const holds = (ballot: Ballot, statement = one, group: Group = babyJubjub()) =>
  allHold(group, [read(ballot, statement, group)])

describe('a ballot', () => {
  test.each([
    { votes: [1], least: 1, most: 1, isValid: true },
    { votes: [0, 0, 1], least: 1, most: 1, isValid: true },
    { votes: [0, 0, 0], least: 0, most: 2, isValid: true },
    { votes: [1, 0, 1], least: 0, most: 2, isValid: true },
    { votes: [1, 1, 1], least: 0, most: 2, isValid: false },
    { votes: [0, 0, 0], least: 1, most: 1, isValid: false },
    { votes: [1, 1, 0], least: 1, most: 1, isValid: false },
    { votes: [2, 0, 0], least: 0, most: 2, isValid: false },
    { votes: [1000, 0, 0], least: 1, most: 1, isValid: false },
  ])('$votes for $least to $most choices holds: $isValid', ({ votes, least, most, isValid }) => {
    const statement = { ...one, least, most }
    const ballot = prove(votes, statement)
    expect(ballot.proof).toHaveLength(ballotProofBytes(votes.length, statement))
    expect(holds(ballot, statement)).toBe(isValid)
  })

  test('encrypts its votes in the same way as amounts', async () => {
    const { ciphertext } = prove([0, 1])
    const open = (at: number) => openElgamal({ secretKey, ciphertext: ciphertext.subarray(at, at + 128), max: 2n })
    expect([await open(0), await open(128)]).toEqual([0n, 1n])
  })

  test('gets the same verification result with noble', () => {
    expect([prove([0, 1]), prove([1, 1])].map((each) => holds(each, one, babyJubjubOnNoble))).toEqual([true, false])
  })

  test.each<[string, Partial<BallotStatement>]>([
    ['another voter or poll', { context: opaque('another context', 32) }],
    ['another key', { publicKey: generateElgamalKey(random).publicKey }],
    ['other bounds of the same size', { least: 2, most: 2 }],
    ['bounds that allow nothing', { least: 2, most: 1 }],
  ])('fails verification for %s', (_, other) => {
    expect(holds(prove([0, 1]), { ...one, ...other })).toBe(false)
  })

  test('fails verification with its options swapped', () => {
    const { ciphertext, proof } = prove([0, 1])
    const swapped = (bytes: Uint8Array) =>
      concatBytes(bytes.subarray(128, 256), bytes.subarray(0, 128), bytes.subarray(256))
    expect(holds({ ciphertext: swapped(ciphertext), proof: swapped(proof) })).toBe(false)
  })

  test('fails verification with a changed, missing or extra byte', () => {
    const ballot = prove([0, 1])
    for (const part of ['ciphertext', 'proof'] as const) {
      const bytes = ballot[part]
      const changed = [bytes.subarray(1), concatBytes(bytes, Uint8Array.of(0)), new Uint8Array(0)]
      for (let at = bytes.length - 1; at >= 0; at -= byForm(32, 1)) changed.push(bytes.with(at, bytes[at]! ^ 1))
      expect(changed.filter((each) => holds({ ...ballot, [part]: each }))).toEqual([])
    }
  })

  test('fails verification with a point of order 2 added to a ciphertext', () => {
    const { Point } = babyjubjub
    const { ciphertext, proof } = prove([0, 1])
    const moved = Point.fromAffine(decodeElgamalPoint(ciphertext, 64)).add(
      Point.fromAffine({ x: 0n, y: Point.Fp.neg(1n) }),
    )
    ciphertext.set(encodeElgamalPoint(moved.toAffine()), 64)
    expect(read({ ciphertext, proof })).toBeUndefined()
  })

  test('fails its whole batch if it is invalid', () => {
    const [first, second, invalid] = [
      [1, 0],
      [0, 1],
      [1, 1],
    ].map((votes) => read(prove(votes)))
    expect(allHold(babyJubjub(), [first, second])).toBe(true)
    expect(allHold(babyJubjub(), [first, invalid, second])).toBe(false)
  })
})
