/**
 * Checks over all trails of one generation that each committed transaction is applied once in every group that it names,
 * and that no group has applied a transaction without its commit.
 *
 * It reads the recorded verdicts in the first pass, so it also works for trails without bodies. The replay checks those
 * verdicts within each log.
 */
import { decode, toHex } from '@cipherlog/core'
import { bundleIn, leafKinds, verdicts, type LeafRecord } from '@cipherlog/format'
import { decideRequest, signedDecideRequest, transactionId } from '@cipherlog/format/transaction'
import type { Ledger } from '@cipherlog/machine'
import type { AuditedTransactions, Remarks } from '../report.ts'
import { memoryTables, TableList, TableMap, type Tables } from '../store/tables.ts'
import type { TrailLeaf } from '../trail-leaves.ts'

/** Is given each sound leaf of a log, except batch records. */
export type SeeLeaf = (leaf: TrailLeaf, record: LeafRecord) => void

interface Commit {
  readonly leaf: number
  readonly isInTail: boolean
  readonly deadline: number
  /** In hex. */
  readonly groups: readonly string[]
}

interface SecondLeaf {
  readonly leaf: number
  readonly deadline: number
  readonly isApplied: boolean
  /** An earlier second leaf of the same transaction. A group forgets an id with its locks, so a client can prepare it again. */
  readonly earlier: number | undefined
}

/** The parts of transactions in one group's trail. Ids and digests are in hex. */
interface GroupParts {
  /** The prepared bundles that have no second leaf so far, by digest. */
  readonly prepared: TableMap<{ readonly id: string; readonly deadline: number }>
  /** The number of those bundles, by the id of their transaction. */
  readonly preparedCounts: TableMap<number>
  /** The newest second leaf of each transaction, by id. */
  readonly ended: TableMap<SecondLeaf>
  readonly endedIds: TableList<string>
  logTime: number
  /** A rescue has settled the locks of this group. */
  isSettled: boolean
}

/** The end of a group's trail. */
export interface GroupEnd {
  /** Whether the group has successors, so that nothing more will be applied in it. */
  readonly hasEnded: boolean
  /** Its state there; undefined if it was not replayed. */
  readonly ledger: Ledger | undefined
}

type PartOutcome =
  | { readonly is: 'applied' | 'unchecked' | 'dropped' }
  | { readonly is: 'missing' | 'doubled'; readonly because: string }

export class TransactionCheck {
  readonly #tables: Tables
  readonly #commits: TableMap<Commit>
  readonly #commitIds: TableList<string>
  readonly #groups = new Map<string, GroupParts>()
  #rootTime = 0

  constructor(tables = memoryTables) {
    this.#tables = tables
    this.#commits = new TableMap(tables.create())
    this.#commitIds = new TableList(tables.create())
  }

