/** A backup of a node that has missed a write, and that is stopped or has no quorum to tell it so. */
import { execFile } from 'node:child_process'
import { existsSync, realpathSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses } from '../../integration/processes.ts'

test('such a backup fails, removes nothing, does not cover the time at which it was made, and does not silence the alert', async () => {
  const cluster = await startProcesses()
  onTestFinished(() => cluster.close())
  const { log, directory, profile } = cluster
  const backups = join(directory, '..', 'backups')
  async function command(...words: string[]) {
    const io = testIo({ CIPHERLOG_DIR: directory, CIPHERLOG_PASSPHRASE: passphrase })
    return { code: await run(words, io), text: io.err() + io.out() }
  }
  const backUp = (keep = 1) => command('backup', backups, '--node', '3', '--keep', String(keep))
  async function reportedAt(): Promise<number> {
    const { stdout } = await promisify(execFile)('curl', ['-sk', `${profile.endpoints[2]}/metrics`])
    return Number(/^cipherlog_backup_timestamp_seconds (.*)$/m.exec(stdout)![1])
  }
  await createKv(cluster, 'orders')
  await (await log.kv('orders').put('early', 1)).receipt({ published: true })
  expect(await backUp()).toMatchObject({ code: 0 })
  const first = await reportedAt()
  const confirmed = realpathSync(join(backups, 'latest'))
  await cluster.stop(3)
  await log.kv('orders').put('late', 2)
  const restore = ['restore', backups, '--until', new Date().toISOString(), '--dry-run']
  for (const number of [1, 2]) await cluster.stop(number)
  const tooLate = { code: 1, text: expect.stringContaining('The backup covers the time') }

  const ofDisk = join(directory, '..', 'of-disk')
  expect(await command('backup', ofDisk, '--node', '3')).toMatchObject({ code: 0 })
  // Its log ends with a cosigned checkpoint, like that of a running node.
  expect(JSON.parse(await readFile(join(ofDisk, 'backup.json'), 'utf8'))).not.toHaveProperty('rescued')
  expect(await command(...restore.with(1, ofDisk))).toEqual(tooLate)

  await cluster.start(3)
  expect(await backUp()).toEqual({ code: 69, text: expect.stringContaining('no quorum confirmed') })
  expect(existsSync(confirmed)).toBe(true)
  expect(await command(...restore)).toEqual(tooLate)
  const mayLack = { code: 0, text: expect.stringContaining('may lack writes from before') }
  expect(await command('restore', backups, '--dry-run')).toEqual(mayLack)
  expect(await command('backup', 'test', backups)).toEqual(mayLack)
  expect(await reportedAt()).toBe(first)

  for (const number of [1, 2]) await cluster.start(number)
  expect(await backUp(3)).toMatchObject({ code: 0 })
  expect(await command(...restore)).toMatchObject({ code: 0 })
  expect(await command('backup', 'test', backups)).toEqual({ code: 0, text: expect.not.stringContaining('may lack') })
  expect(await reportedAt()).toBeGreaterThan(first)
})
