/** The group ristretto255 (RFC 9496) and Merlin transcripts, with the generators and labels of Solana's range proofs. */
import { pippenger } from '@noble/curves/abstract/curve.js'
import { ristretto255, ristretto255_hasher } from '@noble/curves/ed25519.js'
import { bytesToNumberLE, numberToBytesLE } from '@noble/curves/utils.js'
import { keccakP, sha3_512, shake256 } from '@noble/hashes/sha3.js'
import { concatBytes, utf8 } from '@cipherlog/core'
import type { Group, Term } from './group.ts'
import { SecretField } from './secret.ts'
import type { Transcript } from './transcript.ts'

const { Point } = ristretto255
const { Fn } = Point
export type RistrettoPoint = typeof Point.BASE

const fromUniformBytes = (bytes: Uint8Array): RistrettoPoint => ristretto255_hasher.deriveToCurve!(bytes)
const generatorsMax = 64
const [g, h] = ['G', 'H'].map((letter) => {
  const bytes = shake256(utf8(`GeneratorsChain${letter}`), { dkLen: 64 * generatorsMax })
  return Array.from({ length: generatorsMax }, (_, i) => fromUniformBytes(bytes.subarray(64 * i, 64 * (i + 1))))
})

function sum(terms: readonly Term<RistrettoPoint>[]): RistrettoPoint {
  const [factors, points] = [terms.map(([factor]) => Fn.create(factor)), terms.map(([, point]) => point)]
  return pippenger(Point, points, factors)
}

export const ristretto: Group<RistrettoPoint> = {
  Fn,
  secrets: new SecretField(Fn.ORDER),
  G: Point.BASE,
  H: fromUniformBytes(sha3_512(Point.BASE.toBytes())),
  generators: (count) => [g!.slice(0, count), h!.slice(0, count)],
  sum,
  secretSum: (terms) => sum(terms.map(([factor, point]) => [factor.reveal(), point])),
  isIdentity: (point) => point.is0(),
  cofactor: 1n,
  overCofactor: (point) => point,
  pointBytes: 32,
  encodePoint: (point) => point.toBytes(),
  decodeTimesCofactor: (bytes) => Point.fromBytes(bytes),
  encodeScalar: (n) => numberToBytesLE(n, 32),
  decodeScalar: bytesToNumberLE,
}

/** The three operations of STROBE-128 that Merlin uses, by their flags. */
const [metaData, data, extract] = [18, 2, 7]
const rate = 166

class Strobe {
  readonly #state = new Uint8Array(200)
  #at = 0
  #operationAt = 0

  constructor(protocol: string) {
    this.#state.set([1, rate + 2, 1, 0, 1, 96, ...utf8('STROBEv1.0.2')])
    keccakP(new Uint32Array(this.#state.buffer))
    this.absorb(metaData, utf8(protocol))
  }

  absorb(flags: number, bytes: Uint8Array): void {
    const previous = this.#operationAt
    this.#operationAt = this.#at + 1
    for (const byte of [previous, flags, ...bytes]) {
      this.#state[this.#at++]! ^= byte
      if (this.#at === rate) this.#endBlock()
    }
  }

  /** @param length - less than the rate. */
  squeeze(length: number): Uint8Array {
    this.absorb(extract, new Uint8Array(0))
    if (this.#at > 0) this.#endBlock()
    const bytes = this.#state.slice(0, length)
    this.#state.fill(0, 0, length)
    this.#at = length
    return bytes
  }

  #endBlock(): void {
    this.#state[this.#at]! ^= this.#operationAt
    this.#state[this.#at + 1]! ^= 0x04
    this.#state[rate + 1]! ^= 0x80
    keccakP(new Uint32Array(this.#state.buffer))
    this.#at = this.#operationAt = 0
  }
}

/** @param context - room for 8 commitments, and then their 8 lengths in bits. */
export function solanaTranscript(context: Uint8Array): Transcript {
  const strobe = new Strobe('Merlin v1.0')
  const announce = (label: string, length: number) =>
    strobe.absorb(metaData, concatBytes(utf8(label), numberToBytesLE(length, 4)))
  const append = (label: string, bytes: Uint8Array): void => {
    announce(label, bytes.length)
    strobe.absorb(data, bytes)
  }
  const challenge = (label: string): bigint => {
    announce(label, 64)
    return Fn.create(bytesToNumberLE(strobe.squeeze(64)))
  }
  append('dom-sep', utf8('solana-zk-elgamal-proof-program-v1'))
  append('dom-sep', utf8('batched-range-proof-instruction'))
  append('commitments', context.subarray(0, 256))
  append('bit-lengths', context.subarray(256))
  return {
    append,
    challenge(label) {
      const n = challenge(label)
      // Solana draws a further challenge here.
      if (label === 'w') challenge('c')
      return n
    },
    begin(protocol, bits, count = 1) {
      append('dom-sep', utf8(protocol === 'range' ? 'range-proof' : protocol))
      append('n', numberToBytesLE(bits! * count, 8))
    },
  }
}
