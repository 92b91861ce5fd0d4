import { readFile } from 'node:fs/promises'
import { expect, test, vi } from 'vitest'

test("the example in the package's README prints what its comment says", async () => {
  const log = vi.spyOn(console, 'log').mockImplementation(() => {})
  await import('./two-zones.example.ts')
  expect(log.mock.calls).toEqual([[['cleo', 'ben']]])
  log.mockRestore()
  const source = await readFile(new URL('two-zones.example.ts', import.meta.url), 'utf8')
  const page = await readFile(new URL('../../README.md', import.meta.url), 'utf8')
  expect(page).toContain(source.replace('./index.ts', 'cipherlog/placement'))
})
