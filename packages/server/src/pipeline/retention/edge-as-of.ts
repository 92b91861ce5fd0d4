/**
 * The last leaves of a trail as of a batch record, for a snapshot. Bodies that were erased, aborted or overdue by then are zeros,
 * whether this replica has overwritten them yet or not. So the bytes of a snapshot are the same on every replica.
 *
 * A node that is short of space lets retention drop bodies of these leaves. One that is overwritten only in part, during that
 * drop or after a crash, also counts as zeros.
 */
import { decode } from '@cipherlog/core'
import { bodyStates, findWrongBody, isBodyGone, leafRecord, splitBodies, trailFromOf } from '@cipherlog/format'
import type { BundleOfLeaf, Ledger } from '@cipherlog/machine'
import { bundleOfLeaf, withoutBodies, type BodyJudge, type TrailReader, type TrailStore } from '@cipherlog/storage'
import { unlessDamaged } from '../trail-leaves.ts'
import { packLeaves } from '../erase/erased-leaves.ts'
import { OverdueBodies, overdueMs } from './overdue-bodies.ts'
import { groupByLeaf } from './swept-pack.ts'

type EdgeBundle = BundleOfLeaf & { readonly entry: Uint8Array }

export type EdgeTrail = Pick<TrailReader, 'readTile' | 'readEntry' | 'readSigned' | 'readBody'>

/**
 * @param treeSize - the size of the tree at the batch record. The ledger must be there at the call, and may advance afterwards.
 * @param isDisputed - the replicas' snapshots differ, perhaps because only some have dropped bodies. All that retention may drop
 *   are then zeros. Snapshots of 0.6.0 do that only then, so this is not the rule.
 * @param judge - the snapshots still differ, so every body that is gone is zeros.
 */
export function edgeAsOf(
  trail: EdgeTrail & Pick<TrailStore, 'marks' | 'damaged'>,
  ledger: Pick<Ledger, 'erasures' | 'retention' | 'logTime' | 'successors' | 'locks' | 'generation'>,
  treeSize: number,
  isDisputed = false,
  judge?: BodyJudge,
): EdgeTrail {
  // The remains of a lost body would fail every snapshot, and erasures wait for one.
  const lost = trail.marks.lostIn(trailFromOf(treeSize) / packLeaves)
  const { locks, generation } = ledger
  const from = trailFromOf(treeSize)
  const aborted = new Set<number>()
  for (let leaf = from; leaf < treeSize; leaf++) if (locks.isAborted(generation, leaf)) aborted.add(leaf)
  // An open prepare may be aborted and overwritten before the snapshot is written.
  const open = new Map(
    locks.all.flatMap((lock) => ((lock.leaf ?? -1) >= from ? [[lock.leaf!, locks.proposalOf(lock).body]] : [])),
  )
  if (
    lost.length + aborted.size + open.size === 0 &&
    judge === undefined &&
    ledger.erasures.newest === undefined &&
    !ledger.retention.wasEverLimited
  )
    return trail
  const { logTime } = ledger
  // The successors of an ended log decide about its bodies, by their own time.
  const ends = ledger.successors.length === 0 ? new OverdueBodies(ledger.retention) : undefined
  let overdue: ReadonlyMap<number, readonly number[]> | undefined
  let bundles: Promise<ReadonlyMap<number, EdgeBundle>> | undefined
  let judged: ReturnType<typeof findGone> | undefined
  let erased: ((leaf: number) => readonly number[]) | undefined
  return {
    readTile: (level, index, width) => trail.readTile(level, index, width),
    readEntry: (leaf) => trail.readEntry(leaf),
    readSigned: (leaf) => trail.readSigned(leaf),
    async readBody(leaf) {
      const body = open.get(leaf) ?? (await trail.readBody(leaf))
      if (body.length === 0) return body
      const last = await (bundles ??= lastBundles(trail, treeSize))
      erased ??= ledger.erasures.among([...last.values()], treeSize)
      const found = last.get(leaf)
      if (found === undefined) return body
      overdue ??= ends && findOverdue(ends, [...last.values()], logTime)
      const gone = [
        ...erased(leaf),
        ...(aborted.has(leaf) ? found.bundle.heads.keys() : []),
        ...(overdue?.get(leaf) ?? []),
        ...unlessDamaged(trail, leaf, () => dropped(ledger, found, body)),
      ]
      const wasLost = lost.flatMap((each) => (each.leaf === leaf ? each.commands : []))
      const states = wasLost.length === 0 ? [] : bodyStates(found.bundle.heads, body, found.decided)
      gone.push(...wasLost.filter((command) => states[command] === 'damaged'))
      if (isDisputed) {
        const ageMs = logTime - decode(leafRecord, await trail.readEntry(leaf)).logTime
        // The newest values of an ended log are in the state of its successors.
        if (ledger.successors.length === 0) gone.push(...ledger.retention.outdated(leaf, found.bundle, ageMs))
      }
      if (judge !== undefined) gone.push(...(await (judged ??= findGone(judge, [...last.values()]))).get(leaf)!)
      return withoutBodies(found, body, gone)
    },
  }
}

