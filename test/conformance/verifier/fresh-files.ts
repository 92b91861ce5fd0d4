/** Compares the two verifiers on files that a running cluster has just made. */
import { expect } from 'vitest'
import type { ProcessCluster } from '../../integration/processes.ts'
import { resigned, withoutRecord } from '../../support/forged-export.ts'
import { byExample, byProduct, expectExportOutcome, expectOfflineOutcome } from './both-verifiers.ts'
import { collect, open, tenant, withTrailer, withTrails } from './live-cluster.ts'
import type { ExportVector } from './vectors.ts'

export async function append(cluster: ProcessCluster, subject?: string): Promise<void> {
  await using log = await open(cluster)
  await tenant(log).append({ large: 2 ** 64 }, { subject, by: 'staff-7', reason: 'a test' })
}

/** Verifies both kinds of export of a partition, the same exports without a record, and the disclosure of each record. */
export async function expectAgreement(cluster: ProcessCluster, records: number, erased: number): Promise<void> {
  await using log = await open(cluster)
  const lines = await collect(tenant(log).exportWithProof())
  const numbered = await collect(tenant(log).exportWithProof({ selfContained: true }))
  const without = (cut: number): ExportVector => {
    const refused = ['version-4', 'ERR_EXPORT_INCOMPLETE'] as const
    const rest = resigned(
      withoutRecord(numbered, (_, index) => index === cut),
      log.identity!,
      log.cluster,
    )
    return { name: `numbered, without event ${cut + 1}`, options, lines: rest, refused, offline: { refused } }
  }
  const options = { namespace: 'audit', partitionId: await tenant(log).partitionId() }
  const file = await withTrails(cluster, [
    { name: 'whole', options, lines, result: { records, erased, expired: 0, unreadable: 0 } },
    {
      name: 'dropped',
      options,
      lines: withTrailer(lines.slice(0, -2), erased + 1),
      refused: ['exports', 'ERR_EXPORT_INCOMPLETE'],
    },
    {
      name: 'numbered',
      options,
      lines: numbered,
      result: { records, erased, expired: 0, unreadable: 0 },
      offline: {
        result: { records, statedLeftOut: erased, unreadable: 0, checkedForMissing: true, isComplete: erased === 0 },
      },
    },
    ...[0, 2, records + erased - 1].map(without),
  ])
  for (const vector of file.vectors) {
    await expectExportOutcome(file, vector)
    if (vector.offline) await expectOfflineOutcome(file, vector)
  }
  const expectValid = (kind: 'receipt' | 'disclosure', bytes: Uint8Array, position: string) => {
    const input = { kind, file: Buffer.from(bytes), trustPolicy: file.trustPolicy }
    const outcome = byExample(input)
    expect(outcome).toMatchObject({ position })
    expect(outcome).toEqual(byProduct(input))
  }
  const put = await log.kv('plans').put('ada', records)
  expectValid('receipt', (await put.receipt()).bytes, put.position.replace(/\.\d+$/, ''))
  for (const { position } of [put, ...lines.slice(1, -1).map((line) => JSON.parse(line) as { position: string })]) {
    expectValid('disclosure', await log.disclose(position), position)
  }
}
