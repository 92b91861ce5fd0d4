/** The rules of a cluster are raised by a command, and not without a yes. */
import { PassThrough } from 'node:stream'
import { run } from '@cipherlog/cli'
import { createCluster } from '@cipherlog/cluster'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses } from '../integration/processes.ts'

test('`cluster rules 7` asks for confirmation, and changes nothing without it', async () => {
  const cluster = await startProcesses({
    create: (folder, options) => createCluster(folder, { ...options, rulesVersion: 5 }),
  })
  onTestFinished(() => cluster.close())
  const { directory, log } = cluster
  const raise = async (answer: string | undefined, ...options: string[]) => {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    const stdin = Object.assign(new PassThrough(), { isTTY: answer !== undefined })
    stdin.end(`${answer ?? ''}\n`)
    const code = await run(['--dir', directory, 'cluster', 'rules', '7', ...options], { ...io, stdin })
    return { code, out: io.out(), err: io.err() }
  }

  await createKv(cluster, 'orders')
  await log.kv('orders').put('before', 1)
  for (const answer of ['n', '', undefined]) {
    expect(await raise(answer)).toMatchObject({ code: 2, err: expect.stringContaining('add --yes') as string })
  }
  expect((await log.view.refresh()).registry.rulesVersion).toBe(5)
  const raised = await raise('y')
  expect(raised).toMatchObject({ code: 0, out: expect.stringMatching(/^The log follows rules 7 from leaf/) as string })
  expect(raised.err).toContain('older ones then stop')
  expect((await log.view.refresh()).registry.rulesVersion).toBe(7)
  expect(JSON.parse((await raise(undefined, '--json')).out)).toEqual({ rulesVersion: 7, raised: false })
  await log.kv('orders').put('after', 2)
})
