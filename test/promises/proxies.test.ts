/** Three nodes that clients can reach only through nginx, or through a balancer of TCP connections. */
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { join } from 'node:path'
import { openAdmin, readProfile } from '@cipherlog/cluster'
import { Cipherlog, type ConnectOptions } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { createKv, startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { startNginx } from '../support/proxies.ts'

type Behind = Pick<ConnectOptions, 'endpoints' | 'tls'>

async function open({ log: { trustPolicy, keyring } }: ProcessCluster, behind: Behind): Promise<Cipherlog> {
  const log = await Cipherlog.connect({ trustPolicy, keyring, ...behind })
  onTestFinished(() => log.close())
  return log
}

/** Passes each connection to the next target. Without targets it stays silent, like a firewall that drops packets. */
async function listenTcp(targets: readonly string[] = []): Promise<string> {
  const sockets: Socket[] = []
  const server = createServer((socket) => {
    const target = targets[sockets.push(socket.on('error', () => undefined)) % targets.length]
    if (target === undefined) return
    const inner = connect(Number(new URL(target).port), '127.0.0.1').on('error', () => socket.destroy())
    socket
      .on('close', () => inner.destroy())
      .pipe(inner)
      .pipe(socket)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => {
    server.close()
    for (const socket of sockets) socket.destroy()
  })
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function leaderOf({ log, profile }: ProcessCluster): Promise<number> {
  return eventually(async () => {
    const { replicas } = await log.status({ timeoutMs: 2000 })
    const node = profile.endpoints.indexOf(replicas.find(({ status }) => status?.role === 'leader')!.endpoint) + 1
    expect(node).toBeGreaterThan(0)
    return node
  })
}

/** Puts, gets, watches and receipts of a running client and of a new one, after each of these changes. */
async function expectCallsAfter(cluster: ProcessCluster, behind: Behind, changes: readonly (() => unknown)[]) {
  const running = await open(cluster, behind)
  const { position: after } = await running.kv('orders').put('large', new Uint8Array(3_000_000))
  const watch = running.watch({ namespace: 'orders', after })[Symbol.asyncIterator]()
  for (const change of changes) {
    await change()
    const fresh = await open(cluster, behind)
    for (const [writer, reader] of [
      [running, fresh],
      [fresh, running],
    ] as const) {
      const value = crypto.randomUUID()
      const done = await writer.kv('orders').put('order', value)
      expect((await done.receipt()).position).toBe(done.position)
      for (const how of [{}, { confirmed: true }, { replicas: 'quorum' }] as const)
        expect((await reader.kv('orders').get('order', how))?.value).toBe(value)
      expect((await watch.next()).value).toMatchObject({ value, position: done.position })
    }
  }
  await watch.return?.(undefined)
  expect((await running.kv('orders').get('large'))?.value).toHaveLength(3_000_000)
}

describe('behind nginx', () => {
  let cluster: ProcessCluster
  beforeAll(async () => {
    cluster = await startProcesses()
    await createKv(cluster, 'orders')
  })
  afterAll(() => cluster.close())

  async function lead(node: number): Promise<void> {
    const admin = await openAdmin(cluster.directory, cluster.log)
    const { peerId } = await cluster.log.replicas.connection(cluster.profile.endpoints[node - 1]).status()
    await eventually(async () => {
      if ((await leaderOf(cluster)) !== node) await admin.transferLeadership(peerId)
      expect(await leaderOf(cluster)).toBe(node)
    }).finally(() => admin.close())
  }

  const layouts = {
    'a proxy for each node': (nodes: readonly string[]) => nodes.map((node) => [node]),
    'one balancer': (nodes: readonly string[]) => [nodes],
    'a proxy for only one node': (nodes: readonly string[]) => [nodes.slice(0, 1)],
  }
  describe.each(['grpc_pass', 'proxy_pass'] as const)('with %s', (directive) => {
    test.each(Object.entries(layouts))('and %s, calls work whichever node leads', async (_name, layout) => {
      const behind = await startNginx(directive, layout(cluster.profile.endpoints))
      await expectCallsAfter(
        cluster,
        behind,
        [1, 2, 3].map((node) => () => lead(node)),
      )
    })
  })

  test('a client whose session was evicted writes again, and every node confirms an erasure', async () => {
    const log = await open(cluster, await startNginx('proxy_pass', [cluster.profile.endpoints]))
    await log.kv('orders').put('secret', 1)
    for (let i = 0; i < 16; i++)
      await (await open(cluster, { endpoints: cluster.profile.endpoints })).kv('orders').put('other', i)
    const { replicas } = await log.untilErased(await log.kv('orders').erase('secret'))
    expect(replicas.map(({ isDone }) => isDone)).toEqual([true, true, true])
    expect((await log.status()).replicas.map(({ status }) => status?.role).toSorted()).toEqual([
      'follower',
      'follower',
      'leader',
    ])
  })

  test('a watch leaves a node that hangs, although its proxy answers pings', async () => {
    await lead(2)
    const log = await open(
      cluster,
      await startNginx('grpc_pass', layouts['a proxy for each node'](cluster.profile.endpoints)),
    )
    const orders = cluster.log.kv('orders')
    const { position: after } = await orders.put('order', 1)
    const watch = log.watch({ namespace: 'orders', after })[Symbol.asyncIterator]()
    await orders.put('order', 2)
    expect((await watch.next()).value).toMatchObject({ value: 2 })
    cluster.signal(1, 'SIGSTOP')
    onTestFinished(() => cluster.signal(1, 'SIGCONT'))
    await orders.put('order', 3)
    expect((await watch.next()).value).toMatchObject({ value: 3 })
  })

  test('groups can be enabled and used through one balancer, also while a node is down', async () => {
    const behind = await startNginx('grpc_pass', [cluster.profile.endpoints])
    await new Operator(await open(cluster, behind)).enableGroups()
    await expectCallsAfter(cluster, behind, [() => cluster.kill(1), () => cluster.start(1), () => cluster.kill(2)])
  })

  test('a timeout names the answer of the proxy', async () => {
    const log = await open(cluster, await startNginx('proxy_pass', [cluster.profile.endpoints]))
    await log.kv('orders').put('order', 1)
    await cluster.stopNodes()
    await expect(log.kv('orders').get('order', { timeoutMs: 3000 })).rejects.toThrow('HTTP 502')
    await expect(log.kv('orders').put('order', 2, { timeoutMs: 3000 })).rejects.toThrow('HTTP 502')
  })
})

test.each(['hidden addresses', 'its address'])(
  'behind a TCP balancer, with nodes that advertise %s, clients check the key of each node',
  async (kind) => {
    const targets: string[] = []
    const balancer = await listenTcp(targets)
    const advertised = await Promise.all([1, 2, 3].map(async () => (kind === 'its address' ? balancer : listenTcp())))
    const cluster = await startProcesses({
      async prepare(nodes) {
        targets.push(...(await readProfile(join(nodes[0]!.directory, '../..'))).endpoints)
        for (const [i, { configFile }] of nodes.entries()) {
          const text = (await readFile(configFile, 'utf8')).replaceAll(
            /https:[^"]+/g,
            (url) => advertised[targets.indexOf(url)]!,
          )
          await writeFile(configFile, `${text}\n[advertise]\napi = "${advertised[i]!}"\n`)
        }
      },
    })
    onTestFinished(() => cluster.close())
    await createKv(cluster, 'orders')
    const behind = { endpoints: [balancer] }
    const log = await open(cluster, behind)
    const keys = (await log.status()).replicas.map(({ endpoint }) => log.replicas.connection(endpoint).peerKey)
    expect(new Set(keys)).toEqual(new Set(log.view.signers.members.map(({ tlsKey }) => tlsKey)))
    let killed = 0
    await expectCallsAfter(cluster, behind, [
      () => undefined,
      async () => cluster.kill((killed = await leaderOf(cluster))),
    ])

    // Clients that start while only one node runs find the others when those return.
    await cluster.kill((killed % 3) + 1)
    const early = await Promise.all([open(cluster, behind), open(cluster, behind)])
    for (const each of early) await each.status({ timeoutMs: 5000 })
    await cluster.start(killed)
    await log.kv('orders').put('order', 'last')
    expect((await early[0].kv('orders').get('order', { confirmed: true }))?.value).toBe('last')
    expect((await early[1].kv('orders').get('order', { replicas: 'quorum' }))?.value).toBe('last')
  },
)
