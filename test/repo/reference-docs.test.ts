/** The generated reference pages are fresh, and the list of variables behind one of them is complete. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { configKeys } from '../../packages/server/src/host/config/config.ts'
import { referenceFiles } from '../../scripts/reference-docs.ts'
import { variables } from '../../scripts/reference-docs/configuration.ts'
import { read } from '../../scripts/reference-docs/sources.ts'
import { globSync } from '../support/glob.ts'

test.for(Object.entries(referenceFiles))('%s is what `npm run reference-docs` writes', async ([path, write]) => {
  expect(read(path)).toBe(await write())
})

test('the described variables are those that the sources name, apart from the settings of a node', () => {
  const exclude = ['**/*.test.ts', '**/*.fixture.ts', 'packages/testkit/**', '**/config/variables.ts']
  const sources = globSync('packages/*/src/**/*.ts', { cwd: join(import.meta.dirname, '../..'), exclude })
  const isOwn = (name: string): boolean =>
    name.startsWith('CIPHERLOG_') && !configKeys.some(({ variable }) => variable === name)
  const named = new Set(sources.flatMap((path) => read(path).match(/\bCIPHERLOG_[A-Z_]+/g) ?? []))
  const described = variables.map(({ name }) => name)
  expect(described.filter(isOwn).toSorted()).toEqual([...named].filter(isOwn).toSorted())
})
