/** The group of prime order in which proofs are made. The protocols use nothing else of a curve. */
import type { IField } from '@noble/curves/abstract/modular.js'
import type { CurvePoint } from '../evaluate/elgamal/curve-point.ts'
import type { Secret, SecretField } from './secret.ts'

/** A public point of Baby Jubjub, in the subgroup of prime order. */
export type Point = CurvePoint

/** A public multiple of a point. The factor may have any size and sign. */
export type Term<P = Point> = readonly [factor: bigint, point: P]

/** A secret multiple of a public point. A factor that everybody knows to be 0 or 1 can be marked, which saves work. */
export type SecretTerm<P = Point> = readonly [factor: Secret, point: P, mark?: 'bit']

export interface Group<P = Point> {
  /** Arithmetic on public scalars. */
  readonly Fn: IField<bigint>
  readonly secrets: SecretField
  /** The bases of a commitment m·G + γ·H. Nobody knows a relation between them and the generators. */
  readonly G: P
  readonly H: P
  /** The two vectors of `count` generators of a range proof. */
  generators(count: number): readonly [g: readonly P[], h: readonly P[]]

  /** Time depends on the factors. */
  sum(terms: readonly Term<P>[]): P
  /** No branch and no index depends on the factors. The sum itself must be public. */
  secretSum(terms: readonly SecretTerm<P>[]): P
  isIdentity(point: P): boolean

  /**
   * A proof holds P/cofactor for a point P, and its reader multiplies by the cofactor. So every point that is read has the
   * prime order, and a batch decides as single checks do.
   */
  readonly cofactor: bigint
  /** P/cofactor, for a point that recurs. */
  overCofactor(point: P): P
  readonly pointBytes: number
  encodePoint(point: P): Uint8Array
  /** The cofactor times the encoded point. @throws DecodeError unless the bytes are a canonical encoding. */
  decodeTimesCofactor(bytes: Uint8Array): P
  /** A scalar has 32 bytes. */
  encodeScalar(n: bigint): Uint8Array
  decodeScalar(bytes: Uint8Array): bigint
}
