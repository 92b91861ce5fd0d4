/** `cipherlog bridge` against a real broker: the commands of docs/coding/agent.md, credentials, and streams that lose messages. */
import { execFileSync } from 'node:child_process'
import { cp, rm, writeFile } from 'node:fs/promises'
import { createConnection } from 'node:net'
import { dirname, join } from 'node:path'
import { run } from '@cipherlog/cli'
import { jetstreamManager, type JetStreamManager } from '@nats-io/jetstream'
import { connect, headers, nkeys, type NodeConnectionOptions } from '@nats-io/transport-node'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'
import { codeBlocksOf } from '../support/manual.ts'
import { startNats, type NatsServer } from '../support/nats.ts'

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses({ nodes: 1 })
  await createKv(cluster, 'inbox')
})
afterAll(() => cluster.close())

/** Starts a command line, which `stop` interrupts as Ctrl-C does. */
function start({ url }: NatsServer, line: string, env: Record<string, string> = {}) {
  const interrupt = new AbortController()
  const io = testIo({ CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase, NATS_URL: url, ...env })
  const ended = run(line.split(' '), { ...io, stopSignal: () => interrupt.signal }).then((code) => ({
    code,
    text: io.out() + io.err(),
  }))
  return { ended, out: () => io.out(), stop: () => (interrupt.abort(), ended) }
}

async function expectEnd(command: ReturnType<typeof start>, code: number, text: string): Promise<string> {
  const ended = await command.ended
  expect(ended).toEqual({ code, text: expect.stringContaining(text) as string })
  return ended.text
}

async function manage<T>(
  { url }: NatsServer,
  use: (manager: JetStreamManager) => Promise<T>,
  options: NodeConnectionOptions = {},
): Promise<T> {
  const connection = await connect({ servers: url, ...options })
  return use(await jetstreamManager(connection)).finally(() => connection.close())
}

const publish = (broker: NatsServer, subject: string, count: number) =>
  manage(broker, async (manager) => {
    for (let i = 0; i < count; i++) await manager.jetstream().publish(subject, `${i}`)
  })

test('the commands of the manual seal a stream and feed one, across a restart of the broker', async () => {
  const broker = await startNats()
  const given = headers()
  for (const value of ['a', 'b']) given.append('Trace', value)
  const data = Uint8Array.of(0, 255, 13, 10)
  await manage(broker, async (manager) => {
    await manager.streams.add({ name: 'ORDERS', subjects: ['orders.>'] })
    await manager.streams.add({ name: 'CHANGES', subjects: ['changes.>'], max_msg_size: 2000 })
    await manager.jetstream().publish('orders.größe', data, { headers: given })
  })
  const blocks = (await codeBlocksOf('docs/coding/agent.md', 'Connect NATS JetStream')).filter(
    ({ language }) => language === 'sh',
  )
  const lines = blocks.flatMap(({ code }) => code.match(/(?<=^npx cipherlog ).+/gm) ?? [])
  for (const name of ['orders', 'customers', 'consumers'])
    await expectEnd(start(broker, `namespaces create ${name} --machine kv`), 0, '')
  const running: ReturnType<typeof start>[] = []
  for (const line of lines) {
    const command = start(broker, line)
    if (!line.startsWith('bridge')) await expectEnd(command, 0, '')
    else running.push(command)
    if (line.startsWith('bridge in')) await expect.poll(command.out).toContain('Messages sealed: 1')
  }
  const orders = cluster.log.kv('orders', { partition: 'ORDERS' })
  const first = { sequence: 1, subject: 'orders.größe', headers: { Trace: ['a', 'b'] }, data }
  expect((await orders.get('1'))?.value).toEqual({ ...first, time: expect.any(Date) as Date })
  const changes = () =>
    manage(broker, async ({ streams }) => {
      const { messages: length } = (await streams.info('CHANGES')).state
      const stored = await Promise.all(Array.from({ length }, (_, i) => streams.getMessage('CHANGES', { seq: i + 1 })))
      return stored.map((message) => ({ id: message!.header.get('Nats-Msg-Id'), ...message!.json<object>() }))
    })
  await expect.poll(changes).toHaveLength(1)

  await broker.kill()
  const { position } = await cluster.log.kv('customers').put('large', 'x'.repeat(2000))
  for (const { out } of running) await expect.poll(out).toContain('Trying again.')
  await broker.start()
  await publish(broker, 'orders.new', 1)
  await expect.poll(() => orders.get('2')).toBeDefined()
  await expect.poll(changes).toMatchObject([{ name: 'ada' }, { id: position, position, problem: 'ERR_BRIDGE_MESSAGE' }])
  expect(await Promise.all(running.map(({ stop }) => stop()))).toMatchObject([{ code: 0 }, { code: 0 }])
})

