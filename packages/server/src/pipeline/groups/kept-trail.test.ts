import { silentLogger, utf8 } from '@cipherlog/core'
import { openMemoryTrail, type KnownTree } from '@cipherlog/storage'
import { expect, test, vi } from 'vitest'
import { KeptTrail, type KeptTrailOptions } from './kept-trail.ts'

test('a trail is closed to readers while a longer one replaces it', async () => {
  const [shorter, longer] = [await openMemoryTrail(0), Promise.withResolvers<never>()]
  const files = { open: () => Promise.resolve(shorter), has: () => true, begin: vi.fn(() => longer.promise) }
  const answers = () => new Map([['peer', { treeSize: 5 }]])
  const kept = new KeptTrail({ files, answers, logger: silentLogger, onFatal: vi.fn() } as unknown as KeptTrailOptions)
  await kept.open()
  kept.reach({ treeSize: 5 } as KnownTree)
  await expect.poll(() => files.begin).toHaveBeenCalled()
  expect([kept.trail.size, kept.trail.trailFrom]).toEqual([0, 0])
  await expect(kept.trail.readEntry(0)).rejects.toMatchObject({ code: 'ERR_STORAGE_CLOSED' })
})

test('a longer trail gives peers the checkpoint of a restore, also after a restart without the backup', async () => {
  const noteOf = (size: number) =>
    utf8(
      `example.test/log\n${size}\n${Buffer.alloc(32).toString('base64')}\n\n— node ${Buffer.alloc(68).toString('base64')}\n`,
    )
  const sourceOf = (bytes: Uint8Array) => ({ file: async () => ({ size: bytes.length, read: async () => bytes }) })
  let stored: Uint8Array | undefined
  const restoredEnds = { read: async () => stored, write: async (_: unknown, note: Uint8Array) => void (stored = note) }
  const sentBy = async (seeds: object[]): Promise<unknown> => {
    const store = { size: 9, storedFile: sourceOf(noteOf(9)).file }
    const [files, send] = [{ open: async () => store, has: () => true, restoredEnds }, vi.fn()]
    const options = { files, send, answers: () => new Map(), seed: () => seeds, logger: silentLogger, onFatal: vi.fn() }
    const kept = new KeptTrail(options as unknown as KeptTrailOptions)
    await kept.open()
    await expect.poll(() => kept.lacksRestoredEnd(5, () => true)).toBe(false)
    kept.receive(
      'peer',
      { type: 'trailRequest', path: 'checkpoint', offset: 0, bytes: 4096 } as never,
      new Uint8Array(),
    )
    await expect.poll(() => send).toHaveBeenCalled()
    return send.mock.calls[0]![2]
  }
  expect(await sentBy([sourceOf(noteOf(7)), sourceOf(noteOf(5))])).toEqual([noteOf(5)])
  expect(await sentBy([])).toEqual([noteOf(5)])
})
