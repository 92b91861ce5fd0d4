import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { silentLogger } from '@cipherlog/core'
import { expect, onTestFinished, test } from 'vitest'
import { SweepProgress } from '../../pipeline/retention/sweep-progress.ts'
import { openSweepMarker } from './marker-files.ts'

test('the progress of retention outlives a restart, and is ignored after any bit has flipped', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-marker-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const file = join(folder, 'sweep-progress')
  const opened = async () =>
    new SweepProgress({
      marker: await openSweepMarker(file, silentLogger),
      clock: { monotonic: () => 0 },
      logger: silentLogger,
    })
  const scanned = async () => (await opened()).of('log').of(0).scanned.ranges
  const progress = await opened()
  progress.of('log').of(0).scanned.add(0, 9)
  await progress.invalidate(0, 3 * 256, 4 * 256)
  expect(await scanned()).toEqual([
    [0, 3],
    [4, 9],
  ])
  const bytes = await readFile(file)
  for (const [at, byte] of bytes.entries()) {
    await writeFile(file, bytes.with(at, byte ^ 1))
    expect(await scanned(), `byte ${at}`).toEqual([])
  }
})
