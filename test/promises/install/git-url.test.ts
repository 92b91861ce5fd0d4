/** npm builds the package from a git URL, as docs/coding/install.md says. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { root } from '../../../scripts/pack/entries.ts'
import { createApplication } from '../../support/application.ts'
import { markedBlock } from '../../support/marked-block.ts'
import { commitWorkingTree } from '../../support/working-tree.ts'

test("the package installs from a local git URL, and runs the README's example", async ({ onTestFinished }) => {
  const { app, shell, remove } = await createApplication()
  onTestFinished(remove)
  const readme = await readFile(join(root, 'README.md'), 'utf8')
  const install = markedBlock(await readFile(join(root, 'docs/coding/install.md'), 'utf8'), 'git')
  const repository = join(app, '../cipherlog')
  commitWorkingTree(repository)
  await shell(install.replace('URL', pathToFileURL(repository).href))
  await writeFile(join(app, 'first-steps.mjs'), markedBlock(readme, 'first-steps'))
  const out = await shell(['start', 'grow', 'finish'].map((name) => markedBlock(readme, name)).join(''))
  for (const expected of [/total: 1999/, /revenue 1999n/, /^valid$/m]) expect(out).toMatch(expected)
}, 1_800_000)
