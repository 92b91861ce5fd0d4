/** Nodes use signature tables, the SDK uses them only for the answers of replicas, and no other program uses them. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { globSync } from '../support/glob.ts'

const root = join(import.meta.dirname, '../..')

function sourceFinder(): (name: RegExp) => string[] {
  const sources = globSync('packages/*/{src,bin}/**/*.{ts,js}', { cwd: root })
    .filter((path) => !/\.(?:test|fixture)\.ts$/.test(path))
    .map((path) => ({ path: path.replaceAll('\\', '/'), text: readFileSync(join(root, path), 'utf8') }))
  return (name) => sources.flatMap(({ path, text }) => (name.test(text) ? [path] : [])).toSorted()
}

test('only the node program can turn on tables for all signatures, not an auditor, the SDK, the CLI or startNode()', () => {
  const naming = sourceFinder()
  const [tables, wiring] = [
    'packages/crypto/src/signature/tables/index.ts',
    'packages/server/src/host/signature-tables.ts',
  ]
  expect(naming(/\buseTables\b/)).toEqual(['packages/crypto/src/signature/signature.ts', tables])
  expect(naming(/\bverifyWithTables\b/)).toEqual([tables, wiring])
  expect(naming(/\buseSignatureTables\b/)).toEqual([wiring, 'packages/server/src/main.ts'])
  expect(naming(/\bnew KeyTables\b/)).toEqual([tables])
})
