/** The checkout and the package of a release behind one interface, so that a bench can run both in paired rounds. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type * as app from '@cipherlog/app'
import * as cluster from '@cipherlog/cluster'
import * as client from '@cipherlog/client'
import * as operator from '@cipherlog/operator'
import { suites } from '@cipherlog/format'
import { nodeVersion } from '@cipherlog/server'
import { newestRelease, type Release } from '../../test/released/releases.ts'
import { unpackPackage, unpackSoftware } from '../../test/released/software.ts'
import type { BenchContext } from '../bench.ts'

export const passphrase = 'only for a bench'

export interface Software {
  readonly name: string
  readonly client: typeof client
  readonly operator: typeof operator
  readonly cluster: typeof cluster
  readonly loadApp: () => Promise<typeof app>
  /** The script of the command `cipherlog`. */
  readonly command: string
}

const command = join(import.meta.dirname, '../../packages/cli/bin/cipherlog.js')
const loadApp = () => import('@cipherlog/app')
export const checkout: Software = { name: 'checkout', client, operator, cluster, loadApp, command }

/** The checkout, and then the release that `--release` names. */
export async function loadSoftware({ choices, folder, quick }: BenchContext): Promise<Software[]> {
  const release = chosenRelease(choices)
  const own = quick ? checkout : await packCheckout(folder)
  if (release === undefined) return [own]
  return [own, { name: release.name, ...(await unpackSoftware(release, join(folder, 'release'))) }]
}

/** The newest release if `--release` names it, by its version or by its folder. */
export function chosenRelease({ release }: BenchContext['choices']): Release | undefined {
  if (release === undefined) return undefined
  const { name, version } = newestRelease
  if (release !== name && release !== version) throw new RangeError(`--release takes ${version} or ${name}`)
  return newestRelease
}

/** A package is bundled, and its speed can differ from that of its sources. So the benches measure a package. */
export async function packCheckout(folder: string): Promise<Software> {
  await promisify(execFile)('npm', ['pack', '--pack-destination', folder], { cwd: join(import.meta.dirname, '../..') })
  const tarball = join(folder, `cipherlog-${nodeVersion}.tgz`)
  return { name: 'checkout', ...(await unpackPackage(tarball, join(folder, 'packed'))) }
}

/** Nodes and clients of one version, with default settings. */
export class Deployment {
  readonly software: Software
  readonly directory: string
  readonly #profile: cluster.Profile
  #nodes: cluster.NodeProcess[] = []
  readonly #logs: client.Cipherlog[] = []

  private constructor(software: Software, directory: string, profile: cluster.Profile) {
    this.software = software
    this.directory = directory
    this.#profile = profile
  }

  /** A running cluster without namespaces. It stops when `scope` is disposed. */
  static async create(
    software: Software,
    directory: string,
    nodes: number,
    scope: AsyncDisposableStack,
    genesis: { readonly rulesVersion?: number } = {},
  ): Promise<Deployment> {
    const profile = await software.cluster.createCluster(directory, {
      name: 'size.example',
      nodes,
      passphrase,
      logN: 14,
      ...genesis,
    })
    const deployment = new Deployment(software, directory, profile)
    scope.defer(() => deployment.#stop())
    await deployment.restart()
    await software.cluster.registerOwnClient(deployment.owner)
    return deployment
  }

  get owner(): client.Cipherlog {
    return this.#logs[0]!
  }

  get operator(): operator.Operator {
    return new this.software.operator.Operator(this.owner)
  }

  get pids(): number[] {
    return this.#nodes.map(({ pid }) => pid)
  }

  /** Starts the nodes with empty caches. */
  async restart(): Promise<void> {
    const { startNodes, listNodes, connectAs } = this.software.cluster
    await this.#stop()
    this.#nodes = await startNodes(await listNodes(this.directory))
    this.#logs.push(await connectAs(this.#profile, passphrase, { memory: this.software.client.inMemory() }))
  }

  /** A client as a new process has it: without caches, sessions or content keys. */
  async connect(
    endpoints: readonly string[] = this.#profile.endpoints,
    { admitValue, bundleCacheBytesMax }: Pick<client.ConnectOptions, 'admitValue' | 'bundleCacheBytesMax'> = {},
  ): Promise<client.Cipherlog> {
    const { Cipherlog, Keyring } = this.software.client
    const keyring = new Keyring(this.owner.keyring.entries.filter(({ type }) => type !== 'contentKey'))
    const log = await Cipherlog.connect({
      endpoints,
      trustPolicy: this.owner.trustPolicy,
      keyring,
      readMsMax: 300_000,
      admitValue,
      bundleCacheBytesMax,
    })
    this.#logs.push(log)
    return log
  }

  /** Closes all clients but the owner, and frees their caches. */
  async disconnect(): Promise<void> {
    for (const log of this.#logs.splice(1)) await log.close()
  }

  async createKv(name: string, options: { readonly ordered?: true } = {}): Promise<void> {
    const suite = suites.hpkeXwing
    const { keyset } = await this.operator.createKeyset({ suite, readers: [this.owner.keyring] })
    await this.operator.createNamespace({ name, machine: 'kv', suite, keyset, ...options })
  }

  async #stop(): Promise<void> {
    for (const log of this.#logs.splice(0)) await log.close()
    await this.software.cluster.stopNodes(this.#nodes.splice(0))
  }
}
