/**
 * The examples in docs/coding compile and run, with the imports that an application has. The `ts` blocks of a page are one
 * program, and its `sh` blocks run before it. A comment `// → text` gives a line that the program must print.
 */
import { execFile } from 'node:child_process'
import { symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { root } from '../../scripts/pack/entries.ts'
import { codeBlocksOf, linkPackage, outputPattern } from '../support/manual.ts'
import { passphrase, startProcesses, type ProcessCluster } from './processes.ts'

const pages = ['connect', 'values', 'lists', 'sums', 'watch', 'errors', 'erasure', 'readers', 'receipts', 'testing']

let cluster: ProcessCluster
let folder: string

beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  folder = dirname(cluster.directory)
  await symlink(cluster.directory, join(folder, '.cipherlog'))
  await linkPackage(folder)
  for (const page of pages) await writeFile(join(folder, `${page}.ts`), await programOf(page))
})
afterAll(() => cluster.close())

async function codeOf(page: string, language: string): Promise<string> {
  const blocks = await codeBlocksOf(`docs/coding/${page}.md`)
  return blocks.flatMap((block) => (block.language === language ? [block.code] : [])).join('\n')
}

/** A page that does not connect gets the `log` of the page on connecting. */
async function programOf(page: string): Promise<string> {
  const code = (await codeOf(page, 'ts')).replaceAll('https://127.0.0.1:7101', cluster.profile.endpoints[0]!)
  if (/^const log = /m.test(code)) return code
  return `import * as sdk from 'cipherlog'\nconst log = await sdk.Cipherlog.open()\n${code}\nawait log.close()\n`
}

async function node(...args: string[]): Promise<string> {
  const env = { ...process.env, CIPHERLOG_PASSPHRASE: passphrase, FORCE_COLOR: '0' }
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: folder, env })
  return stdout
}

test.for(pages)('the examples of %s.md do what they say', async (page) => {
  for (const line of (await codeOf(page, 'sh')).split('\n').filter((line) => line !== '')) {
    expect(line).toMatch(/^npx cipherlog /)
    await node(join(root, 'packages/cli/bin/cipherlog.js'), ...line.split(' ').slice(2))
  }
  const expected = [...(await programOf(page)).matchAll(/\/\/ → (.*)/g)].map(([, line]) => line!)
  expect(expected).not.toEqual([])
  expect(await node(`${page}.ts`)).toMatch(outputPattern(expected))
})

test('the examples compile under strict TypeScript', async () => {
  const config = {
    extends: join(root, 'tsconfig.json'),
    compilerOptions: { typeRoots: [join(root, 'node_modules/@types')] },
    include: ['*.ts'],
  }
  await writeFile(join(folder, 'tsconfig.json'), JSON.stringify(config))
  const report = await node(join(root, 'node_modules/typescript-7/bin/tsc'), '-p', '.').catch(
    (error: Error & { stdout: string }) => `${error.message}\n${error.stdout}`,
  )
  expect(report).toBe('')
})
