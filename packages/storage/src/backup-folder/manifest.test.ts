import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { readManifest } from './manifest.ts'

const valid = { version: 1, time: 5, encryptedTo: [], logs: [{ folder: 'trail-3', origin: 'log/3', size: 9 }] }

async function read(text?: string) {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-manifest-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  if (text !== undefined) await writeFile(join(folder, 'backup.json'), text)
  return readManifest(folder)
}

test('only a missing manifest counts as none, and unknown fields are ignored', async () => {
  expect([await read(), await read(JSON.stringify({ ...valid, later: 1 }))]).toEqual([undefined, valid])
})

test.for([
  ['', 'not JSON'],
  ['\0'.repeat(64), 'not JSON'],
  ['null', 'is damaged'],
  [JSON.stringify({ version: 2 }), 'later version'],
  [JSON.stringify({ ...valid, logs: [{ ...valid.logs[0], size: '9' }] }), 'logs.0.size'],
  [JSON.stringify({ ...valid, logs: [{ ...valid.logs[0], folder: '../trail' }] }), 'logs.0.folder'],
  [JSON.stringify({ ...valid, followed: { keptSince: 0, instead: '../other' } }), 'followed.instead'],
])('the manifest %j is refused, with its name and the cause', async ([text, cause]) => {
  await expect(read(text)).rejects.toMatchObject({
    code: 'ERR_BACKUP_FOLDER',
    message: expect.stringMatching(new RegExp(`backup\\.json.*${cause}`)),
  })
})
