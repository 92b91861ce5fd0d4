/** Audits of transactions across groups on whole trails, and how the command and the status page show them. */
import { auditTrail, trailFiles } from '@cipherlog/audit'
import { toHex } from '@cipherlog/core'
import { group0, leafKinds } from '@cipherlog/format'
import { transactionId } from '@cipherlog/format/transaction'
import { createInlineVerifier } from '@cipherlog/proof'
import { keyEvent } from '@cipherlog/testkit/paper-cluster'
import { expect, test } from 'vitest'
import { formatReport } from '../../../packages/cli/src/commands/audit/audit.ts'
import type { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { transacting } from '../../../packages/machine/src/fixtures/transactions.fixture.ts'
import { detailsOf, openLeafBytes, rowsShown } from '../../../packages/web/src/audit/read-leaf.ts'
import { published } from './rich-trail.ts'

/** A prepared part. Each call makes the same bytes, so two of them can continue as a fork. */
async function prepared() {
  const parts = await transacting()
  const { alice, group, learn } = parts
  const descriptor = parts.begin()
  await alice.prepare([alice.put('a')], descriptor)
  /** The group learns the decisions, and applies the committed parts. */
  async function finish(): Promise<void> {
    await learn()
    for (const lock of group.ledger.locks.all) await group.apply(group.ledger.locks.proposalOf(lock))
  }
  return { ...parts, descriptor, finish }
}

async function decided(commit: boolean) {
  const parts = await prepared()
  await parts.decide(parts.descriptor, commit)
  await parts.finish()
  return parts
}

async function audit(root: LedgerDriver, group: LedgerDriver, damage?: (files: Map<string, Uint8Array>) => void) {
  await group.mark()
  const { cluster } = root.ledger.registry
  const trustPolicy = {
    version: 1 as const,
    cluster,
    group: group0,
    generation: 0,
    witnesses: [],
    witnessesRequired: 0,
  }
  const files = await published(group)
  damage?.(files)
  const options = { trustPolicy, verifier: createInlineVerifier(), groups: [trailFiles(files)] }
  const report = await auditTrail(trailFiles(await published(root)), options)
  const said = [...report.problems, ...report.findings].map(({ code, message }) => `${code}: ${message}`)
  return { ...report, said, aboutTransactions: said.filter((line) => /^\S*transaction/i.test(line)) }
}

test('a commit that is applied once is reported as complete', async () => {
  const { root, group } = await decided(true)
  const report = await audit(root, group)
  expect(report).toMatchObject({ valid: true, complete: true, said: [] })
  expect(
    formatReport({ ...report, timeline: [] })
      .split('\n')
      .slice(-3),
  ).toEqual([expect.stringMatching(/^group .* prepared 1/), 'commits   1 across groups, 1 applied whole', 'valid'])
})

test('a commit is unchecked while its group holds the locks', async () => {
  const { root, group, descriptor, decide } = await prepared()
  await decide(descriptor)
  expect(await audit(root, group)).toMatchObject({ valid: true, transactions: { whole: 0, unchecked: 1 } })
})

test('a part that its client never prepared is reported once the group is past the deadline', async () => {
  const { root, group, alice, begin, decide } = await transacting()
  await decide(begin())
  group.now += 5_001
  await alice.write(alice.put('b'))
  const report = await audit(root, group)
  expect(report.said).toEqual([expect.stringMatching(/^transaction not whole: .*its client never prepared it/)])
  expect(formatReport({ ...report, timeline: [] })).toContain(
    '1 across groups, 0 applied whole\nfinding   transaction not whole',
  )
})

test('a second part under the same commit is reported', async () => {
  const { root, group, alice, descriptor, finish } = await decided(true)
  await alice.prepare([alice.put('b')], descriptor)
  await finish()
  expect(await audit(root, group)).toMatchObject({
    valid: true,
    transactions: { committed: 1, whole: 0, unchecked: 0 },
    said: [expect.stringMatching(/^transaction not whole: .*its client prepared the bundles of leaves \d+ and \d+/)],
  })
})

test('a part hidden by damage to the trail is not blamed on the client', async () => {
  const { root, group, alice } = await decided(true)
  const { signed } = group.leaves.findLast(({ kind }) => kind === leafKinds.commandBundle)!
  group.now += 5_001
  await alice.write(alice.put('b'))
  const report = await audit(root, group, (files) => {
    const pack = [...files.values()].find((bytes) => Buffer.from(bytes).includes(Buffer.from(signed)))!
    pack[Buffer.from(pack).indexOf(signed) + signed.length - 1]! ^= 1
  })
  expect(report).toMatchObject({
    valid: false,
    aboutTransactions: [expect.stringMatching(/^transactions not checked/)],
  })
})

test.each([
  [true, 'was dropped'],
  [false, 'did not commit'],
])('a group that has followed a fork of the root log is found (the root log commits: %s)', async (commit, words) => {
  const [{ cluster, root }, { group }] = [await decided(commit), await decided(!commit)]
  root.now += 5_001
  await root.apply(keyEvent(cluster.event(cluster.addClient('zoe', []))))
  await root.mark()
  const aboutTransactions = [expect.stringMatching(`^ERR_AUDIT_TRANSACTION: .*${words}`)]
  expect(await audit(root, group)).toMatchObject({ valid: false, aboutTransactions })
})

test('the page shows each step, and none as rejected', async () => {
  const { cluster, root, group, alice, descriptor, begin, request, finish } = await prepared()
  const transactions = [begin(), descriptor, begin()].map((each) => ({ descriptor: each, commit: each === descriptor }))
  await root.apply(request(descriptor, { transactions }))
  await root.mark()
  await finish()
  const steps = [root.leaves.at(-2)!, ...group.leaves.slice(-3)].map((leaf) => openLeafBytes({ ...leaf, index: 0 }))
  const rows = steps.map((leaf) => detailsOf(leaf, 0, new Map()))
  const id = toHex(transactionId(cluster.id, alice.writer.id, descriptor))
  expect(rows.map((row) => [row.what, row.applied, row.prepared, new Map(row.fields).get('Transaction')])).toEqual([
    ['Transactions decided: 1 committed, 2 aborted', true, undefined, undefined],
    ['put in orders', false, true, id],
    ['Decisions from the root log', true, undefined, undefined],
    ['put in orders', true, undefined, id],
  ])
  expect(steps.flatMap((leaf) => rowsShown(leaf, { show: 'rejected' }))).toEqual([])
})
