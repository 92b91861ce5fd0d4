/** The example verifier and the product agree on the published exports, and on fresh files from one cluster that each test changes. */
import { afterAll, beforeAll, test } from 'vitest'
import { publishedExports } from '../../conformance/verifier/vectors.ts'
import { expectExportOutcome } from '../../conformance/verifier/both-verifiers.ts'
import { append, expectAgreement } from '../../conformance/verifier/fresh-files.ts'
import {
  collect,
  command,
  open,
  tenant,
  withTrails,
  writeToGroups,
  writeToOneLog,
} from '../../conformance/verifier/live-cluster.ts'
import { startProcesses, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
const cipherlog = (line: string) => command(cluster, line)

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
})
afterAll(async () => {
  await cluster.stopNodes()
  await cipherlog('down')
  await cluster.close()
})

test.each(publishedExports())('they give the stated outcome for the published export $name', ({ file, vector }) =>
  expectExportOutcome(file, vector),
)

test('they agree on one log with an erasure', async () => {
  await writeToOneLog(cluster)
  await expectAgreement(cluster, 2, 1)
})

test('they agree after new operators, new cosigners and a rotation of each kind of key', async () => {
  await cipherlog(`operators change --add ${await cipherlog('operators key')}`)
  for (const line of ['cluster add', 'keys rotate audit', 'keys rotate-names', 'clients change-key'])
    await cipherlog(line)
  await append(cluster)
  await expectAgreement(cluster, 3, 1)
})

test('they agree on groups, after a split and a transaction', async () => {
  await writeToGroups(cluster)
  await append(cluster, 'eve')
  await expectAgreement(cluster, 5, 1)
})

test('they refuse an old trail of the root log, whose shorter retention could excuse a missing record', async () => {
  await cipherlog('namespaces keep audit 30d --yes')
  const old = await withTrails(cluster, [])
  await cipherlog('namespaces keep audit all')
  await append(cluster)
  await using log = await open(cluster)
  const lines = await collect(tenant(log).exportWithProof())
  const options = { namespace: 'audit', partitionId: await tenant(log).partitionId() }
  const ofGroups = Object.entries((await withTrails(cluster, [])).trails).filter(([path]) => path.startsWith('groups/'))
  await expectExportOutcome(
    { ...old, trails: { ...old.trails, ...Object.fromEntries(ofGroups) } },
    { name: 'old root log', options, lines, refused: ['exports', 'ERR_AUDIT_INVALID'] },
  )
})
