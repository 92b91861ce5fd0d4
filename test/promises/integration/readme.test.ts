/**
 * What the README shows is what runs: its example against a real cluster of processes, here with the sources of this
 * checkout; `package.test.ts` runs it in an application.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { decodeTrustPolicy, verifyDisclosure } from '@cipherlog/verify'
import { suites } from '@cipherlog/format'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { dist, writeSourceEntries } from '../../../scripts/pack/entries.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'
import { codeBlocksOf, linkPackage, outputPattern } from '../../support/manual.ts'
import { markedBlock } from '../../support/marked-block.ts'

const root = new URL('../../../', import.meta.url)
const example = new URL('examples/first-steps.ts', root)
const readme = await readFile(new URL('README.md', root), 'utf8')

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
})
afterAll(async () => cluster.close())

test('the README shows examples/first-steps.ts, word for word', async () => {
  const shown = /<!-- first-steps -->\n```ts\n([\s\S]*?)```\n<!-- \/first-steps -->/.exec(readme)?.[1]
  expect(shown).toBe(await readFile(example, 'utf8'))
  expect(shown!.split('\n').filter((line) => line !== '').length).toBeLessThanOrEqual(13)
})

test('the example works as described', async () => {
  await createKv(cluster, 'orders')
  const { keyset } = await cluster.operator.createKeyset({ suite: suites.elgamalBjj, readers: [cluster.log.keyring] })
  await cluster.operator.createNamespace({
    name: 'revenue',
    machine: 'counter',
    suite: suites.elgamalBjj,
    keyset,
  })
  // `npm ci` has written them, unless this checkout is older than they are.
  if (!existsSync(join(dist, 'index.js'))) await writeSourceEntries()
  const folder = dirname(cluster.directory)
  await symlink(cluster.directory, join(folder, '.cipherlog'))
  const { stdout } = await promisify(execFile)(process.execPath, [fileURLToPath(example)], {
    cwd: folder,
    env: { ...process.env, CIPHERLOG_PASSPHRASE: passphrase },
  })
  const disclosure = await readFile(join(folder, 'order-42.disclosure'))
  const trustPolicy = decodeTrustPolicy(await readFile(join(cluster.directory, 'trust-policy.cbor')))
  expect(verifyDisclosure({ disclosure, trustPolicy })).toMatchObject({ name: 'order-42', value: { total: 1999 } })
  expect(stdout).toContain('total: 1999')
  expect(stdout).toContain('revenue 1999n')
})

test('the README installs the package as the page on installing does', async () => {
  const page = await readFile(new URL('docs/coding/install.md', root), 'utf8')
  expect(markedBlock(readme, 'git')).toBe(markedBlock(page, 'git'))
})

test('the examples of a client, an auditor and an operator print what the README shows, and no warning', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-readme-'))
  const PATH = [dirname(process.execPath), fileURLToPath(new URL('node_modules/.bin', root)), process.env['PATH']]
  const env = { ...process.env, PATH: PATH.join(':'), CIPHERLOG_KIT_PASSPHRASE: 'in the safe' }
  const shell = async (commands: string): Promise<string> => {
    const script = `exec 2>&1\n${commands.replaceAll('npx ', '')}`
    return (await promisify(execFile)('sh', ['-ec', script], { cwd: folder, env })).stdout
  }
  onTestFinished(async () => {
    await shell('cipherlog down')
    await rm(folder, { recursive: true })
  })
  const blocks = await codeBlocksOf('README.md')
  const codeIn = (wanted: string) => blocks.find(({ language }) => language === wanted)!.code
  await linkPackage(folder)
  await writeFile(join(folder, 'first-steps.mjs'), markedBlock(readme, 'first-steps'))
  await writeFile(join(folder, 'propose.mjs'), codeIn('js'))

  const first = await shell(markedBlock(readme, 'start'))
  expect(first.replace(/(?<= in ).*(?=\/\.cipherlog)/, '…')).toBe(codeIn('text'))
  for (const name of ['client', 'auditor', 'operator']) {
    const commands = markedBlock(readme, name)
    const printed = await shell(commands)
    expect(printed).toMatch(outputPattern(commands.match(/(?<=^# → ).*/gm)!))
    expect(printed).not.toMatch(/warning/i)
  }
}, 600_000)