test('limits, a lost tail and a new stream of the same name each stop the bridge', async () => {
  const broker = await startNats()
  const config = { name: 'SHORT', subjects: ['short'], max_msgs: 3 }
  const seal = (more = '') => start(broker, `bridge in SHORT inbox --once --json${more}`)
  await expectEnd(seal(), 78, 'stream not found')
  await manage(broker, ({ streams }) => streams.add(config))
  await publish(broker, 'short', 2)
  await expectEnd(seal(), 0, '{"event":"stopped","sealed":2,"sequence":2,"pending":0}')
  await publish(broker, 'short', 5)
  await expectEnd(seal(), 1, 'has deleted messages 3 to 4')

  await broker.kill('SIGINT')
  await expectEnd(seal(), 69, 'NATS is not available')
  await cp(broker.store, `${broker.store}.old`, { recursive: true })
  await broker.start()
  await publish(broker, 'short', 1)
  await expectEnd(seal(' --skip-gaps'), 0, '{"event":"gap","first":3,"last":5}')
  await broker.kill()
  await rm(broker.store, { recursive: true })
  await cp(`${broker.store}.old`, broker.store, { recursive: true })
  await broker.start()
  await publish(broker, 'short', 2)
  const [since] = / --since \S+?Z/.exec(await expectEnd(seal(), 1, 'ERR_BRIDGE_DIVERGED'))!
  await expectEnd(seal(` --partition second${since}`), 0, '"sealed":2,"sequence":9')

  const running = start(broker, 'bridge in SHORT inbox --partition second')
  await expect.poll(running.out).toContain('Sealing')
  await manage(broker, async ({ streams }) => {
    await streams.delete('SHORT')
    await streams.add(config)
    await streams.add({ name: 'QUEUE', subjects: ['queue'], retention: 'workqueue' })
  })
  await running.ended
  await publish(broker, 'short', 20)
  await expectEnd(seal(' --partition second --skip-gaps'), 1, 'ERR_BRIDGE_DIVERGED')
  await expectEnd(start(broker, 'bridge in QUEUE inbox'), 78, 'retention policy workqueue')
})

test('malformed headers and a message that is too large are named, and can be skipped', async () => {
  const broker = await startNats('max_payload: 10MB')
  await manage(broker, ({ streams }) => streams.add({ name: 'ODD', subjects: ['odd'] }))
  // The official client refuses to send such a header.
  const head = 'NATS/1.0\r\nno name: 1\r\n\r\n'
  const socket = createConnection(broker.port, '127.0.0.1').resume()
  socket.end(`CONNECT {"headers":true}\r\nHPUB odd ${head.length} ${head.length}\r\n${head}\r\n`)
  await expect.poll(() => manage(broker, ({ streams }) => streams.getMessage('ODD', { seq: 1 }))).not.toBeNull()
  await manage(broker, (manager) => manager.jetstream().publish('odd', new Uint8Array(9_000_000)))
  await publish(broker, 'odd', 1)
  const seal = () => start(broker, 'bridge in ODD inbox --once --skip-gaps')
  for (const [i, why] of ['its headers are malformed', 'its 9000000 bytes'].entries()) {
    await expectEnd(seal(), 1, `Message ${i + 1} of stream ODD cannot be sealed: ${why}`)
    await manage(broker, ({ streams }) => streams.deleteMessage('ODD', i + 1, false))
  }
  await expectEnd(seal(), 0, 'Messages sealed: 1, up to number 3')
})

