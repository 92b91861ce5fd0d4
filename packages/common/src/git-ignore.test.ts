import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { ignoreInGit, makeSecretFolder, removeLeftGitIgnore } from './git-ignore.ts'

let root: string
beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'cipherlog-ignore-'))
})
afterEach(() => rm(root, { recursive: true }))

async function patternsIn(folder: string): Promise<string[]> {
  return (await readFile(join(folder, '.gitignore'), 'utf8')).split('\n').filter((line) => /^[^#]/.test(line))
}

test('git ignores a whole new folder, and a whole folder made by an older version', async () => {
  await makeSecretFolder(join(root, 'new/inner'))
  await writeFile(join(root, 'me.keyring'), '')
  await ignoreInGit(root)
  expect([await patternsIn(join(root, 'new/inner')), await patternsIn(root)]).toEqual([['*'], ['*']])
})

test.each([['src'], ['.git', 'me.keyring']])('only the secrets are ignored in a folder with %s', async (...names) => {
  for (const name of names) await mkdir(join(root, name))
  await makeSecretFolder(root)
  expect(await patternsIn(root)).toContain('/me.*')
  expect(await patternsIn(root)).not.toContain('*')
})

test("a user's own .gitignore stays as it is", async () => {
  await writeFile(join(root, '.gitignore'), 'dist\n')
  await makeSecretFolder(root)
  await removeLeftGitIgnore(root)
  expect(await patternsIn(root)).toEqual(['dist'])
})

test('a .gitignore stays while its folder has anything else', async () => {
  await makeSecretFolder(root)
  await writeFile(join(root, 'me.keyring'), '')
  await removeLeftGitIgnore(root)
  expect(await patternsIn(root)).toEqual(['*'])
})
