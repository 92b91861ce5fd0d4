/** Three real nodes behind a line of 2 Mbit/s with a round trip of 100 ms. All calls have the default options. */
import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { Cipherlog, inMemory, type OpenOptions } from '@cipherlog/client'
import { connectCluster, cosignerMemberOf, freePorts, readNodeKeys } from '@cipherlog/server'
import { eventually } from '@cipherlog/testkit/eventually'
import { parse, stringify } from 'smol-toml'
import { describe, expect, test, type TestContext } from 'vitest'
import { fetchBackup } from '../../../packages/recovery/src/backup/fetch-backup.ts'
import { followCluster } from '../../../packages/recovery/src/follow/follow-cluster.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'
import { waitForLeader } from '../../support/observe.ts'
import { fast, SlowLine, type Speed } from '../../support/slow-line.ts'

const slow: Speed = { megabitsPerSecond: 2, roundTripMs: 100 }
const portOf = (address: string): number => Number(address.split(':').at(-1))
const same = (a: unknown, b: Uint8Array): boolean => Buffer.compare(a as Uint8Array, b) === 0

interface NodeToml {
  listen: { api: string; peers: string }
  advertise?: object
  storage?: object
  peers: { address: string }[]
}

/** @param change - gets the configuration of each node, and all of them as they were. */
async function start(
  { onTestFinished }: TestContext,
  change: (config: NodeToml, line: SlowLine, all: readonly NodeToml[]) => Promise<void>,
) {
  const line = new SlowLine()
  const configs: NodeToml[] = []
  const cluster = await startProcesses({
    async prepare(nodes) {
      for (const { configFile } of nodes) configs.push(parse(await readFile(configFile, 'utf8')) as unknown as NodeToml)
      const before = structuredClone(configs)
      for (const [i, config] of configs.entries()) {
        await change(config, line, before)
        await writeFile(nodes[i]!.configFile, stringify(config))
      }
    },
  })
  onTestFinished(async () => {
    line.speed = fast
    await cluster.close()
    line.close()
  })
  await createKv(cluster, 'scans')
  /** Runs `work` on a fast and then on the slow line. @returns the ratio of the bytes. */
  const compare = async (
    work: () => Promise<unknown>,
    prepare?: () => Promise<unknown>,
    at = slow,
  ): Promise<number> => {
    const bytes: number[] = []
    for (const speed of [fast, at]) {
      await prepare?.()
      Object.assign(line, { speed, bytes: 0 })
      await work()
      bytes.push(line.bytes)
      line.speed = fast
    }
    return bytes[1]! / bytes[0]!
  }
  return { cluster, line, configs, compare }
}

/** The line lies between the clients and all nodes. */
const startForClients = (context: TestContext) =>
  start(context, async (config, line) => {
    const [port] = await freePorts(1)
    await line.relay(port!, portOf(config.listen.api))
    config.advertise = { api: `https://${config.listen.api}` }
    config.listen.api = `127.0.0.1:${port}`
  })

async function withClient<T>(cluster: ProcessCluster, use: (log: Cipherlog) => Promise<T>, options?: OpenOptions) {
  await using log = await Cipherlog.open(cluster.directory, { passphrase, memory: inMemory(), ...options })
  return await use(log)
}

/** Large records, and many small ones. */
async function fill({ log }: ProcessCluster, large: number, small: number): Promise<void> {
  const kv = log.kv('scans')
  await Promise.all(Array.from({ length: small }, (_, i) => kv.put(`small-${i}`, { i, text: 'x'.repeat(200) })))
  for (let i = 0; i < large; i++) await kv.put(`large-${i}`, randomBytes(500_000))
  await (await kv.put('last', 0)).receipt()
}

