/** Tells a replica that has yet to publish a verified tree from one that has lost it. */
import type { PublishedCheckpoint } from '@cipherlog/api'
import { errorCode } from '@cipherlog/core'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { Connection } from '../../transport/connection.ts'
import { BehindError } from '../../transport/replicas.ts'
import type { TrustedState } from '../trusted-state.ts'

const publishMsMax = 500

/**
 * Waits until a replica has published the newest tree that this client has verified. Verifies nothing.
 * @throws BehindError with both notes if the replica does not have that tree; `ERR_NOT_PUBLISHED` if it cannot publish now.
 */
export async function publishedUpTo(
  connection: Connection,
  { origin, newest }: Pick<TrustedState, 'origin' | 'newest'>,
  offered: PublishedCheckpoint,
): Promise<PublishedCheckpoint> {
  const isBehind = ({ checkpoint }: PublishedCheckpoint): boolean => {
    const tree = checkpointIn(checkpoint)
    return tree.origin === origin && tree.size < newest!.treeSize
  }
  if (newest === undefined || !isBehind(offered)) return offered
  try {
    // A request for a receipt closes the batch.
    await connection.receipt(newest.treeSize - 1, publishMsMax)
    const next = await connection.checkpoint()
    if (!isBehind(next)) return next
  } catch (error) {
    if (errorCode(error) !== 'ERR_NOT_FOUND') throw error
  }
  throw new BehindError(`The replica lacks the tree of ${newest.treeSize} leaves that this client has verified.`, {
    note: offered.checkpoint,
    knownNote: newest.checkpoint,
  })
}
