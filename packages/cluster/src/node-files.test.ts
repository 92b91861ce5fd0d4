import { mkdir, mkdtemp, readdir, readFile, rename, rm, rmdir, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { toHex } from '@cipherlog/core'
import { generateNodeKeys, readNodeKeys } from '@cipherlog/server'
import { expect, test } from 'vitest'
import { nodeFiles } from './layout.ts'
import { peerIdOf, renamePlainKeys, takeNextFiles, writeNextFiles, writeNodeFiles } from './node-files.ts'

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
  expect(await readdir(files.directory)).toEqual(expect.arrayContaining(['data', 'node.keys.pem', 'node.toml']))

  await writeNextFiles(files, next)
  await rename(files.dataDirectory, `${files.dataDirectory}.0`)
  expect(await peerIdOf(files)).toBe(toHex(plan.keys.peerId))

  await writeFile(files.logFile, 'Its data is gone.')
  await writeNextFiles(files, next)
  await takeNextFiles(files)
  expect((await readdir(files.directory)).toSorted()).toEqual([
    'data.0',
    'node.keys.0.pem',
    'node.keys.pem',
    'node.log.0',
    'node.toml',
  ])
  expect(await readNodeKeys(files.keysFile)).toEqual(next.keys)
  expect(await readNodeKeys(join(files.directory, 'node.keys.0.pem'))).toEqual(plan.keys)
})

test('the keys of an older folder are found, and get the ending that Vite does not serve', async () => {
  await using scope = new AsyncDisposableStack()
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-files-'))
  scope.defer(() => rm(directory, { recursive: true }))
  const keys = generateNodeKeys()
  const files = await writeNodeFiles(directory, 1, { keys, api: 1, peers: 2, others: [], join: false })
  const settings = `# A comment.\n${await readFile(files.configFile, 'utf8')}`
  await rename(files.keysFile, join(files.directory, 'node.keys'))
  await writeFile(files.configFile, settings.replace('node.keys.pem', 'node.keys'))
  expect(await peerIdOf(nodeFiles(directory, 1))).toBe(toHex(keys.peerId))
  await renamePlainKeys(nodeFiles(directory, 1))
  expect((await readdir(files.directory)).toSorted()).toEqual(['node.keys.pem', 'node.toml'])
  expect(await readFile(files.configFile, 'utf8')).toBe(settings)
  expect(await peerIdOf(nodeFiles(directory, 1))).toBe(toHex(keys.peerId))
})
