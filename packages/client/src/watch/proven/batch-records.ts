/** Proven batch records, for searches in a log. Their log times and the numbers of their newest key events never decrease. */
import { decode, VerificationError } from '@cipherlog/core'
import { batchRecord, leafKinds, leafRecordBytesMax, type BatchRecord } from '@cipherlog/format'
import type { OpenLog } from '../../trust/logs.ts'
import { fetchRecord } from '../../trust/stored-command.ts'
import { kindOf } from './proven-leaves.ts'

const batchLeavesMax = 256

/** The record of the batch that has a leaf, and the number of that record. */
export function batchOf(
  { view, replicas }: OpenLog,
  generation: number,
  fromLeaf: number,
): Promise<{ readonly leaf: number; readonly record: BatchRecord }> {
  const lastLeaf = fromLeaf + batchLeavesMax
  // Only the kinds of the leaves matter, so the replica can leave out their bundles. The field has 32 bits.
  const knownLeaves = lastLeaf < 2 ** 32 ? Array.from({ length: batchLeavesMax + 1 }, (_, i) => fromLeaf + i) : []
  const query = { namespace: undefined, generation, fromLeaf, lastLeaf, knownLeaves, bodies: { commands: [] } }
  return replicas.read(async (connection) => {
    const over = new AbortController()
    let leaf = -1
    try {
      let count = 0
      for await (const each of connection.readLeaves(query, over.signal)) {
        if (kindOf(each) === leafKinds.batchRecord) leaf = each.leaf
        if (leaf !== -1 || ++count > batchLeavesMax) break
      }
    } finally {
      over.abort()
    }
    if (leaf < fromLeaf) throw noBatchRecord()
    const proven = await fetchRecord(view, connection, { index: leaf, generation })
    const record = decode(batchRecord, proven.record, leafRecordBytesMax)
    if (record.firstLeaf > fromLeaf) throw noBatchRecord()
    return { leaf, record }
  })
}

/**
 * The log time at the end of the batch that has a proven key event. The event itself only names its deadline, which can be a
 * week later. For an event from before the last restore, the result is the time of the first batch after that restore.
 */
export async function timeOfEvent(root: OpenLog, number: number, signal: AbortSignal): Promise<number> {
  let found = root.view.current.batchRecord
  // The event comes after the leaves below `low`, and not after the batch `found`.
  for (let low = 0; low < found.firstLeaf; signal.throwIfAborted()) {
    const { leaf, record } = await batchOf(root, root.view.generation, Math.floor((low + found.firstLeaf) / 2))
    if (record.registryHead.number < number) low = leaf + 1
    else found = record
  }
  return found.logTime
}

const noBatchRecord = (): VerificationError =>
  new VerificationError('ERR_VERIFY_STREAM', 'A replica has left out the record of a batch; audit the replicas.')
