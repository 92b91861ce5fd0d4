import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { afterAll, expect, test } from 'vitest'
import { loadMachine } from './machine-files.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-machine-files-'))
afterAll(() => rm(folder, { recursive: true, force: true }))
const sourceOf = (version: string) =>
  `export default { name: 'm', version: ${version}, refusals: [], operations: { a: { apply() {} } } }`

test.each([
  ['replaced.mjs', ''],
  ['replaced.ts', ' as number'],
])('the bytes that were hashed are run, also after %s was replaced', async (name, type) => {
  for (const version of [1, 2]) {
    const source = sourceOf(`${version}${type}`)
    await writeFile(join(folder, name), source)
    expect(await loadMachine(join(folder, name))).toMatchObject({ version, code: sha256(utf8(source)) })
  }
})

test('a minified module cannot import a file that its hash does not cover', async () => {
  await writeFile(join(folder, 'other.mjs'), 'export const version = 1')
  await writeFile(join(folder, 'minified.mjs'), `import{version}from'./other.mjs';${sourceOf('version')}`)
  await expect(loadMachine(join(folder, 'minified.mjs'))).rejects.toThrow('it imports code')
})

test.each([
  ['export default', 'export const machine =', 'in `export default'],
  ['a: {', 'addJob: {', 'addJob needs a name of at most 32 lowercase letters'],
  ['a: {', 'a: { seal: true,', 'has the field seal'],
])('a module with %j replaced by %j is refused with the reason', async (right, wrong, reason) => {
  await writeFile(join(folder, 'mistaken.mjs'), sourceOf('1').replace(right, wrong))
  await expect(loadMachine(join(folder, 'mistaken.mjs'))).rejects.toThrow(reason)
})
