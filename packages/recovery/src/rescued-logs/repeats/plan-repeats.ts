/**
 * Decides which erasures a restore repeats: that of a cluster, that of a group, and a rescue (docs/internals/design.md "Repeated
 * erasures"). It compares the copy with the evidence: the erasures in old nodes, newer backups, lists and the files `repeated-erasures.N`.
 *
 * 1. A repetition stands for its originals, whose positions `repeated-erasures.N` records. A `settle` leaf counts as leaf 0 of the
 *    generation that its restore began, because its own position also names a lost leaf.
 * 2. The copy has an erasure that lies below the end of one of its logs. Root logs precede all groups.
 * 3. It also has an erasure that an earlier restore abandoned, if it has erased the same target since that restore. Positions show
 *    that an erasure was abandoned. For a log that the copy does not know, the erasure's time must be before that of the restore.
 * 4. A client erases a subject in every group, and the copy may end one group before its part. Within a minute of that end, the group
 *    lacks the part if it has fewer recent erasures of the subject than the other group.
 * 5. A running cluster has lost nothing since its last restore. So for `erase --list`, only a group that was restored alone can lack
 *    its part of a call.
 * 6. Everything else is repeated: a name or partition in the log with its key, and a subject in the logs that lack it.
 *
 * The evidence cannot tell in four cases. An earlier restore did not know the erasure, so the target may have old and new values. A
 * repetition has no record, so its original may lie in the copy. Only a list, which has no times, has a subject's erasure in another
 * group. Or another group erased the subject in the copy's last second or later, and the numbers of erasures agree.
 *
 * Invariants: every erasure in the evidence takes effect on the data that was written before it. An erasure that the copy has is
 * not repeated, because its target may have been written again. Where the evidence cannot tell, the erasure is repeated and named.
 */
import { compareBytes, equalBytes, toHex } from '@cipherlog/core'
import { group0, splitOrigin } from '@cipherlog/format'
import { rangeContains, routingKeyOf, type KeyRange } from '@cipherlog/registry'
import type { CopiedLog, Copy } from './copy.ts'
import { targetOf, type Erasure } from './erasure.ts'

export interface Evidence {
  /** From any log of the cluster, in any order, with duplicates. The copy may have some of them. */
  readonly found: readonly Erasure[]
  /** By the origin of the root log that a restore has begun: the erasures that it has repeated, at their original positions. */
  readonly repeated?: ReadonlyMap<string, readonly Erasure[]> | undefined
}

export interface Repeat {
  readonly erasure: Erasure
  /** The origins of the serving logs that lack it. */
  readonly logs: readonly string[]
}

export interface PlannedRepeats {
  readonly repeats: readonly Repeat[]
  /** One for each target whose repetition may also erase what was written after the original erasure. */
  readonly doubts: readonly Erasure[]
}

/** A client erases a subject in all groups within this time, or its call fails. */
const spreadMsMax = 60_000
/** Erasures of one subject in two groups within this time belong to one call, in whichever order. */
const sameCallMs = 1_000
/** The numbers of erasures in two groups are compared over this time. */
const countedMs = 10 * spreadMsMax

/** Whether a log has an erasure. With a doubt, it may lack the erasure and have data from after it. */
type Verdict = 'has' | 'lacks' | 'doubt'

export function planRepeats(copy: Copy, evidence: Evidence): PlannedRepeats {
  const lineage = new Lineage(copy.logs)
  const serving = copy.serving.map((origin) => lineage.log(origin)!)
  const [repeats, doubts] = [new Array<Repeat>(), new Array<Erasure>()]
  for (const ofTarget of Map.groupBy([...copy.erasures, ...originalsOf(evidence, lineage)], targetOf).values()) {
    const known = distinct(ofTarget)
    const { name, partition } = known[0]!
    const routingKey = name
      ? routingKeyOf(name.namespace, name.key)
      : partition && routingKeyOf(partition.namespace, partition.partition)
    const lacking = new Map(known.map((erasure) => [erasure, new Array<string>()]))
    let doubt: Erasure | undefined
    for (const log of serving) {
      if (routingKey !== undefined && !rangeContains(log.range, routingKey)) continue
      const peersOf = peersIn(log, known, lineage)
      const verdicts = known.map((erasure) => judge(erasure, log, peersOf(erasure), lineage, copy.isRunning === true))
      for (const [i, verdict] of verdicts.entries()) if (verdict !== 'has') lacking.get(known[i]!)!.push(log.origin)
      // A repetition may stand for the doubtful erasure, so only another command removes the doubt.
      const isCertain = verdicts.some((verdict, i) => verdict === 'lacks' && !mayBeRepetition(known[i]!, log))
      if (!isCertain) doubt ??= known[verdicts.indexOf('doubt')]
    }
    for (const [erasure, logs] of lacking) if (logs.length > 0) repeats.push({ erasure, logs })
    if (doubt !== undefined) doubts.push(doubt)
  }
  return { repeats, doubts }
}

