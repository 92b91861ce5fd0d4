/**
 * Replicas on disks in memory. Each has a real ledger, trail, state store and publisher, and uses the replicated log
 * that the test gives it. A disk outlives its replica: stop or crash one, and start the next on its disk.
 */
import type { Proposal } from '@cipherlog/api'
import { encode, silentLogger, toHex } from '@cipherlog/core'
import { logEntry } from '@cipherlog/format'
import { Ledger, type LedgerOptions } from '@cipherlog/machine'
import { createInlineVerifier } from '@cipherlog/proof'
import {
  createMemoryDisk,
  createMemoryStateStore,
  openMemoryTrail,
  type MemoryDisk,
  type StateMemory,
  type TrailStore,
} from '@cipherlog/storage'
import { clock } from '@cipherlog/testkit/scheduled'
import type { Replicator } from '../replicator.ts'
import type { Admitted } from './propose/admission.ts'
import { createdAt, ledgerOptions, nodeKeysOf, type TestCluster } from './fixtures/cluster.fixture.ts'
import { crossCheckTree } from './publish/cross-check.ts'
import { MemoryReplicator, type MemoryLog } from './consensus/memory-replicator.fixture.ts'
import { MemorySignedHead } from './publish/memory-signed-head.fixture.ts'
import { rootRole } from './member-role.ts'
import { Replica, type ReplicaOptions } from './replica.ts'
import { resumedFrom } from './publish/publication.ts'

/** The data of a replica, without its log. */
export interface ReplicaDisk {
  readonly trail: MemoryDisk
  readonly state: StateMemory
  readonly signedHead: MemorySignedHead
  readonly interimHead: MemorySignedHead
  /** Carries out the writes of the state store, so that a test can fail them; see `createMemoryStateStore`. */
  writeState?: (apply: () => void) => void | Promise<void>
}

export function createReplicaDisk(): ReplicaDisk {
  return {
    trail: createMemoryDisk(),
    state: new Map(),
    signedHead: new MemorySignedHead(),
    interimHead: new MemorySignedHead(),
  }
}

export interface ReplicaBench<R extends Replicator> {
  readonly name: string
  readonly replica: Replica
  readonly replicator: R
  readonly ledger: Ledger
  readonly trail: TrailStore
  readonly faults: unknown[]
  /** Stops it gracefully. */
  stop(): Promise<void>
}

/** Delivers the messages about checkpoints between replicas, in a later event of the scheduler. */
export class CosigningNetwork {
  readonly #replicas = new Map<string, Replica>()
  /** Replicas whose messages are dropped in both directions. */
  readonly cut = new Set<string>()

  join(name: string, replica: Replica): void {
    this.#replicas.set(name, replica)
  }

  leave(name: string): void {
    this.#replicas.delete(name)
  }

  get names(): string[] {
    return [...this.#replicas.keys()]
  }

  deliver(from: string, to: string, call: (replica: Replica) => void): void {
    clock.after(0, () => {
      const replica = this.#replicas.get(to)
      if (replica !== undefined && from !== to && !this.cut.has(from) && !this.cut.has(to)) call(replica)
    })
  }
}

const verifier = createInlineVerifier()
const ignore = (): void => {}

/** Starts a replica on its disk and runs it. */
export async function startReplica<R extends Replicator & { stop(): void }>(options: {
  readonly cluster: TestCluster
  readonly name: string
  readonly disk: ReplicaDisk
  /** Creates the replicated log for the ledger that was found on the disk. */
  readonly replicator: (ledger: Ledger) => Promise<R>
  readonly network?: CosigningNetwork
  /** Set to make this replica compute another state than the others. */
  readonly ledgerOptions?: LedgerOptions
  readonly overrides?: Partial<ReplicaOptions>
}): Promise<ReplicaBench<R>> {
  const { cluster, name, disk, network = new CosigningNetwork() } = options
  const state = createMemoryStateStore(disk.state, disk.writeState)
  const how = options.ledgerOptions ?? ledgerOptions
  const opened = await Ledger.open(state, how)
  const created = opened === undefined ? await Ledger.create(state, cluster.signedGenesis, how) : undefined
  const ledger = opened ?? created!.ledger
  const replicator = await options.replicator(ledger)
  const trail = await openMemoryTrail(created === undefined ? ledger.treeSize : 0, disk.trail)
  const keys = nodeKeysOf(name)
  const faults: unknown[] = []
  const replica = new Replica(
    {
      role: rootRole,
      ledger,
      keys,
      replicator,
      verifier,
      trail,
      trailWriter: trail,
      state,
      clock,
      logger: silentLogger,
      observer: {
        refused: ignore,
        applied: ignore,
        pending: ignore,
        stage: ignore,
        treeSize: ignore,
        published: ignore,
      },
      signedHead: disk.signedHead,
      interimHead: disk.interimHead,
      crossCheck: crossCheckTree,
      broadcast: (message) => {
        for (const to of network.names) {
          network.deliver(name, to, (other) => other.receive(keys.peerId, message))
        }
      },
      send: (to, message) => {
        const target = network.names.find((each) => toHex(nodeKeysOf(each).peerId) === toHex(to))
        if (target !== undefined) network.deliver(name, target, (other) => other.receive(keys.peerId, message))
      },
      onMembersChanged: ignore,
      onFatal: (error) => {
        faults.push(error)
        replicator.stop()
      },
      batchIntervalMs: cluster.genesis.limits.batchIntervalMs,
      idleMarkMs: 50,
      pendingProposalsMax: 4096,
      unappliedCostMsMax: 2000,
      members: () => [],
      condition: () => ({ membership: 'voter', damagedEntries: 0, inDoubt: false }),
      version: 'test',
      ...options.overrides,
    },
    await resumedFrom(trail),
  )
  network.join(name, replica)
  if (created === undefined) await replica.resume()
  else replica.begin(created.leaf, created.closed)
  void replica.run()
  return {
    name,
    replica,
    replicator,
    ledger,
    trail,
    faults,
    async stop() {
      network.leave(name)
      replicator.stop()
      await replica.stop()
      await trail.close()
      await state.close()
    },
  }
}

/** One replica that leads alone, on the log in memory. */
export async function startAlone(
  cluster: TestCluster,
  log: MemoryLog,
  disk: ReplicaDisk,
  overrides: Partial<ReplicaOptions> = {},
): Promise<ReplicaBench<MemoryReplicator>> {
  const replicator = new MemoryReplicator({ log, id: 'me', now: () => createdAt })
  const name = cluster.replicas[0]!
  const bench = await startReplica({ cluster, name, disk, overrides, replicator: () => Promise.resolve(replicator) })
  replicator.lead()
  return bench
}

/** Only the first request for a mark gets one. These intervals outlast any test. */
export const rarely = { idleMarkMs: 3_600_000, batchIntervalMs: 3_600_000 } as const

/** The admission of a faulty leader: it appends every proposal. */
export const admitAnything = (
  _ledger: unknown,
  _verifier: unknown,
  { signed, body }: Omit<Proposal, 'receipt'>,
): Promise<Admitted> => Promise.resolve({ outcome: 'admitted', payload: encode(logEntry, [signed, body]) })
