import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, describe, expect, it } from 'vitest'
import { systemClock, silentLogger, toHex, utf8, utf8ToString } from '@cipherlog/core'
import { splitPayloads } from '@cipherlog/format/peer-frame'
import { confStateOf } from '@cipherlog/raft'
import { createMemoryDisk, createMemoryWal } from '@cipherlog/storage'
import { Prng } from '@cipherlog/testkit'
import { seed } from '@cipherlog/testkit/seed'
import { createMetrics } from '../../host/telemetry/metrics.ts'
import { toPeerHeader, toRaftMessage } from '../consensus/peer-messages.ts'
import { createPeerTransport, type PeerTransport, type TransportMember } from '../../host/peers/peers.ts'
import { pinnedTlsIdentity } from '../../host/net/tls.ts'
import { createdAt, idOf, seedOf } from '../fixtures/cluster.fixture.ts'
import { GroupRouter, type GroupHeader } from './group-router.ts'
import { RaftReplicator } from '../consensus/raft-replicator.ts'
import { readRaftState } from '../consensus/raft-state.ts'

const cluster = new Uint8Array(32).fill(0xc1)
const groups = [1, 2, 3].map((n) => new Uint8Array(16).fill(n))
const names = ['r1', 'r2', 'r3']

/** One process of a replica: three groups on one log and one transport. */
interface Host {
  readonly id: string
  readonly transport: PeerTransport
  readonly replicators: readonly RaftReplicator[]
  readonly strays: string[]
  readonly faults: unknown[]
  member: TransportMember
  stop(): Promise<void>
}

async function startHost(name: string, members: () => readonly TransportMember[]): Promise<Host> {
  const id = toHex(idOf(name))
  const tlsSeed = seedOf(`${name} tls`)
  const strays: string[] = []
  const faults: unknown[] = []
  const wal = createMemoryWal({ identity: { cluster, peerId: idOf(name) } }, createMemoryDisk())
  const contents = await wal.open()
  const router = new GroupRouter((from) => strays.push(from))
  const transport = createPeerTransport({
    self: { peerId: id, tlsSeed },
    cluster,
    listen: { host: '127.0.0.1', port: 0 },
    logger: silentLogger,
    metrics: createMetrics(),
  })
  const replicators = await Promise.all(
    groups.map(async (group) => {
      const replicator = new RaftReplicator({
        config: {
          id,
          electionTicks: 10,
          heartbeatTicks: 1,
          preVote: true,
          checkQuorum: false,
          maxInflightMessages: 256,
          maxInflightBytes: 1 << 25,
          maxAppendBytes: 1 << 20,
          maxUncommittedBytes: 1 << 26,
          maxClockErrorMs: 500,
          diskStallTicks: 0,
          initialTimeMs: createdAt,
          random: new Prng(seed).float,
        },
        state: await readRaftState({
          group,
          wal,
          contents: contents.group(group),
          applied: 0,
          confState: confStateOf(names.map((each) => toHex(idOf(each)))),
          confIndex: 0,
        }),
        group,
        wal,
        clock: { ...systemClock, now: () => createdAt },
        logger: silentLogger,
        send: (to, message, payloads) => void transport.send(to, toPeerHeader(message, group), payloads),
        onFatal: (error) => faults.push(error),
      })
      router.add(group, {
        receive(from, header, bodies) {
          const message = toRaftMessage(header, from, id)
          const payloads = header.type === 'append' ? splitPayloads(header.entries, bodies) : []
          if (message !== undefined) replicator.receive(message, payloads)
        },
        peerStateChanged(peer, connected) {
          if (!connected) replicator.unreachable(peer)
        },
      })
      return replicator
    }),
  )
  const address = await transport.start({
    introduction: () => ({ type: 'introduction', generation: 0, commitIndex: 0 }),
    members,
    onFrame: (from, header, bodies) => {
      if ('group' in header) router.receive(from, header as GroupHeader, bodies)
    },
    onStateChange: (peer, connected) => router.peerStateChanged(peer, connected),
  })
  // The sockets need real time. Each group ticks on one host only, so no delay can depose its leader.
  const ticks = setInterval(() => replicators[names.indexOf(name)]!.tick(), 10)
  return {
    id,
    transport,
    replicators,
    strays,
    faults,
    member: { peerId: id, tlsKey: pinnedTlsIdentity(tlsSeed, name).publicKey, address },
    async stop() {
      clearInterval(ticks)
      for (const replicator of replicators) replicator.stop()
      await transport.close()
      await wal.close()
    },
  }
}

describe('three groups over one connection per peer and one log', () => {
  const hosts: Host[] = []
  afterEach(async () => {
    for (const host of hosts.splice(0)) await host.stop()
  })

  it('elect their own leaders, keep their entries separate, and get no frames of a group that is not running', async () => {
    for (const name of names) hosts.push(await startHost(name, () => hosts.map(({ member }) => member)))
    for (const { transport } of hosts) transport.membersChanged()
    const leaderOf = (group: number): RaftReplicator | undefined =>
      hosts.map(({ replicators }) => replicators[group]!).find((each) => each.leadingSince() !== undefined)
    await eventually(() => expect([0, 1, 2].map((group) => leaderOf(group) !== undefined)).toEqual([true, true, true]))
    const indexes: number[] = []
    for (let i = 0; i < 30; i++) {
      const group = i % 3
      const outcome = await leaderOf(group)!.propose(3, utf8(`group ${group} entry ${i}`))
      expect(outcome.outcome).toBe('committed')
      indexes[group] = (outcome as { index: number }).index
    }
    for (const { replicators } of hosts) {
      for (const [group, replicator] of replicators.entries()) {
        const texts: string[] = []
        while (texts.length < indexes[group]!) {
          const entries = await replicator.committed(texts.length + 1, 1024)
          texts.push(...entries.map(({ payload }) => utf8ToString(payload)))
        }
        const own = texts.filter((text) => text !== '')
        expect(own).toHaveLength(10)
        expect(own.every((text) => text.startsWith(`group ${group} `))).toBe(true)
      }
    }
    const [first, second] = hosts as [Host, Host, Host]
    const terms = (): number[] => second.replicators.map((replicator) => replicator.status().term)
    const before = terms()
    const stray = {
      type: 'vote',
      group: new Uint8Array(16).fill(9),
      term: 99,
      lastLogIndex: 99,
      lastLogTerm: 99,
    } as const
    await eventually(() => expect(first.transport.send(second.id, stray)).toBe(true))
    await eventually(() => expect(second.strays).toEqual([first.id]))
    expect(terms()).toEqual(before)
    expect(hosts.flatMap(({ faults }) => faults)).toEqual([])
  })
})