/**
 * Replaces each repetition by its originals, because only their positions show whether the copy has them. A recorded original
 * counts as found, because its nodes may be gone. It counts as applied if its restore precedes the copy.
 */
function originalsOf({ found, repeated = new Map() }: Evidence, lineage: Lineage): Erasure[] {
  const records = [...repeated].map(([origin, originals]: [string, readonly Erasure[]]) => ({
    origin,
    originals,
    byTarget: Map.groupBy(originals, targetOf),
    isAncestral: lineage.log(origin) !== undefined,
  }))
  const repositioned = found.flatMap((erasure) => {
    const { position, carrier } = erasure
    if (position === undefined || (position.leaf > 0 && carrier !== 'settle')) return erasure
    // Nodes that never ran have no policy chain, so nothing names the restore of their `settle` leaves.
    const own = records.filter(({ origin }) => position.leaf > 0 || origin === position.origin)
    const originals = own.flatMap(({ byTarget }) => byTarget.get(targetOf(erasure)) ?? [])
    if (originals.length === 0) return erasure
    return own.flatMap(({ byTarget, isAncestral }) => (isAncestral ? [] : (byTarget.get(targetOf(erasure)) ?? [])))
  })
  const positioned = (originals: readonly Erasure[]) => originals.filter(({ position }) => position !== undefined)
  const ancestral = records.filter(({ isAncestral }) => isAncestral)
  const applied = new Set(ancestral.flatMap(({ originals }) => positioned(originals).map(lineOf)))
  return [
    ...[...repositioned, ...records.flatMap(({ originals }) => positioned(originals))].filter(
      (erasure) => lineage.holds(erasure) || !applied.has(lineOf(erasure)),
    ),
    ...ancestral.flatMap(({ origin, originals }) =>
      originals.map((each) => ({ ...each, position: { origin, leaf: 0 }, logTime: lineage.log(origin)!.restoredAt })),
    ),
  ]
}

const positionText = ({ position }: Erasure): string => (position ? `${position.origin}#${position.leaf}` : '')
const lineOf = (erasure: Erasure): string => `${targetOf(erasure)} ${positionText(erasure)}`

/** Joins what several sources say about the same erasures of one target. A list also has a line without scope for each command. */
function distinct(erasures: readonly Erasure[]): Erasure[] {
  if (erasures.length === 1) return [...erasures]
  return [...Map.groupBy(erasures, positionText).values()].flatMap((same) => {
    const scoped = same.filter(({ scope }) => scope !== undefined)
    const isCommand = scoped.length > 0 && same[0]!.position?.leaf !== 0
    const first = <K extends keyof Erasure>(key: K) => same.find((each) => each[key] !== undefined)?.[key]
    const facts = { logTime: first('logTime'), logTimeMax: first('logTimeMax'), carrier: first('carrier') }
    const byKeyset = new Map((isCommand ? scoped : same).map((each) => [each.scope && toHex(each.scope.keyset), each]))
    return [...byKeyset.values()].map((each) => ({ ...each, ...facts }))
  })
}

const isRepetition = ({ position, carrier }: Erasure): boolean => carrier !== undefined || position?.leaf === 0

/** For an erasure that the copy lacks. Once there are groups, the root log has no commands, but only the lists of their restores. */
const mayBeRepetition = (erasure: Erasure, log: CopiedLog): boolean =>
  isRepetition(erasure) || (isRootLog(erasure.position?.origin ?? '') && !isRootLog(log.origin))

/** An erasure of unknown age is older than some data of a log only if the log has it, or if an earlier restore has lost it. */
const unordered = (own: readonly Erasure[], log: CopiedLog, lineage: Lineage): Verdict =>
  own.length > 0 || lineage.restoredAt(log) > 0 ? 'doubt' : 'lacks'

/** The erasures of the same target in the same keyset, and those of them that a log has. */
type Peers = Readonly<Record<'alike' | 'own', readonly Erasure[]>>

