/** Makes exports on a real node, for the vectors and for the test of fresh files. */
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { headerLine, parseHeader, Trailer } from '@cipherlog/verify/export-lines'
import { toBase64, utf8 } from '@cipherlog/core'
import { encodeTrustPolicy } from '@cipherlog/registry'
import { fetchWithAnyCertificate } from '../../../packages/common/src/trail-fetch.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { readProfile } from '@cipherlog/cluster'
import { passphrase, type ProcessCluster } from '../../integration/processes.ts'
import type { ExportVector, ExportVectors } from './vectors.ts'
import { globSync } from '../../support/glob.ts'

export async function command({ directory }: ProcessCluster, line: string): Promise<string> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  if ((await run(['--dir', directory, ...line.split(' ')], io)) !== 0) throw new Error(`${line}: ${io.err()}`)
  return io.out().trim()
}

export const open = ({ directory }: ProcessCluster) => Cipherlog.open(directory, { passphrase, memory: inMemory() })
export const tenant = (log: Cipherlog, partition = 'acme') => log.log('audit', { partition })

/** Leaves two records and an erased one in the partition `acme`, and one in another partition. */
export async function writeToOneLog(cluster: ProcessCluster): Promise<void> {
  await command(cluster, 'namespaces create audit --machine log')
  await command(cluster, 'namespaces create plans --machine kv')
  await using log = await open(cluster)
  await tenant(log).append({ action: 'login', at: new Date(5), a: 5n, 10: 'é\u202e' }, { tags: { actor: 'ada' } })
  await tenant(log, 'zenith').append('of another tenant')
  await tenant(log).append('erased', { subject: 'bob' })
  await log.eraseSubject('bob')
  await tenant(log).append('after the erasure', { subject: 'bob' })
}

/** Adds a record to `acme` in a transaction across two groups. */
export async function writeToGroups(cluster: ProcessCluster): Promise<void> {
  await command(cluster, 'cluster groups on --members-min 1 --yes')
  await using log = await open(cluster)
  await eventually(async () =>
    command(cluster, `cluster groups split ${(await listGroups(log)).at(-1)!.group} --at plans`),
  )
  const done = await log.transaction((tx) => {
    tx.put(log.kv('plans'), 'acme', 'large')
    tx.append(tenant(log), 'upgrade')
  })
  await done.writes()
}

export async function collect(exporting: AsyncIterable<string>): Promise<string[]> {
  const lines: string[] = []
  for await (const line of exporting) lines.push(line)
  return lines
}

/** Adds a last line that matches the others. */
export function withTrailer(lines: string[], leftOut: number, unreadable?: number): string[] {
  const trailer = new Trailer()
  for (const line of lines) trailer.add(utf8(line))
  return [...lines, trailer.line(lines.length - 1 - (unreadable ?? 0), leftOut, unreadable)]
}

let backups = 0

/** Fetches the directory as the reference describes it, and then the trails. */
export async function withTrails(cluster: ProcessCluster, vectors: ExportVector[]): Promise<ExportVectors> {
  const { endpoints } = await readProfile(cluster.directory)
  const answer = await fetchWithAnyCertificate()(
    `${endpoints[0]}/cipherlog.v1.CipherlogService/GetGroups?connect=v1&encoding=json&message={}`,
    {},
  )
  const { entries = [] } = (await answer.json()) as { entries?: string[] }
  const cwd = join(cluster.directory, `../backup-${++backups}`)
  await command(cluster, `backup ${cwd}`)
  const paths = globSync('{trail,trail-*,groups/*/trail}/**', { cwd }).filter((path) =>
    statSync(join(cwd, path)).isFile(),
  )
  const trails = Object.fromEntries(paths.toSorted().map((path) => [path, readFileSync(join(cwd, path), 'base64')]))
  return { trustPolicy: toBase64(encodeTrustPolicy(cluster.log.trustPolicy)), directory: entries, trails, vectors }
}

