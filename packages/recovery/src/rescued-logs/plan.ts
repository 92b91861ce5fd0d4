/** The account that a rescue gives of itself: where each log ends, and what it could not make whole. */
import type { RebuiltState } from '@cipherlog/audit'
import { toBase64, toHex } from '@cipherlog/core'
import { entryKinds } from '@cipherlog/format'
import type { Rescue } from '@cipherlog/format/rescue'
import { findShortfall, type ReplayedEnd } from './backup-ends.ts'
import type { ClusterReplay } from './cluster-replay.ts'
import type { Losses } from './lost-values.ts'
import type { LogName, RebuiltLog } from './rebuilt-log.ts'
import type { OpenedSources } from './sources.ts'

export interface PlannedLog extends LogName {
  /** The source of its newest leaf. Undefined if no source has the log. */
  readonly source: string | undefined
  /** No later log has its data. */
  readonly serves: boolean
  readonly size: number
  readonly cosigned: number
  readonly held: number
  /** The number of later leaves that checkpoints or other logs show. */
  readonly lost: number
  /** The log is complete up to this time, in milliseconds. */
  readonly time: number
  /** The newest cosigned note of the sources. */
  readonly checkpoint: string | undefined
  /** Set if the replay began at a base. Peer ids are in hex, and the signed statement is in base64. */
  readonly base?:
    | { readonly name: string; readonly size: number; readonly signers: readonly string[]; readonly statement: string }
    | undefined
}

export interface RescuePlan extends Losses {
  readonly logs: readonly PlannedLog[]
  /** The range of time to which the sources can be restored, in milliseconds. */
  readonly covers: { readonly from: number; readonly to: number }
  /** The numbers of key events that the root log took from groups, of finished transactions, and of repeated erasures. */
  readonly added: { readonly keyEvents: number; readonly transactions: number; readonly erasures: number }
  /** The namespaces in which the erasure of a partition is repeated. */
  readonly partitionsErasedIn: readonly string[]
  /** The signed key events that the sources have beyond the root log's end. A restore repeats the revocations among them. */
  readonly laterEvents: readonly Uint8Array[]
  /** One sentence for each thing that is not whole. */
  readonly gaps: readonly string[]
  /** Set if a log began at a base. No audit can then compute the states from the new trails, which lack the older leaves. */
  readonly rebuilt: (Omit<RebuiltState, 'report'> & { readonly rootHash: Uint8Array }) | undefined
  /** For the group start. Undefined if all logs end at cosigned checkpoints that fit together, as in an ordinary backup. */
  readonly rescue: Rescue | undefined
}

/** The most leaves that a checkpoint in the sources claims. */
export const claimedOf = ({ copies }: RebuiltLog): number =>
  Math.max(0, ...copies.map(({ claimed }) => claimed?.size ?? 0))

/** @param copiedUntil - the sources have every write up to this time, unless they are damaged. */
export function completeUntilOf(log: RebuiltLog, copiedUntil = 0): number {
  const { ledger, published, held } = log
  // Replicas sign an idle log again, so it is known to be complete for longer than its last leaf shows.
  return Math.max(
    ledger.logTime,
    published?.size === held ? published.time : 0,
    claimedOf(log) > held ? 0 : copiedUntil,
  )
}

/** @param whole - the replay before the logs were cut at a time. */
export function plannedLogs(
  cluster: ClusterReplay,
  whole: ClusterReplay,
  { until, completeUntil }: { readonly until?: number | undefined; readonly completeUntil?: number | undefined },
): PlannedLog[] {
  const { serving } = cluster
  const replayed = [...cluster.logs.values()].map((log): PlannedLog => {
    const { name, source, end, cosigned, held, proven, published, base } = log
    const uncut = whole.logs.get(name.origin) ?? log
    const mayGoOn = log === cluster.root || (!name.isOlder && log.successors.length === 0)
    return {
      ...name,
      source,
      serves: serving.includes(log),
      size: end.treeSize,
      cosigned,
      held,
      lost: until === undefined ? Math.max(0, proven - held, mayGoOn ? claimedOf(log) - held : 0) : 0,
      time: name.isOlder ? completeUntilOf(log) : Math.min(until ?? Infinity, completeUntilOf(uncut, completeUntil)),
      checkpoint: published?.note,
      base: base && {
        name: base.stored.name,
        size: base.treeSize,
        signers: base.signers,
        statement: toBase64(base.stored.statement),
      },
    }
  })
  const skipped = [...cluster.skipped.values()].map(({ name, end: { treeSize: size } }): PlannedLog => {
    const sizes = { size, cosigned: size, held: size, lost: 0 }
    return { ...name, ...sizes, source: undefined, serves: false, time: 0, checkpoint: undefined }
  })
  return [...replayed, ...skipped]
}

