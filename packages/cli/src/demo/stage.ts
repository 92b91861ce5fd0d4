/**
 * Prepares the tamper demonstration. It uses the cluster of a directory, which it starts if needed, or a temporary one.
 * It writes two values to a namespace of its own, for the attacks.
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import type { Profile } from '@cipherlog/client/profile'
import { connectAs } from '@cipherlog/cluster/connect'
import { createCluster } from '@cipherlog/cluster/create-cluster'
import { listNodes, type NodeFiles } from '@cipherlog/cluster/layout'
import { runningPid } from '@cipherlog/cluster/processes/pid-file'
import { startNodes, stopNodes } from '@cipherlog/cluster/processes/run-nodes'
import { registerOwnClient } from '@cipherlog/cluster/register'
import { readTrustPolicy } from '@cipherlog/common/files'
import { CipherlogError, pollUntil, systemClock, systemRandom, toHex } from '@cipherlog/core'
import { suites } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { readNodeKeys } from '@cipherlog/server'
import type { TamperDemoOptions } from './tamper.ts'
import { readCheckpoint, sizeOf } from './trail-copy.ts'

/** A namespace for the demonstration alone, so that it touches no user's data. */
const namespace = 'demo/tamper'
/** Time limit for the attacked node to publish the values. */
const publishedMsMax = 20_000

export interface StageOptions {
  readonly profile: Profile
  readonly passphrase: string
  /** Called for each step. */
  readonly onStep?: (text: string) => void
}

/** Runs `use` with a temporary cluster of three nodes. */
export async function withTemporaryCluster<T>(use: (options: StageOptions) => Promise<T>): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), 'cipherlog-demo-'))
  try {
    const passphrase = toHex(systemRandom.bytes(16))
    // Nobody can guess a random passphrase, however little each try costs.
    const profile = await createCluster(directory, { name: 'demo.test/tamper', nodes: 3, passphrase, logN: 14 })
    return await use({ profile, passphrase })
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** Prepares everything that {@link runTamperDemo} needs. The attacker is the host of the first node. */
export async function withStage<T>(options: StageOptions, use: (demo: TamperDemoOptions) => Promise<T>): Promise<T> {
  const { profile, onStep = () => {} } = options
  const nodes = await listNodes(profile.directory)
  const [host] = nodes
  const endpoint = profile.endpoints[0]
  if (host === undefined || endpoint === undefined) {
    const message = `${profile.directory} has no nodes; run the demonstration where they are.`
    throw new CipherlogError('ERR_DIRECTORY', message)
  }
  return whileRunning(nodes, onStep, async () => {
    onStep('Writing two values')
    await prepare(options, host.trailDirectory)
    return use({
      trailDirectory: host.trailDirectory,
      trustPolicy: await readTrustPolicy(profile.trustPolicyFile),
      endpoint,
      nodeKeys: await readNodeKeys(host.keysFile),
      write: (to) => writeThrough(options, to),
    })
  })
}

/** Starts the stopped nodes, and stops them again afterwards. */
async function whileRunning<T>(
  nodes: readonly NodeFiles[],
  onStep: (text: string) => void,
  action: () => Promise<T>,
): Promise<T> {
  const pids = await Promise.all(nodes.map(runningPid))
  const stopped = nodes.filter((_node, i) => pids[i] === undefined)
  if (stopped.length > 0) onStep('Starting the nodes')
  const started = await startNodes(stopped)
  try {
    return await action()
  } finally {
    await stopNodes(started)
  }
}

async function prepare({ profile, passphrase }: StageOptions, trailDirectory: string): Promise<void> {
  const log = await connectAs(profile, passphrase, { memory: inMemory() })
  try {
    await registerOwnClient(log)
    await createNamespace(log)
    await log.kv(namespace).put('first', 'one')
    const done = await log.kv(namespace).put('second', 'two')
    // Closes the batch. The attacked node publishes it later.
    await done.receipt({ published: true })
    await published(trailDirectory, done.leaf)
  } finally {
    await log.close()
  }
}

async function published(trailDirectory: string, leaf: number): Promise<void> {
  const hasLeaf = async (): Promise<boolean> => sizeOf(await readCheckpoint(trailDirectory)) > leaf
  if (await pollUntil(systemClock, { msMax: publishedMsMax, pollMs: 50 }, hasLeaf)) return
  const message = 'The first node does not publish; check `cipherlog status` and its log file.'
  throw new CipherlogError('ERR_NOT_PUBLISHED', message)
}

async function createNamespace(log: Cipherlog): Promise<void> {
  if (log.view.current.registry.namespace(namespace) !== undefined) return
  // The keys end with the demonstration, and need no backup.
  const operator = new Operator(log, { onWarning: () => undefined })
  const suite = suites.hpkeXwing
  const { keyset } = await operator.createKeyset({ suite, readers: [log.keyring] })
  await operator.createNamespace({ name: namespace, machine: 'kv', suite, keyset })
}

/**
 * Writes as a new client that knows one endpoint and has seen no checkpoint. Such a client is the easiest to deceive.
 */
async function writeThrough({ profile, passphrase }: StageOptions, endpoint: string): Promise<void> {
  const log = await connectAs(profile, passphrase, { endpoints: [endpoint], memory: inMemory() })
  try {
    await log.kv(namespace).put('third', 'three')
  } finally {
    await log.close()
  }
}
