/**
 * Commands `rekey` of namespaces with sums (docs/reference/protocol.md "Rekey"; rules 3 and newer). They move sums from an older key
 * version to the one in the command's head. The body `ciphertext` is `moved-sums` or `moved-vectors`.
 */
import { array, bytes, constant, record, tuple, uint, type TypeOf } from '@cipherlog/core'
import { keyBytesMax } from './command-bundle.ts'
import { sealedCellName } from './command-arguments.ts'
import { clusterId, digest, formatVersion, id16, namespaceName, signature } from './common.ts'

/** Sums in one command. A replica checks this many in about 0.1 s. */
export const movedSumsMax = 128

const movedSum = record(
  'moved-sum',
  {
    /** Stored key of the cell. */
    key: [1, bytes(1, keyBytesMax)],
    /** c1 of the slice as its reader saw it. If the slice has changed since, it is left as it is. */
    c1: [2, bytes(64)],
    /** (d/8 mod L)·c1, where d is the difference of the two secret keys: x ‖ y. */
    shift: [3, bytes(64)],
  },
  /** The cell's name under the new key version. It replaces those under the old one. */
  { name: [4, sealedCellName] },
)

/** Sums of amounts. The body `proof` beside it has 64 bytes: challenge ‖ response. */
export const movedSums = record('moved-sums', {
  /** The key version that the slices have. */
  from: [1, uint(0xffff_ffff, 1)],
  sums: [2, array(movedSum, movedSumsMax, 1)],
})

/** Sums of vectors in one command. A replica moves this many in about a second, in a thread of its own. */
export const movedVectorsMax = 256
/** bfv-8192 has the longest key-switching keys. */
const keySwitchBytesMax = 2_621_956

const movedVector = record(
  'moved-vector',
  {
    /** Stored key of the cell. */
    key: [1, bytes(1, keyBytesMax)],
    /** SHA-256 of the slice's sum as its reader saw it. If the slice has changed since, it is left as it is. */
    sum: [2, digest],
  },
  /** The cell's name under the new key version. It replaces those under the old one. */
  { name: [3, sealedCellName] },
)

/** Sums of vectors. The body `proof` beside it is `attestations`, because nothing proves where the key leads. */
export const movedVectors = record('moved-vectors', {
  /** The key version that the slices have. */
  from: [1, uint(0xffff_ffff, 1)],
  /** SEAL's encoding of a key-switching key (a relinearisation key in form), uncompressed. */
  keySwitch: [2, bytes(1, keySwitchBytesMax)],
  sums: [3, array(movedVector, movedVectorsMax, 1)],
})
export type MovedVectors = TypeOf<typeof movedVectors>

/** [index of a reader among the members of the new key version, signature]; label `statement`. */
const readerSignature = tuple(uint(63), signature)

/**
 * Signatures of two readers. The one who made the key-switching key signs `key-switch-claim`. The one who opened each sum
 * under both keys and found them equal signs `moved-vectors-claim`.
 */
export const attestations = array(readerSignature, 2, 2)

/** CBOR [cluster, keyset, older epoch, newer epoch, SHA-256 of the key-switching key]. */
export const keySwitchClaim = tuple(clusterId, id16, uint(0xffff_ffff, 1), uint(0xffff_ffff, 1), digest)
/** CBOR [cluster, namespace, keyset, newer epoch, SHA-256 of the `moved-vectors`]. */
export const movedVectorsClaim = tuple(clusterId, namespaceName, id16, uint(0xffff_ffff, 1), digest)

/** The file that one reader gives to another, who moves the sums with it. It holds no secret. */
export const keySwitches = record('key-switches', {
  version: [0, constant(formatVersion)],
  cluster: [1, clusterId],
  keyset: [2, id16],
  /** The key version to which they lead. */
  keyEpoch: [3, uint(0xffff_ffff, 1)],
  switches: [
    4,
    array(
      record('key-switch', {
        from: [1, uint(0xffff_ffff, 1)],
        keySwitch: [2, bytes(1, keySwitchBytesMax)],
        maker: [3, readerSignature],
      }),
      64,
    ),
  ],
})
export type KeySwitches = TypeOf<typeof keySwitches>
