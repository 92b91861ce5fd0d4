/**
 * The second pass: replays every leaf through the ledger that replicas run, up to the signed root.
 *
 * It stops at the first leaf that the rules do not allow, because later leaves depend on it.
 */
import { counted, equalBytes, fromHex } from '@cipherlog/core'
import type { Ledger, State } from '@cipherlog/machine'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import type { TrustedTree } from './checkpoints.ts'
import type { CheckedFiles } from './files-check.ts'
import { LeafProblem } from './leaf-problem.ts'
import { Replay, type ReplayStart, type ReplayTools } from './replay-leaf.ts'
import type { Remarks } from './report.ts'
import type { TableMap } from './store/tables.ts'
import { recordRow, readTile } from './tile-files.ts'
import { readLeaves } from './trail-leaves.ts'
import type { TrailReader } from './trail-reader.ts'
import { wrongRoot } from './tree-check.ts'
import type { LogWatch } from './watch.ts'

export interface ReplayOptions extends Omit<ReplayStart, 'quarantines' | 'held'> {
  readonly files: CheckedFiles
  /** Number of leaves; default: all under the checkpoint. */
  readonly size?: number | undefined
  readonly onLeaf: LogWatch['replay']
}

export interface ReplayResult {
  /** The name of the log in the store. */
  readonly name: string
  readonly leavesReplayed: number
  readonly proofsChecked: number
  /** All leaves were replayed, and their root is the signed one. */
  readonly complete: boolean
  /**
   * The state may be restored: the replay is complete, or lacks only quarantines that came after the end of their group.
   * Those get no leaf. The cosigners are then trusted to reject an entry, which they could as well have left out.
   */
  readonly isRestorable: boolean
  /** The state after the last leaf, if all were replayed. Its wraps are empty. */
  readonly state: State | undefined
  /** The ledger of that state. */
  readonly ledger: Ledger | undefined
  /** The ledger after the last leaf, also if verdicts were taken on trust. Its registry and directory do not depend on bodies. */
  readonly lastLedger: Pick<Ledger, 'registry' | 'directory' | 'successors'> | undefined
  /** The state of `lastLedger`. */
  readonly lastState: State | undefined
  /** Root of the tree at the last batch record that was replayed. */
  readonly rootHash: Uint8Array | undefined
  /** Roots in hex by tree size at each batch record, once the log has a directory. */
  readonly roots: TableMap<string>
  /** SHA-256 of each envelope's wraps, by its id. */
  readonly wrapDigests: State
}

