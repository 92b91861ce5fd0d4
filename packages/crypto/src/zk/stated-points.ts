/**
 * Points that a command states beside its proof, such as a ciphertext. The proof holds an eighth of each, as of its own
 * points. That shows that the stated point is in the subgroup, and puts it into the transcript.
 */
import { babyjubjub } from '@noble/curves/misc.js'
import { concatBytes } from '@cipherlog/core'
import { decodeElgamalPoint, elgamalPointBytes } from '../evaluate/elgamal/point.ts'
import type { Point, SecretTerm } from './group.ts'
import type { Secret } from './secret.ts'
import { demand, type ProofReader, type ProofWriter } from './transcript.ts'

/** @returns the 64 bytes of the sum, for the command's body. */
export function writeStated(out: ProofWriter, label: string, terms: readonly SecretTerm[]): Uint8Array {
  return out.group.encodePoint(out.group.decodeTimesCofactor(out.secretPoint(label, terms)))
}

/** @throws DecodeError unless `stated` is the point that the proof holds. */
export function readStated(from: ProofReader, label: string, stated: Uint8Array): Point {
  const point = from.point(label)
  demand(stated.length === elgamalPointBytes && point.equals(babyjubjub.Point.fromAffine(decodeElgamalPoint(stated))))
  return point
}

/** Encrypts m under the key: c1 = r·G and c2 = m·G + r·key. @returns the 128 bytes of the ciphertext. */
export function writeCiphertext(out: ProofWriter, key: Point, m: Secret, r: Secret): Uint8Array {
  const { G } = out.group
  const c1 = writeStated(out, 'c1', [[r, G]])
  const c2 = writeStated(out, 'c2', [
    [m, G],
    [r, key],
  ])
  return concatBytes(c1, c2)
}

/** @throws DecodeError as {@link readStated}, and if c1 is the identity, which would show the plaintext. */
export function readCiphertext(from: ProofReader, ciphertext: Uint8Array): { c1: Point; c2: Point } {
  const c1 = readStated(from, 'c1', ciphertext.subarray(0, elgamalPointBytes))
  demand(!c1.is0())
  return { c1, c2: readStated(from, 'c2', ciphertext.subarray(elgamalPointBytes)) }
}
