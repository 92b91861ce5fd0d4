import { createHash, randomBytes } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { expect, onTestFinished, test, vi } from 'vitest'
import { cachedBytesMax, nativeReads, readsInRowMax } from './cached-reads.ts'
import { createFileDisk } from './file-disk.ts'

const bytes = randomBytes(3 * cachedBytesMax)
const hasBinary = process.platform === 'linux' && process.arch === 'x64' && process.env['CIPHERLOG_NATIVE'] !== 'off'
const nativeTest = testUnless(needs('the native addon', hasBinary))

async function openFile() {
  const folder = mkdtempSync(join(tmpdir(), 'cipherlog-reads-'))
  writeFileSync(join(folder, 'file'), bytes)
  const file = await createFileDisk(folder).open('file', { readOnly: true })
  onTestFinished(async () => {
    await file.close()
    rmSync(folder, { recursive: true })
  })
  return file
}

async function compareReads(): Promise<void> {
  const file = await openFile()
  for (const position of [0, 4095, bytes.length - 10, bytes.length, 2 ** 32]) {
    for (const length of [0, 1, 700, cachedBytesMax, cachedBytesMax + 1]) {
      expect(bytes.subarray(position, position + length).compare(await file.read(position, length))).toBe(0)
    }
  }
}

test('a read gives the bytes of the file, also at its end and beyond', compareReads)

nativeTest('a read is complete if the kernel has cached only a part, or refuses RWF_NOWAIT', async () => {
  const { readCached } = nativeReads!
  const spy = vi.spyOn(nativeReads!, 'readCached')
  onTestFinished(() => spy.mockRestore())
  spy.mockImplementation((fd, into, position) => readCached(fd, into.subarray(0, into.length >> 1), position))
  await compareReads()
  spy.mockReturnValue(-1)
  await compareReads()
  expect(spy).toHaveBeenCalled()
})

test('a loop of reads lets the event loop run', async () => {
  const file = await openFile()
  const turn = vi.fn<() => void>()
  setImmediate(turn)
  for (let i = 0; i < 4 * readsInRowMax; i++) await file.read(i, 1)
  expect(turn).toHaveBeenCalled()
})

nativeTest('the binary was built from its source, and checks its arguments', () => {
  const { source, readCached } = nativeReads!
  const text = readFileSync(new URL('../../native/read-cached.c', import.meta.url))
  expect(source).toBe(createHash('sha256').update(text).digest('hex'))
  expect(readCached(-1, new Uint8Array(1), 0)).toBe(-1)
  expect(() => readCached(-1, new Uint8Array(1), -1)).toThrow(RangeError)
  expect(() => readCached(-1, new Uint16Array(1) as never, 0)).toThrow(RangeError)
})
