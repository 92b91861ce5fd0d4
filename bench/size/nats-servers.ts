/** The peer of the bench `files`: three processes of `nats-server` from PATH, with an object store of three replicas. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { freePorts } from '@cipherlog/server'
import { jetstream, jetstreamManager } from '@nats-io/jetstream'
import { Objm } from '@nats-io/obj'
import { connect } from '@nats-io/transport-node'

const replicas = 3
const upMsMax = 60_000

export interface NatsServers {
  readonly version: string
  /** Whether a server syncs each write. Versions before 2.10 have no setting for that. */
  readonly syncs: boolean
  readonly pids: readonly number[]
  /** The address of the server that leads the object store. */
  readonly leader: string
}

/**
 * Starts the servers, with the object store `name` and a stream for the subject `small`. They stop when `scope` is disposed.
 * @returns undefined if `nats-server` is not installed.
 */
export async function startNats(
  folder: string,
  name: string,
  scope: AsyncDisposableStack,
): Promise<NatsServers | undefined> {
  const version = await installedVersion()
  if (version === undefined) return undefined
  const syncs = version.localeCompare('2.10', 'en', { numeric: true }) >= 0
  const addresses = (await freePorts(2 * replicas)).map((port) => `127.0.0.1:${port}`)
  const routes = addresses.slice(replicas)
  await mkdir(folder)
  const pids: number[] = []
  for (const [i, route] of routes.entries()) {
    const file = join(folder, `${i}.conf`)
    const settings = {
      server_name: `n${i}`,
      listen: addresses[i],
      jetstream: { store_dir: join(folder, String(i)), ...(syncs && { sync_interval: 'always' }) },
      cluster: { name: 'bench', listen: route, routes: routes.map((each) => `nats://${each}`) },
    }
    await writeFile(file, JSON.stringify(settings, undefined, 2))
    const child = spawn('nats-server', ['-c', file], { stdio: 'ignore' })
    const ended = once(child, 'exit')
    scope.defer(async () => {
      child.kill('SIGKILL')
      await ended
    })
    pids.push(child.pid!)
  }
  // The servers refuse until they listen and have elected a leader.
  for (const end = performance.now() + upMsMax; ; await sleep(500)) {
    try {
      return { version, syncs, pids, leader: addresses[await createStores(addresses[0]!, name)]! }
    } catch (error) {
      if (performance.now() > end) throw error
    }
  }
}

async function installedVersion(): Promise<string | undefined> {
  try {
    return /\d+\.\d+\.\d+/.exec((await promisify(execFile)('nats-server', ['--version'])).stdout)![0]
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}

/** @returns the number of the server that leads the object store. */
async function createStores(address: string, name: string): Promise<number> {
  const connection = await connect({ servers: address })
  try {
    const { streams } = await jetstreamManager(connection)
    await streams.add({ name: 'small', subjects: ['small'], num_replicas: replicas })
    const store = await new Objm(jetstream(connection)).create(name, { replicas, storage: 'file' })
    const leader = (await store.status()).streamInfo.cluster?.leader
    if (leader === undefined) throw new Error('the object store of NATS has no leader')
    return Number(leader.slice(1))
  } finally {
    await connection.close()
  }
}
