/** A cluster in a folder, with an operator who is the writer and reader too. Its nodes are processes, or run in the test's own. */
import assert from 'node:assert/strict'
import { appendFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  connectAs,
  createCluster,
  listNodes,
  readProfile,
  registerOwnClient,
  startNodeProcess,
  startNodes,
  type NodeFiles,
  type NodeProcess,
  type Profile,
} from '@cipherlog/cluster'
import type { Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { suites } from '@cipherlog/format'
import { createLogger, freePorts, loadConfig, startNode } from '@cipherlog/server'

export const passphrase = 'a passphrase of the tests'

export interface ProcessCluster {
  readonly directory: string
  readonly profile: Profile
  readonly nodes: readonly NodeFiles[]
  readonly log: Cipherlog
  readonly operator: Operator
  /** Ends a node at once. */
  kill(node: number): Promise<void>
  start(node: number): Promise<void>
  /** Stops a node as its operator would. */
  stop(node: number): Promise<void>
  /** `SIGSTOP` and `SIGCONT`. */
  signal(node: number, signal: NodeJS.Signals): void
  /** How a running node ends by itself. */
  exited(node: number): Promise<number | NodeJS.Signals>
  stopNodes(): Promise<void>
  close(): Promise<void>
}

export interface ProcessOptions {
  /** Default 3. */
  readonly nodes?: number
  /** Of the genesis; default: the newest. */
  readonly rulesVersion?: number
  /** Makes keys, genesis and files; default: the present version. */
  readonly create?: typeof createCluster
  /** Where each node writes down which modules it loads and what its connections carry. */
  readonly spyFolder?: string
  /** Called before the first start; may change files of nodes, and `cipherlog.toml`. */
  readonly prepare?: (nodes: readonly NodeFiles[]) => Promise<void>
  /** A program that becomes a node, with its arguments. */
  readonly startWith?: (node: NodeFiles) => readonly string[]
}

/**
 * The releases ignore `CIPHERLOG_PORT_RANGE`, so they could choose a port that another worker takes while its node is
 * stopped. With a base port they use the ports that follow it, and those 100 higher.
 */
async function freeBasePort(nodes: number): Promise<number> {
  const offsets = Array.from({ length: nodes }, (_, i) => [i, i + 100]).flat()
  const free = await freePorts(2 * (100 + nodes))
  const base = free.find((port) => offsets.every((offset) => free.includes(port + offset)))
  if (base === undefined) throw new Error(`The range of this worker has no row of free ports for ${nodes} nodes.`)
  return base
}

/** Real `cipherlog-node` processes, for a test of a kill, a signal, a lock, or a command that starts or stops nodes. */
export const startProcesses = (options: ProcessOptions = {}): Promise<ProcessCluster> =>
  startCluster(options, { startNodes, startNodeProcess })

/** The same nodes in this process, which saves each of them loading and compiling its code. They have no process id. */
export const startInProcess = (options: Pick<ProcessOptions, 'nodes' | 'rulesVersion' | 'prepare'> = {}) =>
  startCluster(options, { startNodes: (nodes) => Promise.all(nodes.map(startHere)), startNodeProcess: startHere })

async function startHere({ number, configFile, logFile }: NodeFiles): Promise<NodeProcess> {
  const { config } = await loadConfig({ file: configFile, env: {}, flags: {} })
  const logger = createLogger({ ...config.log, destination: { write: (line) => appendFileSync(logFile, line) } })
  const node = await startNode(config, {
    logger,
    onFatal(error) {
      throw error
    },
  })
  const needsProcess = (): never => assert.fail('This node is no process. Use startProcesses().')
  return {
    number,
    apiUrl: node.apiUrl,
    stop: node.stop,
    kill: needsProcess,
    get pid() {
      return needsProcess()
    },
    get exited() {
      return needsProcess()
    },
  }
}

async function startCluster(
  options: ProcessOptions,
  host: { startNodes: typeof startNodes; startNodeProcess: typeof startNodeProcess },
): Promise<ProcessCluster> {
  const parent = await mkdtemp(join(tmpdir(), 'cipherlog-processes-'))
  const directory = join(parent, 'cluster')
  const { prepare, startWith, rulesVersion, create = createCluster } = options
  const rules = rulesVersion === undefined ? {} : { rulesVersion }
  const count = options.nodes ?? 3
  const ports = create === createCluster ? {} : { basePort: await freeBasePort(count) }
  await create(directory, {
    name: 'test.example',
    nodes: count,
    mode: 'development',
    passphrase,
    logN: 14,
    ...rules,
    ...ports,
  })
  const nodes = await listNodes(directory)
  const how = startWith === undefined ? {} : { startWith }
  let profile: Profile
  try {
    await prepare?.(nodes)
    profile = await readProfile(directory)
  } catch (error) {
    await rm(parent, { recursive: true, force: true })
    throw error
  }
  const running = new Map<number, NodeProcess>()
  // Only for the moment in which nodes start: this process and its workers are not to be watched.
  const watched = async <T>(start: () => Promise<T>): Promise<T> => {
    if (options.spyFolder === undefined) return start()
    const { NODE_OPTIONS: before = '' } = process.env
    process.env['SPY_FOLDER'] = options.spyFolder
    process.env['NODE_OPTIONS'] = `--import=${import.meta.resolve('@cipherlog/testkit/spy')}`
    try {
      return await start()
    } finally {
      delete process.env['SPY_FOLDER']
      process.env['NODE_OPTIONS'] = before
    }
  }
  for (const node of await watched(() => host.startNodes(nodes, how))) running.set(node.number, node)
  const stopNodes = async (): Promise<void> => {
    await Promise.all([...running.values()].map((node) => node.stop()))
    running.clear()
  }
  let log: Cipherlog
  try {
    log = await connectAs(profile, passphrase)
    await registerOwnClient(log)
  } catch (error) {
    await stopNodes()
    await rm(parent, { recursive: true, force: true })
    throw error
  }
  return {
    directory,
    profile,
    nodes,
    log,
    operator: new Operator(log),
    async kill(number) {
      await running.get(number)!.kill()
      running.delete(number)
    },
    async start(number) {
      running.set(number, await watched(() => host.startNodeProcess(nodes[number - 1]!, how)))
    },
    async stop(number) {
      await running.get(number)!.stop()
      running.delete(number)
    },
    signal(number, signal) {
      process.kill(running.get(number)!.pid, signal)
    },
    async exited(number) {
      const how = await running.get(number)!.exited
      running.delete(number)
      return how
    },
    stopNodes,
    async close() {
      await log.close()
      await stopNodes()
      await rm(parent, { recursive: true, force: true })
    },
  }
}

/** A namespace of the machine `kv` under a fresh keyset. */
export async function createKv(cluster: ProcessCluster, name: string): Promise<void> {
  const { keyset } = await cluster.operator.createKeyset({ suite: suites.hpkeXwing, readers: [cluster.log.keyring] })
  await cluster.operator.createNamespace({ name, machine: 'kv', suite: suites.hpkeXwing, keyset })
}
