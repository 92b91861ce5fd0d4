/**
 * Proves the hashes of many leaves under one checkpoint, from tiles.
 *
 * Invariant: a returned hash is in the signed tree. So one replica with wrong tiles cannot make an honest quorum look faulty.
 */
import { InclusionProofs } from '@cipherlog/merkle/tree'
import { verifyInclusion } from '@cipherlog/merkle/verify'
import type { Connection } from '../../transport/connection.ts'
import { BehindError } from '../../transport/replicas.ts'
import { tilesOf } from '../consistency.ts'
import type { LogView } from '../log-view.ts'
import { awaitPublished } from '../stored-command.ts'

const hashBytes = 32
const tileWidth = 256

/**
 * Waits for a checkpoint that covers the leaves.
 * @returns the note of the checkpoint, and the hash of each leaf in the given order.
 */
export async function provePublishedHashes(
  connection: Connection,
  view: LogView,
  leaves: readonly number[],
): Promise<{ readonly note: string; readonly hashes: Uint8Array[] }> {
  const last = Math.max(...leaves)
  const note = (await awaitPublished(connection, last)).proof.checkpoint
  const { size: treeSize, rootHash } = await view.accept(connection, note)
  if (treeSize <= last)
    throw new BehindError(`The checkpoint of the replica does not cover leaf ${last}; ask another one.`)
  const fetchTile = tilesOf(connection)
  /** The tiles of level 0, by index. */
  const tiles = new Map<number, Promise<Uint8Array>>()
  const leafTile = (index: number): Promise<Uint8Array> => {
    if (!tiles.has(index)) tiles.set(index, fetchTile(0, index, Math.min(tileWidth, treeSize - index * tileWidth)))
    return tiles.get(index)!
  }
  const proofs = new InclusionProofs(
    (level, index, width) => (level === 0 ? leafTile(index) : fetchTile(level, index, width)),
    Infinity,
  )
  const hashes: Uint8Array[] = []
  for (const leafIndex of leaves) {
    const at = (leafIndex % tileWidth) * hashBytes
    const leafHash = new Uint8Array(hashBytes)
    leafHash.set((await leafTile(Math.floor(leafIndex / tileWidth))).subarray(at, at + hashBytes))
    verifyInclusion({ leafIndex, treeSize, rootHash, leafHash, proof: await proofs.of(leafIndex, treeSize) })
    hashes.push(leafHash)
  }
  return { note, hashes }
}
