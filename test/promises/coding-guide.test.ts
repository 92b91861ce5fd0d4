/**
 * The examples in docs/coding compile and run, with the imports that an application has. The `ts` blocks of a page are one
 * program, and its `sh` blocks run before it. A comment `// → text` gives a line that the program must print.
 */
import { execFile } from 'node:child_process'
import { symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { pathToFileURL } from 'node:url'
import { format, promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { run } from '../../packages/cli/src/program.ts'
import { root } from '../../scripts/pack/entries.ts'
import { codeBlocksOf, linkPackage, outputPattern, withConnection } from '../support/manual.ts'
import { passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

const pages = [
  'connect',
  'values',
  'transactions',
  'files',
  'lists',
  'indexes',
  'sql',
  'sql-tools',
  'confirmed-reads',
  'sums',
  'statistics',
  'amounts',
  'watch',
  'tenants',
  'replicate',
  'deployments',
  'merging',
  'failures',
  'erasure',
  'readers',
  'receipts',
  'disclosures',
  'testing',
  'schema',
]

const workingDirectory = process.cwd()
let cluster: ProcessCluster
let folder: string

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  folder = dirname(cluster.directory)
  await symlink(cluster.directory, join(folder, '.cipherlog'))
  await linkPackage(folder)
  for (const name of ['kysely', 'drizzle-orm', 'zod'])
    await symlink(join(root, 'node_modules', name), join(folder, 'node_modules', name))
  for (const page of pages) await writeFile(join(folder, `${page}.ts`), await programOf(page))
  // Commands and programs run in this process, because loading the SDK takes longer than most of them.
  process.chdir(folder)
  vi.stubEnv('CIPHERLOG_PASSPHRASE', passphrase)
})
afterAll(async () => {
  process.chdir(workingDirectory)
  vi.unstubAllEnvs()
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
}

test.for(pages)('the examples of %s.md work as described', async (page) => {
  for (const line of (await codeOf(page, 'sh')).match(/.+/g) ?? []) await runCommand(line)

  const printed: string[] = []
  const spy = vi.spyOn(console, 'log').mockImplementation((...values: unknown[]) => printed.push(format(...values)))
  onTestFinished(() => spy.mockRestore())
  await import(pathToFileURL(join(folder, `${page}.ts`)).href)

  const expected = [...(await programOf(page)).matchAll(/\/\/ → (.*)/g)].map(([, line]) => line!)
  expect(expected).not.toEqual([])
  expect(printed.join('\n')).toMatch(outputPattern(expected))
})

test('the examples compile under strict TypeScript', async () => {
  const config = {
    extends: join(root, 'tsconfig.json'),
    compilerOptions: { typeRoots: [join(root, 'node_modules/@types')] },
    include: ['*.ts'],
  }
  await writeFile(join(folder, 'tsconfig.json'), JSON.stringify(config))
  const tsc = join(root, 'node_modules/typescript-7/bin/tsc')
  const report = await promisify(execFile)(process.execPath, [tsc, '-p', folder]).then(
    ({ stdout }) => stdout,
    (error: Error & { stdout: string }) => `${error.message}\n${error.stdout}`,
  )
  expect(report).toBe('')
})
