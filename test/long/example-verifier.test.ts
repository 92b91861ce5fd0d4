/** The example verifier and the product agree after restores and rescues. Each test continues the one before it. */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, test } from 'vitest'
import { eventually } from '../../packages/testkit/src/eventually.ts'
import { expectExportOutcome } from '../conformance/verifier/both-verifiers.ts'
import { append, expectAgreement } from '../conformance/verifier/fresh-files.ts'
import {
  collect,
  command,
  open,
  tenant,
  withTrailer,
  withTrails,
  writeToGroups,
  writeToOneLog,
} from '../conformance/verifier/live-cluster.ts'
import { startProcesses, type ProcessCluster } from '../integration/processes.ts'

let cluster: ProcessCluster
const cipherlog = (line: string) => command(cluster, line)
const beside = (name: string) => join(cluster.directory, '..', name)

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
})
afterAll(async () => {
  await cluster.stopNodes()
  await cipherlog('down')
  await cluster.close()
})

async function restore(line: string): Promise<void> {
  await rm(join(cluster.directory, 'nodes'), { recursive: true })
  await cipherlog(`restore ${line} --nodes 1 --yes`)
  await cipherlog('up --detach')
}

test('they agree on a log of two tiles and its groups', async () => {
  await writeToOneLog(cluster)
  await using log = await open(cluster)
  for (let count = 0; count < 256; count++) await log.kv('plans').put('busy', count)
  await append(cluster)
  await writeToGroups(cluster)
  await append(cluster, 'eve')
  await expectAgreement(cluster, 5, 1)
})

test('they agree after a restore that repeats an erasure', async () => {
  await cipherlog(`backup ${beside('saved')}`)
  await append(cluster)
  await cipherlog('erase --subject eve --yes')
  await cipherlog(`erase --export ${beside('erasures')}`)
  await cluster.stopNodes()
  await cipherlog('down')
  await restore(`${beside('saved')} --erasures ${beside('erasures')}`)
  await expectAgreement(cluster, 4, 2)
})

test('they agree after a rescue', async () => {
  await append(cluster)
  await cipherlog('down')
  await cipherlog(`backup ${beside('rescued')} --node 1`)
  await restore(beside('rescued'))
  await expectAgreement(cluster, 5, 2)
})

test('they agree after a restore to a time before an erasure', async () => {
  await append(cluster, 'zoe')
  await append(cluster)
  await cipherlog(`backup ${beside('followed')} --follow --once`)
  const until = new Date().toISOString()
  await append(cluster)
  await cipherlog('erase --subject zoe --yes')
  await cipherlog(`backup ${beside('followed')} --follow --once`)
  await cipherlog('down')
  await restore(`${beside('followed')} --until ${until}`)
  await expectAgreement(cluster, 6, 3)
})

test('they excuse records only once their retention is over', async () => {
  await cipherlog('namespaces keep audit 1h --yes')
  await expectAgreement(cluster, 6, 3)
  await cipherlog('namespaces keep audit 1s --yes')
  await using log = await open(cluster)
  const options = { namespace: 'audit', partitionId: await tenant(log).partitionId() }
  await eventually(async () => {
    const lines = withTrailer((await collect(tenant(log).exportWithProof())).slice(0, 1), 9)
    const vector = { name: 'expired', options, lines, result: { records: 0, erased: 3, expired: 6, unreadable: 0 } }
    await expectExportOutcome(await withTrails(cluster, []), vector)
  })
})
