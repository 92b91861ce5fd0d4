/**
 * Proves from tiles that one tree of a log extends another, so that a log cannot be truncated, forked or rewritten
 * unnoticed.
 */
import { equalBytes, VerificationError } from '@cipherlog/core'
import { consistencyProof } from '@cipherlog/merkle/tree'
import { tilePath, verifyConsistency } from '@cipherlog/merkle/verify'
import type { Connection } from '../transport/connection.ts'
import { BehindError } from '../transport/replicas.ts'

export interface KnownTree {
  readonly treeSize: number
  readonly rootHash: Uint8Array
  /** The note; empty if only a policy names the checkpoint. */
  readonly checkpoint: string
}

/** Reads the tiles of a replica. They are not verified. */
export function tilesOf(connection: Connection) {
  return async (level: number, index: number, width: number): Promise<Uint8Array> => {
    // A tile that was partial may be full now.
    const tile =
      (await connection.tile(tilePath(level, index, width))) ?? (await connection.tile(tilePath(level, index)))
    if (tile === undefined) throw new BehindError(`The replica lacks tile ${level}/${index}; ask another one.`)
    return tile
  }
}

/**
 * Checks with the replica's tiles that the larger tree begins with the smaller one. The proof is verified, so the
 * replica need not be trusted.
 * @throws VerificationError `ERR_VERIFY_CONSISTENCY` with both notes.
 */
export async function checkConsistency(connection: Connection, smaller: KnownTree, larger: KnownTree): Promise<void> {
  if (smaller.treeSize === larger.treeSize && equalBytes(smaller.rootHash, larger.rootHash)) return
  const proof = await consistencyProof(smaller.treeSize, larger.treeSize, tilesOf(connection))
  try {
    verifyConsistency({
      size1: smaller.treeSize,
      root1: smaller.rootHash,
      size2: larger.treeSize,
      root2: larger.rootHash,
      proof,
    })
  } catch (cause) {
    if (!(cause instanceof VerificationError)) throw cause
    throw new VerificationError(
      'ERR_VERIFY_CONSISTENCY',
      `The log of ${larger.treeSize} leaves does not extend the one of ${smaller.treeSize}; keep both checkpoints.`,
      { cause, details: { smaller: smaller.checkpoint, larger: larger.checkpoint } },
    )
  }
}

/**
 * Checks that the offered tree and the newest known tree are consistent.
 * @returns the larger of the two.
 */
export async function checkExtends(connection: Connection, known: KnownTree, offered: KnownTree): Promise<KnownTree> {
  const isNewer = offered.treeSize >= known.treeSize
  await (isNewer ? checkConsistency(connection, known, offered) : checkConsistency(connection, offered, known))
  return isNewer ? offered : known
}