export async function makeExportVectors(cluster: ProcessCluster): Promise<ExportVectors> {
  await writeToOneLog(cluster)
  await writeToGroups(cluster)
  await using log = await open(cluster)
  const lines = await collect(tenant(log).exportWithProof())
  const whole = await collect(log.log('audit').exportWithProof({ allPartitions: true }))
  const [header, first, second, third] = lines as [string, string, string, string]
  const options = { namespace: 'audit', partitionId: await tenant(log).partitionId() }
  const result = { records: 3, erased: 1, expired: 0, unreadable: 0 }
  const headerWith = (fields: object) => headerLine({ ...parseHeader(header), ...fields })
  const hidden = first.replace(/"partition".*/, '"unreadable":true}')
  const withheld = withTrailer([headerWith({ version: 2 }), hidden, second, third], 1, 1)
  const [since, until] = [second, third].map((line) => Date.parse((JSON.parse(line) as { time: string }).time))
  const forged = (name: string, code: string, shown: string[], leftOut = 1, step = 'exports'): ExportVector => ({
    name,
    options,
    refused: [step, `ERR_EXPORT_${code}`],
    lines: withTrailer(shown, leftOut),
  })
  const proof = /"proof".*/
  const file = await withTrails(cluster, [
    { name: 'partition', options, result, lines },
    { name: 'namespace', options: { namespace: 'audit' }, result: { ...result, records: 4 }, lines: whole },
    {
      name: 'range',
      options,
      result: { ...result, records: 1, erased: 0 },
      lines: await collect(tenant(log).exportWithProof({ since, until })),
    },
    {
      name: 'accepted-unreadable-record',
      options: { ...options, acceptUnreadable: true },
      result: { ...result, records: 2, unreadable: 1 },
      lines: withheld,
    },
    { name: 'record-called-unreadable', options, refused: ['exports', 'ERR_EXPORT_UNREADABLE'], lines: withheld },
    { name: 'no-last-line', options, refused: ['exports', 'ERR_EXPORT_FORMAT'], lines: lines.slice(0, -1) },
    {
      name: 'record-after-the-last-line',
      options,
      refused: ['exports', 'ERR_EXPORT_FORMAT'],
      lines: [...lines, first],
    },
    forged('dropped-record-of-a-group', 'INCOMPLETE', [header, first, second], 2),
    forged('dropped-record-after-an-erasure', 'INCOMPLETE', [header, first, third], 2),
    forged('repeated-record', 'RECORD', [header, first, first, second, third]),
    forged('swapped-records', 'RECORD', [header, first, third, second]),
    forged('changed-value', 'RECORD', [header, first.replace('login', 'logon'), second, third]),
    forged(
      'proof-of-another-record',
      'RECORD',
      [header, first.replace(proof, proof.exec(second)![0]), second, third],
      1,
      'values',
    ),
    forged('record-of-another-partition', 'RECORD', [header, ...whole.slice(1, -1)]),
    forged('other-partition', 'SCOPE', [headerWith({ partitionId: '0'.repeat(32) })], 0),
    forged('range-beyond-the-trail', 'RANGE', [headerWith({ until: until! + 3_600_000 }), first, second, third]),
    forged('other-count', 'FORMAT', [header, first, second, third], 0),
    { name: 'missing-groups', options, remove: 'groups/', refused: ['trails', 'ERR_AUDIT_MISSING'], lines },
    {
      name: 'changed-bundle',
      options,
      flip: ['trail/tile/bundle/000', 2100],
      refused: ['trails', 'ERR_AUDIT_INVALID'],
      lines,
    },
  ])
  const entries = Object.keys(file.trails).find((path) => path.startsWith('trail/tile/entries/'))!
  file.vectors.push({
    name: 'changed-leaf',
    options,
    flip: [entries, 33],
    refused: ['trails', 'ERR_AUDIT_INVALID'],
    lines,
  })
  return file
}
