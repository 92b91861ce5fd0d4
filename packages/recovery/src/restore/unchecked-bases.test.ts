import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { RescuePlan } from '../rescued-logs/index.ts'
import type { ReplayedBatch } from '@cipherlog/audit/store'
import { encode, toBase64 } from '@cipherlog/core'
import { baseStatement } from '@cipherlog/format/base'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { BaseComparison } from '../backup/bases/compare-bases.ts'
import { recordBases, uncheckedBases, uncheckedFile } from './unchecked-bases.ts'

let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-unchecked-'))))
afterEach(() => rm(folder, { recursive: true }))

const [origin, hash] = [`example.test/log/${'0'.repeat(32)}/0`, new Uint8Array(32)]
function planAt(treeSize: number) {
  const statement = { version: 1, cluster: hash, origin, treeSize, rootHash: hash, time: 1, digest: hash }
  return { logs: [{ base: { statement: toBase64(encode(baseStatement, statement)) } }, {}] } as unknown as RescuePlan
}
const sizes = async () => (await uncheckedBases(folder)).map(({ treeSize }) => treeSize)

test('a cluster rests on the bases of the fast restores that it descends from, until a restore replays everything', async () => {
  await recordBases(folder, { restored: 0, generation: 1 }, planAt(10))
  await recordBases(folder, { restored: 1, generation: 2 }, planAt(20))
  expect(await sizes()).toEqual([10, 20])
  await recordBases(folder, { restored: 1, generation: 3 }, planAt(30))
  expect(await sizes()).toEqual([10, 30])
  await recordBases(folder, { restored: 3, generation: 4 }, undefined)
  expect(await sizes()).toEqual([])
})

test('a base that was used is compared although the backup has no file of it', async () => {
  await recordBases(folder, { restored: 0, generation: 1 }, planAt(10))
  const comparison = await BaseComparison.open(folder, await uncheckedBases(folder), expect.unreachable)
  expect(comparison.lacksUsed).toBe(true)
  const batch = { ledger: { origin, treeSize: 10 }, rootHash: hash.with(0, 1) } as unknown as ReplayedBatch
  await expect(comparison.onBatch(batch)).rejects.toMatchObject({ code: 'ERR_BACKUP_BASE' })
})

test.for(['1 !!', '1 AAAA', 'x'])('the damaged line %j is an error', async (line) => {
  await writeFile(uncheckedFile(folder), line)
  await expect(uncheckedBases(folder)).rejects.toMatchObject({ code: 'ERR_FILE' })
})
