/**
 * The baseline for the sealed cluster: `etcd` processes with default settings on this machine, and the load on them by
 * etcd's own Go client (etcd-load/main.go). Both come from the system's packages, and `--etcd` names further programs.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, open, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { freePorts } from '@cipherlog/server'
import { SkippedError } from '../bench.ts'
import type { CallFigures } from '../closed-loop.ts'

/** Where Debian's packages put Go sources. */
const goPath = '/usr/share/gocode'
const upMsMax = 30_000
const pollMs = 50
/** Large enough that etcd refuses no write for lack of space. */
const databaseBytesMax = 8 * 2 ** 30
/** Values in a page of a list, on both sides. */
export const valuesPerList = 256
/** A put reaches the database at most 100 ms later, and its CPU counts too. */
const settleMs = 150

export interface EtcdWindow {
  /** The number of concurrent calls. */
  readonly proposers: number
  /** Several puts go into one Txn. */
  readonly putsPerCall: number
  readonly valueBytes: number
  /** The prefix of the names. */
  readonly prefix: string
  /** Puts overwrite so many names in turn. Default: all names are different. */
  readonly names?: number
  readonly warmUpMs: number
  readonly windowMs: number
  /** Reads of values that {@link EtcdServers.store} has put, instead of puts. */
  readonly reads?: 'get' | 'list' | undefined
  /** Transfers within so many pairs of accounts, instead of puts. It is a multiple of `proposers`. */
  readonly pairs?: number
}

/**
 * Compiles the load generator.
 * @returns its path in `folder`.
 * @throws SkippedError if etcd, Go or etcd's Go client is not installed.
 */
export async function buildEtcdLoad(
  folder: string,
  source: URL = new URL('./etcd-load/main.go', import.meta.url),
): Promise<string> {
  const found = await Promise.all([runs('etcd', '--version'), runs('go', 'version')])
  if (found.includes(false) || !existsSync(join(goPath, 'src/go.etcd.io/etcd/clientv3'))) {
    throw new SkippedError(
      'the comparison needs etcd, Go and etcd’s Go client: apt install etcd-server golang-go golang-etcd-server-dev',
    )
  }
  const program = join(folder, 'etcd-load')
  const env = { ...process.env, GO111MODULE: 'off', GOPATH: goPath }
  await promisify(execFile)('go', ['build', '-o', program, fileURLToPath(source)], { env })
  return program
}

export async function runs(program: string, argument: string): Promise<boolean> {
  try {
    await promisify(execFile)(program, [argument])
    return true
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false
    throw error
  }
}

/** Measures each cluster in turn, and returns the one with the highest rate. A single cluster is measured too. */
export async function fastestOf(
  clusters: readonly EtcdServers[],
  rateOf: (servers: EtcdServers) => Promise<number>,
): Promise<EtcdServers> {
  const rates: number[] = []
  for (const servers of clusters) rates.push(await rateOf(servers))
  return clusters[rates.indexOf(Math.max(...rates))]!
}

/** URLs of one server. */
export interface EtcdServer {
  readonly name: string
  readonly client: string
  readonly peer: string
  /** Default: `peer`. */
  readonly listenPeer?: string
  readonly metrics: string
}

export interface EtcdOptions {
  readonly members: number
  /** TLS between servers and towards clients, with certificates that etcd makes for itself. */
  readonly tls: boolean
  /** Flags that differ from etcd's defaults. */
  readonly flags?: Readonly<Record<string, string | number>>
  readonly loadProgram: string
  readonly scope: AsyncDisposableStack
}

export class EtcdServers {
  /** Such as `3.4.23`. */
  readonly version: string
  readonly #loadProgram: string
  readonly #servers: readonly EtcdServer[]
  readonly #children: readonly ChildProcess[]
  #stored = 0

  private constructor(
    version: string,
    loadProgram: string,
    servers: readonly EtcdServer[],
    children: readonly ChildProcess[],
  ) {
    this.version = version
    this.#loadProgram = loadProgram
    this.#servers = servers
    this.#children = children
  }

  /**
   * One running cluster of the `etcd` in PATH, and one of each further program. They stop when `scope` is disposed.
   */
  static async createEach(directory: string, further: readonly string[], options: EtcdOptions): Promise<EtcdServers[]> {
    const clusters: EtcdServers[] = []
    for (const [i, program] of ['etcd', ...further].entries()) {
      clusters.push(await EtcdServers.#create(join(directory, String(i + 1)), program, options))
    }
    return clusters
  }

  static async #create(directory: string, program: string, options: EtcdOptions): Promise<EtcdServers> {
    const { members, tls, loadProgram } = options
    const version = await versionOf(program)
    await mkdir(directory, { recursive: true })
    const servers = await newEtcdServers(members, tls)
    const children = await Promise.all(servers.map((server) => startEtcd(program, directory, server, servers, options)))
    return new EtcdServers(version, loadProgram, servers, children)
  }

  get pids(): number[] {
    return this.#children.map(({ pid }) => pid!)
  }

