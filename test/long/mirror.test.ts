/**
 * A node mirrors its trails to a real object store, as docs/operating/audit.md describes. The command and the page audit them
 * there: under writes, with groups, and after the store was down.
 */
import { appendFile, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { AuditReport } from '@cipherlog/audit'
import { run } from '@cipherlog/cli'
import { listGroups } from '@cipherlog/operator'
import { utf8 } from '@cipherlog/core'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { expect, onTestFinished, vi } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { hasMinio, minioSecrets, startMinio } from '../../packages/storage/src/archive/s3/minio.fixture.ts'
import { signedHeaders } from '../../packages/storage/src/archive/s3/requests.ts'
import { buildPage } from '../../scripts/pack/page.ts'
import { createKv, passphrase, startProcesses } from '../integration/processes.ts'
import { openAuditor } from '../support/browser-audit.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'
import { codeBlocksOf } from '../support/manual.ts'

const manual = await codeBlocksOf('docs/operating/audit.md', 'Mirror the trail to a bucket')
const blockOf = (wanted: string): string => manual.find(({ language }) => language === wanted)!.code

testUnless(needs('minio', hasMinio) ?? needs('Chromium', hasBrowser))('auditors verify a mirror', async () => {
  const store = await startMinio()
  const url = new URL(`${store.url}/bucket?policy=`)
  const headers = signedHeaders({ method: 'PUT', url, headers: {} }, minioSecrets, new Date())
  expect(
    (await fetch(url, { method: 'PUT', headers, body: utf8(blockOf('json')) as Uint8Array<ArrayBuffer> })).ok,
  ).toBe(true)
  vi.stubEnv('AWS_ACCESS_KEY_ID', minioSecrets.accessKeyId)
  vi.stubEnv('AWS_SECRET_ACCESS_KEY', minioSecrets.secretAccessKey)
  onTestFinished(() => void vi.unstubAllEnvs())
  const settings = blockOf('toml').replace('https://s3.example.org', store.url).replace('60000', '1000')
  const cluster = await startProcesses({ nodes: 1, prepare: ([node]) => appendFile(node!.configFile, `\n${settings}`) })
  onTestFinished(() => cluster.close())
  await createKv(cluster, 'orders')
  const orders = cluster.log.kv('orders')
  for (let i = 0; i < 300; i++) await orders.put(`order ${i}`, i)
  const [peerId] = await readdir(join(store.folder, 'bucket/trails'))
  const mirror = `${store.url}/bucket/trails/${peerId}`

  async function command(...args: string[]) {
    const io = testIo({ CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase })
    return { code: await run(args, io), out: io.out(), err: io.err() }
  }
  /** The number of applied commands in the mirror, which must be valid whenever it is read. */
  async function audited(): Promise<number[]> {
    // A new group reaches the mirror after the root log has named it. The last audit below accepts no missing group.
    const gaps = ['--allow-missing-bodies', '--allow-missing-groups']
    const { out, err } = await command('audit', 'verify', mirror, ...gaps, '--json')
    expect(out, err).not.toBe('')
    const report = JSON.parse(out) as AuditReport
    expect(report).toMatchObject({ valid: true, problems: [] })
    return [report, ...(report.groups ?? [])].map(({ verdicts }) => verdicts['applied'] ?? 0)
  }
  async function untilAudited(isDone: (applied: number[]) => boolean): Promise<void> {
    for (let i = 0; !isDone(await audited()); i++) await orders.put(`order ${i}`, 'again')
  }
  await expect.poll(async () => (await fetch(`${mirror}/logs.json`)).status).toBe(200)
  await untilAudited(([root]) => root! > 300)
  const watch = () => command('audit', 'watch', mirror, '--once')
  expect(await watch()).toMatchObject({ code: 0, out: expect.stringMatching(/ {2}\d{3,} leaves/) })

  await cluster.operator.enableGroups()
  await cluster.operator.setPlacement({ paused: true })
  await untilAudited(([, first = 0]) => first > 0)
  const group = (await listGroups(cluster.log)).find(({ successors }) => successors.length === 0)
  expect(await command('cluster', 'groups', 'split', group!.group)).toMatchObject({ code: 0 })
  await untilAudited((applied) => applied.length === 4 && applied.every((count) => count > 0))

  await store.stop()
  const findings = async () => (await command('doctor', '--json')).out
  await expect.poll(findings).toContain('mirror-fails')
  await (await orders.put('during the outage', 1)).receipt({ published: true })
  expect(await command('audit', 'verify', mirror)).toMatchObject({ code: 69, out: '' })
  await cluster.kill(1)
  await cluster.start(1)
  await expect.poll(findings).toContain('mirror-fails')
  await store.start()
  await expect.poll(findings).not.toContain('mirror-fails')
  await cluster.stopNodes()

  const files = await readdir(join(store.folder, 'bucket'), { recursive: true })
  expect(files.filter((path) => path.endsWith('tile/bundle'))).toHaveLength(4)
  expect(files.filter((path) => path.includes('body'))).toEqual([])
  expect(await watch()).toMatchObject({ code: 0, out: expect.stringContaining('3 groups') })
  const line = blockOf('sh')
    .replace(/https:\S+/, mirror)
    .replace('trust-policy.cbor', cluster.profile.trustPolicyFile)
  const { code, out } = await command(...line.trim().split(' ').slice(1))
  console.log(out)
  expect([code, out.match(/^group .* leaves/gm)?.length]).toEqual([0, 3])

  const [browser] = await Promise.all([startBrowser(), buildPage()])
  onTestFinished(() => browser.close())
  const page = await openAuditor(browser, cluster.profile.trustPolicyFile)
  await page.getByLabel('Address').fill(mirror)
  await page.getByRole('button', { name: 'Check it' }).click()
  await page.getByRole('button', { name: 'Accept the missing values' }).click()
  await page.locator('.summary.good').waitFor()
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'Save as JSON' }).click(),
  ])
  const saved = JSON.parse(await readFile(await download.path(), 'utf8')) as { report: AuditReport }
  expect(saved.report).toEqual(
    JSON.parse((await command('audit', 'verify', mirror, '--allow-missing-bodies', '--json')).out),
  )
})
