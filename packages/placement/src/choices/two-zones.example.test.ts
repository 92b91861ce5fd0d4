import { readFile } from 'node:fs/promises'
import { expect, test, vi } from 'vitest'

test('the README example works as described', async () => {
  const log = vi.spyOn(console, 'log').mockImplementation(() => {})
  await import('./two-zones.example.ts')
  expect(log.mock.calls).toEqual([[['cleo', 'ben']]])
  log.mockRestore()
  const source = await readFile(new URL('two-zones.example.ts', import.meta.url), 'utf8')
  const readme = await readFile(new URL('../../README.md', import.meta.url), 'utf8')
  expect(readme).toContain(source.replace('./index.ts', 'cipherlog/placement'))
})
