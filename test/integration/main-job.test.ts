/** Seal, propose, check, apply, prove it to an auditor: three nodes, each in a process of its own. */
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { auditTrail } from '@cipherlog/audit'
import { createWorkerVerifier, trailDirectory } from '@cipherlog/audit/node'
import { readTrustPolicy } from '@cipherlog/cluster'
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { allPublished } from '../support/observe.ts'
import { createKv, startProcesses, type ProcessCluster } from './processes.ts'

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
  await createKv(cluster, 'orders')
  const { operator, log } = cluster
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [log.keyring] })
  await operator.createNamespace({ name: 'audit', machine: 'log', suite: suites.hpkeXwing, keyset })
})
afterAll(() => cluster.close())

test('a value is sealed, applied, read back and proven by a receipt', async () => {
  const done = await cluster.log.kv('orders').put('order-42', { total: 1999, lines: ['tea', 'milk'] })
  expect(done).toMatchObject({ duplicate: false })
  const read = await cluster.log.kv('orders').get('order-42')
  expect(read).toMatchObject({ value: { total: 1999, lines: ['tea', 'milk'] }, newest: 'claimed' })
  const receipt = await done.receipt()
  expect(receipt.position).toBe(done.position)
})

test('an audit of a copy confirms everything with no server running', async ({ onTestFinished }) => {
  for (let i = 0; i < 20; i++) await cluster.log.log('audit').append({ i })
  await (await cluster.log.kv('orders').put('order-43', 'x')).receipt()
  await allPublished(cluster)
  await cluster.stopNodes()
  const copy = join(cluster.directory, '../copy')
  await cp(cluster.nodes[0]!.trailDirectory, copy, { recursive: true })
  const verifier = await createWorkerVerifier({ threads: 1 })
  onTestFinished(() => verifier.close())
  const trustPolicy = await readTrustPolicy(cluster.profile.trustPolicyFile)
  const report = await auditTrail(trailDirectory(copy), { trustPolicy, verifier })
  expect(report).toMatchObject({ valid: true, problems: [], findings: [], verdicts: { applied: 24 } })
})
