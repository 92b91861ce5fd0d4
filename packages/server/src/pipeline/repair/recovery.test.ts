import { emptyBytes, errorCode, silentLogger } from '@cipherlog/core'
import { entryKinds, group0 } from '@cipherlog/format'
import type { PeerHeader } from '@cipherlog/format/peer-frame'
import { eventually } from '@cipherlog/testkit/eventually'
import { describe, expect, it } from 'vitest'
import { Recovery, type RecoveryOptions } from './recovery.ts'

const digest = new Uint8Array(32)
const entry = (index: number, kind: number) => ({ index, term: 2, kind, time: 0, bytes: 9, digest })

/** A replica of a group whose log has a hole at 5. */
function replicaWith({
  voters = ['self', 'b', 'c'],
  connected = ['b', 'c'],
  kind = entryKinds.commandBundle as number,
  isRecovering = false,
  isInstalling = false,
  leader = { leaderId: 'b' as string | undefined },
}) {
  const calls: string[] = []
  const asked: string[] = []
  const hole = entry(5, kind)
  const contents = {
    baseIndex: 0,
    baseTerm: 0,
    baseTime: 0,
    hardState: { term: 2, votedFor: undefined, commit: 4 },
    refs: [1, 2, 3, 4].map((index) => entry(index, entryKinds.commandBundle)).concat(hole),
    holes: [hole],
  }
  const doubtful = {
    ...contents,
    refs: contents.refs.slice(0, 4),
    holes: [],
    recovery: { reason: 'entries', fromIndex: 5, termAtLeast: 2, termUnknown: false },
  }
  const member = { peerId: new Uint8Array(16) }
  const options = {
    selfId: 'self',
    stores: {
      contents,
      snapshots: { list: () => [] },
      wal: {
        holes: () => [hole],
        read: () => Promise.reject(new Error('its payload is damaged')),
        distrust: (_group: Uint8Array, index: number) => {
          calls.push(`distrust ${index}`)
          return Promise.resolve(doubtful)
        },
      },
    },
    ledger: () => ({
      group: group0,
      appliedIndex: 4,
      signers: { sets: [{ set: { members: [member] } }] },
    }),
    replicator: {
      isRecovering,
      isInstalling,
      status: () => ({ commitIndex: 6, ...leader, configuration: { voters, votersOutgoing: [], learners: [] } }),
      suspend: () => calls.push('suspend'),
    },
    repair: { filled: () => new Promise(() => {}) },
    peers: () => connected,
    send: (to: string) => asked.push(to),
    random: () => 0.5,
    logger: silentLogger,
    onFatal: (error: unknown) => calls.push(`fatal ${errorCode(error) ?? String(error)}`),
  }
  return { recovery: new Recovery(options as unknown as RecoveryOptions), calls, asked }
}

const answer = (part: object) =>
  ({ type: 'payloads', group: group0, entries: [], ...part }) as Extract<PeerHeader, { readonly type: 'payloads' }>
const compacted = answer({ compacted: 5 })
const lacking = answer({ lacking: [{ index: 5, term: 2, digest }], currentTerm: 3 })

describe('a committed entry that is damaged', () => {
  it('is replaced by the state of the other replicas once none of them has the entry any more', async () => {
    const { recovery, calls, asked } = replicaWith({})
    recovery.receive('b', compacted, emptyBytes)
    expect(calls).toEqual([])
    recovery.receive('c', compacted, emptyBytes)
    expect(calls).toEqual(['suspend', 'distrust 5'])
    await eventually(() => {
      recovery.tick()
      expect(asked).toEqual(['b', 'c'])
    })
  })

  it('is not replaced while the group needs the vote of this replica', () => {
    const { recovery, calls } = replicaWith({ connected: ['b'] })
    recovery.receive('b', compacted, emptyBytes)
    expect(calls).toEqual([])
  })

  it('is not replaced on the leader, or while there is no leader', () => {
    for (const leaderId of ['self', undefined]) {
      const { recovery, calls } = replicaWith({ leader: { leaderId } })
      for (const peer of ['b', 'c']) recovery.receive(peer, compacted, emptyBytes)
      expect(calls).toEqual([])
    }
  })

  it('is left alone while a snapshot replaces the log', () => {
    const { recovery, calls } = replicaWith({ isInstalling: true })
    for (const peer of ['b', 'c']) recovery.receive(peer, compacted, emptyBytes)
    expect(calls).toEqual([])
  })
})

describe('a damaged change of membership that was never committed', () => {
  it('is no longer awaited once all other replicas report that they lack it', async () => {
    const { recovery, calls, asked } = replicaWith({ kind: entryKinds.membership, isRecovering: true })
    recovery.start()
    await eventually(() => {
      for (const peer of ['b', 'c']) recovery.receive(peer, lacking, emptyBytes)
      expect(calls).toEqual(['distrust 5'])
    })
    await eventually(() => {
      recovery.tick()
      expect(asked).toEqual(['b', 'c'])
    })
  })
})