/** One name may be erased very often, so the peers are computed once for each keyset. @param known - all erasures of one target. */
function peersIn(log: CopiedLog, known: readonly Erasure[], lineage: Lineage): (erasure: Erasure) => Peers {
  const byKeyset = new Map<string | undefined, Peers>()
  return ({ scope }) => {
    const keyset = scope && toHex(scope.keyset)
    if (byKeyset.has(keyset)) return byKeyset.get(keyset)!
    const alike = known.filter((each) => !each.scope || !scope || equalBytes(each.scope.keyset, scope.keyset))
    // The root log lists what the restore of any group repeats, so such a leaf says nothing about this log.
    const own = alike.filter(
      (each) =>
        lineage.holds(each) &&
        (each.carrier === undefined || each.position!.leaf === 0) &&
        lineage.precedes(lineage.logOf(each), log),
    )
    byKeyset.set(keyset, { alike, own })
    return { alike, own }
  }
}

function judge(erasure: Erasure, log: CopiedLog, { alike, own }: Peers, lineage: Lineage, isRunning: boolean): Verdict {
  const { position, subject } = erasure
  if (position === undefined) return 'lacks'
  const other = lineage.log(position.origin)
  const isHeld = lineage.holds(erasure)
  if (isHeld && (subject === undefined || isRepetition(erasure) || lineage.precedes(other!, log))) return 'has'
  const abandonedAt = isHeld ? undefined : lineage.abandonedAt(erasure)
  if (abandonedAt !== undefined && abandonedAt <= lineage.restoredAt(log)) {
    if (own.some((each) => lineage.restoredAt(lineage.logOf(each)) >= abandonedAt)) return 'has'
    if (other === undefined || lineage.precedes(other, log) || lineage.isClusterRestore(abandonedAt)) return 'doubt'
  }
  if (other === undefined || (!isHeld && other.held !== undefined && overlap(other.range, log.range))) {
    const hasNoOrder = other === undefined && (erasure.logTime ?? erasure.logTimeMax) === undefined
    return hasNoOrder || mayBeRepetition(erasure, log) ? unordered(own, log, lineage) : 'lacks'
  }
  // The call has reached this log by a leaf of its own, which the restore of another group has not touched.
  if (subject === undefined || isRepetition(erasure) || abandonedAt !== undefined) return 'has'
  return (isRunning && isHeld ? judgeRunning : judgeCall)(erasure, log, { alike, own }, lineage)
}

/** As {@link judgeCall}, for a running cluster. Only the restore of a single group can have lost a part of a call. */
function judgeRunning(erasure: Erasure, log: CopiedLog, { alike, own }: Peers, lineage: Lineage): Verdict {
  const restoredAt = lineage.restoredAt(log)
  if (restoredAt === 0 || lineage.isClusterRestore(restoredAt)) return 'has'
  if (own.some((each) => lineage.restoredAt(lineage.logOf(each)) >= restoredAt)) return 'has'
  const commands = (all: readonly Erasure[]) => all.filter((each) => lineage.holds(each) && !isRepetition(each))
  return lineage.count(commands(own), log) < lineage.count(commands(alike), lineage.logOf(erasure)) ? 'doubt' : 'has'
}

/**
 * Whether a log has its part of a call that has erased a subject in a group with another range. Only times link the parts.
 * Clocks differ, so the numbers of recent erasures must differ too.
 */
function judgeCall(erasure: Erasure, log: CopiedLog, { alike, own }: Peers, lineage: Lineage): Verdict {
  const { logTime: time, logTimeMax = Infinity } = erasure
  const [other, end, isHeld] = [lineage.logOf(erasure), log.logTime!, lineage.holds(erasure)]
  const restoredAt = lineage.restoredAt(log)
  const isBeyond = !isHeld && other.held !== undefined
  const hasOwnSince = (since: number): boolean => own.some(({ logTime = -Infinity }) => logTime >= since)
  // A restore drops commands, so only those since then are counted.
  const hasFewer = (isCounted: (each: Erasure) => boolean): boolean => {
    const commands = (all: readonly Erasure[]) =>
      all.filter((each) => lineage.log(each.position?.origin ?? '') && !isRepetition(each) && isCounted(each))
    return lineage.count(commands(own), log) < lineage.count(commands(alike), other)
  }
  if (!isBeyond && (time ?? logTimeMax) < end - spreadMsMax) return 'has'
  if (time === undefined) {
    if (isBeyond) return hasOwnSince((other.logTime ?? end) - spreadMsMax) ? 'doubt' : 'lacks'
    const isCounted = (each: Erasure): boolean =>
      (each.logTime ?? lineage.restoredAt(lineage.logOf(each))) >= lineage.restoredAt(other)
    return isHeld || !hasFewer(isCounted) ? 'has' : unordered(own, log, lineage)
  }
  if (isBeyond ? !hasOwnSince(time - spreadMsMax) : time > end + spreadMsMax) return 'lacks'
  if (!isBeyond && time <= end && hasOwnSince(time - sameCallMs)) return 'has'
  if (own.some((each) => isRepetition(each) && each.logTime! >= time)) return 'has'
  const since = Math.max(
    Math.min(time, end) - countedMs,
    lineage.restoredAt(other),
    restoredAt <= time ? restoredAt : 0,
  )
  if (hasFewer(({ logTime = -Infinity }) => logTime >= since)) return time < restoredAt ? 'doubt' : 'lacks'
  // Outside the copy, the trails before that of the other group may be missing, and then its number is too low.
  return !isHeld && time > end - sameCallMs && !hasOwnSince(time - sameCallMs) ? 'doubt' : 'has'
}

