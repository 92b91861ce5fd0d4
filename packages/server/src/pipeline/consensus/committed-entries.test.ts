import { entryKinds } from '@cipherlog/format'
import type { EntryRef } from '@cipherlog/raft'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { CommittedEntries } from './committed-entries.ts'
import { PayloadCache } from './payload-cache.ts'

describe('committed entries reach their reader', () => {
  let refs: EntryRef[]
  let payloads: PayloadCache
  let committed: CommittedEntries
  /** The indexes of each piece that the reader got. */
  let pieces: number[][]

  async function commit(kind: number = entryKinds.commandBundle, isLeader = false): Promise<void> {
    const ref = { term: 1, index: refs.length + 1, kind, time: 0, bytes: 0, digest: new Uint8Array(32) }
    refs.push(ref)
    payloads.set(ref, new Uint8Array(0))
    committed.committedUpTo(ref.index, isLeader)
    await vi.advanceTimersByTimeAsync(1)
  }

  async function readAll(): Promise<void> {
    for (;;) {
      const entries = await committed.read(pieces.flat().length + 1, 1000)
      if (entries.length === 0) return
      pieces.push(entries.map(({ index }) => index))
    }
  }

  beforeEach(async () => {
    vi.useFakeTimers()
    refs = []
    pieces = []
    payloads = new PayloadCache(1000)
    committed = new CommittedEntries(0, {
      group: new Uint8Array(16),
      wal: { read: () => Promise.reject(new Error('all payloads are in memory')) },
      payloads,
      clock: {
        now: () => Date.now(),
        monotonic: () => Date.now(),
        after(ms, run) {
          const timer = setTimeout(run, ms)
          return () => clearTimeout(timer)
        },
      },
      refOf: (index) => refs[index - 1]!,
      compactedIndex: () => 0,
      isInstalling: () => false,
    })
    void readAll()
    await commit()
  })
  afterEach(() => {
    committed.stop()
    vi.useRealTimers()
  })

  it('at a follower, at once after an idle period and then in groups', async () => {
    await commit()
    await commit()
    expect(pieces).toEqual([[1]])
    await vi.advanceTimersByTimeAsync(25)
    expect(pieces).toEqual([[1], [2, 3]])
  })

  it('at once at the leader', async () => {
    await commit(entryKinds.commandBundle, true)
    expect(pieces).toEqual([[1], [2]])
  })

  it('at once if they include a mark', async () => {
    await commit()
    await commit(entryKinds.mark)
    expect(pieces).toEqual([[1], [2, 3]])
  })

  it('at once for a read, even if the read gets its index before the commit', async () => {
    await commit()
    committed.wanted(3)
    await vi.advanceTimersByTimeAsync(0)
    await commit()
    await commit()
    expect(pieces).toEqual([[1], [2], [3]])
  })
})
