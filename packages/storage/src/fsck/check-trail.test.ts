import { entriesPath } from '@cipherlog/merkle/verify'
import { expect, test } from 'vitest'
import { checkTrail } from './check-trail.ts'

test('checkTrail() counts more tiles than a call can have arguments', async () => {
  const named = (first: number, count: number, prefix = '') =>
    Array.from({ length: count }, (_, i) => ({
      name: prefix + String(first + i).padStart(3, '0'),
      isDirectory: prefix !== '',
    }))
  const listOf = (folder: string) => {
    if (folder === 'tile') return [{ name: 'entries', isDirectory: true }]
    return [...named(0, 1000), ...(folder === 'tile/entries' ? named(1, 149, 'x') : [])]
  }
  expect(entriesPath(149_999)).toBe('tile/entries/x149/999')
  const disk = { list: (folder: string) => Promise.resolve(listOf(folder)), readFile: () => Promise.resolve(undefined) }
  const stop = (_: unknown, total: unknown): never => {
    throw new Error(`${String(total)} tiles`)
  }
  await expect(checkTrail(disk, stop, stop)).rejects.toThrow('150000 tiles')
})