  /**
   * @param size - the number of leaves that count. A restore has dropped the others.
   * @param cosigned - after a rescue, the groups may have seen other decisions from this leaf on.
   */
  ofRoot(size = Infinity, cosigned = Infinity): SeeLeaf {
    return ({ index, signed }, record) => {
      if (index >= size) return
      if (index < cosigned) this.#rootTime = record.logTime
      if (record.kind !== leafKinds.decide) return
      const { cluster, client, transactions } = decode(decideRequest, decode(signedDecideRequest, signed)[0])
      for (const [i, { descriptor }] of transactions.entries()) {
        if (record.verdicts?.[i] !== verdicts.applied) continue
        const commit = {
          leaf: index,
          isInTail: index >= cosigned,
          deadline: descriptor.deadline,
          groups: descriptor.groups.map(toHex),
        }
        const id = toHex(transactionId(cluster, client, descriptor))
        if (this.#commits.get(id) === undefined) this.#commitIds.add(id)
        this.#commits.set(id, commit)
      }
    }
  }

  /** @param size - as in {@link ofRoot}. */
  ofGroup(group: string, size = Infinity): SeeLeaf {
    const parts: GroupParts = {
      prepared: new TableMap(this.#tables.create()),
      preparedCounts: new TableMap(this.#tables.create()),
      ended: new TableMap(this.#tables.create()),
      endedIds: new TableList(this.#tables.create()),
      logTime: 0,
      isSettled: false,
    }
    let preparedCount = 0
    const countPrepared = (id: string, change: number): void => {
      preparedCount += change
      const count = (parts.preparedCounts.get(id) ?? 0) + change
      if (count === 0) parts.preparedCounts.delete(id)
      else parts.preparedCounts.set(id, count)
    }
    this.#groups.set(group, parts)
    return ({ index, signed }, { kind, digest, logTime, verdicts: [verdict] = [] }) => {
      if (index >= size) return
      parts.logTime = logTime
      parts.isSettled ||= kind === leafKinds.settle
      if (kind !== leafKinds.commandBundle) return
      if (verdict === verdicts.prepared) {
        const { cluster, client, transaction } = bundleIn(signed)
        if (transaction === undefined) return
        const id = toHex(transactionId(cluster, client, transaction))
        if (parts.prepared.get(toHex(digest)) === undefined) countPrepared(id, 1)
        parts.prepared.set(toHex(digest), { id, deadline: transaction.deadline })
        return
      }
      const first = preparedCount === 0 ? undefined : parts.prepared.get(toHex(digest))
      if (first === undefined) return
      parts.prepared.delete(toHex(digest))
      const { id, deadline } = first
      countPrepared(id, -1)
      const earlier = parts.ended.get(id)?.leaf
      if (earlier === undefined) parts.endedIds.add(id)
      parts.ended.set(id, { leaf: index, deadline, isApplied: verdict === verdicts.applied, earlier })
    }
  }

  /** Treats the trail of a group as not provided. A damaged leaf must not count as a part that its client has left out. */
  disregard(group: string): void {
    this.#groups.delete(group)
  }

  /**
   * @param ends - by group. A group that the root log does not list has none.
   * @returns undefined if no transaction across groups was committed.
   */
  finish(ends: ReadonlyMap<string, GroupEnd>, remarks: Remarks): AuditedTransactions | undefined {
    this.#findUncommitted(remarks)
    if (this.#commitIds.length === 0) return undefined
    const judges = new Map([...ends].map(([group, end]) => [group, judgeOf(this.#groups.get(group), end)]))
    const counts = { committed: this.#commitIds.length, whole: 0, unchecked: 0 }
    for (const id of this.#commitIds) {
      const commit = this.#commits.get(id)!
      const outcomes = commit.groups.map((group) => {
        const outcome = judges.get(group)?.(id, commit) ?? { is: 'missing', because: 'the cluster has no such group' }
        report(
          outcome,
          `leaf ${commit.leaf}`,
          `Transaction ${id} was committed, but its part in group ${group}`,
          remarks,
        )
        return outcome.is
      })
      if (outcomes.every((is) => is === 'applied')) counts.whole++
      else if (outcomes.every((is) => is === 'applied' || is === 'unchecked')) counts.unchecked++
    }
    if (counts.unchecked > 0) {
      const message = `${counts.unchecked} of ${counts.committed} committed transactions have a part in a group whose trail was not provided, is damaged, or does not reach that part yet.`
      remarks.finding('transactions not checked', 'the root log', message)
    }
    return counts
  }

  #findUncommitted(remarks: Remarks): void {
    for (const [group, { ended, endedIds }] of this.#groups) {
      for (const id of endedIds) {
        if (this.#commits.get(id) !== undefined) continue
        const { leaf, deadline } = ended.get(id)!
        if (this.#rootTime <= deadline) {
          const message = "The group has applied transactions whose commits the root log's trail does not reach yet."
          remarks.finding('transactions not checked', `group ${group}`, message)
          continue
        }
        const message = `The group has applied transaction ${id}, which the root log did not commit before its deadline. Keep both trails: they prove a fork.`
        remarks.problem('ERR_AUDIT_TRANSACTION', `group ${group}, leaf ${leaf}`, message)
      }
    }
  }
}

/** @param parts - undefined if the trail of the group was not read. */
function judgeOf(
  parts: GroupParts | undefined,
  { hasEnded, ledger }: GroupEnd,
): (id: string, commit: Commit) => PartOutcome {
  if (parts === undefined) return () => ({ is: 'unchecked' })
  const locked = new Set(ledger?.locks.all.map(({ id }) => toHex(id)))
  // A group hands over only without locks, so one that ended in another way was restored.
  const mayBeRestored = hasEnded && ledger?.hasEnded !== true
  return (id, { deadline, isInTail }) => {
    const second = parts.ended.get(id)
    if (second?.earlier !== undefined) {
      return {
        is: 'doubled',
        because: `its client prepared the bundles of leaves ${second.earlier} and ${second.leaf} for it`,
      }
    }
    if (second?.isApplied === true) return { is: 'applied' }
    if (second !== undefined) return { is: 'missing', because: `operators quarantined leaf ${second.leaf}` }
    if (parts.preparedCounts.get(id) !== undefined) {
      if (parts.isSettled || isInTail)
        return { is: 'missing', because: 'a rescue lacked another part, and dropped this one' }
      if (mayBeRestored) return { is: 'missing', because: 'the group was restored before it applied the part' }
      return { is: ledger === undefined || locked.has(id) ? 'unchecked' : 'dropped' }
    }
    if (parts.logTime <= deadline && !hasEnded) return { is: 'unchecked' }
    const because = 'its client never prepared it there'
    return {
      is: 'missing',
      because: mayBeRestored ? `the group was restored from an older copy, or ${because}` : because,
    }
  }
}

function report(outcome: PartOutcome, where: string, part: string, remarks: Remarks): void {
  if (outcome.is === 'missing') {
    remarks.finding('transaction not whole', where, `${part} was not applied, because ${outcome.because}.`)
  } else if (outcome.is === 'doubled') {
    remarks.finding('transaction not whole', where, `${part} is ambiguous, because ${outcome.because}.`)
  } else if (outcome.is === 'dropped') {
    const message = `${part} was dropped. The root log showed that group another outcome; keep both trails.`
    remarks.problem('ERR_AUDIT_TRANSACTION', where, message)
  }
}