describe.concurrent('a slow line carries at most 1.3 times the bytes of a fast one', { timeout: 400_000 }, () => {
  test('a value that takes longer than the limit of a request, in both directions', async (context) => {
    const { cluster, compare } = await startForClients(context)
    const value = randomBytes(6_000_000)
    expect(await compare(() => withClient(cluster, (log) => log.kv('scans').put('a', value)))).toBeLessThan(1.3)
    const get = async (log: Cipherlog) => expect(same((await log.kv('scans').get('a'))?.value, value)).toBe(true)
    expect(await compare(() => withClient(cluster, get))).toBeLessThan(1.3)
  })

  test('a value just above the minimum rate, in both directions', async (context) => {
    const { cluster, compare } = await startForClients(context)
    const [value, slowest] = [randomBytes(1_200_000), { ...slow, megabitsPerSecond: 0.3 }]
    const put = (log: Cipherlog) => log.kv('scans').put('a', value)
    expect(await compare(() => withClient(cluster, put), undefined, slowest)).toBeLessThan(1.3)
    const get = async (log: Cipherlog) => expect(same((await log.kv('scans').get('a'))?.value, value)).toBe(true)
    expect(await compare(() => withClient(cluster, get), undefined, slowest)).toBeLessThan(1.3)
  })

  test('a file in both directions, and a confirmed read', async (context) => {
    const { cluster, compare } = await startForClients(context)
    const content = randomBytes(6_000_000)
    expect(await compare(() => withClient(cluster, (log) => log.files('scans').put('a', content)))).toBeLessThan(1.3)
    const get = async (log: Cipherlog): Promise<void> => {
      const file = await log.files('scans').get('a')
      expect(same(Buffer.concat(await Readable.from(file!.stream()).toArray()), content)).toBe(true)
    }
    expect(await compare(() => withClient(cluster, get))).toBeLessThan(1.3)
    const value = content.subarray(0, 4_500_000)
    await cluster.log.kv('scans').put('b', value)
    const confirm = async (log: Cipherlog) =>
      expect(same((await log.kv('scans').get('b', { confirmed: true }))?.value, value)).toBe(true)
    expect(await compare(() => withClient(cluster, confirm))).toBeLessThan(1.3)
  })

  test('a list, a view and a watch', async (context) => {
    const { cluster, compare } = await startForClients(context)
    await fill(cluster, 6, 1500)
    const count = 1507
    const list = async (log: Cipherlog) =>
      expect((await Readable.from(log.kv('scans').list()).toArray()).length).toBe(count)
    expect(await compare(() => withClient(cluster, list))).toBeLessThan(1.3)
    const view = async (log: Cipherlog): Promise<void> => {
      await using db = await log.sql(['scans'])
      expect(await db.query('select count(*) as count from scans')).toEqual([{ count }])
    }
    expect(await compare(() => withClient(cluster, view))).toBeLessThan(1.3)
    const watch = async (log: Cipherlog): Promise<void> => {
      let seen = 0
      for await (const _ of log.watch({ namespace: 'scans', proven: true })) if (++seen === count) break
    }
    expect(await compare(() => withClient(cluster, watch))).toBeLessThan(1.3)
  })

  test('a query of a view that has to catch up with megabytes of writes', async (context) => {
    const { cluster, compare } = await startForClients(context)
    await withClient(cluster, async (log) => {
      const file = join(cluster.directory, 'view.db')
      let round = 0
      const write = async (): Promise<void> => {
        await (await log.sql(['scans'], { file })).close()
        await fill(cluster, 9, 500)
        await cluster.log.kv('scans').put('round', { round: ++round })
      }
      const query = async (): Promise<void> => {
        await using db = await log.sql(['scans'], { file })
        expect(await db.query("select value ->> 'round' as round from scans where name = 'round'")).toEqual([{ round }])
      }
      expect(await compare(query, write)).toBeLessThan(1.3)
    })
  })

  test('a backup, and a continuous one', async (context) => {
    const { cluster, line, configs, compare } = await start(context, async () => undefined)
    await fill(cluster, 8, 500)
    const keys = await Promise.all(cluster.nodes.map((node) => readNodeKeys(node.keysFile)))
    const accept = keys.map((each) => cosignerMemberOf(each).tlsKey)
    const ports = await Promise.all(configs.map(({ listen }) => line.relay(portOf(listen.peers))))
    const connect = (port: number) => connectCluster({ address: { host: '127.0.0.1', port }, keys: keys[0]!, accept })
    let copies = 0
    const folder = (): string => join(cluster.directory, `backup-${copies++}`)
    const backUp = async (): Promise<void> => {
      const node = await connect(ports[0]!)
      const unused = (): Promise<never> => Promise.reject(new Error('the cluster has one log'))
      await fetchBackup(node, { to: folder(), earlier: [], mark: unused, others: unused, onProgress() {} }).finally(
        node.close,
      )
    }
    expect(await compare(backUp)).toBeLessThan(1.3)
    const warnings: string[] = []
    const follow = () =>
      followCluster(folder(), {
        cluster: cluster.log.cluster,
        connect: () => Promise.all(ports.map(connect)),
        once: true,
        signal: context.signal,
        onCurrent() {},
        warn: (sentence) => warnings.push(sentence),
      })
    expect(await compare(follow)).toBeLessThan(1.3)
    expect(warnings).toEqual([])
  })

  test.for([
    { from: 'the log', storage: {} },
    { from: 'a snapshot', storage: { log_entries_max: 100, log_bytes_max: 4 * 2 ** 20 } },
  ])('a node that catches up from $from', async ({ from, storage }, context) => {
    const { cluster, compare } = await start(context, async (config, line, all) => {
      config.storage = { ...config.storage, ...storage }
      const third = all[2]!.listen.peers
      for (const peer of config.peers)
        if (config.listen.peers === third || peer.address === third)
          peer.address = `127.0.0.1:${await line.relay(portOf(peer.address))}`
    })
    const statusOf = async (node: number) =>
      (await cluster.log.status()).replicas.find(({ endpoint }) => endpoint === cluster.profile.endpoints[node - 1])
        ?.status
    let wanted = 0
    const fallBehind = async (): Promise<void> => {
      await cluster.stop(3)
      await waitForLeader(cluster, [1, 2])
      await fill(cluster, 10, 6000)
      for (let i = 0; i < 250; i++) await cluster.log.kv('scans').put('single', i)
      wanted = (await cluster.log.kv('scans').put('last', 0)).leaf + 1
    }
    const catchUp = async (): Promise<void> => {
      await cluster.start(3)
      const isWhole = async (): Promise<boolean> => {
        const status = await statusOf(3)
        return status !== undefined && status.treeSize >= wanted && status.trailFrom === 0
      }
      await context.expect.poll(isWhole, { timeout: 200_000, interval: 250 }).toBe(true)
    }
    expect(await compare(catchUp, fallBehind)).toBeLessThan(1.3)
    const said = await readFile(cluster.nodes[2]!.logFile, 'utf8')
    expect(said.includes('a snapshot is offered')).toBe(from === 'a snapshot')
  })

  test('a trickle is left for another replica and cancelled, and limits that the caller has set hold', async (context) => {
    const { cluster, line, configs } = await startForClients(context)
    const value = randomBytes(2_000_000)
    await (await cluster.log.kv('scans').put('a', value)).receipt()
    await withClient(cluster, async (log) => {
      await log.kv('scans').get('none')
      const trickling = configs[cluster.profile.endpoints.indexOf(log.replicas.preferred)]!
      const connection = await log.replicas.read(async (preferred) => preferred)
      let outcome: unknown
      const values = connection.values.bind(connection)
      connection.values = (...asked) => values(...asked).catch((error: unknown) => Promise.reject((outcome = error)))
      // The value would take two minutes.
      line.trickles.set(portOf(trickling.listen.api), 0.128)
      expect(same((await log.kv('scans').get('a'))?.value, value)).toBe(true)
      await eventually(() => expect(outcome).toMatchObject({ code: 'ERR_CANCELED' }))
      line.trickles.clear()
    })
    line.speed = slow
    const late = { code: 'ERR_TIMEOUT' }
    await withClient(cluster, (log) =>
      expect(log.kv('scans').get('a', { timeoutMs: 3000 })).rejects.toMatchObject(late),
    )
    const confirmed = (log: Cipherlog) =>
      expect(log.kv('scans').get('a', { confirmed: true })).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
    await withClient(cluster, confirmed, { readMsMax: 4000 })
  })
})
