import { mkdir, mkdtemp, readdir, rename, rm, rmdir, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { toHex } from '@cipherlog/core'
import { generateNodeKeys, readNodeKeys } from '@cipherlog/server'
import { expect, test } from 'vitest'
import { peerIdOf, takeNextFiles, writeNextFiles, writeNodeFiles } from './node-files.ts'

test('a node keeps the keys needed to replace it, wherever its replacement is interrupted', async () => {
  await using scope = new AsyncDisposableStack()
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-files-'))
  scope.defer(() => rm(directory, { recursive: true }))
  const plan = { keys: generateNodeKeys(), api: 1, peers: 2, others: [], join: true }
  const files = await writeNodeFiles(directory, 1, plan)
  await mkdir(files.dataDirectory)
  const next = { ...plan, keys: generateNodeKeys(undefined, { replaces: plan.keys.peerId }) }

  // Stands for a full disk.
  await mkdir(`${files.configFile}.next`)
  await expect(writeNextFiles(files, next)).rejects.toThrow()
  await rmdir(`${files.configFile}.next`)
  expect(await readdir(files.directory)).toEqual(expect.arrayContaining(['data', 'node.keys', 'node.toml']))

  await writeNextFiles(files, next)
  await rename(files.dataDirectory, `${files.dataDirectory}.0`)
  expect(await peerIdOf(files)).toBe(toHex(plan.keys.peerId))

  await writeFile(files.logFile, 'Its data is gone.')
  await writeNextFiles(files, next)
  await takeNextFiles(files)
  expect((await readdir(files.directory)).toSorted()).toEqual([
    'data.0',
    'node.keys',
    'node.keys.0',
    'node.log.0',
    'node.toml',
  ])
  expect(await readNodeKeys(files.keysFile)).toEqual(next.keys)
  expect(await readNodeKeys(`${files.keysFile}.0`)).toEqual(plan.keys)
})
