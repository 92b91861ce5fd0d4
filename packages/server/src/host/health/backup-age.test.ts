import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Registry } from 'prom-client'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { BackupAge } from './backup-age.ts'

const day = 86_400_000
let folder: string
beforeEach(async () => void (folder = await mkdtemp(join(tmpdir(), 'cipherlog-age-'))))
afterEach(() => rm(folder, { recursive: true }))

test('a finding is raised when regular backups stop, also after a restart, but not after a single backup', async () => {
  const file = join(folder, 'backups')
  const age = await BackupAge.open(file)
  await age.record(100 * day, 100 * day)
  expect(age.problems(200 * day)).toEqual([])
  // The clock of who made it is a year ahead.
  await age.record(466 * day, 101 * day)
  // One that another node was told later.
  await age.record(100.5 * day, 101 * day)
  for (const each of [age, await BackupAge.open(file)]) {
    expect([each.problems(102.9 * day).length, each.problems(103.1 * day).length]).toEqual([0, 1])
  }
  const registry = new Registry()
  age.observe(registry)
  expect(await registry.metrics()).toContain(`cipherlog_backup_timestamp_seconds ${101 * 86_400}`)
  await writeFile(file, 'damaged')
  expect((await BackupAge.open(file)).problems(200 * day)).toEqual([])
})

test.each([Uint8Array.of(0xb1, 0x0a), `${900 * day}\n`])(
  'the damaged file %j hides no later backups',
  async (content) => {
    await writeFile(join(folder, 'backups'), content)
    const age = await BackupAge.open(join(folder, 'backups'))
    for (const time of [100 * day, 101 * day]) await age.record(time, time)
    expect(age.problems(104 * day)).toMatchObject([{ code: 'backup-late' }])
  },
)
