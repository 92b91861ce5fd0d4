/** The first pass of an audit: reads every file of a trail, and finds changes in single files. */
import { decode } from '@cipherlog/core'
import { leafKinds, leafRecord, verdicts, type LeafRecord, type Seen } from '@cipherlog/format'
import type { RescuedLog } from '@cipherlog/format/rescue'
import { tileWidthMax, type TilePath } from '@cipherlog/merkle/verify'
import type { TrustedTree } from './checkpoints.ts'
import type { Gaps } from './losses/gaps.ts'
import type { SeeLeaf } from './groups/transaction-check.ts'
import { checkLeaf, kindOf, type Tally } from './leaf-check.ts'
import { pathAt } from './listing/tile-runs.ts'
import type { PolicyChainCheck } from './policy-chain-check.ts'
import type { FoundQuarantine } from './replay-leaf.ts'
import type { ReplayStore } from './store/replay-store.ts'
import { readLeaves } from './trail-leaves.ts'
import type { TrailReader } from './trail-reader.ts'
import { TreeCheck } from './tree-check.ts'
import type { LogWatch } from './watch.ts'

export interface FilesOptions {
  readonly tally: Tally
  readonly store: ReplayStore
  /** The name of the log in the store. */
  readonly name: string
  /** For the trail of a root log. */
  readonly chain?: PolicyChainCheck
  readonly transactions: SeeLeaf
  readonly onLeaf?: LogWatch['files']
}

/** The result of the first pass over a log. */
export interface CheckedFiles extends Pick<FilesOptions, 'store' | 'name'> {
  readonly gaps: Gaps
  readonly sound: boolean
  readonly tail: RescuedLog | undefined
  /** The tree at `tail.cosigned`. */
  readonly cosigned: Seen | undefined
  readonly quarantines: readonly FoundQuarantine[]
  readonly hasAllBodyPacks: boolean
  /** The namespaces in which bodies are zeros. */
  readonly zeroedNamespaces: ReadonlySet<string>
}

/** The first pass. Returns whether all files are consistent. The signed root is checked separately. */
export async function checkFiles(
  reader: TrailReader,
  trusted: Pick<TrustedTree, 'checkpoint' | 'known' | 'tail'>,
  { tally, store, name, chain, transactions, onLeaf = () => {} }: FilesOptions,
): Promise<CheckedFiles> {
  const { remarks } = reader
  const { origin, size, rootHash } = trusted.checkpoint
  const { tail } = trusted
  tally.erased.origin = origin
  tally.erased.audited.set(origin, { treeSize: size, rootHash, hasEnded: tally.keptSize < Infinity })
  if (reader.isLive) tally.erased.liveOrigins.add(origin)
  reader.onRead = (leaf) => tally.erased.losses.withoutRemains(origin, leaf)
  if (tail !== undefined) {
    const message = `The end of this log was signed by operators in a rescue. By their account, replicas had cosigned ${tail.cosigned} leaves, survivors held ${tail.held}, and the rescue added ${tail.end.treeSize - tail.held}.`
    remarks.finding('rescued', 'checkpoint', message)
  }
  const ofTail = (tail ? [...tail.checkpoints, tail.end] : []).map((seen) => ({
    size: seen.treeSize,
    rootHash: seen.rootHash,
    source: 'The rescue',
    where: 'policy-chain',
  }))
  const known = [...trusted.known, ...ofTail, ...store.expectRoots(name, tail)]
  const tree = new TreeCheck(reader, size, rootHash, known, tail?.cosigned)
  const quarantines: FoundQuarantine[] = []
  let sound = true
  let hasAllBodyPacks = true
  /** Whether every leaf so far could be checked. */
  let whole = true
  for (let index = 0; index * tileWidthMax < size; index++) {
    const records = await tree.addTile(index)
    if (records === 'end') {
      whole = false
      break
    }
    let next = index * tileWidthMax
    for await (const run of records === undefined ? [] : readLeaves(reader, index, records)) {
      for (const leaf of run) {
        const checked = checkLeaf(leaf, tally, remarks)
        sound &&= checked.sound
        const recorded = checked.sound ? recordOf(leaf) : undefined
        if (whole) chain?.see(leaf.index, checked.kind, leaf.signed, isQuarantined(recorded))
        if (recorded !== undefined) remarks.attempt(`leaf ${leaf.index}`, () => transactions(leaf, recorded))
        if (recorded?.kind === leafKinds.quarantine) {
          quarantines.push({ signed: leaf.signed, logIndex: recorded.logIndex })
        }
        if (checked.kind === leafKinds.settle && leaf.index < (tail?.held ?? Infinity)) {
          remarks.problem('ERR_AUDIT_REPLAY', `leaf ${leaf.index}`, 'Only a rescue may add such a leaf, and none has.')
        }
        if (leaf.index === size - 1 && checked.kind !== leafKinds.batchRecord) {
          remarks.problem('ERR_AUDIT_CHECKPOINT', 'checkpoint', `Its last leaf, ${leaf.index}, is not a batch record.`)
        }
        next = leaf.index + 1
        hasAllBodyPacks &&= leaf.body !== undefined
        await store.settle()
        await onLeaf(leaf, checked.sound)
      }
    }
    whole &&= next === Math.min(size, (index + 1) * tileWidthMax)
  }
  if (size === 0) remarks.problem('ERR_AUDIT_CHECKPOINT', 'checkpoint', 'It covers no leaf, not even the genesis.')
  await tree.finish()
  chain?.finish(size)
  findBeyond(reader, size)
  sound &&= whole && size > 0 && !tree.damaged
  const { gaps, erased } = tally
  const zeroedNamespaces = erased.namespaces
  return { store, name, gaps, tail, cosigned: tree.wanted, sound, quarantines, hasAllBodyPacks, zeroedNamespaces }
}

/** The leaf record of a sound leaf; undefined for a batch record. */
function recordOf({ record }: { readonly record: Uint8Array }): LeafRecord | undefined {
  return kindOf(record) === leafKinds.batchRecord ? undefined : decode(leafRecord, record)
}

function isQuarantined(record: LeafRecord | undefined): boolean {
  return record?.verdicts?.includes(verdicts.quarantined) === true
}

/** Reports files of tiles that begin after the checkpoint. */
function findBeyond(reader: TrailReader, size: number): void {
  const report = (file: string, others = 0): void => {
    const subject = others === 0 ? 'The file holds' : `The file and the ${others} after it hold`
    reader.remarks.finding('beyond the checkpoint', file, `${subject} leaves that no checkpoint covers yet.`)
  }
  // A hash of an upper level exists only once all leaves below it exist.
  const firstBeyond = (tile: TilePath): number =>
    Math.ceil(Math.floor(size / tileWidthMax ** (tile.kind === 'hashes' ? tile.level : 0)) / tileWidthMax)
  for (const { tile, end } of reader.runs()) {
    const first = Math.max(tile.index, firstBeyond(tile))
    if (first < end) report(pathAt(tile, first), end - first - 1)
  }
  for (const [path, { tile, widths }] of reader.tiles()) {
    if (tile.index < firstBeyond(tile)) continue
    for (const width of widths) report(width === tileWidthMax ? path : `${path}.p/${width}`)
  }
}