const overlap = (a: KeyRange, b: KeyRange): boolean =>
  (a.to === undefined || compareBytes(b.from, a.to) < 0) && (b.to === undefined || compareBytes(a.from, b.to) < 0)

const rootGroup = toHex(group0)
export const isRootLog = (origin: string): boolean => splitOrigin(origin).group === rootGroup

/** The order among the logs of a copy. */
class Lineage {
  readonly #logs: ReadonlyMap<string, CopiedLog>
  /** Each log itself, and those whose data it has inherited. */
  readonly #ancestors = new Map<CopiedLog, Set<CopiedLog>>()
  readonly #roots: ReadonlySet<CopiedLog>

  constructor(logs: readonly CopiedLog[]) {
    this.#logs = new Map(logs.map((log) => [log.origin, log]))
    this.#roots = new Set(logs.filter(({ origin }) => isRootLog(origin)))
  }

  log(origin: string): CopiedLog | undefined {
    return this.#logs.get(origin)
  }

  logOf({ position }: Erasure): CopiedLog {
    return this.#logs.get(position!.origin)!
  }

  holds({ position }: Erasure): boolean {
    return position !== undefined && position.leaf < (this.log(position.origin)?.held ?? 0)
  }

  precedes(log: CopiedLog, other: CopiedLog): boolean {
    return this.#roots.has(log) || this.#ancestorsOf(other).has(log)
  }

  /** The time of the newest restore that the data of a log has gone through; 0 if there was none. */
  restoredAt(log: CopiedLog): number {
    let newest = 0
    for (const { restoredAt = 0 } of this.#ancestorsOf(log)) newest = Math.max(newest, restoredAt)
    return newest
  }

  isClusterRestore(time: number): boolean {
    return [...this.#roots].some(({ restoredAt }) => restoredAt === time)
  }

  /** For an erasure that the copy does not hold: a time such that every restore from then on came after the erasure. */
  abandonedAt({ position, logTime, logTimeMax }: Erasure): number | undefined {
    const { origin } = position!
    if (this.#logs.has(origin))
      return [...this.#logs.values()].find(({ predecessors }) => predecessors.includes(origin))?.restoredAt
    const time = logTime ?? logTimeMax
    return time === undefined ? undefined : time + 1
  }

  /** The number of calls among some erasures that have reached a group. Both halves of a merge have got the same calls. */
  count(erasures: readonly Erasure[], log: CopiedLog, counts = new Map<CopiedLog, number>()): number {
    if (!counts.has(log)) {
      const before = this.#predecessorsOf(log).map((each) => this.count(erasures, each, counts))
      const own = erasures.filter(({ position }) => position?.origin === log.origin)
      counts.set(log, Math.max(0, ...before) + new Set(own.map(positionText)).size)
    }
    return counts.get(log)!
  }

  #predecessorsOf({ predecessors }: CopiedLog): CopiedLog[] {
    return predecessors.flatMap((origin) => this.log(origin) ?? [])
  }

  #ancestorsOf(log: CopiedLog): Set<CopiedLog> {
    let ancestors = this.#ancestors.get(log)
    if (ancestors !== undefined) return ancestors
    this.#ancestors.set(log, (ancestors = new Set([log])))
    // A set's iterator also visits what is added meanwhile.
    for (const each of ancestors) for (const before of this.#predecessorsOf(each)) ancestors.add(before)
    return ancestors
  }
}
