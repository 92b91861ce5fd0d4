/** Tests which nodes keep running after `cipherlog up --detach` has failed. */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Command } from 'commander'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { registerIfNew } from '../../../packages/cli/src/session/await-quorum.ts'
import { nodeFiles } from '../../../packages/cluster/src/layout.ts'
import { runningPid } from '../../../packages/cluster/src/processes/pid-file.ts'
import { contextOf } from '../../../packages/cli/src/session/context.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'

describe('cipherlog up --detach', () => {
  let directory: string
  beforeAll(async () => (directory = join(await mkdtemp(join(tmpdir(), 'cipherlog-up-')), 'cluster')))
  afterAll(async () => {
    await run(['--dir', directory, 'down'], testIo())
    await rm(join(directory, '..'), { recursive: true })
  })
  const up = async (passphrase: string, stopSignal: AbortSignal) => {
    const io = { ...testIo({ CIPHERLOG_PASSPHRASE: passphrase }), stopSignal: () => stopSignal }
    const code = await run(['--dir', directory, 'up', '-n', '2', '--base-port', '0', '--detach'], io)
    return { code, err: io.err(), pid: await runningPid(nodeFiles(directory, 1)) }
  }

  test('stops the nodes that it started when it is interrupted', async () => {
    const { code, err, pid } = await up('p', AbortSignal.abort())
    expect([code, pid]).toEqual([69, undefined])
    expect(err).toContain('ERR_CANCELED')
  })

  test('leaves the nodes of an older cluster running, whatever else fails', async () => {
    const { code, err, pid } = await up('another', new AbortController().signal)
    expect(code).toBe(78)
    expect(err).toContain('The nodes run in the background')
    expect(pid).toBeDefined()
  })

  test('does not report success without a quorum, however recent the last checkpoint is', async () => {
    await run(['--dir', directory, 'down', '--node', '2'], testIo())
    const context = contextOf(new Command().setOptionValue('dir', directory), testIo())
    const outcome = () => registerIfNew(context).then(() => 'up', String)
    await expect.poll(outcome).toContain('No replica leads')
  })
})
