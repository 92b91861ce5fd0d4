import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { formatCheckpoint, formatNote } from '@cipherlog/merkle/verify'
import { openFileTrail } from '@cipherlog/storage'
import { expect, onTestFinished, test } from 'vitest'
import { makeLeaves } from '../../../../packages/storage/src/trail/leaves.fixture.ts'
import { openOlderTrail } from '../../../../packages/server/src/host/data/older-trails.ts'

test('a flipped bit in the size of a checkpoint does not truncate the trail of an ended log', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-older-trail-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const { leaves, rootAt } = makeLeaves(37)
  const trail = await openFileTrail(folder, 0)
  for (const leaf of leaves) trail.append(leaf)
  await trail.flush({ sync: true })
  await trail.close()
  const openWith = async (size: number): Promise<number | undefined> => {
    const text = formatCheckpoint({ origin: 'test/0', size, rootHash: rootAt(37) })
    await writeFile(
      join(folder, 'checkpoint'),
      formatNote(text, [{ name: 'test', keyId: '00112233', signature: new Uint8Array(64) }]),
    )
    const older = await openOlderTrail(folder)
    await older?.close()
    return older?.size
  }
  expect([await openWith(17), await openWith(77), await openWith(37)]).toEqual([undefined, undefined, 37])
})