/** The states with which the finished logs end. */
export function statesOf({ root, groups, chains }: ClusterReplay): RescuePlan['rebuilt'] {
  const serving = (root.ledger.directory?.entries.slice(1) ?? []).filter(({ successors }) => successors === undefined)
  return {
    state: root.state,
    rootHash: root.end.rootHash,
    policyChain: chains.get(root),
    groups: serving.map(({ group }) => {
      const { end, ledger, state } = groups.get(toHex(group))!
      return { group, end, logTime: ledger.logTime, state }
    }),
  }
}

/** A followed backup may lack a group that is this young. */
const followMsMax = 10_000

/**
 * Names the leaves that the replay has not reached.
 * @param reasons - why a log was cut, by origin.
 * @param options.isPublished - all sources are backups, which are expected to end a little apart.
 */
export async function gapsOfLogs(
  cluster: ClusterReplay,
  { copies, ends, logs: entries }: OpenedSources,
  reasons: ReadonlyMap<string, string>,
  { isPublished, until }: { readonly isPublished: boolean; readonly until: number | undefined },
): Promise<string[]> {
  const gaps: string[] = []
  const newest = until ?? Math.max(...cluster.current.map(({ ledger }) => ledger.logTime))
  for (const log of cluster.current) {
    const { title, held, proven, source, ledger, name } = log
    if (log !== cluster.root && log.successors.length > 0) continue
    const longer: string[] = entries.flatMap((each) =>
      each.group === name.group && each.baseIndex > ledger.appliedIndex ? each.source : [],
    )
    for (const copy of log.copies) {
      const claimed = Math.max(copy.claimed?.size ?? 0, copy.of.held ?? 0)
      const mayGoOn = copy.of.held === undefined && (!copy.of.isPublished || copy.claimed === undefined)
      if (claimed > held || (mayGoOn && (await copy.leavesFrom(held).next()).done !== true)) longer.push(copy.of.source)
    }
    const isListed = cluster.root.ledger.directory?.present(ledger.group) !== undefined
    const reason = reasons.get(name.origin) ?? (longer[0] && `that leaf is damaged or missing in ${longer[0]}`)
    const shortfall = ends.map((each) => findShortfall(endOf(log), endOf(cluster.root), each)).find(Boolean)
    // The logs of a single backup have no reason to end apart.
    const mayLag = isPublished && ends.some(({ rootSize }) => rootSize === undefined)
    // A record that the replay has not seen is older than all that it has.
    const provenAt = (): number => (log === cluster.root ? newest : (cluster.provenAt(log) ?? 0))
    if (reason !== undefined) {
      gaps.push(`Everything in ${title} from leaf ${held} on is lost, because ${reason.replace(/\.$/, '')}.`)
    } else if (source === undefined && ((isListed && !mayLag) || newest - ledger.logTime > followMsMax)) {
      gaps.push(
        `No source has ${title}, so all writes to its range since ${new Date(ledger.logTime).toISOString()} are lost.`,
      )
    } else if (proven > held && (!mayLag || provenAt() < newest - followMsMax)) {
      gaps.push(`Other logs prove ${proven} leaves of ${title}, and the sources hold only ${held}.`)
    } else if (shortfall !== undefined) {
      gaps.push(`Everything in ${title} from leaf ${held} on is lost, because ${shortfall}.`)
    }
  }
  const used = new Set([...cluster.logs.values(), ...cluster.skipped.values()].map(({ name }) => name.group))
  for (const { group, source, refs } of entries) {
    if (used.has(group) || !refs.some(({ kind }) => kind < entryKinds.noOp)) continue
    used.add(group)
    gaps.push(unreached(group, source))
  }
  for (const copy of copies) {
    if (used.has(copy.of.group) || !copy.of.isCurrent || (await copy.leavesFrom(2).next()).done === true) continue
    used.add(copy.of.group)
    gaps.push(unreached(copy.of.group, copy.of.source))
  }
  return gaps
}

const endOf = ({ name, held, state }: RebuiltLog): ReplayedEnd => ({ origin: name.origin, size: held, state })

const unreached = (group: string, source: string): string =>
  `The writes of group ${group} in ${source} are lost, because no source has the end of the log before it.`

/** Names the transactions of which one group has applied its part, while the copy of another group lacks its own. */
export function tornTransactions({ transactions, groups }: ClusterReplay): string[] {
  const torn = new Map<string, { count: number; readonly first: string[] }>()
  for (const part of transactions.applied) {
    for (const group of transactions.lacking(part, groups)) {
      const found = torn.get(group) ?? { count: 0, first: [] }
      if (++found.count <= 5) found.first.push(`${groups.get(part.group)!.name.origin}#${part.leaf}`)
      torn.set(group, found)
    }
  }
  return [...torn].map(
    ([group, { count, first }]) =>
      `Group ${group} lacks its part of the transactions at ${first.join(', ')}${count > first.length ? `, and ${count - first.length} more` : ''}.`,
  )
}
