/** Folders with backups: which one counts as the newest, which ones go, and two commands at once. */
import { mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { errorCode } from '@cipherlog/core'
import { backupsIn } from '@cipherlog/storage/backup-folder'
import { needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { addBackupTo, backupAt, backupsAround, makeBackup, newerThan } from './kept-backups.ts'

let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-kept '))))
afterEach(() => rm(folder, { recursive: true }))

const make = (to: string): Promise<void> => writeFile(join(to, 'genesis.cbor'), '')

test('the newest backup is still kept and sorted last after a fast clock is corrected', async () => {
  await mkdir(join(folder, '2098-12-31T23-59-59Z'))
  const first = await addBackupTo(folder, 1, make)
  const second = await addBackupTo(folder, 1, make)
  expect([basename(first.path), basename(second.path)]).toEqual(['2099-01-01T00-00-00Z', '2099-01-01T00-00-01Z'])
  expect([await backupsIn(folder), second.removed]).toEqual([[second.path], [first.path]])
  expect(await readdir(join(folder, 'latest'))).toEqual(['genesis.cbor'])
})

test('repeated failures leave one partial backup and the last good one', async () => {
  const backups = join(folder, 'failing')
  await addBackupTo(backups, 1, () => Promise.resolve())
  for (let run = 0; run < 3; run++) {
    await expect(addBackupTo(backups, 1, () => Promise.reject(new Error('unusable')))).rejects.toThrow('unusable')
  }
  expect((await readdir(backups)).filter((name) => name.startsWith('.unfinished-'))).toHaveLength(1)
  expect(await backupsIn(backups)).toHaveLength(1)
})

testUnless(needsUnix('the links'))('removing a linked backup removes the link and not its target', async () => {
  const elsewhere = join(folder, 'elsewhere')
  await mkdir(elsewhere)
  await make(elsewhere)
  await symlink(elsewhere, join(folder, '2020-01-01T00-00-00Z'))
  const { path } = await addBackupTo(folder, 1, make)
  expect((await readdir(folder)).sort()).toEqual([basename(path), 'elsewhere', 'latest'])
  expect(await readdir(elsewhere)).toEqual(['genesis.cbor'])
})

test('the folder of a single backup cannot hold further backups, which a restore would not see', async () => {
  const single = join(folder, 'single')
  await makeBackup(single, async (to) => {
    await mkdir(to)
    await make(to)
  })
  await expect(addBackupTo(single, 3, make)).rejects.toThrow('holds a single backup')
  expect([await readdir(single), await backupAt(single)]).toEqual([['genesis.cbor'], single])
})

test('two commands that write the same backup do not mix their files', async () => {
  const to = join(folder, 'one')
  const makeAs = (name: string) => async (attempt: string) => {
    await mkdir(attempt)
    await writeFile(join(attempt, 'a'), name)
    await sleep(100)
    await writeFile(join(attempt, 'b'), name)
  }
  const [first, second] = await Promise.allSettled([makeBackup(to, makeAs('first')), makeBackup(to, makeAs('second'))])
  expect([first.status, errorCode((second as PromiseRejectedResult).reason)]).toEqual(['fulfilled', 'ERR_FILE'])
  expect(await Promise.all(['a', 'b'].map((name) => readFile(join(to, name), 'utf8')))).toEqual(['first', 'first'])
  expect(await readdir(folder)).toEqual(['one'])
})

/** Adds a backup with this manifest. */
const addWith = (manifest: object, keep = 1) =>
  addBackupTo(folder, keep, (to) =>
    writeFile(join(to, 'backup.json'), JSON.stringify({ version: 1, time: 0, encryptedTo: [], logs: [], ...manifest })),
  )

test('the last fully checked backup is kept until a newer one is fully checked', async () => {
  const good = await addWith({ checked: 'restore' })
  const partly = await addWith({ checked: 'files' })
  const last = await addWith({ checked: 'files' })
  expect(last).toMatchObject({ removed: [partly.path], spared: [{ path: good.path, reason: 'checked' }] })
  expect(await addWith({ checked: 'restore' })).toMatchObject({ removed: [last.path, good.path], spared: [] })
})

test('unconfirmed backups replace only each other, and do not count among those that are kept', async () => {
  const lagging = { checked: 'restore', mayLag: true }
  const confirmed = await addWith({ checked: 'restore' })
  const first = await addWith(lagging)
  const second = await addWith(lagging)
  expect([first.removed, second.removed]).toEqual([[], [first.path]])
  expect((await addWith({ checked: 'restore' }, 2)).removed).toEqual([])
  expect((await addWith({ checked: 'restore' }, 2)).removed).toEqual([second.path, confirmed.path])
})

test('a backup that lacks a file of a circuit removes no other', async () => {
  await addBackupTo(folder, 1, make)
  expect((await addBackupTo(folder, 1, make, () => true)).removed).toEqual([])
})

test('a backup of an earlier version counts as fully checked', async () => {
  const { path } = await addWith({})
  expect(await addWith({ checked: 'files' })).toMatchObject({ removed: [], spared: [{ path }] })
})

test('a restore to a time takes the first backup after it, and the one before if it is of the same generation', async () => {
  const paths: string[] = []
  for (const [time, generation] of [
    [10, 0],
    [20, 0],
    [30, 1],
    [40, 1],
  ]) {
    const logs = [{ folder: 'trail', origin: `log/${generation}`, size: 2 }]
    const manifest = JSON.stringify({ version: 1, time, encryptedTo: [], logs, checked: 'restore' })
    paths.push((await addBackupTo(folder, 9, (to) => writeFile(join(to, 'backup.json'), manifest))).path)
  }
  const around = async (time: number) => (await backupsAround(folder, time)).map((path) => paths.indexOf(path))
  expect(await Promise.all([5, 15, 20, 25, 45].map(around))).toEqual([[0], [1, 0], [1, 0], [2], [3, 2]])
})

test('a restore to a time does not rely on the time of a backup that no quorum has confirmed', async () => {
  const paths: string[] = []
  for (const [time, mayLag] of [[10], [20, true], [30]]) {
    const manifest = JSON.stringify({ version: 1, time, mayLag, encryptedTo: [], logs: [], checked: 'restore' })
    paths.push((await addBackupTo(folder, 9, (to) => writeFile(join(to, 'backup.json'), manifest))).path)
  }
  expect(await backupsAround(folder, 15)).toEqual([paths[2], paths[1]])
})

test('a restore to a time takes an unconfirmed backup if the next one is of a restored cluster', async () => {
  const paths: string[] = []
  for (const [time, origin, mayLag] of [
    [10, 'old'],
    [20, 'old', true],
    [30, 'restored'],
  ]) {
    const logs = [{ folder: 'trail', origin, size: 1 }]
    const manifest = JSON.stringify({ version: 1, time, mayLag, encryptedTo: [], logs, checked: 'restore' })
    paths.push((await addBackupTo(folder, 9, (to) => writeFile(join(to, 'backup.json'), manifest))).path)
  }
  expect(await backupsAround(folder, 15)).toEqual([paths[1], paths[0]])
})

test('a followed folder, and what it has set aside later, are newer than what it has set aside', async () => {
  const followed = join(folder, 'followed')
  const aside = [1, 2, 3].map((time) => join(followed, `before-restore-${time}`))
  for (const each of [followed, ...aside]) await mkdir(join(each, 'trail'), { recursive: true })
  expect(await newerThan(aside[1]!)).toEqual([followed, aside[2]])
})

test('a folder in the place of the link `latest` is named before a backup is made, and is not removed', async () => {
  await mkdir(join(folder, 'latest'))
  await make(join(folder, 'latest'))
  await expect(addBackupTo(folder, 2, make)).rejects.toThrow(`${join(folder, 'latest')} is a folder`)
  expect([await readdir(folder), await readdir(join(folder, 'latest'))]).toEqual([['latest'], ['genesis.cbor']])
})
