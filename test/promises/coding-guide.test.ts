/**
 * The examples in docs/coding compile and run, with the imports that an application has. The `ts` blocks of a page are one
 * program, and its `sh` blocks run before it. A comment `// → text` gives a line that the program must print.
 */
import { execFile } from 'node:child_process'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { pathToFileURL } from 'node:url'
import { format, promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { run } from '../../packages/cli/src/program.ts'
import { root } from '../../scripts/pack/entries.ts'
import { codeBlocksOf, linkPackage, outputPattern, withConnection } from '../support/manual.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

/** These pages build one application, in this order. Each is a whole program, and they share a local node. */
const mainPages = [
  'schema',
  'values',
  'lists',
  'indexes',
  'transactions',
  'sql',
  'files',
  'watch',
  'sums',
  'erasure',
  'receipts',
  'failures',
  'testing',
  'migrations',
]

const pages = [
  'connect',
  'entries',
  'sql-tools',
  'confirmed-reads',
  'statistics',
  'vectors',
  'amounts',
  'tenants',
  'permanent-logs',
  'history',
  'replicate',
  'deployments',
  'merging',
  'readers',
  'disclosures',
]

const workingDirectory = process.cwd()
let cluster: ProcessCluster
let folder: string
let shop: string

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  folder = dirname(cluster.directory)
  await symlink(cluster.directory, join(folder, '.cipherlog'))
  await linkPackage(folder)
  for (const name of ['kysely', 'drizzle-orm', 'zod'])
    await symlink(join(root, 'node_modules', name), join(folder, 'node_modules', name))
  for (const page of pages) await writeFile(join(folder, `${page}.ts`), await programOf(page))
  shop = join(folder, 'shop')
  await mkdir(shop)
  for (const page of mainPages) await writeFile(join(shop, `${page}.ts`), await codeOf(page, 'ts'))
  // The other commands and programs run in this process, because loading the SDK takes longer than most of them.
  process.chdir(folder)
  vi.stubEnv('CIPHERLOG_PASSPHRASE', passphrase)
  vi.stubEnv('CIPHERLOG_KIT_PASSPHRASE', 'in the safe')
})
afterAll(async () => {
  process.chdir(workingDirectory)
  vi.unstubAllEnvs()
  await runCommand(`npx cipherlog down --dir ${join(shop, '.cipherlog')}`)
  await cluster.close()
})

async function codeOf(page: string, language: string): Promise<string> {
  const blocks = await codeBlocksOf(`docs/coding/${page}.md`)
  return blocks.flatMap((block) => (block.language === language ? [block.code] : [])).join('\n')
}

async function programOf(page: string): Promise<string> {
  const code = (await codeOf(page, 'ts')).replaceAll('https://127.0.0.1:7101', cluster.profile.endpoints[0]!)
  return withConnection(code)
}

async function runCommand(line: string): Promise<void> {
  expect(line).toMatch(/^npx cipherlog /)
  let printed = ''
  const output = new Writable({
    write(chunk: Buffer, _encoding, done) {
      printed += chunk.toString()
      done()
    },
  })
  const streams = { stdin: Readable.from([]), stdout: output, stderr: output }
  const stopSignal = () => new AbortController().signal
  const exitCode = await run(line.split(' ').slice(2), { ...streams, env: process.env, stopSignal })
  expect(exitCode, printed).toBe(0)
  expect(printed).not.toMatch(/warning/i)
}

function shownOutput(program: string): RegExp {
  const lines = [...program.matchAll(/\/\/ → (.*)/g)].map(([, line]) => line!)
  expect(lines).not.toEqual([])
  return outputPattern(lines)
}

test.for(mainPages)('%s.md is a program that prints what it shows, and no warning', async (page) => {
  const env = { ...process.env, CIPHERLOG_PASSPHRASE: undefined }
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [`${page}.ts`], { cwd: shop, env })
  expect(stdout).toMatch(shownOutput(await codeOf(page, 'ts')))
  expect(stderr.replace(/^Cipherlog: Created a local cluster in .*\n/, '')).toBe('')
})

test.for(pages)('the examples of %s.md work as described, without a warning', async (page) => {
  for (const line of (await codeOf(page, 'sh')).match(/.+/g) ?? []) await runCommand(line)

  const printed: string[] = []
  vi.spyOn(console, 'log').mockImplementation((...values: unknown[]) => printed.push(format(...values)))
  const warn = vi.spyOn(process, 'emitWarning')
  onTestFinished(() => void vi.restoreAllMocks())
  await import(pathToFileURL(join(folder, `${page}.ts`)).href)

  expect(printed.join('\n')).toMatch(shownOutput(await programOf(page)))
  expect(warn.mock.calls).toEqual([])
})

test('the examples compile under strict TypeScript', async () => {
  const config = {
    extends: join(root, 'tsconfig.json'),
    compilerOptions: { typeRoots: [join(root, 'node_modules/@types')] },
    include: ['*.ts', 'shop/*.ts'],
  }
  await writeFile(join(folder, 'tsconfig.json'), JSON.stringify(config))
  const tsc = join(root, 'node_modules/typescript-7/bin/tsc')
  const report = await promisify(execFile)(process.execPath, [tsc, '-p', folder]).then(
    ({ stdout }) => stdout,
    (error: Error & { stdout: string }) => `${error.message}\n${error.stdout}`,
  )
  expect(report).toBe('')
})
