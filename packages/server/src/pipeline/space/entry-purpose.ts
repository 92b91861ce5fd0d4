/** The purpose of an entry, and the space that it takes. Leaders and followers that are short of space decide by these. */
import type { CommandBundle } from '@cipherlog/format'
import { envelopeOperation, eraseOperation } from '@cipherlog/machine'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { checkOperation, claimOperation, countOperation } from '@cipherlog/registry'

/** The leaf record of an entry, its hashes and a batch record take at most this much. */
const leafBytes = 1024
/** A leaf record and its hash take about this much of a tile. */
const tileBytesOfLeaf = 140
/** The largest value that may accompany a removal. The deletion of a file writes a record that names its parts. */
const companionBytesMax = 1024

const removing: ReadonlySet<string> = new Set(['delete', eraseOperation])
const withoutValue: ReadonlySet<string> = new Set([envelopeOperation, checkOperation, claimOperation, countOperation])

/** An entry is stored in the write-ahead log and in the trail. */
export const storedBytes = (payloadBytes: number): number => 2 * payloadBytes + leafBytes

/** The space that entries of the write-ahead log will take in a trail. Each flush also writes its partial tiles anew, beside the old ones. */
export const flushedBytes = (logBytes: number, treeSize: number): number =>
  logBytes === 0 ? 0 : logBytes + (treeSize % tileWidthMax) * tileBytesOfLeaf

/** Undefined for a bundle that stores data. */
export function purposeOf({ heads, transaction }: CommandBundle): 'removal' | 'preparation' | undefined {
  const removals = heads.filter(({ op }) => removing.has(op)).length
  const writes = heads.filter(({ op }) => !removing.has(op) && !withoutValue.has(op))
  // The removal of a transaction may be in its part for another group.
  const companionsMax = Math.max(removals, transaction === undefined ? 0 : 1)
  if (writes.length > companionsMax) return undefined
  if (writes.some(({ ciphertext }) => (ciphertext?.bytes ?? 0) > companionBytesMax)) return undefined
  return removals > 0 ? 'removal' : 'preparation'
}
