/**
 * Keeps transactions across groups whole in a rescue. A transaction is finished if a group has applied a part of it, or if it
 * is committed and every group has its part. Any other one is dropped as a whole.
 */
import { erasedIn, TableList, TableMap, type Tables } from '@cipherlog/audit/internal'
import { compareBytes, decode, toHex } from '@cipherlog/core'
import { leafKinds, verdicts, type CommandBundle } from '@cipherlog/format'
import { decideRequest, signedDecideRequest, transactionId, transactionMsMax } from '@cipherlog/format/transaction'
import type { Leaf } from '@cipherlog/machine'
import type { RebuiltLog } from './rebuilt-log.ts'
import { unusable } from './sources.ts'

export type NotedLeaf = Pick<Leaf, 'kind' | 'leafIndex' | 'signed' | 'verdicts'>

/** Ids and groups are in hex. */
interface Transaction {
  readonly id: string
  readonly deadline: number
  readonly groups: readonly string[]
}

/** The second leaf of a part. */
export interface AppliedPart extends Transaction {
  readonly group: string
  readonly leaf: number
  readonly logTime: number
}

export class RescuedTransactions {
  readonly #known: TableMap<Transaction>
  /** The first leaf of each part, by id and group. */
  readonly #prepared: TableMap<number>
  readonly #outcomes: TableMap<'committed' | 'applied'>
  readonly applied: TableList<AppliedPart>

  constructor(tables: Tables) {
    this.#known = new TableMap(tables.create())
    this.#prepared = new TableMap(tables.create())
    this.#outcomes = new TableMap(tables.create())
    this.applied = new TableList(tables.create())
  }

  /** Takes the leaves of all logs, in any order. */
  see(
    group: string,
    { kind, leafIndex, signed, verdicts: decided }: NotedLeaf,
    logTime: number,
    bundle?: CommandBundle,
  ): void {
    if (kind === leafKinds.decide) {
      const { cluster, client, transactions } = decode(decideRequest, decode(signedDecideRequest, signed)[0])
      for (const [i, { descriptor }] of transactions.entries()) {
        const id = toHex(transactionId(cluster, client, descriptor))
        if (decided[i] === verdicts.applied && this.#outcomes.get(id) === undefined) this.#outcomes.set(id, 'committed')
      }
    }
    if (bundle?.transaction === undefined) return
    const id = toHex(transactionId(bundle.cluster, bundle.client, bundle.transaction))
    const transaction = { id, deadline: bundle.transaction.deadline, groups: bundle.transaction.groups.map(toHex) }
    if (decided[0] === verdicts.prepared) {
      this.#known.set(id, transaction)
      this.#prepared.set(id + group, leafIndex)
    } else if (decided[0] === verdicts.applied) {
      this.#outcomes.set(id, 'applied')
      this.applied.add({ ...transaction, group, leaf: leafIndex, logTime })
    }
  }

  preparedAt(id: string, group: string): number | undefined {
    return this.#prepared.get(id + group)
  }

  /**
   * The groups whose copies end before their part of a transaction. If a group went on without its part, the client never sent it,
   * or an earlier restore of the group has lost it.
   */
  lacking({ id, deadline, groups }: Transaction, logs: ReadonlyMap<string, RebuiltLog>): string[] {
    return groups.filter((group) => {
      if (this.preparedAt(id, group) !== undefined) return false
      const log = logs.get(group)
      const ends = log === undefined ? [...logs.values()] : [log]
      return ends.some(
        ({ successors, ledger }) => successors.length === 0 && ledger.logTime <= deadline + transactionMsMax,
      )
    })
  }

  /**
   * Ends all locks of the serving groups.
   * @param logs - all groups, by id.
   * @returns the ids of the transactions that were finished, and of the committed ones that were dropped.
   */
  async finish(logs: ReadonlyMap<string, RebuiltLog>): Promise<{ finished: string[]; dropped: string[] }> {
    const serving = [...logs.values()].filter(
      ({ successors, ledger }) => successors.length === 0 && ledger.locks.size > 0,
    )
    const locks = serving.flatMap(({ name, ledger }) =>
      ledger.locks.all.map((lock) => ({ ...lock, group: name.group })),
    )
    const [finished, dropped] = [new Set<string>(), new Set<string>()]
    for (const [id, parts] of Map.groupBy(locks, (lock) => toHex(lock.id))) {
      const outcome = this.#outcomes.get(id)
      const isWhole = this.#known.get(id)!.groups.every((group) => parts.some((part) => part.group === group))
      if (outcome === undefined && !parts.some(({ committed }) => committed)) continue
      ;(outcome === 'applied' || isWhole ? finished : dropped).add(id)
    }
    for (const log of serving) {
      const { ledger } = log
      const committed = ledger.locks.all
        .filter(({ id }) => finished.has(toHex(id)))
        .sort((a, b) => compareBytes(a.digest, b.digest))
      await log.settle({ committed: committed.map(({ id }) => id) })
      if (committed.length > 0) log.partsFrom = ledger.treeSize
      for (const lock of committed) {
        const part = ledger.locks.proposalOf(lock)
        const refusal = await log.add({
          ...part,
          wrapsIncluded: false,
          erased: erasedIn(ledger, part.signed, part.body),
        })
        if (refusal !== undefined) throw unusable(`The rescue cannot finish a transaction in ${log.title}: ${refusal}`)
      }
    }
    return { finished: [...finished], dropped: [...dropped] }
  }
}
