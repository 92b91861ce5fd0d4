/** Restores, rescues and kept stores of logs in which a leaf is quarantined, but its quarantine has no leaf. */
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { rebuildState, trailFiles } from '@cipherlog/audit'
import { rescueLogs } from '@cipherlog/recovery/rescued-logs'
import { auditInto, memoryTables, type KeptLog } from '@cipherlog/audit/store'
import { emptyBytes, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { storedEnvelopes } from '@cipherlog/machine'
import { routingKeyOf } from '@cipherlog/registry'
import { createMemoryDisk, LevelTables, openMemoryTrail } from '@cipherlog/storage'
import { Writer } from '@cipherlog/testkit/paper-cluster'
import { expect, onTestFinished, test } from 'vitest'
import { merge, opening, split } from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import type { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { transacting } from '../../../packages/machine/src/fixtures/transactions.fixture.ts'
import { UnusableBackupError } from '../../../packages/recovery/src/backup/rebuild-backup.ts'
import { withReplayStore } from '../../../packages/auditor/src/kept-store.ts'
import { all, backup, copyOf, policyOf, rescue, verifier } from './rescued-logs.ts'

async function withGroup() {
  const parts = await transacting()
  const { cluster, root, group, alice } = parts
  const trustPolicy = policyOf(cluster)
  const filesOf = async (log: LedgerDriver) => trailFiles((await copyOf(log)).files)
  const optionsOf = async (groups: LedgerDriver[]) => ({
    trustPolicy,
    verifier,
    groups: await Promise.all(groups.map(filesOf)),
  })
  let sessions = 5
  return {
    ...parts,
    halve: () => split(root, group, 1, routingKeyOf('orders')),
    /** Applies an entry as quarantined, and returns the quarantine, which is not in the log yet. */
    async poison(log: LedgerDriver) {
      const writer = new Writer(cluster, 'alice', log.ledger)
      await log.apply(opening(writer, log, sessions++))
      const bundle = writer.bundle([writer.put('a', alice.envelope)])
      const named = { index: log.nextIndex, digest: sha256(bundle.signed) }
      const quarantine = cluster.quarantine(named, { group: log.ledger.group, generation: log.ledger.generation })
      log.ledger.lookAhead(quarantine.signed, named.index + 100)
      const leaf = log.ledger.treeSize
      await log.apply(bundle)
      await log.mark()
      return { quarantine, leaf }
    },
    async rebuild(...groups: LedgerDriver[]) {
      const stored = (await Promise.all(groups.map(({ state }) => all(storedEnvelopes(state))))).flat()
      const wrapsOf = async (id: Uint8Array) => stored.find((each) => toHex(each.id) === toHex(id))?.wraps
      return rebuildState(await filesOf(root), { ...(await optionsOf(groups)), wrapsOf })
    },
    plan: async (...groups: LedgerDriver[]) =>
      rescueLogs({
        sources: [await backup(root, ...groups)],
        trustPolicy,
        tables: memoryTables,
        tools: { machines: [], verifier },
        createTrail: () => openMemoryTrail(0, createMemoryDisk()),
        onWraps: () => Promise.resolve(),
      }),
    audit: (folder: string, ...groups: LedgerDriver[]) =>
      withReplayStore({ folder, cluster: cluster.id, warn: expect.unreachable }, async (store) =>
        auditInto(store, await filesOf(root), await optionsOf(groups)),
      ),
  }
}

const lossFrom = (leaf: number) =>
  expect.stringContaining(`from leaf ${leaf} on is lost, because no source has the quarantine`)

test('a rescue keeps all of a group that was split between an entry and its quarantine', async () => {
  const { group, poison, halve, plan } = await withGroup()
  await poison(group)
  const { gaps, logs } = await plan(group, ...(await halve()))
  expect([gaps, logs.length]).toEqual([[], 4])
})

test('a refusal names the quarantine that can still come, until a merge ends that group too', async () => {
  const { root, group, poison, halve, rebuild, plan } = await withGroup()
  await poison(group)
  const [left, right] = await halve()
  const { leaf } = await poison(right)
  const { state, report } = await rebuild(group, left, right)
  expect(state).toBeUndefined()
  expect(new UnusableBackupError('b', report).message).toMatch(
    new RegExp(`${toHex(right.ledger.group)}, leaf ${leaf}: .* audit a newer trail`),
  )
  const logs = [group, left, right, await merge(root, left, right)]
  expect([(await rebuild(...logs)).groups.length, (await plan(...logs)).gaps]).toEqual([1, []])
})

test('the end of a group does not excuse a dropped part of a committed transaction', async () => {
  const { group, alice, begin, decide, learn, halve, rebuild, plan } = await withGroup()
  const transaction = begin()
  const part = alice.part([alice.put('a')], transaction)
  await group.apply(part)
  await decide(transaction)
  await learn()
  group.ledger.quarantineOnTrust({ index: group.nextIndex, digest: sha256(part.signed) })
  const leaf = group.ledger.treeSize
  await group.apply(part)
  await group.mark()
  const logs = [group, ...(await halve())]
  const { state, report } = await rebuild(...logs)
  expect(state).toBeUndefined()
  expect(new UnusableBackupError('b', report).message).toContain('have dropped a part of a committed transaction')
  expect((await plan(...logs)).gaps).toContainEqual(lossFrom(leaf))
})

test.each([0, 1])(
  'a rescue cuts at the leaf without a quarantine, if only number %i of two has one',
  async (covered) => {
    const { cluster, root, group, poison } = await withGroup()
    const both = [await poison(group), await poison(group)]
    await group.apply(both[covered]!.quarantine)
    await group.mark()
    // A cut at the second leaf also removes the quarantine of the first.
    expect((await rescue(cluster, [await backup(root, group)])).plan.gaps).toEqual([lossFrom(both[0]!.leaf)])
  },
)

test('a store keeps the other logs, but nothing of a group whose finding must be repeated', async () => {
  const { group, poison, halve, audit } = await withGroup()
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-kept-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await poison(group)
  const logs = [group, ...(await halve())]
  await audit(folder, ...logs)
  const { valid, complete, findings } = await audit(folder, ...logs)
  expect([valid, complete]).toEqual([true, false])
  expect(findings.map(({ code }) => code).sort()).toEqual([
    'group ended before quarantine',
    ...Array<string>(3).fill('replayed before'),
  ])

  const kept = join(folder, 'kept')
  const contents = JSON.parse((await readFile(join(kept, 'contents'), 'utf8')).split('\n')[1]!) as {
    logs: [string, KeptLog][]
  }
  const used = contents.logs.flatMap(([, { tables }]) => Object.values(tables))
  const tables = new LevelTables(() => Promise.resolve(kept))
  await tables.flush()
  const leftOver = []
  for (let id = 0, end = tables.create().id; id < end; id++)
    if (!used.includes(id) && (await all(tables.open(id).iterate(emptyBytes))).length > 0) leftOver.push(id)
  await tables.close()
  expect(leftOver).toEqual([])
})
