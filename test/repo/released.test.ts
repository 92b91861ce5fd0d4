/** test/released holds the data that releases wrote, and stays small, because every clone carries it. */
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'

const files = readdirSync(join(import.meta.dirname, '../released'), { recursive: true, withFileTypes: true })
  .filter((entry) => entry.isFile())
  .map(({ parentPath, name }) => join(parentPath, name))

test('test/released holds no software: its only binary files are archives of data', () => {
  expect(files.filter((file) => !/(?:\.(?:ts|js|sh|md|json|toml|txt)|\bdata\.tar\.xz)$/.test(file))).toEqual([])
})

test('test/released has at most 12 MB', () => {
  expect(files.reduce((sum, file) => sum + statSync(file).size, 0)).toBeLessThanOrEqual(12_000_000)
})