test('credentials and certificates come from the environment, and no secret is printed', async () => {
  const [key, cert, seedFile] = ['key.pem', 'cert.pem', 'seed'].map((name) =>
    join(dirname(cluster.directory), name),
  ) as [string, string, string]
  const names = ['-subj', '/CN=localhost', '-addext', 'subjectAltName=DNS:localhost,IP:127.0.0.1']
  execFileSync('openssl', ['req', '-x509', '-newkey', 'ed25519', '-nodes', '-keyout', key, '-out', cert, ...names], {
    stdio: 'ignore',
  })
  const nkey = nkeys.createUser()
  await writeFile(seedFile, Buffer.concat([nkey.getSeed(), Buffer.from('\n')]))
  const needed = [
    'STREAM.INFO.SAFE',
    'STREAM.MSG.GET.SAFE',
    'CONSUMER.*.SAFE',
    'CONSUMER.*.SAFE.*',
    'CONSUMER.MSG.NEXT.SAFE.*',
  ]
  const users = [
    { user: 'admin', password: 'secret-1' },
    { user: 'guest', password: 'secret-2', permissions: { publish: ['other'] } },
    { nkey: nkey.getPublicKey(), permissions: { publish: needed.map((end) => `$JS.API.${end}`) } },
  ]
  const broker = await startNats(
    `tls { cert_file: "${cert}", key_file: "${key}", ca_file: "${cert}", verify: true }\nauthorization { users: ${JSON.stringify(users)} }`,
  )
  const prepare = async (manager: JetStreamManager) => {
    await manager.streams.add({ name: 'SAFE', subjects: ['safe'] })
    await manager.jetstream().publish('safe')
  }
  await manage(broker, prepare, {
    user: 'admin',
    pass: 'secret-1',
    tls: { caFile: cert, certFile: cert, keyFile: key },
  })
  const tls = { NATS_CA: cert, NATS_CERT: cert, NATS_KEY: key }
  const admin = { NATS_USER: 'admin', NATS_PASSWORD: 'secret-1' }
  const cases: [Record<string, string>, number, string][] = [
    [{ ...tls, NATS_NKEY: seedFile }, 0, 'Messages sealed: 1'],
    [{ ...tls, ...admin }, 0, 'Messages sealed: 0'],
    [admin, 78, 'certificate'],
    [{ ...tls, ...admin, NATS_PASSWORD: 'secret-3' }, 78, 'Authorization Violation'],
    [{ ...tls, NATS_USER: 'guest', NATS_PASSWORD: 'secret-2' }, 78, 'Permissions Violation'],
    [{ ...tls, NATS_CREDS: seedFile }, 78, 'credentials'],
    [{ NATS_URL: `nats://admin:secret-1@127.0.0.1:${broker.port}` }, 2, 'Credentials belong in'],
    [{ NATS_URL: `tls://127.0.0.1:${(await startNats()).port}` }, 78, 'tls'],
  ]
  for (const [env, code, text] of cases) {
    expect(await expectEnd(start(broker, 'bridge in SAFE inbox --once', env), code, text)).not.toContain('secret-')
  }
})

test('three subjects of one stream each get every entry, and another stream gets a warning', async () => {
  const [broker, other] = [await startNats(), await startNats()]
  for (const each of [broker, other])
    await manage(each, ({ streams }) => streams.add({ name: 'FAN', subjects: ['fan.*'] }))
  for (const name of ['fanned', 'fan-offsets']) await createKv(cluster, name)
  for (const n of [1, 2, 3]) await cluster.log.kv('fanned').put('n', n)
  const feed = (to: NatsServer, subject: string) => start(to, `bridge out fanned fan.${subject} --offsets fan-offsets`)
  const feeds = ['a', 'b', 'c'].map((subject) => feed(broker, subject))
  const counts = () =>
    manage(broker, async ({ streams }) => (await streams.info('FAN', { subjects_filter: '>' })).state.subjects)
  await expect.poll(counts).toEqual({ 'fan.a': 3, 'fan.b': 3, 'fan.c': 3 })
  for (const each of feeds) await each.stop()
  const moved = feed(other, 'a')
  await expect.poll(moved.out).toContain('It gets only the newer ones')
  await moved.stop()
})

test('a bridge that runs from a secret leaves no consumer behind', async () => {
  const broker = await startNats()
  await manage(broker, ({ streams }) => streams.add({ name: 'ONE', subjects: ['one'], max_consumers: 1 }))
  const printed = await expectEnd(start(broker, 'clients add sidecar --secret --read --grant inbox'), 0, '')
  const env = {
    CIPHERLOG_DIR: join(cluster.directory, 'none'),
    CIPHERLOG_SECRET: /cipherlog-secret:\S+/.exec(printed)![0],
  }
  for (const count of [1, 2]) {
    await publish(broker, 'one', count)
    await expectEnd(start(broker, 'bridge in ONE inbox --once', env), 0, `Messages sealed: ${count}`)
  }
})

test('new offsets publish all entries again after a purge, and none that the stream still has', async () => {
  const broker = await startNats()
  await manage(broker, ({ streams }) => streams.add({ name: 'AGAIN', subjects: ['again'] }))
  await createKv(cluster, 'repeated')
  for (const name of ['ada', 'bob']) await cluster.log.kv('repeated').put(name, 1)
  async function countAfter(offsets: string): Promise<number> {
    await createKv(cluster, offsets)
    const command = start(broker, `bridge out repeated again --offsets ${offsets}`)
    await expect.poll(command.out).toContain('Messages published: 2')
    expect(await command.stop()).toMatchObject({ code: 0 })
    return manage(broker, async ({ streams }) => (await streams.info('AGAIN')).state.messages)
  }
  expect([await countAfter('offsets-1'), await countAfter('offsets-2')]).toEqual([2, 2])
  for (const offsets of ['offsets-3', 'offsets-4']) {
    await manage(broker, ({ streams }) => streams.purge('AGAIN'))
    expect(await countAfter(offsets)).toBe(2)
  }
})
