import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { commandsFile, commandsPage } from '../../scripts/command-docs.ts'

test('docs/reference/commands.md is what `npm run command-docs` writes', () => {
  expect(readFileSync(commandsFile, 'utf8')).toBe(commandsPage())
})
