/**
 * The transform of Fiat and Shamir (docs/reference/protocol.md "Transcripts"). A proof is written and read only through a
 * transcript.
 *
 * Invariant: a challenge depends on the kind of proof, on the whole statement, and on every message before it. Proofs that
 * omit one of them can be forged (Bernhard, Pereira and Warinschi, "How not to prove yourself", 2012).
 */
import { bytesToBigint, concatBytes, DecodeError, utf8, writeU32, type Random } from '@cipherlog/core'
import { labelledHash, labels, sha256Of } from '../hash/index.ts'
import type { Group, Point, SecretTerm, Term } from './group.ts'
import type { Secret } from './secret.ts'

/** Bytes of a scalar in a proof. */
export const scalarBytes = 32

export interface Transcript {
  /** Begins a protocol within the proof. */
  begin(protocol: string, ...sizes: number[]): void
  append(label: string, bytes: Uint8Array): void
  /** A scalar that depends on everything so far. */
  challenge(label: string): bigint
}

/** A chain of SHA-256 hashes that begins with the kind of proof and the parts of its statement. */
export function transcriptOf({ Fn }: Pick<Group, 'Fn'>, kind: string, ...statement: readonly Uint8Array[]): Transcript {
  let state = labelledHash(labels.transcript, utf8(kind))
  const append = (label: string, bytes: Uint8Array): Uint8Array => (state = sha256Of(state, utf8(`${label}\0`), bytes))
  for (const part of statement) append('statement', part)
  return {
    append,
    begin(protocol, ...sizes) {
      const bytes = new Uint8Array(4 * sizes.length)
      sizes.forEach((size, i) => writeU32(bytes, 4 * i, size))
      append(protocol, bytes)
    },
    challenge: (label) =>
      Fn.create(bytesToBigint(concatBytes(append(label, Uint8Array.of(0)), append(label, Uint8Array.of(1))))),
  }
}

/** Collects the messages of a prover. */
export class ProofWriter<P = Point> {
  readonly group: Group<P>
  readonly transcript: Transcript
  readonly #random: Random
  readonly #messages: Uint8Array[] = []
  /** 1/cofactor, as a public number and as an operand for secrets. */
  readonly #shrink: readonly [bigint, Secret]

  constructor(group: Group<P>, transcript: Transcript, random: Random) {
    this.group = group
    this.transcript = transcript
    this.#random = random
    const inverse = group.Fn.inv(group.cofactor)
    this.#shrink = [inverse, group.secrets.of(inverse)]
  }

  randomSecret(): Secret {
    return this.group.secrets.random(this.#random)
  }

  /** Sends a sum of secret multiples. @returns the message. */
  secretPoint(label: string, terms: readonly SecretTerm<P>[]): Uint8Array {
    const shrunk = terms.map(([factor, point, mark]): SecretTerm<P> =>
      mark === 'bit' ? [factor, this.group.overCofactor(point), mark] : [factor.times(this.#shrink[1]), point],
    )
    const sum = this.group.secretSum(shrunk)
    return this.#send(label, this.group.encodePoint(sum))
  }

  /** Sends a sum of multiples whose factors could be published. */
  point(label: string, terms: readonly Term<P>[]): void {
    const sum = this.group.sum(terms.map(([factor, point]) => [factor * this.#shrink[0], point]))
    this.#send(label, this.group.encodePoint(sum))
  }

  scalar(label: string, n: bigint): void {
    this.#send(label, this.group.encodeScalar(this.group.Fn.create(n)))
  }

  /** The proof: all messages in order. */
  bytes(): Uint8Array {
    return concatBytes(...this.#messages)
  }

  #send(label: string, message: Uint8Array): Uint8Array {
    this.transcript.append(label, message)
    this.#messages.push(message)
    return message
  }
}

/** Reads the messages of a proof, which is attacker-controlled, and collects the equations that they must satisfy. */
export class ProofReader<P = Point> {
  readonly group: Group<P>
  readonly transcript: Transcript
  readonly #equations: (readonly Term<P>[])[] = []
  #rest: Uint8Array

  constructor(group: Group<P>, transcript: Transcript, proof: Uint8Array) {
    this.group = group
    this.transcript = transcript
    this.#rest = proof
  }

  /** @throws DecodeError */
  point(label: string): P {
    return this.group.decodeTimesCofactor(this.#take(label, this.group.pointBytes))
  }

  /** @throws DecodeError */
  scalar(label: string): bigint {
    const n = this.group.decodeScalar(this.#take(label, scalarBytes))
    demand(n < this.group.Fn.ORDER)
    return n
  }

  /** The proof holds only if this sum is the identity. */
  expectZero(terms: readonly Term<P>[]): void {
    this.#equations.push(terms)
  }

  /** All equations. @throws DecodeError if bytes are left. */
  end(): readonly (readonly Term<P>[])[] {
    demand(this.#rest.length === 0)
    return this.#equations
  }

  #take(label: string, length: number): Uint8Array {
    demand(this.#rest.length >= length)
    const message = this.#rest.subarray(0, length)
    this.#rest = this.#rest.subarray(length)
    this.transcript.append(label, message)
    return message
  }
}

/** @throws DecodeError `ERR_PROOF_FORM`, for which a verifier answers that the proof does not hold. */
export function demand(condition: boolean): asserts condition {
  if (condition) return
  throw new DecodeError(
    'ERR_PROOF_FORM',
    'The proof does not have the form that its statement requires; create a new proof.',
  )
}
