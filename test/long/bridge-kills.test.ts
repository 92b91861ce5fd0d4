/**
 * Messages pass `cipherlog bridge in` while the bridge, the broker and the nodes are killed, and each is on the log once and in
 * order. The run begins with one log, and continues with groups, a split and a second bridge. Real processes.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { listGroups } from '@cipherlog/operator'
import { utf8ToString } from '@cipherlog/core'
import { Prng } from '@cipherlog/testkit'
import { jetstreamManager } from '@nats-io/jetstream'
import { connect } from '@nats-io/transport-node'
import { seed } from '@cipherlog/testkit/seed'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses } from '../integration/processes.ts'
import { startNats } from '../support/nats.ts'
import { caughtUp, waitForLeader } from '../support/observe.ts'

const total = Number(process.env['CIPHERLOG_BRIDGE_MESSAGES'] ?? 100_000)
const kills = 10
const program = join(import.meta.dirname, '../../packages/cli/bin/cipherlog.js')

test(`${total} messages are sealed once through ${kills} kills (seed ${seed})`, { timeout: 900_000 }, async () => {
  const random = new Prng(seed)
  const broker = await startNats()
  const cluster = await startProcesses()
  onTestFinished(() => cluster.close())
  await createKv(cluster, 'events')
  const env = { CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase, NATS_URL: broker.url }

  let published = 0
  async function publishUpTo(count: number): Promise<void> {
    const connection = await connect({ servers: broker.url })
    const manager = await jetstreamManager(connection)
    if (published === 0) await manager.streams.add({ name: 'EVENTS', subjects: ['events.>'] })
    const client = manager.jetstream()
    while (published < count) {
      const length = Math.min(500, count - published)
      await Promise.all(Array.from({ length }, () => client.publish('events.new', `message ${++published}`)))
    }
    await connection.close()
  }

  const bridges: ChildProcess[] = []
  const startBridge = (): ChildProcess =>
    spawn(process.execPath, [program, 'bridge', 'in', 'EVENTS', 'events'], {
      env: { ...process.env, ...env },
      stdio: ['ignore', 'inherit', 'inherit'],
    })
  onTestFinished(() => bridges.forEach((bridge) => bridge.kill('SIGKILL')))
  const offsets = cluster.log.kv<{ sequence: number }>('events', { partition: 'EVENTS' })
  async function sealedUpTo(count: number): Promise<void> {
    while (((await offsets.get('offset', { timeoutMs: 60_000 }))?.value.sequence ?? 0) < count) {
      expect(bridges.map(({ exitCode }) => exitCode)).toEqual(bridges.map(() => null))
      await sleep(50)
    }
  }

  const victims = {
    async bridge() {
      const i = random.between(0, bridges.length - 1)
      bridges[i]!.kill('SIGKILL')
      await once(bridges[i]!, 'exit')
      bridges[i] = startBridge()
    },
    async broker() {
      await broker.kill()
      await sleep(random.between(0, 1500))
      await broker.start()
    },
    async node() {
      const node = random.between(0, 1) === 0 ? await waitForLeader(cluster, [1, 2, 3]) : random.between(1, 3)
      await cluster.kill(node)
      await sleep(random.between(0, 1500))
      await cluster.start(node)
      await caughtUp(cluster, node, 120_000)
    },
  }

  bridges.push(startBridge())
  const share = Math.floor(total / kills)
  const first = random.between(0, 2)
  for (let kill = 0; kill < kills; kill++) {
    await publishUpTo(kill === kills - 1 ? total : (kill + 1) * share)
    if (kill === 3) {
      await cluster.operator.enableGroups()
      await cluster.operator.setPlacement({ paused: true })
    }
    if (kill === 5) bridges.push(startBridge())
    if (kill === 7) {
      const group = (await listGroups(cluster.log)).find(({ successors }) => successors.length === 0)!
      const io = testIo(env)
      expect(await run(['cluster', 'groups', 'split', group.group, '--at', 'events'], io), io.err()).toBe(0)
    }
    await sealedUpTo(kill * share + random.between(1, share >> 1))
    const [name, killIt] = Object.entries(victims)[(first + kill) % 3]!
    console.log(`Kill ${kill + 1}: ${name}`)
    await killIt()
  }
  await sealedUpTo(total)
  for (const bridge of bridges) {
    bridge.kill('SIGKILL')
    await once(bridge, 'exit')
  }

  let count = 0
  for await (const entry of cluster.log.watch({ namespace: 'events', caughtUp: true })) {
    if (entry.caughtUp) break
    if (entry.verdictName !== 'applied' || entry.name === 'offset') continue
    const { data } = entry.value as { data: Uint8Array }
    expect(`${entry.name}: ${utf8ToString(data)}`).toBe(`${++count}: message ${count}`)
  }
  expect(count).toBe(total)
})
