/** The listing of a folder to which a node is writing. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { trailDirectory } from '@cipherlog/audit/node'
import { expect, test } from 'vitest'

test('a listing waits for a tile that was created but not yet written', async ({ onTestFinished }) => {
  const folder = mkdtempSync(join(tmpdir(), 'cipherlog-growing-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = 'tile/0/000'
  mkdirSync(join(folder, 'tile/0'), { recursive: true })
  writeFileSync(join(folder, path), '')
  expect(await trailDirectory(folder).list(), 'a tile that stays empty').toEqual([{ path, bytes: 0 }])
  setTimeout(() => writeFileSync(join(folder, path), new Uint8Array(8192)), 50)
  expect(await trailDirectory(folder).list()).toEqual([{ path, bytes: 8192 }])
})
