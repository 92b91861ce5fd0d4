/**
 * Compares the decisions in the root log with the leaves of the groups. A transaction has at most one verdict. If it has
 * committed, each of its groups has prepared its part and applied it exactly once. Otherwise none has applied it.
 */
import { decode, invariant, toHex } from '@cipherlog/core'
import { bundleIn, leafKinds, leafRecord, verdictName, verdicts } from '@cipherlog/format'
import { decideRequest, signedDecideRequest, transactionId } from '@cipherlog/format/transaction'
import type { Counts } from '../world/counts.ts'

/** @param leaves - the leaves of all logs, without their batch records. */
export function checkCommits(
  leaves: readonly { readonly record: Uint8Array; readonly signed: Uint8Array }[],
  counts: Counts,
): void {
  const decided = new Set<string>()
  /** Parts, named by their transaction and their group. */
  const [committed, prepared, applied] = [new Set<string>(), new Set<string>(), new Set<string>()]
  for (const { record, signed } of leaves) {
    const { kind, group, verdicts: given = [] } = decode(leafRecord, record)
    if (kind === leafKinds.decide) {
      const { cluster, client, transactions } = decode(decideRequest, decode(signedDecideRequest, signed)[0])
      for (const [i, { descriptor }] of transactions.entries()) {
        const id = toHex(transactionId(cluster, client, descriptor))
        invariant(!decided.has(id), 'A transaction was decided twice.', { id })
        decided.add(id)
        counts.add(`decision ${verdictName(given[i]!)}`)
        if (given[i] === verdicts.applied) for (const each of descriptor.groups) committed.add(`${id} ${toHex(each)}`)
      }
    }
    if (kind !== leafKinds.commandBundle) continue
    if (given.includes(verdicts.locked)) counts.add('bundle met a lock')
    const { cluster, client, transaction } = bundleIn(signed)
    if (transaction === undefined) continue
    const part = `${toHex(transactionId(cluster, client, transaction))} ${toHex(group)}`
    if (given[0] === verdicts.prepared) prepared.add(part)
    if (given[0] !== verdicts.applied) continue
    invariant(prepared.has(part) && !applied.has(part), 'A part was applied twice, or without its locks.', { part })
    applied.add(part)
  }
  for (const part of committed) invariant(applied.has(part), 'A group has not applied its part of a commit.', { part })
  for (const part of applied) invariant(committed.has(part), 'A group has applied a part without a commit.', { part })
  for (const part of prepared) if (!decided.has(part.split(' ')[0]!)) counts.add('lock outlived its client')
}
