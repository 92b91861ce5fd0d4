/**
 * Homomorphic cells: one slice per key epoch. `storedCell` is the form in which a replica keeps a cell. The other
 * arrays below are hashed: into cell digests (label `cell`) and into contribution chains (label `cell-chain`).
 */
import { array, bytes, encode, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import { labelledHash, labels, sha256 } from '@cipherlog/crypto/hash'
import { digest, namespaceName } from './common.ts'
import { keyBytesMax } from './command-bundle.ts'

/** Slices of a cell. */
export const storedSlicesMax = 256

/** [epoch, count, SHA-256 of sum, chain, declared bound]. */
export const sliceDigestInput = tuple(uint(), uint(), digest, digest, uint())
/** CBOR [number, namespace, key, slices in order of epoch]; label `cell`. */
export const cellDigestInput = tuple(
  uint(),
  namespaceName,
  bytes(0, keyBytesMax),
  array(sliceDigestInput, storedSlicesMax),
)
/** CBOR [number]: the digest of a removed cell, which keeps its index in the tree; label `cell`. */
export const tombstoneInput = tuple(uint())
/** CBOR [previous chain, leaf, command, weight, SHA-256 of the ciphertext]; label `cell-chain`. */
export const chainInput = tuple(digest, uint(), uint(255), uint(), digest)

/**
 * CBOR [previous chain, leaf, command, older epoch, count and chain of its slice]: a slice that a rekey has joined to this
 * one; label `cell-chain`.
 */
export const rekeyChainInput = tuple(digest, uint(), uint(255), uint(), uint(), digest)

export const storedSlice = record('slice', {
  keyEpoch: [1, uint(0xffff_ffff, 1)],
  count: [2, uint()],
  /** Canonical bytes of the suite: 128 for ElGamal; for BFV the uncompressed form that has passed the gate. */
  sum: [3, bytes(0, 524_401)],
  chain: [4, digest],
  /** Vectors: the sum of their declared bounds. Amounts: how many contributions may be negative. */
  bound: [5, uint()],
})
export const storedCell = record('cell', {
  number: [1, uint()],
  namespace: [2, namespaceName],
  key: [3, bytes(0, keyBytesMax)],
  slices: [4, array(storedSlice, storedSlicesMax)],
})
export type StoredCell = TypeOf<typeof storedCell>
export type StoredSlice = TypeOf<typeof storedSlice>

/** A cell as a reader gets it: with its index among all cells and its path to the state root. */
export const cellProof = record('cell-proof', {
  cell: [1, storedCell],
  /** Number of cells under the state root. */
  cellCount: [2, uint(Number.MAX_SAFE_INTEGER, 1)],
  path: [3, array(digest, 64)],
})
export type CellProof = TypeOf<typeof cellProof>

/** SHA-256(label `cell` ‖ 00 ‖ CBOR [number, namespace, key, slices]), 32 bytes. */
export function cellDigest({ number, namespace, key, slices }: StoredCell): Uint8Array {
  return labelledHash(
    labels.cell,
    encode(cellDigestInput, [
      number,
      namespace,
      key,
      slices.map(({ keyEpoch, count, sum, chain, bound }): [number, number, Uint8Array, Uint8Array, number] => [
        keyEpoch,
        count,
        sha256(sum),
        chain,
        bound,
      ]),
    ]),
  )
}
