import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { afterAll, expect, test, vi } from 'vitest'
import { loadMachine } from './machine-files.ts'

vi.mock('node:fs/promises', async (original) => {
  const files = await original<{ readFile: typeof readFile }>()
  return { ...files, readFile: vi.fn(files.readFile) }
})

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-machine-files-'))
afterAll(() => rm(folder, { recursive: true, force: true }))
const sourceOf = (version: string) =>
  `export default { name: 'm', version: ${version}, refusals: [], operations: { a: { apply() {} } } }`

test.each([
  ['replaced.mjs', '1'],
  ['replaced.ts', '1 as number'],
])('the bytes that were hashed are run, even if %s changes meanwhile', async (name, version) => {
  const [file, hashed] = [join(folder, name), Buffer.from(sourceOf(version))]
  await writeFile(file, sourceOf('2'))
  vi.mocked(readFile).mockResolvedValueOnce(hashed)
  expect(await loadMachine(file)).toMatchObject({ version: 1, code: sha256(utf8(sourceOf(version))) })
})

test('a minified module cannot import a file that its hash does not cover', async () => {
  await writeFile(join(folder, 'other.mjs'), 'export const version = 1')
  await writeFile(join(folder, 'minified.mjs'), `import{version}from'./other.mjs';${sourceOf('version')}`)
  await expect(loadMachine(join(folder, 'minified.mjs'))).rejects.toThrow('it imports code')
})
