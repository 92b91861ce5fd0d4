/**
 * The agent and the bridge write to a cluster with groups and retention, while one node changes from the newest release to
 * this version. No write is lost or doubled, both versions drop replaced values, and every trail passes its audit.
 */
import { run } from '@cipherlog/cli'
import { toHex, utf8ToString } from '@cipherlog/core'
import { jetstreamManager } from '@nats-io/jetstream'
import { connect } from '@nats-io/transport-node'
import { seed } from '@cipherlog/testkit/seed'
import { expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { passphrase } from '../integration/processes.ts'
import { startAgent } from '../support/agent.ts'
import { MixedCluster } from '../support/mixed-cluster.ts'
import { startNats } from '../support/nats.ts'

const patient = { timeout: 120_000, interval: 500 }

test(`the agent and the bridge write through an upgrade, with retention (seed ${seed})`, async () => {
  const broker = await startNats()
  const connection = await connect({ servers: broker.url })
  onTestFinished(() => connection.close())
  const manager = await jetstreamManager(connection)
  await manager.streams.add({ name: 'EVENTS', subjects: ['events.>'] })
  const mixed = await MixedCluster.start(seed)
  onTestFinished(() => mixed.close())
  await mixed.split()
  for (const name of ['events', 'visits'])
    await mixed.command('namespaces', 'create', name, '--machine', 'kv', '--keep', '1s')
  const { log, directory } = mixed
  await log.view.refresh()

  const agent = await startAgent(directory)
  onTestFinished(async () => void (await agent.stop()))
  const stopping = new AbortController()
  const env = { CIPHERLOG_DIR: directory, CIPHERLOG_PASSPHRASE: passphrase, NATS_URL: broker.url }
  const io = { ...testIo(env), stopSignal: () => stopping.signal }
  const bridge = run(['bridge', 'in', 'EVENTS', 'events'], io)
  onTestFinished(() => stopping.abort())

  let [rounds, isUpgraded] = [0, false]
  async function write(): Promise<void> {
    for (let roundsAfter = 0; roundsAfter < 10; roundsAfter += Number(isUpgraded)) {
      await manager.jetstream().publish('events.new', `message ${++rounds}`)
      const answer = await agent.call('PUT', '/v1/kv/visits/last', { body: { round: rounds, note: 'x'.repeat(4000) } })
      expect(answer, String(answer.bytes)).toMatchObject({ status: 200 })
    }
  }
  async function logOfVisits() {
    await log.view.logs.renew()
    return (await log.view.logs.newestOf('visits'))[0]!
  }
  const { group, generation } = (await logOfVisits()).view
  async function upgrade(): Promise<void> {
    await expect.poll(() => rounds, patient).toBeGreaterThan(10)
    await mixed.change(1 + (seed % 3))
    // Replicas drop the values of an ended log at once, and those of a running log only after two snapshots.
    await mixed.command('cluster', 'groups', 'split', toHex(group), '--at', 'visits')
  }
  await Promise.all([write(), upgrade().finally(() => (isUpgraded = true))])

  const offsets = log.kv<{ sequence: number }>('events', { partition: 'EVENTS' })
  await expect.poll(async () => (await offsets.get('offset'))?.value.sequence, patient).toBe(rounds)
  stopping.abort()
  expect([await bridge, await agent.stop()], io.err()).toEqual([0, 0])

  async function appliedIn(namespace: string) {
    const entries = []
    for await (const entry of log.watch({ namespace, caughtUp: true })) {
      if (entry.caughtUp) break
      if (entry.verdictName === 'applied') entries.push(entry)
    }
    return entries
  }
  // Replaced offsets may have been dropped, and then have no name.
  const messages = (await appliedIn('events')).filter(({ name }) => name !== undefined && name !== 'offset')
  expect(messages.map(({ value }) => utf8ToString((value as { data: Uint8Array }).data))).toEqual(
    Array.from({ length: rounds }, (_, i) => `message ${i + 1}`),
  )
  const visits = await appliedIn('visits')
  expect(visits).toHaveLength(rounds)
  expect((await log.kv('visits').get('last', { confirmed: true }))?.value).toMatchObject({ round: rounds })

  const { replicas } = await logOfVisits()
  const isDropped = async (address: string) =>
    (await replicas.connection(address).leaf(visits[1]!.leaf, generation)).body.every((byte) => byte === 0)
  await expect.poll(() => Promise.all(replicas.addresses.map(isDropped)), patient).toEqual([true, true, true])
  const { body } = await replicas.connection().leaf(visits.at(-1)!.leaf)
  expect(
    body.some((byte) => byte !== 0),
    'the newest value stays',
  ).toBe(true)
  await mixed.finish()
}, 900_000)
