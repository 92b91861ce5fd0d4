/**
 * A rescue lists only a few trees of a log's tail, and no interim ones. So a client has a replica prove that its newest tree is
 * part of the end that the operators have signed.
 */
import { equalBytes, errorCode } from '@cipherlog/core'
import { leafHash, parseTlogProof, verifyInclusion } from '@cipherlog/merkle/verify'
import { isLostTree, rescuedNote, tailOf, type PolicyView } from '@cipherlog/registry'
import { splitOrigin } from '@cipherlog/format'
import type { Connection } from '../../transport/connection.ts'
import { rootUpTo } from '../lasting-checkpoint.ts'
import { proofIn } from '../stored-command.ts'
import type { TrustedState } from '../trusted-state.ts'

/**
 * Advances the trusted state of an ended log to its rescued end, if that end is proven to extend it.
 * @param ask - runs a request on a replica that has the log's trail.
 */
export async function followRescue(
  trusted: TrustedState,
  policy: PolicyView,
  ask: (prove: (connection: Connection) => Promise<void>) => Promise<void>,
): Promise<void> {
  const { newest, origin } = trusted
  const tail = tailOf(policy, origin)
  if (tail === undefined || newest === undefined || newest.treeSize > tail.held || !isLostTree(tail, newest)) return
  const leafIndex = newest.treeSize - 1
  try {
    await ask(async (connection) => {
      const { generation } = splitOrigin(origin)
      const { leafRecord: record, tlogProof } = proofIn(await connection.receipt(leafIndex, 0, generation))
      const { proof } = parseTlogProof(tlogProof)
      verifyInclusion({ ...tail.end, leafIndex, leafHash: leafHash(record), proof })
      const root = rootUpTo(leafIndex, { record, proof, treeSize: tail.end.treeSize })
      if (equalBytes(root, newest.rootHash)) trusted.setCheckpoint({ ...tail.end, checkpoint: rescuedNote(tail) })
    })
  } catch (error) {
    // Without the old trail nothing shows that the tree was kept, so the caller reports it as lost.
    if (errorCode(error) !== 'ERR_TRAIL_NOT_HERE') throw error
  }
  await trusted.flush()
}
