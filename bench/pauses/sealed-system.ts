/** Cipherlog under the events of the bench. The application has one handle, and an operator runs the command. */
import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { listNodes, openAdmin, peerIdOf, type NodeFiles } from '@cipherlog/cluster'
import type { Cipherlog } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { fromHex } from '@cipherlog/core'
import { Relays } from '../../test/support/relays.ts'
import type { BenchContext } from '../bench.ts'
import { haveGroups, servingGroups } from '../groups/group-cluster.ts'
import { namespace, SealedCluster } from '../sealed.ts'
import type { Store } from './application.ts'
import { fault, type Event, type Needs, type System } from './events.ts'

export class SealedSystem implements System {
  readonly cluster: SealedCluster
  readonly store: Store
  readonly leader: number
  readonly #relays: Relays

  private constructor(cluster: SealedCluster, relays: Relays, log: Cipherlog, leader: number) {
    this.cluster = cluster
    this.store = storeOf(log)
    this.leader = leader
    this.#relays = relays
  }

  static async create(directory: string, context: BenchContext, needs: Needs): Promise<SealedSystem> {
    const relays = new Relays()
    context.scope.defer(() => relays.close())
    const preload = `NODE_OPTIONS=--import=${import.meta.resolve('./faulty-disk.ts')}`
    const cluster = await SealedCluster.create(directory, context, {
      replicas: 3,
      prepare: needs.relays === true ? (nodes) => relays.prepare(nodes) : undefined,
      startWith: needs.disk && (() => ['env', preload, `BENCH_DISK=${needs.disk}`]),
    })
    // A frozen node or a hanging disk would not stop, and the command starts further nodes.
    context.scope.defer(async () => void (await Promise.all((await listNodes(directory)).map(kill))))
    const log = await cluster.connect()
    context.scope.defer(() => log.close())
    const leader = (await log.status()).replicas.findIndex(({ status }) => status?.role === 'leader')
    if (leader === -1) throw new Error('the cluster has no leader; the machine may be too busy')
    return new SealedSystem(cluster, relays, log, leader)
  }

  signal(node: number, signal: NodeJS.Signals): void {
    process.kill(this.cluster.pids[node]!, signal)
  }

  stop(node: number): Promise<void> {
    return this.cluster.stopNode(node)
  }

  async restart(node: number): Promise<void> {
    await this.cluster.restart(node)
    await this.command('cluster', 'status', '--wait')
  }

  isolate(node: number): void {
    this.#relays.isolate(node + 1)
  }

  add(): Promise<unknown> {
    return this.command('cluster', 'add')
  }

  backUp(): Promise<unknown> {
    return this.command('backup', `${this.cluster.profile.directory}-backup`)
  }

  command(...words: string[]): Promise<unknown> {
    const { software, profile, passphrase } = this.cluster
    const env = { ...process.env, CIPHERLOG_PASSPHRASE: passphrase, XDG_CACHE_HOME: join(profile.directory, 'cache') }
    return promisify(execFile)(process.execPath, [software.command, '--dir', profile.directory, ...words], { env })
  }
}

async function kill({ pidFile }: NodeFiles): Promise<void> {
  try {
    process.kill(Number(await readFile(pidFile, 'utf8')), 'SIGKILL')
  } catch (error) {
    // It has ended already.
    if (!['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error
  }
}

function storeOf(log: Cipherlog): Store {
  const values = log.kv<number>(namespace)
  return {
    put: (number) => values.put('newest', number),
    get: async () => (await values.get('newest'))!.value,
    transaction: () =>
      log.transaction(async (tx) => tx.put(values, 'count', ((await tx.get(values, 'count'))?.value ?? 0) + 1)),
    async *watch(after, signal) {
      for await (const { name, value } of log.watch({ namespace, signal }))
        if (name === 'newest' && (value as number) > after) yield value as number
    },
  }
}

/** One group on the first three nodes, and a fourth node that it can move to. */
async function prepareMove(system: SealedSystem): Promise<void> {
  await haveGroups(system.cluster, 1)
  await new Operator(system.cluster.log).setPlacement({ paused: true })
  await system.command('cluster', 'add', '--for-groups')
}

const fourthOf = async ({ profile }: SealedCluster): Promise<NodeFiles> => (await listNodes(profile.directory))[3]!

/** The events that etcd does not have, or that cannot be imitated inside it. */
export const ownEvents: Readonly<Record<string, Event<SealedSystem>>> = {
  'full-leader': fault((system) => system.signal(system.leader, 'SIGUSR2'), { disk: 'full' }),
  'hanging-leader': fault((system) => system.signal(system.leader, 'SIGUSR2'), { disk: 'hangs' }),
  replace: {
    async run(system) {
      const node = (system.leader + 1) % 3
      await system.cluster.kill(node)
      await system.command('cluster', 'replace', String(node + 1))
    },
  },
  'key-rotations': {
    async run(system) {
      for (let count = 0; count < 3; count++) await system.command('keys', 'rotate', namespace)
    },
  },
  erasure: { run: (system) => system.command('erase', namespace, 'first', '--yes') },
  'groups-on': { run: ({ cluster }) => haveGroups(cluster, 1) },
  split: { prepare: ({ cluster }) => haveGroups(cluster, 1), run: ({ cluster }) => haveGroups(cluster, 2) },
  'leader-leaves-group': {
    prepare: prepareMove,
    async run(system) {
      const [serving] = await servingGroups(system.cluster)
      await system.command('cluster', 'groups', 'move', serving!.group, '--from', serving!.leaderId!, '--to', '4')
    },
  },
  'cancelled-move': {
    prepare: prepareMove,
    async run(system) {
      const { profile, log } = system.cluster
      const [[serving], target] = [await servingGroups(system.cluster), await fourthOf(system.cluster)]
      const move = { goes: fromHex(serving!.leaderId!), comes: fromHex(await peerIdOf(target)) }
      const admin = await openAdmin(profile.directory, log)
      process.kill(Number(await readFile(target.pidFile, 'utf8')), 'SIGSTOP')
      await admin.moveGroup(fromHex(serving!.group), move).finally(() => admin.close())
      await sleep(2_000)
      await system.command('cluster', 'groups', 'cancel', serving!.group)
    },
  },
}
