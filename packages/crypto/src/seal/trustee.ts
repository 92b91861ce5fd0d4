/**
 * The secrets of a trustee: its dealing of a shared key (Pedersen, "A threshold cryptosystem without a trusted party",
 * 1991), its share of that key, and its decryption shares. The public side is in evaluate/elgamal/threshold.ts.
 *
 * Invariant: coefficients, shares and nonces are never a `bigint`, and no branch and no index depends on them.
 */
import { babyjubjub } from '@noble/curves/misc.js'
import { concatBytes, equalBytes, type Random } from '@cipherlog/core'
import {
  decodeElgamalPoint,
  elgamalPopChallenge,
  publicShareOf,
  type ElgamalPopStatement,
} from '../evaluate/elgamal/index.ts'
import { babyJubjub } from '../zk/baby-jubjub.ts'
import {
  equalLogarithms,
  firstPointsOf,
  sharesTranscript,
  type DecryptionShares,
  type SharesStatement,
} from '../zk/decryption-shares.ts'
import { proveLinear } from '../zk/linear.ts'
import type { Secret } from '../zk/secret.ts'
import { writeStated } from '../zk/stated-points.ts'
import { ProofWriter } from '../zk/transcript.ts'
import { hedged } from '../hash/hedged.ts'

export interface DealtKey {
  /** Feldman commitments to the coefficients, the constant first; 64 bytes each. */
  readonly commitments: Uint8Array[]
  /** The proof of possession of the constant, for `verifyElgamalPop`. */
  readonly possession: Uint8Array
  /** The secret share of each trustee, 32 bytes big-endian. */
  readonly shares: Uint8Array[]
}

/** Deals a random polynomial, of which `threshold` shares determine the constant. */
export function dealKey(
  { threshold, trustees }: { readonly threshold: number; readonly trustees: number },
  dealer: Omit<ElgamalPopStatement, 'publicKey'>,
  random: Random,
): DealtKey {
  const { secrets } = babyJubjub()
  const bound = hedged(random, `dealing ${threshold} ${trustees} ${dealer.keyEpoch}`, dealer.cluster, dealer.keyset)
  const coefficients = Array.from({ length: threshold }, () => secrets.random(bound))
  const commitments = coefficients.map(multipleOfG)
  const shares = Array.from({ length: trustees }, (_, trustee) => {
    const x = secrets.of(BigInt(trustee + 1))
    return coefficients.reduceRight((value, coefficient) => value.times(x).plus(coefficient)).toBytes()
  })
  const nonce = secrets.random(bound)
  const commitment = multipleOfG(nonce)
  const challenge = secrets.of(elgamalPopChallenge({ ...dealer, publicKey: commitments[0]! }, commitment))
  const possession = concatBytes(commitment, nonce.plus(challenge.times(coefficients[0]!)).toBytes())
  return { commitments, possession, shares }
}

/** Whether a share of 32 bytes is the value for this trustee of the polynomial with these commitments. */
export function fitsCommitments(share: Uint8Array, commitments: readonly Uint8Array[], trustee: number): boolean {
  return equalBytes(multipleOfG(babyJubjub().secrets.fromBytes(share)), publicShareOf(commitments, trustee))
}

/** A trustee's share of the joint key: the sum of the shares that were dealt to it. */
export function sumOfShares(shares: readonly Uint8Array[]): Uint8Array {
  const { secrets } = babyJubjub()
  return shares.reduce((sum, share) => sum.plus(secrets.fromBytes(share)), secrets.of(0n)).toBytes()
}

/**
 * Makes a decryption share of each sum, and proves them.
 * @param statement - the caller has added its sums up from proven ballots. Shares of other points would open whatever
 *   those are.
 * @param share - the trustee's share of the key, 32 bytes.
 */
export function proveShares(statement: SharesStatement, share: Uint8Array, random: Random): DecryptionShares {
  const group = babyJubjub()
  const secret = group.secrets.fromBytes(share)
  const bases = firstPointsOf(statement.sums).map((c1) => babyjubjub.Point.fromAffine(decodeElgamalPoint(c1)))
  const bound = hedged(random, 'shares', statement.context, statement.publicShare, statement.sums, share)
  const out = new ProofWriter(group, sharesTranscript(group, statement), bound)
  for (const base of bases) out.point('c1', [[1n, base]])
  const shares = concatBytes(...bases.map((base) => writeStated(out, 'share', [[secret, base]])))
  proveLinear(out, equalLogarithms(group, bases), [secret])
  return { shares, proof: out.bytes() }
}

function multipleOfG(secret: Secret): Uint8Array {
  const group = babyJubjub()
  return group.encodePoint(group.secretSum([[secret, group.G]]))
}
