/**
 * etcd under the events of the bench, called through its JSON gateway. Like the SDK, the client begins at the leader. After an
 * error, or a second without an answer, its calls and its watch move to the next server.
 */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdir } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { Relays } from '../../test/support/relays.ts'
import { newEtcdServers, startEtcd, type EtcdServer } from '../etcd/etcd-servers.ts'
import type { Store } from './application.ts'
import type { Needs, System } from './events.ts'

const answerMsMax = 1_000
const pauseMs = 20

interface Pair {
  readonly value: string
  readonly mod_revision: string
}

interface Status {
  readonly header: { readonly member_id: string }
  readonly leader: string
}

const encoded = (value: string | number): string => btoa(String(value))
const numberIn = (pair: Pair | undefined): number => Number(atob(pair?.value ?? ''))

async function post({ client }: EtcdServer, path: string, body: object, signal?: AbortSignal): Promise<Response> {
  // With this header, a server without a leader refuses at once, and ends its watches.
  const headers = { 'grpc-metadata-hasleader': 'true' }
  const answer = await fetch(`${client}/v3/${path}`, {
    method: 'POST',
    body: JSON.stringify(body),
    headers,
    ...(signal && { signal }),
  })
  if (!answer.ok) throw new Error(`etcd has refused ${path}: ${await answer.text()}`)
  return answer
}

export class EtcdSystem implements System {
  leader = 0
  readonly #directory: string
  readonly #scope: AsyncDisposableStack
  readonly #relays = new Relays()
  readonly #servers: EtcdServer[] = []
  readonly #children: ChildProcess[] = []
  /** The ids of the members in hex, as they name themselves to their peers. */
  #ids: readonly string[] = []
  #current = 0
  #watching = new AbortController()

  private constructor(directory: string, scope: AsyncDisposableStack) {
    this.#directory = directory
    this.#scope = scope
    scope.defer(() => this.#relays.close())
  }

  static async create(directory: string, scope: AsyncDisposableStack, needs: Needs): Promise<EtcdSystem> {
    await mkdir(directory, { recursive: true })
    const system = new EtcdSystem(directory, scope)
    for (const [node, server] of (await newEtcdServers(3, false)).entries())
      system.#servers.push(needs.relays === true ? await system.#behindRelay(node, server) : server)
    await Promise.all([0, 1, 2].map((node) => system.restart(node)))
    const statuses = await Promise.all(
      system.#servers.map(async (server) => (await (await post(server, 'maintenance/status', {})).json()) as Status),
    )
    system.#ids = statuses.map(({ header }) => BigInt(header.member_id).toString(16))
    system.#current = system.leader = statuses.findIndex(({ header, leader }) => header.member_id === leader)
    return system
  }

  async #behindRelay(node: number, server: EtcdServer): Promise<EtcdServer> {
    const isFrom = (bytes: Buffer, dialler: number): boolean => bytes.includes(`X-Server-From: ${this.#ids[dialler]}\r`)
    const port = await this.#relays.add([node], Number(new URL(server.peer).port), isFrom)
    return { ...server, listenPeer: server.peer, peer: `http://127.0.0.1:${port}` }
  }

  readonly store: Store = {
    put: (number) => this.#call('kv/put', { key: encoded('newest'), value: encoded(number) }),
    get: async () => numberIn(await this.#get('newest')),
    transaction: async () => {
      const [key, before] = [encoded('count'), await this.#get('count')]
      const { succeeded } = await this.#call<{ succeeded?: boolean }>('kv/txn', {
        compare: [{ key, target: 'MOD', mod_revision: before?.mod_revision ?? 0 }],
        success: [{ request_put: { key, value: encoded(numberIn(before) + 1) } }],
      })
      // An earlier attempt has arrived late.
      if (succeeded !== true) await this.store.transaction()
    },
    watch: (after, signal) => this.#watch(after, signal),
  }

  async #get(key: string): Promise<Pair | undefined> {
    return (await this.#call<{ kvs?: Pair[] }>('kv/range', { key: encoded(key) })).kvs?.[0]
  }

  async #call<T>(path: string, body: object): Promise<T> {
    const node = this.#current
    try {
      return (await (await post(this.#servers[node]!, path, body, AbortSignal.timeout(answerMsMax))).json()) as T
    } catch (error) {
      this.#leave(node)
      throw error
    }
  }

  #leave(node: number): void {
    if (node !== this.#current) return
    this.#current = (node + 1) % 3
    this.#watching.abort()
  }

  async *#watch(after: number, signal: AbortSignal): AsyncGenerator<number> {
    for (let revision = 1, last = after; !signal.aborted; await sleep(pauseMs)) {
      const node = this.#current
      const either = AbortSignal.any([signal, (this.#watching = new AbortController()).signal])
      const request = { create_request: { key: encoded('newest'), start_revision: revision } }
      try {
        const { body } = await post(this.#servers[node]!, 'watch', request, either)
        for await (const line of createInterface(Readable.from(body!))) {
          for (const { kv } of (JSON.parse(line) as { result?: { events?: { kv: Pair }[] } }).result?.events ?? []) {
            revision = Number(kv.mod_revision) + 1
            // A put that had timed out can arrive after its successors.
            if (numberIn(kv) > last) yield (last = numberIn(kv))
          }
        }
      } catch {
        // Any failure of a watch moves it on, as in etcd's own client. One that never resumes fails the measurement.
      }
      this.#leave(node)
    }
  }

  signal(node: number, signal: NodeJS.Signals): void {
    this.#children[node]!.kill(signal)
  }

  async stop(node: number): Promise<void> {
    this.signal(node, 'SIGTERM')
    await once(this.#children[node]!, 'exit')
  }

  async restart(node: number, flags = {}): Promise<void> {
    const options = { tls: false, scope: this.#scope, flags }
    this.#children[node] = await startEtcd('etcd', this.#directory, this.#servers[node]!, this.#servers, options)
  }

  isolate(node: number): void {
    this.#relays.isolate(node)
  }

  async add(): Promise<void> {
    const server = { ...(await newEtcdServers(1, false))[0]!, name: 'etcd-4' }
    // etcd adds no member until its connections have lasted for five seconds.
    await sleep(5_000)
    await post(this.#servers[this.leader]!, 'cluster/member/add', { peerURLs: [server.peer] })
    await this.restart(this.#servers.push(server) - 1, { 'initial-cluster-state': 'existing' })
  }

  async backUp(): Promise<unknown> {
    return (await post(this.#servers[this.leader]!, 'maintenance/snapshot', {})).arrayBuffer()
  }
}
