/**
 * Finds the leaf of a key event, whose log time starts the ages of keys. A proof of the registry has no times, and an event's
 * expiry says little about them, because a signing request may be submitted on any day of its validity.
 */
import { decode, equalBytes } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { batchRecord, leafKinds, leafRecord, leafRecordBytesMax } from '@cipherlog/format'
import { decodeKeyEvent } from '../events/key-event.ts'

/** A generation of the root log. */
export interface SearchedLog {
  readonly size: number
  /** The proven records from a leaf on. The search stops reading at the first batch record. */
  recordsFrom(leaf: number): AsyncIterable<Uint8Array>
}

/**
 * Bisects a log by the registry heads in its batch records.
 * @returns milliseconds since 1970, or undefined if the log does not have these signed bytes.
 */
export async function findEventTime(signed: Uint8Array, log: SearchedLog): Promise<number | undefined> {
  const { number, seen } = decodeKeyEvent(signed).event
  const digest = sha256(signed)
  // The event is not below `low`, and is below `high`. It usually follows the checkpoint that it names, so the steps begin small.
  let [low, high] = [0, log.size]
  let first = seen.treeSize < high ? seen.treeSize : 0
  for (let step = 1; low < high; step *= 4) {
    let [leaf, isLater] = [first, false]
    for await (const record of log.recordsFrom(first)) {
      // Both formats of records begin with a small map whose first value is the kind.
      if (record[2] === leafKinds.batchRecord) {
        isLater = decode(batchRecord, record, leafRecordBytesMax).registryHead.number < number
        break
      }
      const found = record[2] === leafKinds.keyEvent ? decode(leafRecord, record, leafRecordBytesMax) : undefined
      // A quarantined copy has a verdict, and no effect.
      if (found !== undefined && found.verdicts === undefined && equalBytes(found.digest, digest)) return found.logTime
      leaf++
    }
    if (isLater) low = leaf + 1
    else high = first
    first = Math.min(low + step - 1, Math.floor((low + high) / 2))
  }
  return undefined
}
