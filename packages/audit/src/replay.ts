/**
 * The second pass: replays every leaf through the ledger that replicas run, up to the signed root.
 *
 * It stops at the first leaf that the rules do not allow, because later leaves depend on it.
 */
import { equalBytes } from '@cipherlog/core'
import type { Ledger, State } from '@cipherlog/machine'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { type TrustedTree } from './checkpoints.ts'
import { LeafProblem } from './leaf-problem.ts'
import { Replay, type ReplayStart, type ReplayTools } from './replay-leaf.ts'
import { recordRow, readTile } from './tile-files.ts'
import { readLeaves } from './trail-leaves.ts'
import { type TrailReader } from './trail-reader.ts'
import { wrongRoot } from './tree-check.ts'
import { type LogWatch } from './watch.ts'

export interface ReplayOptions extends ReplayStart {
  /** Number of leaves; default: all under the checkpoint. */
  readonly size?: number | undefined
  readonly onLeaf: LogWatch['replay']
}

export interface ReplayResult {
  readonly leavesReplayed: number
  readonly proofsChecked: number
  /** All leaves were replayed, and their root is the signed one. */
  readonly complete: boolean
  /** The state after the last leaf, if all were replayed. Its wraps are empty. */
  readonly state: State | undefined
  /** The ledger of that state. */
  readonly ledger: Ledger | undefined
  /** The ledger after the last leaf, also if verdicts were taken on trust. Its registry and directory do not depend on bodies. */
  readonly lastLedger: Pick<Ledger, 'registry' | 'directory'> | undefined
  /** Root of the tree at the last batch record that was replayed. */
  readonly rootHash: Uint8Array | undefined
  /** Roots in hex by tree size at each batch record, once the log has a directory. */
  readonly roots: ReadonlyMap<number, string>
  /** SHA-256 of each envelope's wraps, by hex of its id. */
  readonly wrapDigests: ReadonlyMap<string, Uint8Array>
}

export async function replay(
  reader: TrailReader,
  checkpoint: TrustedTree['checkpoint'],
  tools: ReplayTools,
  { size = checkpoint.size, onLeaf, ...start }: ReplayOptions,
): Promise<ReplayResult> {
  const ledger = new Replay(start, tools)
  const result = (complete: boolean, isAtEnd = complete): ReplayResult => ({
    leavesReplayed: ledger.leavesReplayed,
    proofsChecked: ledger.proofsChecked,
    complete: complete && ledger.quarantinedOnTrust.length === 0,
    state: complete ? ledger.state : undefined,
    ledger: complete ? ledger.ledger : undefined,
    lastLedger: isAtEnd ? ledger.ledger : undefined,
    rootHash: ledger.rootHash,
    roots: ledger.roots,
    wrapDigests: ledger.wrapDigests,
  })
  for (let index = 0; index * tileWidthMax < size; index++) {
    const width = Math.min(tileWidthMax, size - index * tileWidthMax)
    const records = await readTile(reader, recordRow, index, width)
    let next = index * tileWidthMax
    for await (const run of records === undefined ? [] : readLeaves(reader, index, records.items)) {
      for (const [i, leaf] of run.entries()) {
        try {
          await ledger.lookAhead(run, i)
          await ledger.step(leaf)
        } catch (error) {
          if (!(error instanceof LeafProblem)) throw error
          reader.remarks.problem(error.code, `leaf ${leaf.index}`, error.message)
          return result(false)
        }
        await onLeaf((next = leaf.index + 1))
      }
    }
    if (next < index * tileWidthMax + width) {
      // The first pass has read these files without an error.
      reader.remarks.problem(
        'ERR_AUDIT_SOURCE',
        `leaf ${next}`,
        'The trail changed while it was audited; audit a copy.',
      )
      return result(false)
    }
  }
  for (const leaf of ledger.quarantinedOnTrust) {
    const message =
      'The leaf is recorded as quarantined, but this checkpoint does not cover the quarantine; audit a newer trail.'
    reader.remarks.finding('quarantine not covered yet', `leaf ${leaf}`, message)
  }
  if (ledger.trustsVerdicts) return result(false, true)
  // The first pass has checked the signed roots of smaller sizes.
  if (size < checkpoint.size) return result(true)
  const complete = ledger.rootHash !== undefined && equalBytes(ledger.rootHash, checkpoint.rootHash)
  if (!complete) reader.remarks.problem('ERR_AUDIT_ROOT', 'checkpoint', wrongRoot)
  return result(complete)
}
