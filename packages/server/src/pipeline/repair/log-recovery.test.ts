import { errorCode, silentLogger, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { entryKinds, group0, toStoredConfState } from '@cipherlog/format'
import { confStateOf } from '@cipherlog/raft'
import type { WalAppend } from '@cipherlog/storage'
import { describe, expect, it } from 'vitest'
import { idOf } from '../fixtures/cluster.fixture.ts'
import {
  LogRecovery,
  type RecoveryAnswer,
  type RecoveringContents,
  type RecoveryQuestion,
  type LogRecoveryOptions,
} from './log-recovery.ts'

const peers = ['r1', 'r2', 'r3', 'r4', 'r5'].map((name) => toHex(idOf(name)))
const [self, b, c, d, e] = peers as [string, string, string, string, string]
const payload = utf8('sealed')
const entry = (index: number, term: number) => ({
  index,
  term,
  kind: entryKinds.commandBundle,
  time: 0,
  bytes: payload.length,
  digest: sha256(payload),
})

/** A replica that knows of entries 1 to 4, of term 1, and that the first is committed; the others were damaged. */
function doubting(voters = [self, b, c]) {
  const contents: RecoveringContents = {
    baseIndex: 0,
    baseTerm: 0,
    baseTime: 0,
    holes: [],
    refs: [1, 2, 3, 4].map((index) => entry(index, 1)),
    hardState: { term: 1, votedFor: b, commit: 1 },
    recovery: { reason: 'headersLost', fromIndex: 2, termAtLeast: 1, termUnknown: true, known: [] },
  }
  const appended: WalAppend[] = []
  const settled: unknown[] = []
  const asked: [string, RecoveryQuestion][] = []
  const options: LogRecoveryOptions = {
    group: group0,
    selfId: self,
    contents,
    applied: 0,
    logger: silentLogger,
    wal: {
      append: (append) => Promise.resolve(void appended.push(append)),
      finishRecovery: (_group, logRecovery) => {
        settled.push(logRecovery)
        return Promise.resolve(contents)
      },
    },
    peers: () => voters.filter((voter) => voter !== self),
    ask: (to, question) => asked.push([to, question]),
    install: () => Promise.resolve(false),
    random: () => 0,
  }
  const logRecovery = new LogRecovery(options)
  return {
    appended,
    settled,
    asked,
    /** Asks everybody `times` times. */
    ask(times: number) {
      for (let tick = 0; tick < 10 * times; tick++) logRecovery.tick()
    },
    /** `from` answers, with the terms of its entries from 2 on if it hands out its log. */
    async hear(from: string, answer: Partial<RecoveryAnswer>, terms?: readonly number[]) {
      const entries = terms?.map((term, at) => entry(2 + at, term))
      const header: RecoveryAnswer = {
        type: 'doubtAnswer',
        group: group0,
        nonce: 0,
        leads: false,
        inDoubt: false,
        currentTerm: 3,
        lastIndex: 3,
        lastTerm: 3,
        confState: toStoredConfState(confStateOf(voters)),
        ...(entries === undefined ? {} : { log: { fromIndex: 2, previousTerm: 1, entries } }),
        ...answer,
      }
      logRecovery.receive(
        from,
        header,
        (header.log?.entries ?? []).map(() => payload),
      )
      await new Promise((resolve) => setImmediate(resolve))
    },
  }
}

describe('LogRecovery', () => {
  it('adopts the log of a leader, and recovers to a term above every vote once all others have answered', async () => {
    const replica = doubting()
    await replica.hear(b, { leads: true }, [1, 3])
    // Equal entries stay.
    expect(replica.appended).toMatchObject([{ truncateFrom: 3, entries: [{ ref: { index: 3, term: 3 } }] }])
    expect(replica.settled).toEqual([])
    await replica.hear(c, { currentTerm: 5 })
    const hardState = { term: 5, votedFor: self, commit: 1 }
    expect(replica.settled).toEqual([{ hardState, through: { index: 3, term: 3 } }])
  })

  it('keeps no entries beyond the end of the log of the leader', async () => {
    const replica = doubting()
    await replica.hear(b, { leads: true, lastIndex: 2, lastTerm: 1 }, [1])
    expect(replica.appended).toMatchObject([{ truncateFrom: 3, entries: [] }])
  })

  it('waits for every other replica, because the last may hold a vote in a term that a majority has not seen', async () => {
    const replica = doubting(peers)
    await replica.hear(b, { leads: true }, [1, 3])
    for (const peer of [c, d]) await replica.hear(peer, {})
    expect(replica.settled).toEqual([])
    await replica.hear(e, { currentTerm: 4 })
    expect(replica.settled).toMatchObject([{ hardState: { term: 4 } }])
  })

  it('waits while a majority or all of the replicas are recovering', async () => {
    const replica = doubting()
    await replica.hear(c, { inDoubt: true })
    await replica.hear(b, { leads: true }, [1, 3])
    await replica.hear(b, { inDoubt: true })
    expect(replica.settled).toEqual([])
    await replica.hear(b, {})
    expect(replica.settled).toEqual([])
    await replica.hear(c, {})
    expect(replica.settled).toHaveLength(1)
  })

  it('fetches the most complete log if there is no leader, but only if no other replica is recovering', async () => {
    const replica = doubting()
    const askedForAny = () => replica.asked.filter(([, { anyLog }]) => anyLog === true).map(([to]) => to)
    await replica.hear(b, { lastIndex: 9, lastTerm: 2 })
    replica.ask(7)
    expect(askedForAny()).toEqual([])
    await replica.hear(b, { lastIndex: 9, lastTerm: 2 }, [1, 2])
    expect(replica.appended).toEqual([])
    await replica.hear(c, {})
    replica.ask(1)
    expect(askedForAny()).toEqual([c])
    await replica.hear(c, {}, [3, 3])
    expect(replica.settled).toMatchObject([{ through: { index: 3, term: 3 } }])
  })

  it('rejects a log with a gap', async () => {
    const replica = doubting()
    const log = { fromIndex: 2, previousTerm: 1, entries: [entry(2, 1), entry(4, 3)] }
    const code = await replica.hear(b, { leads: true, log }).catch(errorCode)
    expect(code).toBe('ERR_PEER_PAYLOAD')
    expect(replica.appended).toEqual([])
  })
})
