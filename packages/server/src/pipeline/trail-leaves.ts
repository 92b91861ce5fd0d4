/**
 * Reads leaves of this replica's trail. Readers would refuse a leaf that the disk has damaged, but the replica would never learn
 * of it. So the damage is detected here: the trail is told, and the reader gets `ERR_UNAVAILABLE`.
 */
import { concatBytes, DecodeError, emptyBytes, equalBytes, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { bundleBytesMax, leafKinds, recordIn, type CommandBundle } from '@cipherlog/format'
import { InclusionProofs } from '@cipherlog/merkle/tree'
import { leafHash, verifyInclusion, type Checkpoint } from '@cipherlog/merkle/verify'
import { bundleOfLeaf, zeroedInLeaf, TrailDamagedError, type TrailReader } from '@cipherlog/storage'

export interface TrailLeaf {
  readonly record: Uint8Array
  /** Empty for a batch record. */
  readonly signed: Uint8Array
  /** Undefined if the leaf is of another kind. */
  readonly bundle: CommandBundle | undefined
}

/** More than a bundle takes with its signature. */
const signedBytesMax = bundleBytesMax + 1024

export async function readLeaf(trail: TrailReader, index: number): Promise<TrailLeaf> {
  const record = await trail.readEntry(index)
  const checked = (signed: Uint8Array) => ({ record, signed, bundle: bundleOfLeaf({ entry: record, signed }) })
  try {
    if (isBundle(record)) return checked(await trail.readRange('bundle', index, 0, signedBytesMax))
  } catch (error) {
    // The read below opens the pack again, and names the damage if there is any.
    if (!(error instanceof DecodeError)) throw error
  }
  return checked(await trail.readSigned(index))
}

/** Each body takes a read of its own, so more of them are faster to read with the rest of their leaf. */
const singleBodiesMax = 4

/**
 * The ciphertexts of a few commands, joined. Undefined if the caller must read all bodies of the leaf instead, which also
 * tell why one is not intact: it may be erased, expired or damaged.
 * @param commands - in ascending order.
 */
export async function readFewBodies(
  trail: TrailReader,
  leaf: number,
  { heads }: CommandBundle,
  commands: readonly number[],
): Promise<Uint8Array | undefined> {
  if (commands.length > singleBodiesMax || trail.isArchived(leaf)) return undefined
  const bodies: Uint8Array[] = []
  let start = 0
  for (const [command, { ciphertext, proof }] of heads.entries()) {
    if (commands.includes(command)) {
      if (ciphertext === undefined || proof !== undefined) return undefined
      const body = await trail.readRange('body', leaf, start, ciphertext.bytes).catch((error: unknown) => {
        // The read of all bodies opens the pack again, and names the damage if there is any.
        if (!(error instanceof DecodeError)) throw error
      })
      if (body === undefined || !equalBytes(sha256(body), ciphertext.sha256)) return undefined
      bodies.push(body)
    }
    start += (ciphertext?.bytes ?? 0) + (proof?.bytes ?? 0)
  }
  return concatBytes(...bodies)
}

/** Every record begins with a small map whose first value is the kind of its leaf. */
export const isBundle = (record: Uint8Array): boolean => record[2] === leafKinds.commandBundle

/** A number for each trail, by which the caches of a node tell its logs apart. */
export function numberOf(trail: TrailReader): number {
  let number = trailNumbers.get(trail)
  if (number === undefined) trailNumbers.set(trail, (number = trailCount++))
  return number
}

const trailNumbers = new WeakMap<TrailReader, number>()
let trailCount = 0

export async function logTimeAt(trail: TrailReader, leaf: number): Promise<number> {
  return recordIn(await trail.readEntry(leaf)).logTime
}

/**
 * Runs `check` on the bodies of a leaf, which the trail does not verify, because only the ledger knows what is erased.
 * @throws CipherlogError `ERR_UNAVAILABLE` if they are damaged; the other errors of `check`.
 */
export function unlessDamaged<T>(trail: Pick<TrailReader, 'damaged'>, leaf: number, check: () => T): T {
  try {
    return check()
  } catch (cause) {
    throw cause instanceof DecodeError ? trail.damaged(leaf, cause) : cause
  }
}

/** The commands of a leaf whose bodies are zeros. @throws as {@link unlessDamaged} */
export async function readZeroed(trail: TrailReader, leaf: number, bundle: CommandBundle): Promise<number[]> {
  const body = await trail.readBody(leaf)
  return unlessDamaged(trail, leaf, () => zeroedInLeaf(bundle, body))
}

/** The number of tiles of each trail that stay in memory for proofs. They cover 65,536 leaves, and take 4 MiB. */
const proofTilesMax = 256
const proofsOf = new WeakMap<TrailReader, InclusionProofs>()

function proofs(trail: TrailReader): InclusionProofs {
  let made = proofsOf.get(trail)
  if (made === undefined) {
    made = new InclusionProofs((level, at, width) => trail.readTile(level, at, width), proofTilesMax)
    proofsOf.set(trail, made)
  }
  return made
}

/** The most leaves by which an answer extends the tree that its client knows. */
const extensionLeavesMax = 512

/** The hashes that lead a client from the tree of `from` leaves to that of `to`. Empty if that is too far. */
export async function extensionOf(trail: TrailReader, from: number, to: number) {
  if (from >= to || to - from > extensionLeavesMax || from < trail.trailFrom)
    return { peaks: emptyBytes, hashes: emptyBytes }
  // The path of a tree's last leaf consists of the perfect subtrees before it.
  const peaks = (await proofs(trail).of(from, from + 1)).reverse()
  const hashes: Uint8Array[] = []
  for (let first = from - (from % 256); first < to; first += 256) {
    const width = Math.min(256, to - first)
    hashes.push((await trail.readTile(0, first / 256, width)).subarray(32 * Math.max(0, from - first), 32 * width))
  }
  return { peaks: concatBytes(...peaks), hashes: concatBytes(...hashes) }
}

/** Proves that `record` is at `index` of the tree with this checkpoint. */
export async function proveLeaf(
  trail: TrailReader,
  index: number,
  record: Uint8Array,
  { size, rootHash }: Pick<Checkpoint, 'size' | 'rootHash'>,
): Promise<Uint8Array[]> {
  const proof = await proofs(trail).of(index, size)
  try {
    verifyInclusion({ leafIndex: index, treeSize: size, leafHash: leafHash(record), proof, rootHash })
  } catch (error) {
    if (!(error instanceof VerificationError)) throw error
    // The trail has verified its tiles against its newest ones, so the checkpoint is what the disk has damaged.
    throw trail.damaged(trail.size - 1, new TrailDamagedError('checkpoint', 'is not that of this tree'))
  }
  return proof
}
