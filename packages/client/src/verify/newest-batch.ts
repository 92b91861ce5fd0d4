/** The batch record with which the newest checkpoint of a log ends. It says how far that log has published. */
import { decode } from '@cipherlog/core'
import { batchRecord, type BatchRecord } from '@cipherlog/format'
import { leafHash, verifyInclusion } from '@cipherlog/merkle/verify'
import { type Connection } from '../transport/connection.ts'
import { type LogView } from './log-view.ts'

/** As one replica has it, and proven. @throws as {@link LogView.accept}; VerificationError. */
export async function newestBatchRecord(connection: Connection, view: LogView): Promise<BatchRecord> {
  const { checkpoint: note, lastLeaf, proof } = await connection.checkpoint()
  const { size: treeSize, rootHash } = await view.accept(connection, note)
  verifyInclusion({ leafIndex: treeSize - 1, treeSize, rootHash, leafHash: leafHash(lastLeaf), proof })
  return decode(batchRecord, lastLeaf)
}
