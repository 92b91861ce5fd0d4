/**
 * A cluster for applications' tests, in one process: real replicas, real files in a new folder, real sockets on
 * loopback. Only here may SDK and nodes share a process. Servers in production are programs of their own
 * (`cipherlog-node`), which load no module that can decrypt.
 *
 * A whole test of an application: examples/own-test.ts.
 */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  majorityOf,
  pollUntil,
  refuseUnknownOptions,
  systemClock,
  systemRandom,
  toHex,
  type OptionsOf,
} from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { modes, type Circuit, type Limits, type TrustPolicy } from '@cipherlog/format'
import { limits as limitsCodec } from '@cipherlog/format/genesis'
import {
  clusterOf,
  defaultLimits,
  policyOfCluster,
  rulesVersionMax,
  signGenesis,
  type OperatorSigner,
} from '@cipherlog/registry'
import {
  cosignerMemberOf,
  createLogger,
  freePorts,
  generateNodeKeys,
  startNode,
  writeNodeKeys,
  type NodeConfig,
  type NodeOptions,
  type RunningNode,
} from '@cipherlog/server'

export { connectToNewCluster } from './first-client.ts'
export { findNondeterminism, type SampleCall } from './determinism.ts'

type ReplicaOptions = Pick<NodeOptions, 'admit' | 'machines' | 'onLeadership' | 'onApplied'>

/** The limits of a test cluster: the defaults of a new cluster. */
export const testLimits: Limits = defaultLimits

export interface TestClusterOptions {
  /** Replicas, 1 to 7; default 1. */
  readonly nodes?: number
  /** Groth16 circuits of the genesis. Under rules 4, counters need none. */
  readonly circuits?: readonly Circuit[]
  /** Default: a fresh folder, removed by `stop`. */
  readonly directory?: string
  readonly limits?: Partial<Limits>
  /** Rules that the log begins with; default: the newest. */
  readonly rulesVersion?: number
  /** The origins of web pages that may write; default: all. */
  readonly allowedOrigins?: readonly string[]
  /** Options for each replica, such as an application's state machines. */
  readonly nodeOptions?: ReplicaOptions
}

export interface TestCluster {
  readonly directory: string
  /** Base URLs of the replicas that run. */
  readonly endpoints: string[]
  readonly trustPolicy: TrustPolicy
  /** Signs key events. */
  readonly operator: OperatorSigner
  readonly replicas: readonly TestReplica[]
  /** Stops all replicas, and removes the folder if the cluster created it. */
  stop(): Promise<void>
}

export interface TestReplica {
  readonly dataDirectory: string
  readonly trailDirectory: string
  /** Undefined while it is stopped. */
  readonly node: RunningNode | undefined
  stop(): Promise<void>
  start(): Promise<void>
}

