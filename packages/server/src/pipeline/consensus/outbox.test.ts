import { setImmediate } from 'node:timers/promises'
import { systemClock, silentLogger } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { entryKinds } from '@cipherlog/format'
import type { EntryRef, Message } from '@cipherlog/raft'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { Outbox } from './outbox.ts'
import { PayloadCache } from './payload-cache.ts'

const entry: EntryRef = {
  term: 1,
  index: 5,
  kind: entryKinds.commandBundle,
  time: 0,
  bytes: 1,
  digest: new Uint8Array(32),
}
const append = (leaderCommit: number, entries: EntryRef[] = []): Message =>
  ({ type: 'append', from: 'a', to: 'b', term: 1, prevLogIndex: 4, prevLogTerm: 1, entries, leaderCommit }) as const
const heartbeat = { type: 'heartbeat', from: 'a', to: 'b', term: 1, leaderCommit: 4 } as Message

describe('Outbox', () => {
  let sent: [to: string, type: string, commit: number | undefined][]
  let outbox: Outbox

  beforeEach(() => {
    vi.useFakeTimers()
    sent = []
    const payloads = new PayloadCache(1024)
    payloads.set(entry, Uint8Array.of(7))
    outbox = new Outbox({
      clock: systemClock,
      group: new Uint8Array(16),
      wal: { read: () => Promise.reject(new Error('everything is in memory')) },
      payloads,
      send: (to, message) =>
        sent.push([to, message.type, 'leaderCommit' in message ? message.leaderCommit : undefined]),
      unreachable: () => undefined,
      logger: silentLogger,
    })
  })
  afterEach(() => {
    vi.useRealTimers()
  })

  const news = (to: string, commit: number) => outbox.send({ type: 'send', to, message: append(commit), news: true })

  it('delays commit notifications, and sends only the newest to each peer', () => {
    news('b', 4)
    news('c', 4)
    news('b', 5)
    vi.advanceTimersByTime(49)
    expect(sent).toEqual([])
    vi.advanceTimersByTime(1)
    expect(sent).toEqual([
      ['b', 'append', 5],
      ['c', 'append', 4],
    ])
  })

  it('delays each notification for the full time, even if an earlier one was replaced', () => {
    for (let round = 0; round < 5; round++) {
      news('b', 4)
      vi.advanceTimersByTime(30)
      outbox.send({ type: 'send', to: 'b', message: append(4, [entry]) })
    }
    expect(sent).toHaveLength(5)
  })

  it('holds the commit of a mark only briefly, because a receipt waits for the followers', () => {
    news('b', 4)
    outbox.send({ type: 'send', to: 'b', message: append(4, [{ ...entry, kind: entryKinds.mark }]) })
    news('b', 5)
    vi.advanceTimersByTime(10)
    expect(sent.map(([, , commit]) => commit)).toEqual([4, 5])
    news('b', 6)
    vi.advanceTimersByTime(49)
    expect(sent).toHaveLength(2)
  })

  it.each([
    ['has a reader', true, 0, 10],
    ['has no reader', false, 0, 250],
    ['had no reader ten seconds ago', false, 10_000, 50],
  ])('holds a commit for a follower that %s', (_, isAwaited, agoMs, heldMs) => {
    outbox.demanded('b', isAwaited)
    vi.advanceTimersByTime(agoMs)
    news('b', 4)
    vi.advanceTimersByTime(heldMs - 1)
    expect(sent).toEqual([])
    vi.advanceTimersByTime(1)
    expect(sent).toEqual([['b', 'append', 4]])
  })

  it('sends a held commit as soon as its follower reports a reader', () => {
    outbox.demanded('b', false)
    news('b', 4)
    outbox.demanded('b', true)
    expect(sent).toEqual([['b', 'append', 4]])
  })

  it('drops a commit notification that the next append includes', () => {
    news('b', 4)
    outbox.send({ type: 'send', to: 'b', message: append(4, [entry]) })
    vi.advanceTimersByTime(100)
    expect(sent).toEqual([['b', 'append', 4]])
  })

  it('sends delayed notifications before any other message to the same peer', () => {
    news('b', 5)
    news('c', 5)
    outbox.send({ type: 'send', to: 'b', message: heartbeat })
    expect(sent).toEqual([
      ['b', 'append', 5],
      ['b', 'heartbeat', 4],
    ])
  })

  it('drops a commit notification that a heartbeat includes', () => {
    news('b', 4)
    outbox.send({ type: 'send', to: 'b', message: heartbeat })
    vi.advanceTimersByTime(100)
    expect(sent).toEqual([['b', 'heartbeat', 4]])
  })

  it('sends an empty append at once if it is a probe', () => {
    outbox.send({ type: 'send', to: 'b', message: append(4) })
    expect(sent).toEqual([['b', 'append', 4]])
  })

  it('discards delayed notifications on request, and delays new ones again', () => {
    news('b', 4)
    outbox.drop()
    vi.advanceTimersByTime(100)
    expect(sent).toEqual([])
    news('b', 5)
    vi.advanceTimersByTime(50)
    expect(sent).toEqual([['b', 'append', 5]])
  })
})

