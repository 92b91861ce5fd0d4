/** `erase --export` waits 30 seconds for a quorum. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startInProcess } from '../../integration/processes.ts'

test('a running node that has missed an erasure passes for whole only after it has caught up', async () => {
  const cluster = await startInProcess()
  onTestFinished(() => cluster.close())
  const { log, directory } = cluster
  const list = join(directory, 'erasures')
  async function exportFromThird(...options: string[]) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    const words = ['erase', '--export', list, '--from', join(directory, 'nodes/3'), ...options]
    const code = await run(['--dir', directory, ...words], io)
    return { code, out: io.out(), err: io.err() }
  }
  await createKv(cluster, 'people')
  await (await log.kv('people').put('a', 1, { subject: 'ann' })).receipt({ published: true })
  expect(await exportFromThird()).toMatchObject({ code: 0, out: expect.stringContaining('Wrote 0 erasures') })
  await cluster.stop(3)
  const stoppedAt = Date.now()
  await log.eraseSubject('ann')
  const ofStopped = JSON.parse((await exportFromThird('--json')).out) as { erasures: number; newestLeafAt: string }
  expect([ofStopped.erasures, Date.parse(ofStopped.newestLeafAt) <= stoppedAt]).toEqual([0, true])
  for (const number of [1, 2]) await cluster.stop(number)
  await cluster.start(3)
  expect(await exportFromThird()).toMatchObject({ code: 1, err: expect.stringContaining('may lack the newest') })
  expect(readFileSync(list, 'utf8')).not.toBe('')
  for (const number of [1, 2]) await cluster.start(number)
  expect(await exportFromThird()).toMatchObject({ code: 0, out: expect.stringContaining('Wrote 1 erasures') })
})
