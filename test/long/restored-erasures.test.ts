/** A restore from a backup that is older than an erasure does not bring the contents back, if anybody knows of it. */
import { glob, readdir, readFile, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import type { Cipherlog } from '@cipherlog/client'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

let cluster: ProcessCluster
beforeAll(async () => void (cluster = await startProcesses({ nodes: 1 })))
afterAll(async () => {
  await cipherlog('down')
  await cluster.close()
})

async function cipherlog(...args: string[]): Promise<{ code: number; out: string; err: string }> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await run(['--dir', cluster.directory, ...args], io)
  return { code, out: io.out(), err: io.err() }
}

const names = ['ada', 'visit 1', 'bob', 'eve']

/** The values of the restored cluster right after its start. */
async function valuesNow(use: (log: Cipherlog) => Promise<void> = async () => {}): Promise<unknown[]> {
  expect((await cipherlog('up', '--detach')).code).toBe(0)
  const log = await connectAs(await readProfile(cluster.directory), passphrase)
  try {
    const values = await Promise.all(names.map(async (name) => (await log.kv('customers').get(name))?.value))
    await use(log)
    return values
  } finally {
    await log.close()
  }
}

async function forgetRepeated(): Promise<void> {
  for await (const path of glob(join(cluster.directory, 'repeated-erasures.*'))) await rm(path)
}

test('exactly the data that was erased after the backup stays erased after a restore', async () => {
  await createKv(cluster, 'customers')
  const kv = cluster.log.kv('customers')
  await kv.put('eve', 'old')
  await kv.erase('eve')
  await kv.put('eve', 'written after her erasure')
  await kv.put('ada', 'lives in London')
  await kv.put('bob', 'stays')
  const visit = await kv.put('visit 1', 'was here', { subject: 'ada' })
  await visit.receipt({ published: true })
  const backup = join(cluster.directory, 'backup')
  expect(await cipherlog('backup', backup, '--node', '1')).toMatchObject({ code: 0 })
  const erased = [await kv.erase('ada'), ...(await cluster.log.eraseSubject('ada'))]
  expect((await cluster.log.untilErased(erased, { timeoutMs: 60_000 })).isDone).toBe(true)
  await cluster.stop(1)
  const list = join(cluster.directory, 'erasures')
  expect(await cipherlog('erase', '--export', list)).toMatchObject({
    code: 0,
    out: 'Wrote 3 erasures to ' + list + '.\n',
  })

  const left = [undefined, undefined, 'stays', 'written after her erasure']
  // The old node is here, and knows it.
  const restored = await cipherlog('--json', 'restore', backup, '--nodes', '1')
  expect([restored.code, JSON.parse(restored.out).erased]).toEqual([0, 2])
  const trail = join(cluster.directory, 'nodes', '1', 'data', 'trail')
  const bodies = (): Promise<Buffer> => readFile(join(`${trail}-0`, 'tile', 'body', '000'))
  const before = await bodies()
  const now = await valuesNow(async (log) => {
    await log.kv('customers').put('ada', 'is back as a new customer')
    // The replica also removes it from its disk.
    await expect.poll(bodies, { timeout: 60_000 }).not.toEqual(before)
    const audit = async (): Promise<unknown> =>
      JSON.parse((await cipherlog('--json', 'audit', 'verify', trail, '--older', `${trail}-0`)).out)
    await expect.poll(audit, { timeout: 60_000 }).toMatchObject({ valid: true, complete: true, erased: 3 })
  })
  expect(now).toEqual(left)

  // Without the old nodes nobody can say it, but for the exported list.
  expect((await cipherlog('down')).code).toBe(0)
  for (const name of ['nodes', 'nodes.0'])
    await rename(join(cluster.directory, name), join(cluster.directory, `lost-${name}`))
  await forgetRepeated()
  const told = await cipherlog('restore', backup, '--nodes', '1', '--erasures', list)
  expect([told.code, told.err]).toEqual([0, expect.not.stringContaining('No node here can say')])
  expect(await valuesNow()).toEqual(left)

  const restoreBlindly = async (): Promise<unknown[]> => {
    expect((await cipherlog('down')).code).toBe(0)
    for (const name of (await readdir(cluster.directory)).filter((each) => /^nodes\b/.test(each)))
      await rm(join(cluster.directory, name), { recursive: true })
    const blind = await cipherlog('restore', backup, '--nodes', '1')
    expect([blind.code, blind.err]).toEqual([2, expect.stringContaining('No node here can say')])
    expect((await cipherlog('restore', backup, '--nodes', '1', '--yes')).code).toBe(0)
    return valuesNow()
  }
  // The cluster directory has a record of the erasures that earlier restores have repeated.
  expect(await restoreBlindly()).toEqual(left)
  await forgetRepeated()
  expect(await restoreBlindly()).toEqual(['lives in London', 'was here', 'stays', 'written after her erasure'])
})
