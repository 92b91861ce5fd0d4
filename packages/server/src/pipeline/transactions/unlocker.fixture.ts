/** For the tests of locks that key events overtake. */
import { decode } from '@cipherlog/core'
import { entryKinds, unsignedLeaf, verdicts, type KeyOperation } from '@cipherlog/format'
import { decisionsLeaf } from '@cipherlog/format/decisions'
import { transactionMsMax } from '@cipherlog/format/transaction'
import { until } from '@cipherlog/testkit/scheduled'
import { expect, onTestFinished, vi } from 'vitest'
import { appliedOf, idOf } from '../fixtures/cluster.fixture.ts'
import { ManyLogs } from '../fixtures/many-logs.fixture.ts'
import { RootDecisions } from './root-decisions.ts'

/** Locks a key, makes key events that the group's leader learns of together, and waits until the group has synced them. */
export async function lockDuring(
  eventsOf: (many: ManyLogs) => KeyOperation[],
  meanwhile?: (known: number, root: RootDecisions) => Promise<void>,
) {
  const many = await ManyLogs.start()
  onTestFinished(() => many.stop())
  const { cluster } = many
  const tina = cluster.addClient('tina', [{ namespaces: '*', operations: ['envelope', 'put', 'transact'] }])
  await many.synced({ type: 'setRules', rulesVersion: 4 }, tina)
  const writer = await many.writer('tina')
  const { root, node } = await many.separateLeaders()
  const { ledger, replica } = node.group!
  const known = ledger.registry.head.number
  const descriptor = { nonce: idOf('nonce'), deadline: ledger.logTime + transactionMsMax, registry: known }
  const part = writer.part({ ...descriptor, groups: [ledger.group] }, writer.put('a'))
  expect(appliedOf(await replica.propose({ ...part, receipt: false })).verdicts).toEqual([verdicts.prepared])

  const propose = vi.spyOn(replica, 'propose')
  node.missesRootLog = true
  for (const operation of eventsOf(many)) await many.toRoot(cluster.event(operation))
  const { treeSize } = root.ledger
  await until(() => root.replica.publishedSize >= treeSize, 'the root log has published the events')
  await meanwhile?.(known, new RootDecisions(root))
  node.missesRootLog = false
  await many.synced()
  expect([ledger.locks.size, many.faults]).toEqual([0, []])
  const last = propose.mock.calls.findLast(([{ kind }]) => kind === entryKinds.decisions)![0]
  return { root, known, leaf: decode(decisionsLeaf, decode(unsignedLeaf, last.signed)[0]) }
}