  /** Puts values to be read later. */
  async store(stored: number, valueBytes: number): Promise<void> {
    this.#stored = stored
    await this.load({ proposers: 64, stored, 'value-bytes': valueBytes })
  }

  /** Warms up, measures. */
  async run(window: EtcdWindow): Promise<CallFigures> {
    const { proposers, putsPerCall, valueBytes, prefix, names = 0, warmUpMs, windowMs, reads } = window
    const stdout = await this.load({
      proposers,
      puts: putsPerCall,
      'value-bytes': valueBytes,
      prefix,
      names,
      pairs: window.pairs ?? 0,
      'warm-up-ms': warmUpMs,
      'window-ms': Math.round(windowMs),
      ...(reads === undefined ? {} : { reads, stored: this.#stored, page: valuesPerList }),
    })
    await sleep(settleMs)
    return JSON.parse(stdout) as CallFigures
  }

  /** The metrics page of each server. */
  metricsPages(): Promise<string[]> {
    return Promise.all(this.#servers.map(async ({ metrics }) => (await fetch(`${metrics}/metrics`)).text()))
  }

  async stop(): Promise<void> {
    await Promise.all(this.#children.map(end))
  }

  /** Runs the load generator against the leader, and returns its output. */
  async load(flags: Readonly<Record<string, string | number | boolean>>): Promise<string> {
    const all = { endpoint: await this.#leader(), ...flags }
    const words = Object.entries(all).map(([flag, value]) => `-${flag}=${value}`)
    return (await promisify(execFile)(this.#loadProgram, words)).stdout
  }

  /**
   * The leader, which gets the load, as in the sealed cluster. Spreading it over all servers makes etcd up to a third
   * slower.
   */
  async #leader(): Promise<string> {
    for (const { client, metrics } of this.#servers) {
      const text = await (await fetch(`${metrics}/metrics`)).text()
      if (text.includes('\netcd_server_is_leader 1\n')) return client
    }
    throw new Error('etcd has no leader; the machine may be too busy for its election timeout')
  }
}

export async function newEtcdServers(count: number, tls: boolean): Promise<EtcdServer[]> {
  const ports = await freePorts(count * 3)
  const scheme = tls ? 'https' : 'http'
  return Array.from({ length: count }, (_, i): EtcdServer => {
    const [client, peer, metrics] = ports.slice(i * 3, i * 3 + 3)
    return {
      name: `etcd-${i + 1}`,
      client: `${scheme}://127.0.0.1:${client}`,
      peer: `${scheme}://127.0.0.1:${peer}`,
      metrics: `http://127.0.0.1:${metrics}`,
    }
  })
}

/** Starts one of `servers`, and waits until it is healthy. */
export async function startEtcd(
  program: string,
  directory: string,
  { name, client, peer, listenPeer = peer, metrics }: EtcdServer,
  servers: readonly EtcdServer[],
  options: Pick<EtcdOptions, 'tls' | 'flags' | 'scope'>,
): Promise<ChildProcess> {
  const logFile = join(directory, `${name}.log`)
  const log = await open(logFile, 'a')
  const flags = {
    name,
    'data-dir': join(directory, name),
    'listen-client-urls': client,
    'advertise-client-urls': client,
    'listen-peer-urls': listenPeer,
    'initial-advertise-peer-urls': peer,
    'listen-metrics-urls': metrics,
    'initial-cluster': servers.map((each) => `${each.name}=${each.peer}`).join(','),
    'quota-backend-bytes': databaseBytesMax,
    'auto-tls': options.tls,
    'peer-auto-tls': options.tls,
    ...options.flags,
  }
  const words = Object.entries(flags).map(([flag, value]) => `--${flag}=${value}`)
  const child = spawn(program, words, { stdio: ['ignore', log.fd, log.fd] })
  options.scope.defer(() => end(child))
  await log.close()
  await untilHealthy(metrics, child, logFile)
  return child
}

async function versionOf(program: string): Promise<string> {
  const { stdout } = await promisify(execFile)(program, ['--version'])
  const [, version] = /^etcd Version: (\S+)$/m.exec(stdout) ?? []
  if (version === undefined) throw new Error(`${program} is not etcd: its --version does not name a version of etcd`)
  return version
}

async function untilHealthy(metricsUrl: string, child: ChildProcess, logFile: string): Promise<void> {
  const deadline = performance.now() + upMsMax
  while (!(await isHealthy(metricsUrl))) {
    if (child.exitCode !== null || performance.now() > deadline) {
      const said = (await readFile(logFile, 'utf8')).trimEnd().split('\n').slice(-3).join('\n')
      throw new Error(`etcd did not come up; it said:\n${said}`)
    }
    await sleep(pollMs)
  }
}

async function isHealthy(metricsUrl: string): Promise<boolean> {
  try {
    return (await fetch(`${metricsUrl}/health`)).ok
  } catch (error) {
    // `fetch failed`: it does not listen yet.
    if (error instanceof TypeError) return false
    throw error
  }
}

async function end(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  // Its data is not needed again, and a leader that is asked to stop waits for a successor.
  child.kill('SIGKILL')
  await once(child, 'exit')
}
