import fs from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { systemClock } from '../environment.ts'
import { renameOnWindows } from './rename.ts'

let from: string
let to: string
beforeEach(async () => {
  const folder = await fs.mkdtemp(join(tmpdir(), 'cipherlog-rename-'))
  ;[from, to] = [join(folder, 'from'), join(folder, 'to')]
  return () => fs.rm(folder, { recursive: true })
})
afterEach(() => void vi.restoreAllMocks())

const refusal = Object.assign(new Error('operation not permitted'), { code: 'EPERM' })

test('on Windows, a rename waits until the reader of its target has closed it', async () => {
  await Promise.all([fs.writeFile(from, 'new'), fs.writeFile(to, 'old')])
  vi.spyOn(fs, 'rename').mockRejectedValueOnce(refusal).mockRejectedValueOnce(refusal)
  await renameOnWindows(from, to)
  expect(await fs.readFile(to, 'utf8')).toBe('new')
})

test('on Windows, a lasting refusal is thrown after the time limit, and another error at once', async () => {
  const rename = vi.spyOn(fs, 'rename')
  await expect(renameOnWindows(from, to)).rejects.toMatchObject({ code: 'ENOENT' })
  expect(rename).toHaveBeenCalledTimes(1)
  rename.mockRejectedValue(refusal)
  let now = 0
  await expect(renameOnWindows(from, to, { ...systemClock, monotonic: () => (now += 10_000) })).rejects.toBe(refusal)
})

test('on Windows, a folder replaces an empty folder, and never one that has files', async () => {
  await Promise.all([fs.mkdir(join(from, 'new'), { recursive: true }), fs.mkdir(join(to, 'old'), { recursive: true })])
  const rename = vi.spyOn(fs, 'rename').mockRejectedValueOnce(refusal)
  await expect(renameOnWindows(from, to)).rejects.toMatchObject({ code: 'ENOTEMPTY' })
  await fs.rmdir(join(to, 'old'))
  rename.mockRejectedValueOnce(refusal)
  await renameOnWindows(from, to)
  expect(await fs.readdir(to)).toEqual(['new'])
})
