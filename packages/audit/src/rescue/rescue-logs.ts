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
import { rescuedNote, rescueRules, tailOf, verifyGroupCheckpoint } from '@cipherlog/registry'
import { ClusterReplay, type ReplayOptions } from './cluster-replay.ts'
import { settleDirectory } from './directory.ts'
import { overwriteErased } from './erasures.ts'
import { gapsOfLogs, tornTransactions, type PlannedLog, type RescuePlan } from './plan.ts'
import { Restart, type RebuiltLog } from './rebuilt-log.ts'
import { openSources, unusable, type OpenedSources, type RescueSource } from './sources.ts'
import { unlessInvalid } from './trail-copy.ts'

export interface RescueOptions extends Pick<ReplayOptions, 'tools' | 'tables'> {
  readonly sources: readonly RescueSource[]
  readonly trustPolicy: TrustPolicy
  /** What the caller already knows to be lost. */
  readonly gaps?: readonly string[]
  /** Leaves with a later log time are left out, apart from their erasures. In milliseconds. */
  readonly until?: number | undefined
  /** The sources have every write up to this time, which an idle log does not show. */
  readonly completeUntil?: number | undefined
  /** Makes an empty trail. It can be called again for the same log, and for logs that the plan then lacks. */
  readonly createTrail: ReplayOptions['createTrail']
  /** Gets the wraps of each envelope that the restored cluster needs, once. */
  readonly onWraps: (id: Uint8Array, wraps: Uint8Array) => Promise<void>
  readonly onProgress?: ((log: string, done: number, total: number) => void) | undefined
}

/** The copies in a backup end a little apart. A log goes back by at most this time, so that no transaction is torn. */
const stepBackMsMax = 5_000

/** @throws CipherlogError `ERR_BACKUP_TRAIL`, `ERR_BACKUP_WRAPS`, `ERR_BACKUP_TIME`, `ERR_MACHINE_UNKNOWN` */
export async function rescueLogs(options: RescueOptions): Promise<RescuePlan> {
  const { tools, tables, createTrail, until, onProgress } = options
  const sources = await openSources(options.sources, options.trustPolicy, tables)
  const isPublished = sources.copies.every(({ of }) => of.isPublished)
  const limits = new Map<string, number>()
  const reasons = new Map<string, string>()
  const sizesAtTime = new Map<RebuiltLog, number>()
  const onLeaf: ReplayOptions['onLeaf'] = (log, { leafIndex }) => {
    if (log.ledger.logTime <= (until ?? Infinity)) sizesAtTime.set(log, leafIndex + 1)
    onProgress?.(
      log.title,
      leafIndex + 1,
      Math.max(leafIndex + 1, ...log.copies.map(({ claimed }) => claimed?.size ?? 0)),
    )
  }
  const replay = () => replayUntilConsistent({ sources, tools, tables, createTrail, limits, onLeaf }, limits, reasons)
  // The cosignatures at the ends authenticate all earlier leaves, so the first replay is never cut at a time.
  const whole = await replay()
  let cluster = whole
  try {
    const gaps = [...(options.gaps ?? []), ...(await gapsOfLogs(whole, sources, reasons, { isPublished, until }))]
    const covers = coveredBy(whole, sources, options)
    const sizes = new Map(whole.current.map((log) => [log, Math.max(2, sizesAtTime.get(log) ?? 0)]))
    if (isPublished || until !== undefined) stepBack(whole, sizes, until)
    if ([...sizes].some(([log, size]) => size < log.held)) {
      for (const [log, size] of sizes) limits.set(log.name.origin, size)
      await whole.close()
      cluster = await replay()
      for (const log of cluster.current)
        log.cosigned = Math.min(log.held, whole.logs.get(log.name.origin)?.cosigned ?? 0)
    }
    gaps.push(...tornTransactions(cluster))
    const times = new Map(
      whole.current.map((log) => [
        log.name.origin,
        Math.min(until ?? Infinity, Math.max(options.completeUntil ?? 0, timeOf(log))),
      ]),
    )
    const { dropped, ...added } = await finish(cluster, sources)
    if (dropped.length > 0 && !isPublished && until === undefined) {
      gaps.push(
        `${dropped.length} committed transactions are dropped as a whole, because no source has all their parts.`,
      )
    }
    await writeWraps(cluster, sources, options)
    const tails = await publish(cluster, sources, gaps.length > 0)
    const { serving } = cluster
    const logs = [...cluster.logs.values()].map((log): PlannedLog => {
      const { name, source, end, cosigned, held, proven, published } = log
      const [lost, time] = [until === undefined ? Math.max(0, proven - held) : 0, times.get(name.origin) ?? timeOf(log)]
      return {
        ...name,
        source,
        serves: serving.includes(log),
        size: end.treeSize,
        cosigned,
        held,
        lost,
        time,
        checkpoint: published?.note,
      }
    })
    const rescue = { rules: rescueRules, logs: tails, hasGaps: gaps.length > 0 ? 1 : undefined } as const
    const laterEvents =
      gaps.length > 0 || isPublished ? sources.events.after(cluster.root.ledger.registry.head.number) : []
    return {
      logs,
      covers,
      added,
      laterEvents,
      gaps: [...new Set(gaps)],
      rescue: tails.length === 0 ? undefined : rescue,
    }
  } finally {
    await cluster.close()
  }
}

