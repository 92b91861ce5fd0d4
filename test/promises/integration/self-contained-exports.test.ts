/** Exports of version 3, against a real node. */
import { writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { matchExportedEvents } from '@cipherlog/client/verify'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { auditExport } from '../../../packages/cli/src/export/audit-export.ts'
import { startProcesses, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  await cluster.operator.ensureNamespace({ name: 'activity', machine: 'log' })
})
afterAll(() => cluster.close())

test('a self-contained export matches offline, and is complete against the trail', async () => {
  const { log, profile, directory } = cluster
  const acme = log.log('activity', { partition: 'acme' })
  for (const n of [1, 2, 3]) await acme.append({ n }, { subject: `user-${n}` })
  await Promise.all([4, 5].map((n) => acme.append({ n })))
  await log.eraseSubject('user-2')
  const lines: string[] = []
  for await (const line of acme.exportWithProof({ selfContained: true })) lines.push(line)
  const demands = { trustPolicy: log.trustPolicy, partitionId: await acme.partitionId() }
  const values: unknown[] = []
  const matched = await matchExportedEvents(lines, { ...demands, onEvent: ({ value }) => values.push(value) })
  expect(values).toEqual([1, 3, 4, 5].map((n) => ({ n })))
  expect(matched).toMatchObject({ checkedForMissing: false, records: 4, statedLeftOut: 1, partition: 'acme' })
  const file = join(dirname(directory), 'export.jsonl')
  await writeFile(file, lines)
  expect(await auditExport(file, profile.endpoints[0]!, demands)).toMatchObject({
    records: 4,
    asOf: matched.asOf,
    omissions: [{ because: 'subject erased', records: 1 }],
  })
})
