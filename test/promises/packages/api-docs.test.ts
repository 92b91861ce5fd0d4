/** The pages of docs/reference/api say what applications can import: run `npm run api-docs` after a change. */
import { execFile } from 'node:child_process'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import * as client from '@cipherlog/client'
import * as server from '@cipherlog/server'
import { root } from '../../../scripts/pack/entries.ts'

const apiFolder = join(root, 'docs/reference/api')

async function pagesIn(folder: string): Promise<Map<string, string>> {
  const pages = new Map<string, string>()
  for (const name of await readdir(folder)) pages.set(name, await readFile(join(folder, name), 'utf8'))
  return pages
}

test('docs/reference/api holds what `npm run api-docs` writes, and nothing else', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-api-docs-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  await promisify(execFile)(process.execPath, [join(root, 'scripts/api-docs.ts'), folder])
  const [stored, generated] = [await pagesIn(apiFolder), await pagesIn(folder)]
  expect([...stored.keys()]).toEqual([...generated.keys()])
  for (const [name, page] of generated) expect(stored.get(name), name).toBe(page)
}, 180_000)

test.each([
  ['cipherlog.md', client],
  ['cipherlog.server.md', server],
])('%s describes or lists every value that its entry exports', async (name, entry) => {
  const page = await readFile(join(apiFolder, name), 'utf8')
  const headings = page.match(/(?<=^### )\w+/gm)!
  const listed = page.split('\n## ')[0]!.match(/\w+(?=`)/g) ?? []
  expect([...headings, ...listed]).toEqual(expect.arrayContaining(Object.keys(entry)))
})

test('the reference defines the types that calls take, and omits internals', async () => {
  const headings = [...(await pagesIn(apiFolder)).values()].join('\n').match(/(?<=^### )\w+/gm)!
  const needed = ['Grant', 'NamespaceDefinition', 'Suite', 'Circuit', 'StateMachine', 'LowLevel']
  expect(headings).toEqual(expect.arrayContaining(needed))
  expect(headings.filter((name) => ['Replicator', 'Connection'].includes(name))).toEqual([])
})
