/**
 * The rescue (docs/reference/protocol.md "Rescue"): replays all logs from what survivors or backups hold, finishes them offline, and
 * writes trails that an audit accepts once operators have signed their ends.
 *
 * Invariant: no leaf of a survivor is left out without a gap in the plan, unless a quorum's signature shows that it was never committed.
 */
import { CipherlogError, fromHex, toHex } from '@cipherlog/core'
import type { TrustPolicy } from '@cipherlog/format'
import type { RescuedLog } from '@cipherlog/format/rescue'
import { fillWraps } from '@cipherlog/machine'
import { partitionErasuresSince, rescuedNote, rescueRules, tailOf, verifyGroupCheckpoint } from '@cipherlog/registry'
import { BaseChoice, NoValidBase, type BaseOptions } from './bases/base-choice.ts'
import { proveValues } from './bases/needed-tiles.ts'
import { checkTimeOfBase, checkTransactions, lookBack } from './bases/skipped-leaves.ts'
import { ClusterReplay, type ReplayOptions } from './cluster-replay.ts'
import { settleDirectory } from './directory.ts'
import { overwriteErased, settleErasures } from './erasures.ts'
import { gapsOfHoles, gapsOfValues, type LossOptions } from './lost-values.ts'
import {
  claimedOf,
  completeUntilOf,
  gapsOfLogs,
  plannedLogs,
  statesOf,
  tornTransactions,
  type RescuePlan,
} from './plan.ts'
import { descendantsOf, type Lineage, type RebuiltLog, type TrailSink } from './rebuilt-log.ts'
import { Restart } from './restart.ts'
import { openSources, unusable, type OpenedSources, type RescueSource } from './sources.ts'
import { unlessInvalid } from './trail-copy.ts'

export interface RescueOptions extends Pick<ReplayOptions, 'tools' | 'tables'>, Pick<LossOptions, 'expectedLosses'> {
  readonly sources: readonly RescueSource[]
  readonly trustPolicy: TrustPolicy
  /** What the caller already knows to be lost. */
  readonly gaps?: readonly string[]
  /** Leaves with a later log time are left out, apart from their erasures. In milliseconds. */
  readonly until?: number | undefined
  /** The sources have every write up to this time, which an idle log does not show. */
  readonly completeUntil?: number | undefined
  /** The present time, by which retention may have dropped values. */
  readonly now?: number | undefined
  /** The replays begin at the newest of these bases that are valid. */
  readonly bases?: BaseOptions | undefined
  /** The source is one backup, whose logs should end together. Nothing is added to them, but every check applies. */
  readonly isOrdinary?: boolean | undefined
  /** Returns further erasures for `settle` leaves. Each attempt that finishes the logs calls it, and the last call counts. */
  readonly findRepeats?: Parameters<typeof settleErasures>[1]
  /** Makes an empty trail, or one with only its end. It can be called again for the same log, and for logs that the plan then lacks. */
  readonly createTrail: ReplayOptions['createTrail']
  /** Gets the wraps of each envelope that the restored cluster needs, once. */
  readonly onWraps: (id: Uint8Array, wraps: Uint8Array) => Promise<void>
  readonly onProgress?: ((log: string, done: number, total: number) => void) | undefined
}

/** The copies in a backup end a little apart. A log goes back by at most this time, so that no transaction is torn. */
const stepBackMsMax = 5_000

/** @throws CipherlogError `ERR_BACKUP_TRAIL`, `ERR_BACKUP_WRAPS`, `ERR_BACKUP_TIME`, `ERR_MACHINE_UNKNOWN` */
export async function rescueLogs(options: RescueOptions): Promise<RescuePlan> {
  const sources = await openSources(options.sources, options.trustPolicy, options.tables)
  const bases = options.bases && new BaseChoice(options.bases, sources.policy, options.until)
  const cuts = { limits: new Map<string, number>(), reasons: new Map<string, string>() }
  return untilConsistent(cuts, () => rescueWith(sources, bases, cuts, options))
}

/** Only replays the logs, for `tools.onBatch`. @throws as {@link rescueLogs} */
export async function replayLogs(
  options: Pick<RescueOptions, 'sources' | 'trustPolicy' | 'tools' | 'tables' | 'bases'>,
): Promise<void> {
  const sources = await openSources(options.sources, options.trustPolicy, options.tables)
  const bases = options.bases && new BaseChoice(options.bases, sources.policy)
  const cuts = { limits: new Map<string, number>(), reasons: new Map<string, string>() }
  const createTrail = () => Promise.resolve(noTrail)
  const { tools, tables } = options
  await untilConsistent(cuts, () =>
    replayed({ sources, tools, tables, bases, createTrail, limits: cuts.limits, onLeaf: () => {} }),
  )
}

