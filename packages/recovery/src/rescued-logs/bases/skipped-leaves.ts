/** Reads the few leaves before the bases that a rescue cannot do without. */
import { kindOf, Remarks, TransactionCheck, type SeeLeaf } from '@cipherlog/audit/internal'
import { decode } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafKinds, leafRecord, recordIn, verdicts } from '@cipherlog/format'
import { transactionMsMax } from '@cipherlog/format/transaction'
import { putPrepared } from '@cipherlog/machine'
import type { ClusterReplay } from '../cluster-replay.ts'
import { RebuiltLog } from '../rebuilt-log.ts'
import type { BaseChoice } from './base-choice.ts'
import type { ProvenLeaves } from './proven-leaves.ts'

/** The rescue compares the erasures of the last ten minutes. The rest allows for transactions and for clocks that differ. */
const lookBackMs = 15 * 60_000

/** A base lacks what has expired by its time, so a time in the future would drop live values unnoticed. @throws Restart */
export async function checkTimeOfBase({ base, held, trail, ledger }: RebuiltLog, now = 0): Promise<void> {
  const { treeSize, time, rejected } = base!
  const timeMax = held > treeSize ? recordIn(await trail.readEntry(treeSize)).logTime : Math.max(now, ledger.logTime)
  if (time > timeMax) throw rejected('its time is later than that of the log')
}

/**
 * Shows the rescue the transactions and erasures shortly before the end of each group, as far as they lie before the bases. It then
 * finishes the logs as it would after a replay of everything.
 */
export async function lookBack(cluster: ClusterReplay, until = Infinity): Promise<void> {
  if (cluster.root.ledger.directory === undefined) return
  const since = cluster.serving.reduce(
    (time, { ledger }) =>
      Math.min(time, ledger.logTime, ...ledger.locks.all.map((lock) => lock.deadline - transactionMsMax)),
    until,
  )
  const start = cluster.options.sources.policy.groupStarts.at(-1)?.start.startedAt ?? 0
  for (const log of [...cluster.current, ...cluster.skipped.values()]) {
    if (log.before === undefined) continue
    const end = log instanceof RebuiltLog ? log.before.treeSize : log.end.treeSize
    // Logs from before the last restore were finished by it.
    const from = await firstSince(log.before, end, Math.max(start, since - lookBackMs))
    for (let index = from; index < end; index++) {
      const { verified } = await log.before.leaf(index)
      const { kind, signed, body, decided } = verified
      if (kind === leafKinds.batchRecord) continue
      cluster.note(log, index, verified)
      if (decided[0] === verdicts.prepared && log instanceof RebuiltLog && log.ledger.locks.of(sha256(signed)))
        putPrepared(log.state, sha256(signed), { signed, body: body! })
      await cluster.options.tables.settle()
    }
    log.before.release()
  }
}

/** The first of `end` leaves whose log time is not before a time. */
async function firstSince(leaves: ProvenLeaves, end: number, time: number): Promise<number> {
  const isEarlier = async (index: number): Promise<boolean> => recordIn(await leaves.readEntry(index)).logTime < time
  // It steps back from the end, so that it reads no leaf that is far older than those it looks for.
  let [low, high] = [end - 1, end]
  for (let step = 1; low >= 0 && !(await isEarlier(low)); step *= 2) [low, high] = [low - step, low]
  for (low = Math.max(-1, low); high - low > 1;) {
    const middle = Math.floor((low + high) / 2)
    if (await isEarlier(middle)) low = middle
    else high = middle
  }
  return high
}

/**
 * Makes the check of an audit for the transactions that groups have prepared after their bases. No audit follows this rescue.
 * @throws Restart, so that an audit of everything gives the verdict.
 */
export async function checkTransactions(
  { root, groups, options: { tables } }: ClusterReplay,
  choice: BaseChoice,
): Promise<void> {
  const check = new TransactionCheck(tables)
  let since = Infinity
  async function show(log: RebuiltLog, from: number, see: SeeLeaf): Promise<void> {
    for (let index = from, end = log.end.treeSize; index < end; index++) {
      const leaves = index < (log.before?.treeSize ?? 0) ? log.before! : log.trail
      const record = await leaves.readEntry(index)
      if (kindOf(record) === leafKinds.batchRecord) continue
      const decoded = decode(leafRecord, record)
      if (decoded.verdicts?.[0] === verdicts.prepared) since = Math.min(since, decoded.logTime)
      see({ index, record, signed: await leaves.readSigned(index), body: undefined }, decoded)
      await tables.settle()
    }
  }
  for (const [group, log] of groups) await show(log, log.base?.treeSize ?? 0, check.ofGroup(group))
  if (since === Infinity) return
  const from = root.before ? await firstSince(root.before, root.before.treeSize, since - lookBackMs) : 0
  await show(root, from, check.ofRoot(Infinity, root.cosigned))
  const remarks = new Remarks()
  const ends = [...groups].map(
    ([id, { successors, ledger }]) => [id, { hasEnded: successors.length > 0, ledger }] as const,
  )
  check.finish(new Map(ends), remarks)
  if (remarks.problemCount > 0) throw choice.allRejected('the logs disagree about a transaction')
}
