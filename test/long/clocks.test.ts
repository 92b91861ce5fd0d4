/** Nodes that start with a wrong clock (docs/operating/deploy.md "Clocks"). */
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses } from '../integration/processes.ts'

const day = 86_400_000

/** A cluster whose node 1 can be restarted with its clock ahead. */
async function clusterOf(nodes: number) {
  let aheadMs = 0
  const shift = () => encodeURIComponent(`const now = Date.now; Date.now = () => now() + ${aheadMs}`)
  const cluster = await startProcesses({
    nodes,
    startWith: ({ number }) => (number === 1 ? ['env', `NODE_OPTIONS=--import=data:text/javascript,${shift()}`] : []),
  })
  const cipherlog = async (...words: string[]): Promise<void> => {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    expect(await run(['--dir', cluster.directory, ...words], io), io.err()).toBe(0)
  }
  onTestFinished(() => cluster.close())
  const restartWith = async (ms: number): Promise<void> => {
    await cluster.stop(1)
    aheadMs = ms
    await cluster.start(1)
  }
  await createKv(cluster, 'cards')
  return { cluster, cipherlog, restartWith }
}

test.each(['one log', 'groups'])('one wrong clock of three changes no answer, with %s', async (kind) => {
  const { cluster, cipherlog, restartWith } = await clusterOf(3)
  if (kind === 'groups') await cluster.operator.enableGroups({})
  const cards = cluster.log.kv('cards')
  const fromAll = { confirmed: true, replicas: 'all' } as const
  await cards.put('live', 1, { expiresIn: day })
  for (const aheadMs of [3 * day, -3 * day]) {
    await restartWith(aheadMs)
    for (const leader of ['2', '1']) {
      await expect.poll(() => cipherlog('cluster', 'transfer', leader)).toBeUndefined()
      await cards.put('brief', 1, { expiresIn: 1500 })
      // Nothing is written meanwhile, so only the clocks show that it has expired.
      await expect.poll(() => cards.get('brief', fromAll)).toBeUndefined()
      expect((await cards.get('live', fromAll))?.value).toBe(1)
      const listed: unknown[] = []
      for await (const { name } of cards.list()) listed.push(name)
      expect(listed).toEqual(['live'])
    }
  }
})

test.each(['one log', 'groups'])('a restore to a time before the jump sets log time back, with %s', async (kind) => {
  const { cluster, cipherlog, restartWith } = await clusterOf(1)
  if (kind === 'groups') await cluster.operator.enableGroups({})
  const cards = cluster.log.kv('cards')
  await (await cards.put('live', 1, { expiresIn: day })).receipt({ published: true })
  const before = new Date().toISOString()
  await restartWith(3 * day)
  await cards.put('during', 1)
  await restartWith(0)
  expect(await cards.get('live')).toBeUndefined()
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  await run(['--dir', cluster.directory, 'doctor', '--json'], io)
  expect(io.out()).toContain('log-time-ahead')

  const backup = join(cluster.directory, 'backup')
  await cipherlog('backup', backup, '--node', '1')
  await cluster.stopNodes()
  await cipherlog('restore', backup, '--until', before, '--nodes', '1')
  await cipherlog('up', '--detach')
  try {
    const log = await connectAs(await readProfile(cluster.directory), passphrase)
    onTestFinished(() => log.close())
    const restored = log.kv('cards')
    expect([(await restored.get('live'))?.value, await restored.get('during')]).toEqual([1, undefined])
    await restored.put('brief', 1, { expiresIn: 1000 })
    await expect.poll(() => restored.get('brief')).toBeUndefined()
  } finally {
    await cipherlog('down')
  }
})