/** Starts a cluster and waits until a replica leads and has published its genesis. */
export async function startTestCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  refuseUnknownOptions('startTestCluster', options, {
    nodes: true,
    circuits: true,
    directory: true,
    limits: limitsCodec,
    rulesVersion: true,
    allowedOrigins: true,
    nodeOptions: { admit: true, machines: true, onLeadership: true, onApplied: true },
  } satisfies OptionsOf<typeof options>)
  const { nodes: count = 1, circuits = [], limits = {}, nodeOptions = {}, rulesVersion = rulesVersionMax } = options
  const directory = options.directory ?? (await mkdtemp(join(tmpdir(), 'cipherlog-test-')))
  const operatorKey = generateSigningKey(systemRandom)
  const keys = Array.from({ length: count }, () => generateNodeKeys())
  const genesis = {
    version: 1 as const,
    createdAt: Date.now(),
    mode: modes.development,
    name: 'test.example/cluster',
    rulesVersion,
    limits: { ...testLimits, ...limits },
    operators: { threshold: 1, keys: [operatorKey.publicKey] },
    cosigners: { members: keys.map(cosignerMemberOf), quorum: majorityOf(count) },
    circuits: [...circuits],
  }
  const genesisFile = join(directory, 'genesis.cbor')
  await writeFile(genesisFile, signGenesis(genesis, [operatorKey.secretKey, ...keys.map(({ answer }) => answer)]))

  const ports = await freePorts(count * 2)
  const address = (port: number): { host: string; port: number } => ({ host: '127.0.0.1', port })
  const configs: NodeConfig[] = []
  for (const [i, nodeKeys] of keys.entries()) {
    const folder = join(directory, String(i + 1))
    await mkdir(folder)
    await writeNodeKeys(join(folder, 'node.keys'), nodeKeys)
    configs.push({
      dataDir: join(folder, 'data'),
      keysFile: join(folder, 'node.keys'),
      genesisFile,
      listen: { api: address(ports[i]!), peers: address(ports[count + i]!) },
      join: false,
      tls: undefined,
      allowedOrigins: options.allowedOrigins,
      storage: {
        onDamage: 'truncateToLastGood',
        logEntriesMax: 100_000,
        logBytesMax: 268_435_456,
        snapshotBytesPerSecond: 67_108_864,
        scrubBytesPerSecond: 1_048_576,
      },
      peers: keys.flatMap((other, j) =>
        j === i
          ? []
          : [{ id: toHex(other.peerId), address: address(ports[count + j]!), api: `https://127.0.0.1:${ports[j]!}` }],
      ),
      log: { level: 'silent', pretty: false },
      tuning: {
        tickMs: 30,
        heartbeatTicks: 1,
        electionTicks: 10,
        priority: 0,
        leaseMs: 0,
        quiesceTicks: 0,
        idleMarkMs: 500,
        proofThreads: 1,
        unappliedCostMsMax: 2000,
      },
    })
  }

  const replicas = configs.map((config) => new Replica(config, nodeOptions))
  const stop = async (): Promise<void> => {
    await Promise.all(replicas.map((replica) => replica.stop()))
    if (options.directory === undefined) await rm(directory, { recursive: true, force: true })
  }
  try {
    await Promise.all(replicas.map((replica) => replica.start()))
    await ready(replicas)
  } catch (error) {
    await stop()
    throw error
  }
  return {
    directory,
    get endpoints() {
      return replicas.flatMap(({ node }) => (node === undefined ? [] : [node.apiUrl]))
    },
    trustPolicy: policyOfCluster(clusterOf(genesis)),
    operator: { index: 0, secretKey: operatorKey.secretKey },
    replicas,
    stop,
  }
}

class Replica implements TestReplica {
  readonly #config: NodeConfig
  readonly #options: ReplicaOptions
  node: RunningNode | undefined

  constructor(config: NodeConfig, options: ReplicaOptions) {
    this.#config = config
    this.#options = options
  }

  get dataDirectory(): string {
    return this.#config.dataDir
  }
  get trailDirectory(): string {
    return join(this.#config.dataDir, 'trail')
  }

  async start(): Promise<void> {
    const logger = createLogger({ level: 'silent', pretty: false })
    const { admit, machines = [], onLeadership, onApplied } = this.#options
    this.node = await startNode(this.#config, {
      ...(admit && { admit }),
      ...(onLeadership && { onLeadership }),
      ...(onApplied && { onApplied }),
      machines,
      logger,
      // The error must be visible in the test's output.
      onFatal: (error) => {
        throw error
      },
    })
  }

  async stop(): Promise<void> {
    const { node } = this
    this.node = undefined
    await node?.stop()
  }
}

async function ready(replicas: readonly Replica[]): Promise<void> {
  const isReady = (): boolean =>
    replicas.some(({ node }) => node?.replica.status().role === 'leader') &&
    replicas.every(({ node }) => (node?.replica.status().publishedSize ?? 0) >= 2)
  const isUp = await pollUntil(systemClock, { msMax: 30_000, pollMs: 20 }, isReady)
  if (isUp === undefined) throw new Error('The test cluster did not come up in 30 s.')
}
