/** The only node has lost a value. Backups continue, name the loss, and keep every copy that has the value. */
import { open, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { backupsIn, readManifest } from '@cipherlog/storage/backup-folder'
import { readSlot } from '@cipherlog/storage'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses } from '../../integration/processes.ts'

/** Zeroes the part of a leaf in a pack, in place. */
async function zeroSlot(pack: string, leaf: number): Promise<void> {
  const { offset, length } = readSlot(await readFile(pack), leaf)
  const file = await open(pack, 'r+')
  await file.write(new Uint8Array(length), 0, length, offset)
  await file.close()
}

test('backups name a lost value and can be restored, and are whole again once its name is erased', async () => {
  const cluster = await startProcesses({ nodes: 1 })
  onTestFinished(() => cluster.close())
  const { log, directory } = cluster
  const cipherlog = async (...args: string[]): Promise<string> => {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    const code = await run(['--dir', directory, ...args], io)
    return `${code === 0 ? 'done' : 'failed'} ${io.out()}${io.err()}`
  }
  const [series, early, late] = [join(directory, 'series'), join(directory, 'early'), join(directory, 'late')]
  const follow = (folder: string) => cipherlog('backup', folder, '--follow', '--once')
  const addBackup = () => cipherlog('backup', series, '--keep', '1')
  await createKv(cluster, 'notes')
  expect(await addBackup()).toMatch(/^done/)
  const { leaf } = await log.kv('notes').put('lost', 1)
  expect(await follow(early)).toMatch(/^done/)
  await zeroSlot(join(directory, 'nodes/1/data/trail/tile/body/000'), leaf)

  for (const count of [2, 3]) {
    const written = await log.kv('notes').put('later', count)
    expect(await addBackup()).toMatch(new RegExp(`^failed.*ERR_BACKUP_GAPS.*leaf ${leaf} .*erase its name`, 's'))
    expect(await backupsIn(series)).toHaveLength(count)
    expect(await follow(late)).toMatch(new RegExp(`^failed.*#${leaf}\\.\\d.*erase its name`, 's'))
    expect((await readManifest(late))!.logs[0]!.size).toBeGreaterThan(written.leaf)
  }
  expect(await follow(early)).toMatch(/^done/)
  for (const source of [series, late]) {
    expect(await cipherlog('restore', source, '--dry-run')).toMatch(/^failed/)
    expect(await cipherlog('restore', source, '--dry-run', '--force')).toMatch(/^done.*No source has the ciphertext/s)
    expect(await cipherlog('restore', source, early, '--dry-run')).toMatch(/^done/)
  }

  const erasure = await log.kv('notes').erase('lost')
  await log.untilErased(erasure)
  expect(await follow(late)).toMatch(/^done/)
  expect(await addBackup()).toMatch(/^done/)
  expect(await backupsIn(series)).toHaveLength(1)

  const exportErasures = () => cipherlog('erase', '--export', join(directory, 'erasures'), '--from', late)
  expect(await exportErasures()).toMatch(/^done Wrote 1 /)
  await zeroSlot(join(late, 'trail/tile/bundle/000'), erasure.leaf)
  expect(await exportErasures()).toMatch(/^failed.*may lack others/s)
  await cipherlog('down')
  expect(await cipherlog('node', 'fsck', '1')).toContain('Not judged: 1 value of zeros')
}, 180_000)