/** Snapshots must equal those of 0.6.0, so this rule stays. It excuses nothing: an installed edge is judged. */
function dropped({ retention }: Pick<Ledger, 'retention'>, { leaf, bundle }: BundleOfLeaf, body: Uint8Array): number[] {
  const commands = [...bundle.heads.keys()].filter(
    (command) => retention.wasLimited(bundle.heads[command]!) && retention.isReplaced(leaf, bundle, command),
  )
  const bodies = commands.length === 0 ? [] : splitBodies(bundle.heads, body, ['ciphertext', 'proof'])
  // A wrong body without a run of zeros is damaged. The check of the snapshot finds it.
  const hasZeros = (bytes: Uint8Array = new Uint8Array(0)) =>
    Buffer.from(bytes).includes(Buffer.alloc(Math.min(8, bytes.length)))
  return commands.filter(
    (command) =>
      findWrongBody(bundle.heads, bodies, command)?.part === 'ciphertext' && hasZeros(bodies[command]!.ciphertext),
  )
}

function findOverdue(
  ends: OverdueBodies,
  bundles: readonly EdgeBundle[],
  logTime: number,
): Map<number, readonly number[]> {
  // A busy log need not look at its commands.
  if (decode(leafRecord, bundles[0]!.entry).logTime + overdueMs > logTime) return new Map()
  const found = bundles.flatMap(({ leaf, entry, bundle }) =>
    ends.see({ leaf, bundle, record: decode(leafRecord, entry) }),
  )
  return new Map(groupByLeaf(found.filter(({ at }) => at <= logTime)).map(({ leaf, commands }) => [leaf, commands]))
}

async function findGone(judge: BodyJudge, bundles: readonly EdgeBundle[]): Promise<Map<number, number[]>> {
  const asked = bundles.map((each) => ({ ...each, commands: [...each.bundle.heads.keys()] }))
  const verdicts = await judge(asked)
  return new Map(
    asked.map(({ leaf, commands }, at) => [leaf, commands.filter((command) => isBodyGone(verdicts[at]![command]))]),
  )
}

/** Reads only the heads of the bundles, because bodies may be large. */
async function lastBundles(
  trail: EdgeTrail & Pick<TrailStore, 'damaged'>,
  treeSize: number,
): Promise<Map<number, EdgeBundle>> {
  const bundles = new Map<number, EdgeBundle>()
  for (let leaf = trailFromOf(treeSize); leaf < treeSize; leaf++) {
    const entry = await trail.readEntry(leaf)
    const signed = await trail.readSigned(leaf)
    const bundle = unlessDamaged(trail, leaf, () => bundleOfLeaf({ entry, signed }))
    if (bundle !== undefined)
      bundles.set(leaf, { leaf, entry, bundle, decided: decode(leafRecord, entry).verdicts ?? [] })
  }
  return bundles
}