const [done, unread] = [() => Promise.resolve(), () => Promise.reject(new TypeError('this trail keeps no leaf'))]
const noTrail: TrailSink = {
  ...{ trailFrom: 0, append: () => {}, flush: done, erase: done, publish: done, close: done },
  ...{ readEntry: unread, readSigned: unread, readBody: unread },
}

/** By origin: the most leaves of each log, and why it was cut. */
interface Cuts {
  readonly limits: Map<string, number>
  readonly reasons: Map<string, string>
}

async function rescueWith(
  sources: OpenedSources,
  bases: BaseChoice | undefined,
  cuts: Cuts,
  options: RescueOptions,
): Promise<RescuePlan> {
  const { tools, tables, createTrail, until, onProgress } = options
  const isPublished = sources.copies.every(({ of }) => of.isPublished)
  const endsTogether = options.isOrdinary === true && until === undefined
  const sizesAtTime = new Map<RebuiltLog, number>()
  const onLeaf: ReplayOptions['onLeaf'] = (log, { leafIndex }) => {
    if (endsTogether && bases?.isEmpty === true) throw new NoValidBase()
    if (log.ledger.logTime <= (until ?? Infinity)) sizesAtTime.set(log, leafIndex + 1)
    const first = log.base?.treeSize ?? 0
    onProgress?.(log.title, leafIndex + 1 - first, Math.max(leafIndex + 1, claimedOf(log)) - first)
  }
  const replay = async (limits: Cuts['limits']): Promise<ClusterReplay> => {
    const replayOptions = { sources, tools, tables, bases, createTrail, limits, onLeaf }
    return replayed(replayOptions, async (each) => {
      if (each.based.length > 0) await checkBeforeBases(each, bases!, until)
    })
  }
  // The cosignatures at the ends authenticate all earlier leaves, so the first replay is never cut at a time.
  const whole = await replay(cuts.limits)
  let cluster = whole
  try {
    const unsigned = [whole.root, ...whole.based].find(({ cosigned, base }) => cosigned < (base?.treeSize ?? 1))
    if (whole.based.length > 0 && unsigned !== undefined)
      throw (
        unsigned.base?.rejected('no valid checkpoint follows it') ??
        bases!.allRejected('the root log has no valid checkpoint')
      )
    for (const log of whole.based) await checkTimeOfBase(log, options.now)
    const gaps = [...(options.gaps ?? []), ...(await gapsOfLogs(whole, sources, cuts.reasons, { isPublished, until }))]
    const covers = coveredBy(whole, sources, options)
    const sizes = new Map(
      whole.current.map((log) => [log, Math.max(log.base?.treeSize ?? 2, sizesAtTime.get(log) ?? 0)]),
    )
    if ((isPublished && !endsTogether) || until !== undefined) stepBack(whole, sizes, until)
    if ([...sizes].some(([log, size]) => size < log.held)) {
      const limits = new Map([...cuts.limits, ...[...sizes].map(([log, size]) => [log.name.origin, size] as const)])
      await whole.close()
      cluster = await untilConsistent({ limits, reasons: new Map() }, () => replay(limits))
      for (const log of cluster.current)
        log.cosigned = Math.min(log.held, whole.logs.get(log.name.origin)?.cosigned ?? log.cosigned)
    }
    gaps.push(...tornTransactions(cluster))
    const hasBases = cluster.based.length > 0
    const { dropped, ...added } = await finish(cluster, options, endsTogether)
    const { lostValues, holes } = await cluster.values.settle(cluster, {
      now: options.now,
      expectedLosses: options.expectedLosses,
      bases: hasBases ? bases : undefined,
    })
    gaps.push(...gapsOfValues(lostValues))
    if (dropped.length > 0 && !isPublished && until === undefined) {
      gaps.push(
        `${dropped.length} committed transactions are dropped as a whole, because no source has all their parts.`,
      )
    }
    if (hasBases) await proveValues(cluster, bases!, holes, options.now)
    if (hasBases) await checkTransactions(cluster, bases!)
    await writeWraps(cluster, sources, options, hasBases)
    const tails = await publish(cluster, sources, gaps.length > 0)
    const logs = plannedLogs(cluster, whole, options)
    const partitionsErasedIn = [...cluster.partitionsErasedIn]
    const rules = Math.max(
      cluster.root.ledger.registry.rulesVersion,
      partitionsErasedIn.length > 0 ? partitionErasuresSince : rescueRules,
    )
    const rescue = { rules, logs: tails, hasGaps: gaps.length > 0 ? 1 : undefined } as const
    const laterEvents =
      gaps.length > 0 || isPublished ? sources.events.after(cluster.root.ledger.registry.head.number) : []
    return {
      logs,
      covers,
      added,
      partitionsErasedIn,
      laterEvents,
      lostValues,
      rebuilt: hasBases ? statesOf(cluster) : undefined,
      holes,
      // A hole needs no tail, and so no newer rules.
      gaps: [...new Set([...gaps, ...gapsOfHoles(holes)])],
      rescue: tails.length === 0 ? undefined : rescue,
    }
  } finally {
    await cluster.close()
  }
}

