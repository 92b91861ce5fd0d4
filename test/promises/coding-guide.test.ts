/**
 * The examples in docs/coding compile and run, with the imports that an application has. The `ts` blocks of a page are one
 * program, and its `sh` blocks run after it. A `js` block is saved under the name in its first line. A comment `// → text`
 * or `# → text` gives a line that must be printed.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { root } from '../../scripts/pack/entries.ts'
import { codeBlocksOf, linkPackage, outputPattern } from '../support/manual.ts'

/** These pages build one application, in this order, so they share a folder and its local node. */
const shopPages = [
  'schema',
  'values',
  'indexes',
  'transactions',
  'sql',
  'files',
  'changes',
  'sums',
  'erasure',
  'receipts',
  'failures',
  'testing',
  'migrations',
]
const pages = [...shopPages, 'tenants', 'readers', 'statistics', 'state-machines', 'merging']

let folder: string
const folderOf = (page: string): string => join(folder, shopPages.includes(page) ? 'shop' : page)

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-guide-'))
  await linkPackage(folder)
  for (const name of ['kysely', 'drizzle-orm', 'zod'])
    await symlink(join(root, 'node_modules', name), join(folder, 'node_modules', name))
  for (const page of pages) {
    await mkdir(folderOf(page), { recursive: true })
    await writeFile(join(folderOf(page), `${page}.ts`), (await blocksOf(page, 'ts')).join('\n'))
    for (const code of await blocksOf(page, 'js')) {
      const name = /^\/\/ (\S+)\n/.exec(code)?.[1]
      if (name !== undefined) await writeFile(join(folderOf(page), name), code)
    }
  }
})
afterAll(async () => {
  for (const cwd of new Set(pages.map(folderOf)))
    if (existsSync(join(cwd, '.cipherlog'))) await shell('cipherlog down', cwd)
  await rm(folder, { recursive: true, force: true })
})

async function blocksOf(page: string, language: string): Promise<string[]> {
  const blocks = await codeBlocksOf(`docs/coding/${page}.md`)
  return blocks.flatMap((block) => (block.language === language ? [block.code] : []))
}

function shell(script: string, cwd: string): Promise<{ stdout: string; stderr: string }> {
  const PATH = [dirname(process.execPath), join(root, 'node_modules/.bin'), process.env['PATH']].join(':')
  const env = { ...process.env, PATH, CIPHERLOG_PASSPHRASE: undefined }
  // npx would only find the command on this path, more slowly.
  return promisify(execFile)('sh', ['-ec', `npx() { "$@"; }\n${script}`], { cwd, env })
}

const shownLines = (code: string): string[] => [...code.matchAll(/(?:\/\/|#) → (.*)/g)].map(([, line]) => line!)

test.for(pages)('%s.md is a program that prints what it shows, and no warning', async (page) => {
  const shown = shownLines((await blocksOf(page, 'ts')).join('\n'))
  expect(shown).not.toEqual([])
  const { stdout, stderr } = await shell(`node ${page}.ts`, folderOf(page))
  expect(stdout).toMatch(outputPattern(shown))
  expect(stderr.replace(/^Cipherlog: Created a local cluster in .*\n/, '')).toBe('')

  const commands = (await blocksOf(page, 'sh')).join('\n')
  const { stdout: printed } = await shell(`exec 2>&1\n${commands}`, folderOf(page))
  expect(printed).toMatch(outputPattern(shownLines(commands)))
  expect(printed).not.toMatch(/warning/i)
})

test('the examples compile under strict TypeScript', async () => {
  const config = {
    extends: join(root, 'tsconfig.json'),
    compilerOptions: { typeRoots: [join(root, 'node_modules/@types')] },
    include: ['*/*.ts'],
  }
  await writeFile(join(folder, 'tsconfig.json'), JSON.stringify(config))
  const tsc = join(root, 'node_modules/typescript-7/bin/tsc')
  const report = await promisify(execFile)(process.execPath, [tsc, '-p', folder]).then(
    ({ stdout }) => stdout,
    (error: Error & { stdout: string }) => `${error.message}\n${error.stdout}`,
  )
  expect(report).toBe('')
})
