/**
 * Finds out when a key event was applied. The event only names its deadline, which can be a week later.
 *
 * Invariant: a replica's leaves only guide the search. Two proven batch records that follow each other decide it.
 */
import { decode, VerificationError } from '@cipherlog/core'
import { batchRecord, leafKinds, type BatchRecord } from '@cipherlog/format'
import type { Connection } from '../../transport/connection.ts'
import type { OpenLog } from '../../verify/logs.ts'
import { fetchRecord } from '../../verify/stored-command.ts'
import { presentLeaves } from '../follow-log.ts'
import { kindOf } from './proven-leaves.ts'

const batchLeavesMax = 256

/**
 * The log time at the end of the batch that has a proven event. If the event is older than the last restore, the result is
 * the time of the first batch after that restore.
 */
export function timeOfEvent({ view, replicas }: OpenLog, number: number, signal: AbortSignal): Promise<number> {
  const last = view.current.checkpoint.size - 1
  return replicas.read(async (connection) => {
    // The first batch record that counts the event lies between these two leaves.
    let [low, high] = [0, last]
    while (low < high) {
      const middle = Math.floor((low + high) / 2)
      const { leaf, record } = await batchFrom(connection, middle, signal)
      if (record.registryHead.number < number) low = leaf + 1
      else high = middle
    }
    const proven = async (index: number) => decode(batchRecord, (await fetchRecord(view, connection, { index })).record)
    const { registryHead, firstLeaf, logTime } = await proven((await batchFrom(connection, low, signal)).leaf)
    if (registryHead.number < number || (firstLeaf > 0 && (await proven(firstLeaf - 1)).registryHead.number >= number))
      throw misleading()
    return logTime
  })
}

/** The first batch record from a leaf on, as the replica claims it. */
async function batchFrom(
  connection: Connection,
  fromLeaf: number,
  signal: AbortSignal,
): Promise<{ readonly leaf: number; readonly record: BatchRecord }> {
  const query = { namespace: undefined, fromLeaf, lastLeaf: fromLeaf + batchLeavesMax - 1, bodies: { commands: [] } }
  let leaf = fromLeaf
  for await (const each of presentLeaves(connection, query, signal)) {
    if (kindOf(each) === leafKinds.batchRecord) return { leaf, record: decode(batchRecord, each.record) }
    if (++leaf > query.lastLeaf) break
  }
  throw misleading()
}

function misleading(): VerificationError {
  return new VerificationError('ERR_VERIFY_STREAM', 'A replica has sent wrong batch records; ask another one.')
}