/** @param check - may demand another attempt too. */
async function replayed(
  options: ReplayOptions,
  check?: (cluster: ClusterReplay) => Promise<void>,
): Promise<ClusterReplay> {
  const cluster = new ClusterReplay(options)
  try {
    await cluster.run()
    await check?.(cluster)
    return cluster
  } catch (error) {
    await cluster.close()
    throw error
  }
}

/** A group that is skipped cannot step back, so its last transactions must be whole. */
async function checkBeforeBases(cluster: ClusterReplay, bases: BaseChoice, until: number | undefined): Promise<void> {
  await lookBack(cluster, until)
  const { transactions, groups } = cluster
  const since = stepBackSince(cluster, until)
  for (const part of transactions.applied) {
    if (groups.has(part.group) || (part.logTime < since && transactions.lacking(part, groups).length === 0)) continue
    const skipped = [...cluster.skipped.values()].find(({ name }) => name.group === part.group)!
    const later = cluster.based.find((log) => descendantsOf<Lineage>(skipped).has(log))
    throw (
      later?.base!.rejected('a transaction before it may not be whole') ??
      bases.allRejected('a transaction before them may not be whole')
    )
  }
}

/** Each restart shortens a log or a copy, or gives up a base, so this ends. */
async function untilConsistent<T>({ limits, reasons }: Cuts, attempt: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await attempt()
    } catch (thrown) {
      // A new trail reads the leaves before a base, and reports any failure as its own.
      const error = thrown instanceof Error && thrown.cause instanceof Restart ? thrown.cause : thrown
      if (!(error instanceof Restart)) throw error
      if (error.cut === undefined) continue
      const { origin, size, because } = error.cut
      // A leaf can bring its batch record with it, beyond the limit.
      const limit = Math.min(size, (limits.get(origin) ?? Infinity) - 1)
      if (limit < 2) throw unusable(`The sources contradict each other about ${origin}; leave one of them out`)
      limits.set(origin, limit)
      if (because !== undefined) reasons.set(origin, because)
    }
  }
}

function coveredBy(
  { root, serving }: ClusterReplay,
  { policy }: OpenedSources,
  { until, completeUntil = 0 }: RescueOptions,
): RescuePlan['covers'] {
  const from = policy.groupStarts.at(-1)?.start.startedAt ?? policy.genesis.createdAt
  const to = Math.max(...[root, ...serving].map((log) => completeUntilOf(log, completeUntil)))
  if (until === undefined || (until >= from && until <= to)) return { from, to }
  const advice =
    until < from
      ? 'use an older backup, such as before-restore-* in a followed folder'
      : 'name a stopped node or a newer backup as a further source, choose an earlier time, or restore all of it'
  const range = [from, to].map((time) => new Date(time).toISOString()).join(' to ')
  throw new CipherlogError('ERR_BACKUP_TIME', `The backup covers the time from ${range}; ${advice}.`, {
    details: { from, to },
  })
}

const stepBackSince = ({ current }: ClusterReplay, until: number | undefined): number =>
  (until ?? Math.max(...current.map(({ ledger }) => ledger.logTime))) - stepBackMsMax

