/**
 * Derives the commitment to a content key, which makes all readers of an envelope agree on one key, and blinds names with
 * a name key.
 */
import { native } from '#symmetric'
import { CborWriter, emptyBytes, majorType } from '@cipherlog/core'
import { cborArray } from '../hash/cbor-array.ts'
import { hmacSha256, labelledBytes, labelledMac, labels } from '../hash/index.ts'

/** The key itself. @throws RangeError unless it is 32 bytes. */
export function checkedContentKey(contentKey: Uint8Array): Uint8Array {
  if (contentKey.length !== 32) throw new RangeError(`a content key is 32 bytes, not ${contentKey.length}`)
  return contentKey
}

/**
 * `commit` of an envelope: HMAC(contentKey, label, CBOR[cluster, client, keyset, keyEpoch, subject or empty]), 32
 * bytes. A reader compares it after opening a wrap. AES-GCM alone does not commit: one ciphertext can open under two
 * keys to two plaintexts.
 * @throws RangeError if the content key is not 32 bytes.
 */
export function commitContentKey(input: {
  readonly contentKey: Uint8Array
  /** 32 bytes. */
  readonly cluster: Uint8Array
  /** 16 bytes. */
  readonly client: Uint8Array
  /** 16 bytes. */
  readonly keyset: Uint8Array
  readonly keyEpoch: number
  /** The unit of erasure, 1 to 64 bytes; absent means empty. */
  readonly subject?: Uint8Array | undefined
}): Uint8Array {
  const { contentKey, cluster, client, keyset, keyEpoch, subject = emptyBytes } = input
  return labelledMac(
    checkedContentKey(contentKey),
    labels.commit,
    cborArray(cluster, client, keyset, keyEpoch, subject),
  )
}

/** All names share this writer, because making one costs more than the rest of {@link blindName}. */
const nameWriter = new CborWriter(2048)
const nameLabel = labelledBytes(labels.name)
const partitionLabel = labelledBytes(labels.partition)
/** The length of the prefix of each stored key in a partition. */
const partitionBytes = 16

/**
 * The stored key of a name: version ‖ HMAC(nameKey, label `name`, CBOR[cluster, namespace, name]), 33 bytes. It hides
 * names from servers, but equal names have equal bytes, so equality and frequency remain visible.
 *
 * In a partition it is P ‖ version ‖ HMAC(nameKey, label `name`, CBOR[cluster, namespace, name, partition]), 49 bytes,
 * where P is the first half of HMAC(partitionKey, label `partition`, CBOR[cluster, namespace, partition]). So all names of
 * a partition are adjacent, and servers see which ones these are.
 * @param input.partitionKey - the name key with which the namespace began; default: `nameKey`.
 * @throws RangeError if a name key is not 32 bytes or the version not 0 to 255.
 */
export function blindName(input: {
  readonly nameKey: Uint8Array
  readonly nameKeyVersion: number
  readonly partitionKey?: Uint8Array | undefined
  readonly cluster: Uint8Array
  readonly namespace: string
  readonly name: string
  readonly partition?: string | undefined
}): Uint8Array {
  const { nameKey, nameKeyVersion, partition, partitionKey = nameKey } = input
  const { length } = nameKey.length === 32 ? partitionKey : nameKey
  if (length !== 32) throw new RangeError(`a name key is 32 bytes, not ${length}`)
  if (!Number.isInteger(nameKeyVersion) || nameKeyVersion < 0 || nameKeyVersion > 255)
    throw new RangeError(`a name key version is 0 to 255, not ${nameKeyVersion}`)
  if (partition === undefined) {
    const out = new Uint8Array(33)
    out[0] = nameKeyVersion
    writeMac(input, nameLabel, [input.name], out, 1)
    return out
  }
  const out = new Uint8Array(partitionBytes + 33)
  // The hash of the name overwrites the second half.
  writeMac({ ...input, nameKey: partitionKey }, partitionLabel, [partition], out, 0)
  out[partitionBytes] = nameKeyVersion
  writeMac(input, nameLabel, [input.name, partition], out, partitionBytes + 1)
  return out
}

/** A namespace, with the name key that it began with. */
interface BlindingScope {
  /** 32 bytes. */
  readonly nameKey: Uint8Array
  readonly cluster: Uint8Array
  readonly namespace: string
}

/** The partition id: the 16 bytes P of {@link blindName}. */
export function blindPartition({ nameKey, cluster, namespace }: BlindingScope, partition: string): Uint8Array {
  return labelledMac(nameKey, labels.partition, cborArray(cluster, namespace, partition)).slice(0, partitionBytes)
}

/**
 * The first 16 bytes of HMAC(nameKey, label `tag`, CBOR[cluster, namespace, partition, name, value]). Equal tags of two
 * partitions therefore look unrelated.
 * @param partition - empty for an append without a partition.
 */
export function blindTag(
  { nameKey, cluster, namespace }: BlindingScope,
  partition: string,
  [name, value]: readonly [string, string],
): Uint8Array {
  return labelledMac(nameKey, labels.tag, cborArray(cluster, namespace, partition, name, value)).slice(0, 16)
}

/** V8 allocates a buffer when native code first uses a short array, which costs more than the MAC. So one array serves all. */
const sharedMac = new Uint8Array(32)

/** Writes the 32 bytes of HMAC(nameKey, label, CBOR[cluster, namespace, ...texts]). */
function writeMac(
  { nameKey, cluster, namespace }: Parameters<typeof blindName>[0],
  label: Uint8Array,
  texts: readonly string[],
  to: Uint8Array,
  at: number,
): void {
  nameWriter.reset()
  nameWriter.raw(label)
  nameWriter.head(majorType.array, 2 + texts.length)
  nameWriter.bytes(cluster)
  nameWriter.text(namespace)
  for (const text of texts) nameWriter.text(text)
  const message = nameWriter.finishView()
  // One call instead of two hashes: every command blinds a name.
  native?.hmacSha256(nameKey, message, sharedMac)
  to.set(native === undefined ? hmacSha256(nameKey, message) : sharedMac, at)
}
