/**
 * Raft replicators on write-ahead logs in memory, joined by a network in this process. The test calls every tick.
 * Without ticks there are no elections, so a test decides who leads and when. A recovering node asks the others first,
 * as a replica does.
 */
import { concatBytes, toHex, silentLogger, type TimedClock } from '@cipherlog/core'
import { group0 } from '@cipherlog/format'
import { confStateOf, type ConfState, type Message, type RaftConfig } from '@cipherlog/raft'
import {
  createMemoryDisk,
  createMemoryWal,
  type MemoryDisk,
  type Wal,
  type WalGroupContents,
  type WalOptions,
} from '@cipherlog/storage'
import { Prng } from '@cipherlog/testkit'
import { clock } from '@cipherlog/testkit/scheduled'
import { createdAt, idOf } from '../fixtures/cluster.fixture.ts'
import { RaftReplicator } from './raft-replicator.ts'
import { readRaftState, type RaftState } from './raft-state.ts'
import { Recovery, type RecoveryOptions } from '../repair/recovery.ts'

const cluster = new Uint8Array(32)

/** A clock that a test moves. Its timers are those of the scheduler. */
export class ManualClock implements TimedClock {
  ms = createdAt
  readonly after = clock.after
  now(): number {
    return this.ms
  }
  monotonic(): number {
    return this.ms
  }
}

export interface RaftNode {
  readonly name: string
  readonly id: string
  readonly disk: MemoryDisk
  readonly replicator: RaftReplicator
  readonly wal: Wal
  readonly faults: unknown[]
  readonly recovery: Recovery
}

export class RaftCluster {
  readonly clock = new ManualClock()
  readonly nodes = new Map<string, RaftNode>()
  /** Options of logs that are opened from now on. */
  walOptions: Partial<Omit<WalOptions, 'identity'>> = {}
  readonly #names: readonly string[]
  readonly #random: Prng
  readonly #cut = new Set<string>()
  readonly #deaf = new Set<string>()

  /** Creates a cluster whose nodes the test starts one by one. */
  constructor(names: readonly string[], seed = 1) {
    this.#names = names
    this.#random = new Prng(seed)
  }

  static async start(names: readonly string[], seed = 1): Promise<RaftCluster> {
    const raft = new RaftCluster(names, seed)
    for (const name of names) await raft.startNode(name)
    return raft
  }

  /** @param applied - index up to which the replica's state holds the entries already. */
  async startNode(
    name: string,
    disk = createMemoryDisk(),
    applied = 0,
    config: Partial<RaftConfig> = {},
  ): Promise<RaftNode> {
    const id = toHex(idOf(name))
    const wal = createMemoryWal({ ...this.walOptions, identity: { cluster, peerId: idOf(name) } }, disk)
    const log = (await wal.open()).group(group0)
    const faults: unknown[] = []
    const hardState = { term: 0, votedFor: undefined, commit: 0 }
    const unknown: RaftState = {
      persisted: { hardState, refs: [], confState: this.#confState },
      addresses: new Map(),
    }
    const replicator = new RaftReplicator({
      config: {
        id,
        electionTicks: 10,
        heartbeatTicks: 1,
        preVote: true,
        checkQuorum: true,
        forwardReads: true,
        maxInflightMessages: 256,
        maxInflightBytes: 32 * 1024 * 1024,
        maxAppendBytes: 1024 * 1024,
        maxUncommittedBytes: 4 * 1024 * 1024,
        maxClockErrorMs: 500,
        diskStallTicks: 20,
        initialTimeMs: createdAt,
        random: this.#random.float,
        ...config,
      },
      state: log.recovery === undefined ? await this.#stateOf(wal, log, applied) : unknown,
      recovering: log.recovery !== undefined,
      group: group0,
      wal,
      clock: this.clock,
      logger: silentLogger,
      // Small, so that tests also read entries that have left the cache.
      payloadCacheBytesMax: 64 * 1024,
      send: (to, message, payloads) => this.#deliver(name, to, message, payloads),
      onFatal: (error) => faults.push(error),
    })
    const recovery = this.#recoveryOf({ name, id, replicator, wal, faults }, log, applied)
    const node = { name, id, disk, replicator, wal, faults, recovery }
    this.nodes.set(name, node)
    recovery.start()
    return node
  }

  #stateOf(wal: Wal, contents: WalGroupContents, applied: number): Promise<RaftState> {
    return readRaftState({
      group: group0,
      wal,
      contents,
      applied: Math.max(applied, contents.baseIndex),
      confState: this.#confState,
      confIndex: 0,
      filled: () => Promise.reject(new Error('no repair here')),
    })
  }