/** Lowers the sizes until no group has applied a recent transaction whose other parts lie beyond them. */
export function stepBack(cluster: ClusterReplay, sizes: Map<RebuiltLog, number>, until: number | undefined): void {
  const { groups, starts, logs, transactions } = cluster
  const since = stepBackSince(cluster, until)
  const recent = []
  for (const part of transactions.applied)
    if (part.logTime >= since && part.logTime <= (until ?? Infinity)) recent.push(part)
  for (let isSettled = false; !isSettled;) {
    isSettled = true
    for (const log of groups.values()) {
      const isCutOff = starts
        .get(log)!
        .predecessors.some(({ origin, end }) => (sizes.get(logs.get(origin)!) ?? Infinity) < end.treeSize)
      if (isCutOff) sizes.set(log, 0)
    }
    for (const part of recent) {
      const log = groups.get(part.group)!
      // A group that has ended before the bases is not replayed, and keeps all its leaves.
      const isBeyond = (group: string): boolean =>
        groups.has(group) && (transactions.preparedAt(part.id, group) ?? -1) >= (sizes.get(groups.get(group)!) ?? 0)
      if (
        part.leaf >= sizes.get(log)! ||
        !(part.groups.some(isBeyond) || transactions.lacking(part, groups).length > 0)
      )
        continue
      sizes.set(log, part.leaf)
      isSettled = false
    }
  }
}

/** Adds the leaves above `held`. */
async function finish(
  cluster: ClusterReplay,
  { findRepeats }: RescueOptions,
  endsTogether: boolean,
): Promise<RescuePlan['added'] & { readonly dropped: readonly string[] }> {
  const { root } = cluster
  const skipped = [...cluster.skipped.values()]
  if (endsTogether) return { keyEvents: 0, transactions: 0, erasures: 0, dropped: [] }
  const { finished, dropped } = await cluster.transactions.finish(cluster.groups)
  const erased = await settleErasures(cluster, findRepeats)
  await settleDirectory(
    root,
    cluster.starts,
    skipped.flatMap(({ entry }) => entry ?? []),
  )
  await root.close()
  return { keyEvents: cluster.eventsAdded, transactions: finished.length, erasures: erased, dropped }
}

async function writeWraps(
  { serving, wrapDigests }: ClusterReplay,
  sources: OpenedSources,
  { tables, onWraps }: RescueOptions,
  fillsStates: boolean,
): Promise<void> {
  const written = tables.create()
  for (const { state, title } of serving) {
    await fillWraps(fillsStates ? state : { ...state, put: () => {} }, async (id) => {
      const wraps = (wrapDigests.get(toHex(id)) ?? []).map((digest) => sources.wraps.get(fromHex(digest))).find(Boolean)
      if (wraps === undefined) {
        const message = `No source has the wraps of envelope ${toHex(id)} in ${title}, so its readers could open nothing. A rewrap may have replaced them; use a backup of that time.`
        throw new CipherlogError('ERR_BACKUP_WRAPS', message, { details: { envelope: toHex(id) } })
      }
      if (written.get(id) === undefined) await onWraps(id, wraps)
      written.put(id, Uint8Array.of(1))
      return wraps
    })
  }
}

/** Gives each trail its note. @returns the logs whose ends operators must sign. */
async function publish(
  { root, logs, skipped, serving, chains }: ClusterReplay,
  { policy }: OpenedSources,
  hasGaps: boolean,
): Promise<RescuedLog[]> {
  const tails = new Set<RebuiltLog>()
  for (const log of logs.values()) {
    const { name, end, published, trail, ledger } = log
    const entry = ledger.role.kind === 'group' ? root.ledger.directory!.present(ledger.group) : undefined
    // Verifiers know only the members in the directory, which may not have recorded a move.
    const isSigned =
      published?.size === end.treeSize &&
      (!entry || unlessInvalid(() => verifyGroupCheckpoint(policy, entry, published.note)) !== undefined)
    if (!isSigned && !(name.isOlder && tailOf(policy, name.origin) !== undefined)) tails.add(log)
    const checkpoint = isSigned ? published.note : rescuedNote(log.tail)
    await trail.publish({ checkpoint, size: end.treeSize, policyChain: chains.get(log)! })
    await overwriteErased(trail, end.treeSize, serving)
  }
  for (const { trail, before } of skipped.values()) await overwriteErased(trail, before.treeSize, serving)
  if (tails.size > 0 || hasGaps || root.proven > root.held) tails.add(root)
  return [...tails].map(({ tail }) => tail)
}