export async function replay(
  reader: TrailReader,
  checkpoint: TrustedTree['checkpoint'],
  tools: ReplayTools,
  { size = checkpoint.size, onLeaf, files, cluster, older, group }: ReplayOptions,
): Promise<ReplayResult> {
  const { store, name, quarantines } = files
  const start = { cluster, quarantines, older, group, held: files.tail?.held }
  // One of the problems may be that the trail lacks the root of the earlier replay.
  const resumed = reader.remarks.problemCount === 0 ? await resume(start, tools, files, size) : undefined
  const ledger = resumed ?? begin(start, tools, files)
  const first = resumed?.ledger!.treeSize ?? 0
  if (first > 0) {
    store.leavesSkipped += first
    const message =
      "Their files, digests and tree were checked again. Their clients' signatures, proofs, verdicts and sums were not, because the store holds the result of an earlier replay."
    reader.remarks.finding('replayed before', `leaves 0 to ${first - 1}`, message)
  }
  const isTooLate = (leaf: number): boolean => ledger.hasEndedGroup && !ledger.secondLeavesOnTrust.includes(leaf)
  const result = (complete: boolean, isAtEnd = complete): ReplayResult => ({
    name,
    leavesReplayed: ledger.leavesReplayed,
    proofsChecked: ledger.proofsChecked,
    complete: complete && ledger.quarantinedOnTrust.length === 0 && !ledger.trustsSomeNamespaces,
    isRestorable: complete && ledger.quarantinedOnTrust.every(isTooLate) && !ledger.trustsSomeNamespaces,
    state: complete ? ledger.state : undefined,
    ledger: complete ? ledger.ledger : undefined,
    lastLedger: isAtEnd ? ledger.ledger : undefined,
    lastState: isAtEnd ? ledger.state : undefined,
    rootHash: ledger.rootHash,
    roots: ledger.roots,
    wrapDigests: ledger.wrapDigests,
  })
  for (let index = Math.floor(first / tileWidthMax); index * tileWidthMax < size; index++) {
    const width = Math.min(tileWidthMax, size - index * tileWidthMax)
    const records = await readTile(reader, recordRow, index, width)
    let next = Math.max(first, index * tileWidthMax)
    for await (const run of records === undefined ? [] : readLeaves(reader, index, records.items)) {
      for (const [i, leaf] of run.entries()) {
        if (leaf.index < first) continue
        try {
          await ledger.lookAhead(run, i)
          await ledger.step(
            tools.headsOnly === true ? { ...leaf, body: undefined } : leaf,
            leaf.index === 0 ? records!.items[1] : undefined,
          )
        } catch (error) {
          if (!(error instanceof LeafProblem)) throw error
          reader.remarks.problem(error.code, `leaf ${leaf.index}`, error.message)
          return result(false)
        }
        await store.settle()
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
    const code = isTooLate(leaf) ? 'group ended before quarantine' : 'quarantine not covered yet'
    const but = isTooLate(leaf)
      ? 'the group ended before the quarantine could get a leaf; ask the operators whether they signed one'
      : ledger.hasEndedGroup
        ? 'the group ended without a quarantine, so its replicas have dropped a part of a committed transaction; keep the trail'
        : 'this checkpoint does not cover the quarantine; audit a newer trail'
    reader.remarks.finding(code, `leaf ${leaf}`, `The leaf is recorded as quarantined, but ${but}.`)
    // No trail will ever have the quarantine of an ended group, so nothing is withheld there.
    if (isTooLate(leaf)) continue
    const what = `Leaf ${leaf} of ${checkpoint.origin} is recorded as quarantined, and the trail has no quarantine for it.`
    files.gaps.see(ledger.hasEndedGroup ? 'dropped part' : 'quarantine', what)
  }
  reportEarlyErasures(ledger, reader, tools)
  if (ledger.trustsVerdicts) return result(false, true)
  // A later audit that continued here would not repeat these remarks.
  if (ledger.quarantinedOnTrust.length + ledger.earlyErasures.length === 0 && ledger.ledger?.openLeaves === 0) {
    store.end(name, { treeSize: size, rootHash: ledger.rootHash! }, files.cosigned)
  }
  // The first pass has checked the signed roots of smaller sizes.
  if (size < checkpoint.size) return result(true)
  const complete = ledger.rootHash !== undefined && equalBytes(ledger.rootHash, checkpoint.rootHash)
  if (!complete) reader.remarks.problem('ERR_AUDIT_ROOT', 'checkpoint', wrongRoot)
  return result(complete)
}

function reportEarlyErasures({ earlyErasures, ledger }: Replay, { remarks }: TrailReader, tools: ReplayTools): void {
  for (const { leaf, namespace, partitions } of earlyErasures) {
    const what = `A restore has erased ${counted(partitions, 'partition')} of the permanent log ${namespace} before the end of the term.`
    reportBrokenTerm(remarks, tools, { where: `leaf ${leaf}`, position: `${ledger!.origin}#${leaf}.0`, what })
  }
}

export function reportBrokenTerm(
  remarks: Remarks,
  tools: ReplayTools,
  { where, position, what }: { readonly where: string; readonly position: string; readonly what: string },
): void {
  if (tools.acceptsEarlyErasure?.(position) === true) return remarks.finding('erased early', where, what)
  const remedy = `Ask the operators who signed it. To audit the rest, add \`--accept-loss ${position}\`, or the option \`acceptedLosses\`.`
  remarks.problem('ERR_AUDIT_PERMANENT', where, `${what} ${remedy}`)
}

function begin(start: ReplayStart, tools: ReplayTools, { store, name }: CheckedFiles): Replay {
  const tables = store.begin(name)
  const takesOver = start.older !== undefined && !store.isKept
  return new Replay(start, tools, takesOver ? { ...tables, state: start.older.state } : tables)
}

/** Continues an earlier replay. Undefined if there is none, or if a replay from leaf 0 might have another result. */
async function resume(
  start: ReplayStart,
  tools: ReplayTools,
  { store, name, hasAllBodyPacks, zeroedNamespaces }: CheckedFiles,
  size: number,
): Promise<Replay | undefined> {
  const earlier = hasAllBodyPacks ? store.earlier(name, size) : undefined
  if (earlier === undefined) return undefined
  const resumed = new Replay(start, tools, earlier.tables)
  try {
    const { registry } = await resumed.resume(fromHex(earlier.rootHash))
    // An application's own machine may decide by its bodies, so only a replay can judge their absence.
    return [...zeroedNamespaces].some((each) => registry.namespace(each)?.application !== undefined)
      ? undefined
      : resumed
  } catch (error) {
    // The replay from leaf 0 reports this problem at its leaf, such as a state machine that is missing.
    if (error instanceof LeafProblem) return undefined
    throw error
  }
}
