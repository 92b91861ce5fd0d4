/**
 * The system under test: three `cipherlog-node` processes (one in a quick run) with default settings on this machine,
 * and the SDK in this process.
 */
import { randomUUID } from 'node:crypto'
import {
  readTrustPolicy,
  stopNodes,
  type NodeFiles,
  type NodeProcess,
  type NodeProcessOptions,
  type Profile,
} from '@cipherlog/cluster'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { suites, type TrustPolicy } from '@cipherlog/format'
import type { BenchContext } from './bench.ts'
import { checkout, type Software } from './size/software.ts'

export const namespace = 'bench/values'

export interface SealedOptions extends Pick<NodeProcessOptions, 'startWith'> {
  /** Default: three, one in a quick run. */
  readonly replicas?: number
  /** Default: the sources of the checkout. */
  readonly software?: Software
  /** Changes the files of the nodes before their first start. */
  readonly prepare?: ((nodes: readonly NodeFiles[]) => Promise<void>) | undefined
}

/** Creates a kv namespace under a new keyset, which the client of `log` can read. */
export async function createKv(log: Cipherlog, name: string, software = checkout): Promise<void> {
  const operator = new software.operator.Operator(log)
  const { keyset } = await operator.createKeyset({ suite: suites.hpkeXwing, readers: [log.keyring] })
  await operator.createNamespace({ name, machine: 'kv', suite: suites.hpkeXwing, keyset })
}

/** Creates a counter with the default circuit, under a new keyset. */
export async function createCounter(log: Cipherlog, name: string): Promise<void> {
  const operator = new Operator(log)
  const { keyset } = await operator.createKeyset({ suite: suites.elgamalBjj, readers: [log.keyring] })
  await operator.createNamespace({ name, machine: 'counter', suite: suites.elgamalBjj, keyset })
}

export class SealedCluster {
  readonly nodes: readonly NodeFiles[]
  readonly trustPolicy: TrustPolicy
  readonly profile: Profile
  /** The passphrase of the profile's keyring. */
  readonly passphrase: string
  readonly #options: SealedOptions
  /** Set as soon as the nodes begin to start, so that no node outlives an interruption. */
  #nodes: Promise<NodeProcess[]> | undefined
  #pids: readonly number[] = []
  #log: Cipherlog | undefined

  private constructor(
    profile: Profile,
    passphrase: string,
    more: { nodes: readonly NodeFiles[]; trustPolicy: TrustPolicy; options: SealedOptions },
  ) {
    this.profile = profile
    this.passphrase = passphrase
    this.nodes = more.nodes
    this.trustPolicy = more.trustPolicy
    this.#options = more.options
  }

  /** A running cluster with a kv namespace in which one value was put. It stops when `scope` is disposed. */
  static async create(
    directory: string,
    { scope, quick }: Pick<BenchContext, 'scope' | 'quick'>,
    options: SealedOptions = {},
  ): Promise<SealedCluster> {
    const passphrase = randomUUID()
    const { replicas = quick ? 1 : 3, software = checkout } = options
    const { createCluster, listNodes, registerOwnClient } = software.cluster
    const profile = await createCluster(directory, { name: 'bench.example', nodes: replicas, passphrase })
    const nodes = await listNodes(directory)
    await options.prepare?.(nodes)
    const trustPolicy = await readTrustPolicy(profile.trustPolicyFile)
    const cluster = new SealedCluster(profile, passphrase, { nodes, trustPolicy, options })
    scope.defer(() => cluster.stop())
    const log = await cluster.start()
    await registerOwnClient(log)
    await createKv(log, namespace, software)
    // Opens the session and puts the content key's envelope on the log.
    await (await log.kv(namespace).put('first', null)).receipt()
    return cluster
  }

  get software(): Software {
    return this.#options.software ?? checkout
  }

  get log(): Cipherlog {
    if (this.#log === undefined) throw new Error('the cluster is stopped')
    return this.#log
  }

  /** `https://host:port`, in the order of the nodes. */
  get endpoints(): readonly string[] {
    return this.profile.endpoints
  }

  get pids(): readonly number[] {
    return this.#pids
  }

  async start(): Promise<Cipherlog> {
    this.#nodes = this.software.cluster.startNodes(this.nodes, { startWith: this.#options.startWith })
    this.#pids = (await this.#nodes).map(({ pid }) => pid)
    this.#log = await this.connect()
    return this.#log
  }

  /** One more connection of the same client, with sessions of its own. The caller closes it. */
  connect(): Promise<Cipherlog> {
    return this.software.cluster.connectAs(this.profile, this.passphrase, { memory: inMemory() })
  }

  /** Ends one node as a crash would. Nodes are numbered from 0. */
  async kill(node: number): Promise<void> {
    await (await this.#running())[node]!.kill()
  }

  /** Asks one node to stop and waits. Nodes are numbered from 0. */
  async stopNode(node: number): Promise<void> {
    await (await this.#running())[node]!.stop()
  }

  /** Starts a node again that was killed or stopped. */
  async restart(node: number): Promise<void> {
    const others = await this.#running()
    this.#nodes = this.software.cluster
      .startNodes([this.nodes[node]!], { startWith: this.#options.startWith })
      .then(([again]) => others.with(node, again!))
    this.#pids = (await this.#nodes).map(({ pid }) => pid)
  }

  #running(): Promise<NodeProcess[]> {
    if (this.#nodes === undefined) throw new Error('the cluster is stopped')
    return this.#nodes
  }

  async stop(): Promise<void> {
    await this.#log?.close()
    this.#log = undefined
    // If the nodes could not be started, the failed start has already stopped them.
    const running = (await this.#nodes?.catch(() => undefined)) ?? []
    this.#nodes = undefined
    await stopNodes(running)
  }
}