  get #confState(): ConfState {
    return confStateOf(this.#names.map((name) => toHex(idOf(name))))
  }

  #recoveryOf(
    { name, id, replicator, wal, faults }: Omit<RaftNode, 'disk' | 'recovery'>,
    contents: WalGroupContents,
    appliedIndex: number,
  ): Recovery {
    const members = this.#names.map((other) => ({ peerId: idOf(other) }))
    // The replica uses no other part of the stores and the ledger here, since there are no snapshots.
    const options = {
      selfId: id,
      stores: { wal, contents, snapshots: { list: () => [] } },
      ledger: () => ({ group: group0, appliedIndex, signers: { sets: [{ set: { members } }] } }),
      replicator,
      repair: { filled: () => Promise.reject(new Error('no repair here')) },
      peers: () => [...this.nodes.values()].flatMap((other) => (other.id === id ? [] : [other.id])),
      send: (to, header, bodies) =>
        this.#carry(name, to, (target) => target.recovery.receive(id, header, concatBytes(...bodies))),
      install: () => Promise.reject(new Error('no snapshots here')),
      random: this.#random.float,
      logger: silentLogger,
      onFatal: (error) => faults.push(error),
    } satisfies Partial<Record<keyof RecoveryOptions, unknown>> & Pick<RecoveryOptions, 'send' | 'onFatal'>
    return new Recovery(options as unknown as RecoveryOptions)
  }

  #deliver(from: string, to: string, message: Message, payloads: readonly Uint8Array[]): void {
    this.#carry(from, to, (target) => target.replicator.receive(message, payloads))
  }

  #carry(from: string, to: string, hand: (target: RaftNode) => void): void {
    setImmediate(() => {
      const target = [...this.nodes.values()].find(({ id }) => id === to)
      if (target === undefined || this.#cut.has(from) || this.#cut.has(target.name)) return
      if (this.#deaf.has(target.name)) return
      hand(target)
    })
  }

  /** Drops all messages from and to a node. */
  cut(name: string): void {
    this.#cut.add(name)
  }

  /** Drops the messages to a node, and delivers those from it. */
  deafen(name: string): void {
    this.#deaf.add(name)
  }

  heal(): void {
    this.#cut.clear()
    this.#deaf.clear()
  }

  tick(names: Iterable<string> = this.nodes.keys()): void {
    this.clock.ms += 100
    for (const name of names) {
      this.nodes.get(name)?.replicator.tick()
      this.nodes.get(name)?.recovery.tick()
    }
  }

  /** Runs some ticks of the event loop, in which messages and writes are carried out. */
  async settle(turns = 20): Promise<void> {
    for (let i = 0; i < turns; i++) await new Promise((resolve) => setImmediate(resolve))
  }

  /** Ticks until one of `names` leads and has committed in its term. */
  async elect(names: readonly string[] = [...this.nodes.keys()]): Promise<RaftNode> {
    for (let tick = 0; tick < 400; tick++) {
      const leader = names
        .map((name) => this.nodes.get(name)!)
        .find(({ replicator }) => {
          const since = replicator.leadingSince()
          return since !== undefined && replicator.status().commitIndex >= since
        })
      if (leader !== undefined) return leader
      this.tick()
      await this.settle(8)
    }
    throw new Error('nobody was elected')
  }

  async stop(): Promise<void> {
    for (const { replicator, recovery, wal } of this.nodes.values()) {
      recovery.stop()
      replicator.stop()
      await wal.close()
    }
    this.nodes.clear()
  }
}
