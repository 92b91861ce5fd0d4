/** Streams leave a node that answers clients but cannot follow its log, and they outlast an outage. Real processes. */
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { errorCode } from '@cipherlog/core'
import { readManifest } from '@cipherlog/storage/backup-folder'
import { jetstreamManager } from '@nats-io/jetstream'
import { connect } from '@nats-io/transport-node'
import { afterAll, afterEach, beforeAll, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'
import { startAgent } from '../../support/agent.ts'
import { startNats } from '../../support/nats.ts'
import { allPublished, caughtUp, statusOf, waitForLeader } from '../../support/observe.ts'
import { Relays } from '../../support/relays.ts'

const everyone = [1, 2, 3]
const relays = new Relays()
let cluster: ProcessCluster
/** A backup reads from the peer ports, and would otherwise share the cut links of the first node. */
let withoutRelays: string
beforeAll(async () => {
  cluster = await startProcesses({
    async prepare(nodes) {
      withoutRelays = join(nodes[0]!.directory, '../../direct/1')
      await cp(nodes[0]!.directory, withoutRelays, { recursive: true })
      await relays.prepare(nodes)
    },
  })
  for (const name of ['early', 'orders', 'offsets']) await createKv(cluster, name)
})
afterEach(() => relays.heal())
afterAll(async () => {
  await cluster.close()
  relays.close()
})

/** The values that a stream yields, and the code of an error that ends it. */
function collect(start: (signal: AbortSignal) => AsyncIterable<{ readonly value?: unknown }>): unknown[] {
  const [values, stop] = [[] as unknown[], new AbortController()]
  const ended = (async () => {
    for await (const { value } of start(stop.signal)) values.push(value)
  })().catch((error: unknown) => values.push(errorCode(error) ?? error))
  onTestFinished(async () => void (stop.abort(), await ended))
  return values
}

/** Runs a command until the end of the test. */
function startCommand(...words: string[]): void {
  const stop = new AbortController()
  const io = testIo({ CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase })
  const ended = run(words, { ...io, stopSignal: () => stop.signal })
  onTestFinished(async () => expect((stop.abort(), await ended), io.err()).toBe(0))
}

test('without a quorum a node serves its history and then ends the stream, and the loops of a program wait', async () => {
  const { log, profile } = cluster
  await log.kv('early').put('state', 'before')
  const streams = [false, true].map((proven) => collect((signal) => log.watch({ namespace: 'early', proven, signal })))
  streams.push(collect((signal) => log.consume('early', { namespace: 'early', offsets: 'offsets', signal })))
  await expect.poll(() => streams).toEqual(streams.map(() => ['before']))
  await expect.poll(() => log.kv('offsets').get('early')).toMatchObject({ value: { after: expect.any(String) } })
  await allPublished(cluster)
  for (const node of everyone) relays.isolate(node)
  for (const [at, address] of profile.endpoints.entries()) {
    const leaves: number[] = []
    const read = async (): Promise<void> => {
      const stream = log.replicas
        .connection(address)
        .watch({ fromLeaf: 0, namespace: undefined }, new AbortController().signal)
      for await (const { leaf } of stream) leaves.push(leaf)
    }
    await expect(read()).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE', details: { because: 'not-following' } })
    expect(leaves).toHaveLength((await statusOf(cluster, at + 1))!.treeSize)
  }
  const late = collect((signal) => log.watch({ namespace: 'early', signal }))
  relays.heal()
  await waitForLeader(cluster, everyone)
  await log.kv('early').put('state', 'after')
  await expect.poll(() => [...streams, late]).toEqual([...streams, late].map(() => ['before', 'after']))
})

test('watches, a consumer, the agent, the bridge and a continuous backup go on while each node in turn is cut off', async () => {
  const { log, directory, operator } = cluster
  await operator.enableGroups({})
  const broker = await startNats()
  const connection = await connect({ servers: broker.url })
  onTestFinished(() => connection.close())
  const manager = await jetstreamManager(connection)
  await manager.streams.add({ name: 'ORDERS', subjects: ['orders'] })
  startCommand('bridge', 'out', 'orders', 'orders', '--offsets', 'offsets', '--server', broker.url)
  const followed = join(directory, '..', 'followed')
  startCommand('backup', followed, '--follow', '--node', withoutRelays)
  const agent = await startAgent(directory)
  const streams = {
    watch: collect((signal) => log.watch({ namespace: 'orders', signal })),
    proven: collect((signal) => log.watch({ namespace: 'orders', proven: true, signal })),
    consumer: collect((signal) =>
      log.consume('mailer', { namespace: 'orders', offsets: 'offsets', standby: true, signal }),
    ),
    agent: collect(async function* (signal) {
      signal.addEventListener('abort', () => void agent.stop())
      for await (const { event, data } of agent.events('/v1/watch?namespace=orders')) if (event === 'entry') yield data
    }),
  }
  const written: number[] = []
  for (const node of [0, ...everyone]) {
    relays.isolate(node)
    await log.kv('orders').put('state', node)
    const writtenAt = Date.now()
    written.push(node)
    await expect.poll(() => streams).toEqual({ watch: written, proven: written, consumer: written, agent: written })
    await expect.poll(async () => (await manager.streams.info('ORDERS')).state.messages).toBe(written.length)
    await expect.poll(async () => (await readManifest(followed))?.time ?? 0).toBeGreaterThan(writtenAt)
    relays.heal()
    if (node === 0) continue
    await waitForLeader(cluster, everyone)
    await caughtUp(cluster, node)
  }
}, 300_000)
