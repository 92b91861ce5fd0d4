import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sourcesAt } from './source-paths.ts'

test('the number of a node that an interrupted restore has moved away leads to its folder', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-sources-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const aside = join(directory, 'nodes.0/2')
  await mkdir(join(aside, 'data'), { recursive: true })
  await writeFile(join(aside, 'data/identity.json'), '{}')
  await expect(sourcesAt(directory, ['2'], undefined)).rejects.toThrow(/nodes\.0\/2\. .* name the folder/)
  await expect(sourcesAt(directory, ['1'], undefined)).rejects.toMatchObject({ code: 'ERR_DIRECTORY' })
  expect(await sourcesAt(directory, [aside], undefined)).toMatchObject([{ isNode: true }])
})
