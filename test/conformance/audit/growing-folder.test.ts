/** The listing of a folder to which a node is writing. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { trailDirectory } from '@cipherlog/audit/node'
import { expect, test } from 'vitest'

test.for([
  ['waits for a tile that was created but not yet written', 0, 8192],
  ['waits for a tile that is half written', 4096, 8192],
  ['shows a tile that stays empty', 0, 0],
] as const)('a listing %s', async ([, first, bytes], { onTestFinished }) => {
  const folder = mkdtempSync(join(tmpdir(), 'cipherlog-growing-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = 'tile/0/000'
  mkdirSync(join(folder, 'tile/0'), { recursive: true })
  const written = sleep(50).then(() => writeFileSync(join(folder, path), new Uint8Array(bytes)))
  writeFileSync(join(folder, path), new Uint8Array(first))
  const [files] = await Promise.all([trailDirectory(folder).list(), written])
  expect(files).toEqual([{ path, bytes }])
})
