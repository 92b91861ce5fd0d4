/** The part of a rekey that needs both secret keys (evaluate/elgamal/rekey.ts has the protocol). */
import { babyjubjub } from '@noble/curves/misc.js'
import { concatBytes, type Random } from '@cipherlog/core'
import {
  babyJubjubOrder,
  decodeElgamalPoint,
  elgamalPointBytes,
  encodeElgamalPoint,
  encodeRekeyProof,
  rekeyBatch,
} from '../evaluate/elgamal/index.ts'
import { elgamalSecretScalar, randomScalar, secretMultiple } from './elgamal.ts'
import { hedged } from '../hash/hedged.ts'

const { Point } = babyjubjub
const { Fn } = Point

/** Shifts of sums, and the proof that they lead from the one key to the other. */
export interface ElgamalRekey {
  /** c1 ‖ E of each sum. */
  readonly shifts: Uint8Array
  /** 64 bytes. */
  readonly proof: Uint8Array
}

/**
 * Makes the shifts of sums, and proves them. About 3 ms a sum.
 *
 * A shift shows (sk′ − sk)·c1. Give it only for sums whose contributions were proven: an attacker who knows the old
 * secret key and gets the shift of a c1 of their choice can open what was encrypted with it under the new key.
 * @param input.sums - 128 bytes each, verified against a cosigned checkpoint.
 * @param input.context - the context of the command, 32 bytes.
 * @throws RangeError if a secret key is malformed or both are the same; {@link DecodeError} on a malformed sum.
 */
export function rekeyElgamal(input: {
  readonly from: Uint8Array
  readonly to: Uint8Array
  readonly sums: readonly Uint8Array[]
  readonly context: Uint8Array
  readonly random: Random
}): ElgamalRekey {
  const { context, sums, random } = input
  const [from, to] = [elgamalSecretScalar(input.from), elgamalSecretScalar(input.to)]
  const difference = Fn.sub(to, from)
  if (difference === 0n) throw new RangeError('both keys are the same')
  const eighth = Fn.div(difference, 8n)
  const shifts = concatBytes(
    ...sums.flatMap((sum) => {
      const c1 = Point.fromAffine(decodeElgamalPoint(sum))
      return [sum.subarray(0, elgamalPointBytes), encodeElgamalPoint(secretMultiple(c1, eighth).toAffine())]
    }),
  )
  const keys = concatBytes(...[from, to].map((secret) => encodeElgamalPoint(Point.BASE.multiply(secret).toAffine())))
  const { a, challenge } = rekeyBatch({ keys, context, shifts })
  const k = randomScalar(hedged(random, 'rekey', context, shifts, input.from, input.to))
  const e = challenge(Point.BASE.multiply(k), secretMultiple(a, k))
  return { shifts, proof: encodeRekeyProof(e, (k + e * difference) % babyJubjubOrder) }
}