describe('Outbox, with payloads that have left memory', () => {
  const payloadOf = (index: number) => Uint8Array.of(index)
  const refOf = (index: number): EntryRef => ({ ...entry, index, digest: sha256(payloadOf(index)) })
  const indexes = (from: number, to: number) => Array.from({ length: to - from + 1 }, (_, i) => from + i)

  /** An outbox whose disk answers when the test lets it. */
  function slowOutbox() {
    const [sent, reads, lost] = [[] as string[], [] as string[], [] as string[]]
    const answers: ((failure?: Error) => void)[] = []
    const timers: (() => void)[] = []
    const payloads = new PayloadCache(1024)
    const outbox = new Outbox({
      clock: { ...systemClock, after: (_ms, run) => (timers.push(run), () => undefined) },
      group: new Uint8Array(16),
      wal: {
        read(_group, from, to) {
          reads.push(`${from}-${to}`)
          const entries = indexes(from, to).map((index) => ({ ...refOf(index), payload: payloadOf(index) }))
          return new Promise((resolve, reject) => {
            answers.push((failure) => (failure === undefined ? resolve(entries as never) : reject(failure)))
          })
        },
      },
      payloads,
      send(_to, message, bodies) {
        sent.push(message.type === 'append' ? `after ${message.prevLogIndex}: ${bodies.join(' ')}` : message.type)
      },
      unreachable: (peer) => lost.push(peer),
      logger: silentLogger,
    })
    return {
      outbox,
      payloads,
      sent,
      reads,
      lost,
      timers,
      /** Sends the entries behind `prevLogIndex` up to `to`. */
      append(prevLogIndex: number, to: number, { term = 1, news = false } = {}) {
        const message = { ...append(0, indexes(prevLogIndex + 1, to).map(refOf)), prevLogIndex, term } as Message
        outbox.send({ type: 'send', to: 'b', message, ...(news && { news }) })
      },
      async answerAll(failure?: Error) {
        for (; answers.length > 0; await setImmediate()) answers.shift()!(failure)
      },
    }
  }

  it('reads and sends a probe once, however often the leader repeats it meanwhile', async () => {
    const { append, answerAll, sent, reads } = slowOutbox()
    for (let i = 0; i < 1000; i++) append(4, 7)
    await answerAll()
    expect([reads, sent]).toEqual([['5-7'], ['after 4: 5 6 7']])
  })

  it('drops queued appends when the leader resends from an earlier index, or in another term', async () => {
    const { append, answerAll, sent } = slowOutbox()
    for (const from of [4, 6, 8, 10]) append(from, from + 2)
    for (let i = 0; i < 1000; i++) append(8, 9)
    await answerAll()
    expect(sent.splice(0)).toEqual(['after 4: 5 6', 'after 6: 7 8', 'after 8: 9'])
    for (const from of [4, 6]) append(from, from + 2)
    append(20, 21, { term: 3 })
    await answerAll()
    expect(sent).toEqual(['after 4: 5 6', 'after 20: 21'])
  })

  it.each([false, true])(
    'lets heartbeats overtake waiting appends, but not empty appends (commit notification: %s)',
    async (news) => {
      const { outbox, append, answerAll, sent, timers } = slowOutbox()
      append(4, 6)
      for (let i = 0; i < 1000; i++) append(6, 6, { news })
      for (const run of timers) run()
      outbox.send({ type: 'send', to: 'b', message: heartbeat })
      await answerAll()
      expect(sent).toEqual(['heartbeat', 'after 4: 5 6', 'after 6: '])
    },
  )

  it('reads only the payloads that are not in memory', async () => {
    const { append, answerAll, payloads, sent, reads } = slowOutbox()
    payloads.set(refOf(7), payloadOf(7))
    append(4, 9)
    await answerAll()
    expect([reads, sent]).toEqual([['5-6', '8-9'], ['after 4: 5 6 7 8 9']])
  })

  it('reports a failed read to Raft, and sends none of the later appends', async () => {
    const { append, answerAll, sent, lost } = slowOutbox()
    for (const from of [4, 6]) append(from, from + 2)
    await answerAll(new Error('the disk fails'))
    expect([sent, lost]).toEqual([[], ['b']])
    append(4, 5)
    await answerAll()
    expect(sent).toEqual(['after 4: 5'])
  })

  it.each([undefined, new Error('closed')])('reads, sends and reports nothing after a stop (%s)', async (failure) => {
    const { outbox, append, answerAll, sent, reads, lost } = slowOutbox()
    for (const from of [4, 6]) append(from, from + 2)
    outbox.drop()
    await answerAll(failure)
    expect([reads, sent, lost]).toEqual([['5-6'], [], []])
  })
})
