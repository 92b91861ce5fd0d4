import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CipherlogError, errorCode } from '@cipherlog/core'
import { Command } from 'commander'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test, vi } from 'vitest'
import { nodeFiles } from '../../admin/cluster/layout.ts'
import { runningPid } from '../../admin/cluster/processes/pid-file.ts'
import { contextOf } from '../../context.ts'
import { run } from '../../program.ts'
import { testIo } from '../../streams.fixture.ts'
import { problemOf, registerIfNew } from '../../admin/cluster/await-quorum.ts'

// The fake clock does not reach Node's own promises of timers.
vi.mock('node:timers/promises', () => ({
  setTimeout: (ms: number) => new Promise((resolve) => setTimeout(resolve, ms)),
}))

describe('problemOf()', () => {
  beforeEach(() => vi.useFakeTimers())
  afterEach(() => vi.useRealTimers())
  const never = new AbortController().signal
  const failing = (code: string) => vi.fn(() => Promise.reject(new CipherlogError(code, 'No.')))

  test('tries again for half a minute while there is no quorum', async () => {
    const late = failing('ERR_KEY_UNPROVEN')
    const problem = problemOf(late, never)
    await vi.advanceTimersByTimeAsync(29_000)
    late.mockImplementation(() => Promise.resolve() as Promise<never>)
    await vi.advanceTimersByTimeAsync(1000)
    expect(await problem).toBeUndefined()

    const without = problemOf(failing('ERR_KEY_UNPROVEN'), never)
    await vi.advanceTimersByTimeAsync(31_000)
    expect(errorCode(await without)).toBe('ERR_UNAVAILABLE')
  })

  test('does not retry after a permanent error or an interruption', async () => {
    const register = failing('ERR_KEYRING_FILE')
    expect(errorCode(await problemOf(register, never))).toBe('ERR_KEYRING_FILE')
    expect(register).toHaveBeenCalledOnce()
    const stop = new AbortController()
    const hanging = problemOf(() => new Promise(() => {}), stop.signal)
    stop.abort()
    expect(await hanging).toBeUndefined()
  })
})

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
