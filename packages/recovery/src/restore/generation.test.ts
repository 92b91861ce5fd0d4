import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { chooseGeneration, recordGeneration } from './generation.ts'

let directory: string
beforeEach(async () => void (directory = await mkdtemp(join(tmpdir(), 'cipherlog-generation-'))))
afterEach(() => rm(directory, { recursive: true }))

const choose = (options: Partial<Parameters<typeof chooseGeneration>[1]> = {}) =>
  chooseGeneration(
    { directory, memoryFile: join(directory, 'me.memory') },
    { newestFound: 0, clock: { now: () => 0 }, random: { bytes: (length) => new Uint8Array(length) }, ...options },
  )

test('a directory never uses a number again, even if the clock and chance stand still', async () => {
  expect(await choose()).toEqual({ ended: 0, generation: 1 })
  await mkdir(join(directory, 'nodes.0'))
  expect(await choose()).toEqual({ ended: 1, generation: 2 })
  expect(await choose({ wanted: 40 })).toEqual({ ended: 1, generation: 40 })
  await recordGeneration(directory, 40)
  expect(await choose()).toEqual({ ended: 40, generation: 41 })
  await expect(choose({ wanted: 40 })).rejects.toThrow('has reached generation 40')
  await writeFile(join(directory, 'generation'), '')
  await expect(choose()).rejects.toMatchObject({ code: 'ERR_FILE' })
})

test.each([false, true])('the number is drawn above the clock and the backup (from a kit: %s)', async (isRecovered) => {
  if (isRecovered) await writeFile(join(directory, 'generation'), 'unknown\n')
  const draw = async (date: string, byte: number, newestFound = 0) => {
    const random = { bytes: (length: number) => new Uint8Array(length).fill(byte) }
    return (await choose({ newestFound, random, clock: { now: () => Date.parse(date) } })).generation
  }
  expect([await draw('2027-01-01', 0), await draw('2027-01-01', 255)]).toEqual([17_520, 21_615])
  expect(await draw('2027-04-01', 0)).toBeGreaterThan(21_615)
  expect([await draw('1970-01-01', 0, 30_000), await draw('1970-01-01', 255, 30_000)]).toEqual([30_001, 34_096])
  await expect(draw('2099-01-01', 0)).rejects.toThrow('--generation')
  expect(await choose({ wanted: 3 })).toEqual({ ended: 0, generation: 3 })
})
