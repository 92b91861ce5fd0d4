import { silentLogger, toHex } from '@cipherlog/core'
import { describe, expect, it, vi } from 'vitest'
import { RangeCleanup } from './range-cleanup.ts'

/** @param keys - of other groups in its state, on the disk. */
function logWith(keys: number) {
  const disk = { keys }
  const group = new Uint8Array(16).fill(7)
  return {
    ledger: { group, hasEnded: false },
    disk,
    snapshotIndex: 1,
    cleanUpState: vi.fn(() => Promise.resolve(disk.keys)),
    fail: (error: unknown): void => expect.fail(String(error)),
  }
}

describe('the search for data of other groups', () => {
  const noted = new Set<string>()
  const markers = {
    has: (group: Uint8Array) => Promise.resolve(noted.has(toHex(group))),
    add: (group: Uint8Array) => Promise.resolve(void noted.add(toHex(group))),
  }
  async function run(log: ReturnType<typeof logWith>, isStopped = false): Promise<number> {
    log.cleanUpState.mockClear()
    const tidying = new RangeCleanup<typeof log>({ logger: silentLogger, markers, stopped: () => isStopped })
    for (let i = 0; i < 3; i++) {
      tidying.tick([log], () => false)
      await new Promise((resolve) => setImmediate(resolve))
    }
    return log.cleanUpState.mock.calls.length
  }

  it('ends permanently after the first run that finds nothing', async () => {
    const log = logWith(5)
    expect(await run(log)).toBe(1)
    expect(noted.size).toBe(0)
    // What was deleted may have been on the disk still.
    log.disk.keys = 0
    expect(await run(log, true)).toBe(1)
    expect(noted.size).toBe(0)
    expect(await run(log)).toBe(1)
    expect(noted.size).toBe(1)
    expect(await run(log)).toBe(0)
  })

  it('runs again after each snapshot, to delete expired records', async () => {
    const log = logWith(0)
    const tidying = new RangeCleanup<typeof log>({ logger: silentLogger, markers: undefined, stopped: () => false })
    const calls: number[] = []
    for (const snapshotIndex of [0, 1, 1, 5, 5, 9]) {
      log.snapshotIndex = snapshotIndex
      tidying.tick([log], () => false)
      await new Promise((resolve) => setImmediate(resolve))
      calls.push(log.cleanUpState.mock.calls.length)
    }
    expect(calls).toEqual([0, 1, 1, 2, 2, 3])
  })
})