/** Each restart shortens a log or a copy, so this ends. */
async function replayUntilConsistent(
  options: ReplayOptions,
  limits: Map<string, number>,
  reasons: Map<string, string>,
): Promise<ClusterReplay> {
  for (;;) {
    const cluster = new ClusterReplay(options)
    try {
      await cluster.run()
      return cluster
    } catch (error) {
      await cluster.close()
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

/** Replicas sign an idle log again, so it is known to be complete for longer than its last leaf shows. */
const timeOf = ({ ledger, published, held }: RebuiltLog): number =>
  Math.max(ledger.logTime, published?.size === held ? published.time : 0)

function coveredBy(
  { current }: ClusterReplay,
  { policy }: OpenedSources,
  { until, completeUntil = 0 }: RescueOptions,
): RescuePlan['covers'] {
  const from = policy.groupStarts.at(-1)?.start.startedAt ?? policy.genesis.createdAt
  const to = Math.max(completeUntil, ...current.map(timeOf))
  if (until === undefined || (until >= from && until <= to)) return { from, to }
  const advice =
    until < from
      ? 'use an older backup, such as before-restore-* in a followed folder'
      : 'choose an earlier time, or restore all of it'
  const range = [from, to].map((time) => new Date(time).toISOString()).join(' to ')
  throw new CipherlogError('ERR_BACKUP_TIME', `The backup covers the time from ${range}; ${advice}.`, {
    details: { from, to },
  })
}

/** Lowers the sizes until no group has applied a recent transaction whose other parts lie beyond them. */
function stepBack(
  { current, groups, starts, logs, transactions }: ClusterReplay,
  sizes: Map<RebuiltLog, number>,
  until: number | undefined,
): void {
  const since = (until ?? Math.max(...current.map(({ ledger }) => ledger.logTime))) - stepBackMsMax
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
      const isBeyond = (group: string): boolean =>
        (transactions.preparedAt(part.id, group) ?? -1) >= (sizes.get(groups.get(group)!) ?? 0)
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
  { copies }: OpenedSources,
): Promise<RescuePlan['added'] & { readonly dropped: readonly string[] }> {
  const { root, serving, erasures, logs } = cluster
  const { registry } = root.ledger
  for (const copy of copies) {
    const log = [...logs.values()].find((each) => each.copies.includes(copy))
    const isLeftOut = log === undefined ? copy.of.isCurrent : log === root || serving.includes(log)
    if (isLeftOut) await erasures.seeLeftOut(copy, log, registry)
  }
  const { finished, dropped } = await cluster.transactions.finish(cluster.groups)
  let erased = 0
  for (const log of serving) {
    erased += await erasures.settle(log)
    await log.close()
  }
  await settleDirectory(root, cluster.starts)
  await root.close()
  return { keyEvents: cluster.eventsAdded, transactions: finished.length, erasures: erased, dropped }
}

async function writeWraps(
  { serving, wrapDigests }: ClusterReplay,
  sources: OpenedSources,
  { tables, onWraps }: RescueOptions,
): Promise<void> {
  const written = tables.create()
  for (const { state, title } of serving) {
    await fillWraps({ ...state, put: () => {} }, async (id) => {
      const wraps = wrapDigests
        .get(toHex(id))!
        .map((digest) => sources.wraps.get(fromHex(digest)))
        .find(Boolean)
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
  { root, logs, serving, chains }: ClusterReplay,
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
    await overwriteErased(log, serving)
  }
  if (tails.size > 0 || hasGaps || root.proven > root.held) tails.add(root)
  return [...tails].map(({ tail }) => tail)
}
