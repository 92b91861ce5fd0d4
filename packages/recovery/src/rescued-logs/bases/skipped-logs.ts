/** Decides which logs a rescue with bases replays. A log that has ended is skipped if all its successors begin at bases. */
import { encode, equalBytes, toHex } from '@cipherlog/core'
import { group0, policyChain, type GroupEntry, type Seen } from '@cipherlog/format'
import { originOfGroup, verifyCheckpointOrEnd, type VerifiedCheckpoint } from '@cipherlog/registry'
import type { ReplayOptions } from '../cluster-replay.ts'
import type { Lineage, LogName, RebuiltLog, TrailSink } from '../rebuilt-log.ts'
import { unlessInvalid } from '../trail-copy.ts'
import type { BaseChoice, ChosenBase } from './base-choice.ts'
import { ProvenLeaves } from './proven-leaves.ts'

export interface SkippedLog extends Lineage {
  /** Its successors begin here. */
  readonly end: Seen
  /** Undefined for a root log. */
  readonly entry: GroupEntry | undefined
}

/** A skipped log whose new trail has only its last leaves. */
export interface BegunLog extends SkippedLog {
  readonly before: ProvenLeaves
  readonly trail: TrailSink
}

export interface ChosenLogs {
  /** By origin. */
  readonly bases: ReadonlyMap<string, ChosenBase>
  readonly skipped: ReadonlyMap<string, SkippedLog>
}

/** @param root - the newest root log, replayed to its end. @throws Restart if it has begun too late. */
export function chooseLogs(
  root: RebuiltLog,
  choice: BaseChoice,
  { sources: { policy }, limits }: ReplayOptions,
): ChosenLogs {
  const entries = root.ledger.directory?.entries ?? []
  const bases = new Map<string, ChosenBase>()
  const skipped = new Map<string, SkippedLog>()
  // Without a base, a restored root log begins with the older generations, and those need all their groups.
  if (root.base === undefined && policy.generation > 0) return { bases, skipped }
  const isOlder = ({ group }: GroupEntry): boolean =>
    policy.groupStarts.some(({ start }) => start.groups?.some((each) => equalBytes(each.group, group)))
  const before = ({ group }: GroupEntry) =>
    entries.filter((each) => each.successors?.some((id) => equalBytes(id, group)))
  const needed = new Set(entries.slice(1).filter(({ successors }) => successors === undefined))
  // A set's iterator also visits what is added meanwhile.
  for (const entry of needed) {
    if (entry === entries[0] ? root.lacksData : isOlder(entry))
      throw root.base!.rejected('a group without a base needs what came before it')
    if (entry === entries[0]) continue
    const origin = originOfGroup(policy, entry)
    const end = entry.successors === undefined ? undefined : entry.recorded
    const base = choice.ofGroup(entry, entries, Math.min(end?.treeSize ?? Infinity, limits.get(origin) ?? Infinity))
    if (base !== undefined) bases.set(origin, base)
    else for (const each of before(entry)) needed.add(each)
  }
  const skip = (name: LogName, end: Seen, entry?: GroupEntry) =>
    skipped.set(name.origin, { name, end, entry, successors: [] })
  for (const [i, { start }] of policy.groupStarts.entries()) {
    const generation = policy.groupStarts[i - 1]?.start.generation ?? 0
    skip({ origin: policy.originOf(generation), group: toHex(group0), generation, isOlder: true }, start.end)
  }
  for (const entry of entries.slice(1).filter((each) => !needed.has(each))) {
    const { group, generation, recorded } = entry
    skip({ origin: originOfGroup(policy, entry), group: toHex(group), generation, isOlder: true }, recorded!, entry)
  }
  return { bases, skipped }
}

/** Writes the end of a skipped log's trail, with the checkpoint that a source has for it. */
export async function beginSkipped(log: SkippedLog, choice: BaseChoice, options: ReplayOptions): Promise<BegunLog> {
  const { policy, signedGenesis, links } = options.sources
  const { name, end, entry } = log
  const fault = (because: string) => choice.allRejected(`in ${name.origin}, ${because}`)
  const copies = options.sources.copies.filter((copy) => copy.isOf(name.origin))
  const verify = (note: string): VerifiedCheckpoint =>
    entry === undefined ? policy.verifyEnd(note) : verifyCheckpointOrEnd(policy, entry, note)
  const [found] = copies
    .flatMap(({ of: { note = '' } }) => unlessInvalid(() => ({ ...verify(note), note })) ?? [])
    .filter(({ origin, size }) => origin === name.origin && size >= end.treeSize)
    .sort((a, b) => a.size - b.size)
  if (found === undefined) throw fault('no source has the last checkpoint')
  const before = await ProvenLeaves.open({ treeSize: found.size, rootHash: found.rootHash }, copies, fault)
  if (!equalBytes((await before.range(end.treeSize)).root(), end.rootHash)) throw fault('the trail has another end')
  const next = policy.cosignerSets.findIndex(({ generation }) => generation > name.generation)
  const chain = encode(policyChain, [signedGenesis, entry === undefined ? links.slice(0, next - 1) : [...links]])
  const trail = await options.createTrail(name, before)
  before.release()
  await trail.publish({ checkpoint: found.note, size: found.size, policyChain: chain })
  return { ...log, before, trail }
}
