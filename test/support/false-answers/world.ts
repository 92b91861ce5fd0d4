/** Three nodes whose records lie in an ended log and in two groups, and a recording of their answers from before the last writes. */
import { Cipherlog, Keyring, type Dial } from '@cipherlog/client'
import { listGroups, Operator } from '@cipherlog/operator'
import { fromHex } from '@cipherlog/core'
import { routingKeyOf } from '@cipherlog/registry'
import { connectCluster, cosignerMemberOf, readNodeKeys } from '@cipherlog/server'
import { connectToNewCluster, startTestCluster } from '@cipherlog/testkit/cluster'
import { eventually } from '@cipherlog/testkit/eventually'
import { expect } from 'vitest'
import { encodeSecret } from '../../../packages/client/src/keys/client-secret.ts'

export type World = Awaited<ReturnType<typeof startWorld>>

export const scans = { old: Buffer.alloc(3000, 1), new: Buffer.alloc(5000, 2) }

export const counting = {
  version: 1,
  initial: () => ({ seen: [] as number[] }),
  apply: (state: { seen: number[] }, command: number) => state.seen.push(command),
}

export async function startWorld() {
  const cluster = await startTestCluster({ nodes: 3 })
  const log = await connectToNewCluster(cluster, {
    accounts: 'kv',
    desks: 'kv',
    events: 'log',
    miles: 'counter',
    queue: 'log',
    scans: 'kv',
    snapshots: 'kv',
  })
  const [accounts, events] = [log.kv('accounts'), log.log('events', { partition: 'acme' })]
  for (const name of ['ada', 'bob', 'cy', 'dee']) await accounts.put(name, 1, { subject: name })
  // The ended log is longer than the groups, so that it has a true leaf for each of their numbers.
  for (let i = 0; i < 24; i++) await (await log.log('events', { partition: 'other' }).append(i)).receipt()
  await (await events.append(0)).receipt({ published: true })
  const erased = await accounts.erase('dee')

  await new Operator(log, { signers: [cluster.operator] }).enableGroups({})
  await accounts.get('ada')
  const serving = async () => (await listGroups(log)).filter(({ successors }) => successors.length === 0)
  const keys = await Promise.all([1, 2, 3].map((node) => readNodeKeys(`${cluster.directory}/${node}/node.keys`)))
  const { leaderId } = await log.replicas.connection().status()
  const leader = cluster.replicas.findIndex(({ node }) => node!.peerId === leaderId)
  const accept = keys.map((each) => cosignerMemberOf(each).tlsKey)
  const admin = await connectCluster({
    address: cluster.replicas[leader]!.node!.peersAddress,
    keys: keys[leader]!,
    accept,
  })
  await admin.splitGroup(fromHex((await serving())[0]!.group), routingKeyOf('f')).finally(() => admin.close())
  await eventually(async () => expect(await serving()).toHaveLength(2))

  await (await events.append(1)).receipt({ published: true })
  const since = (await (await events.append(2)).receipt({ published: true })).leafRecord.logTime
  await log.files('scans').put('scan', scans.old)
  await log.counter('miles').add(1n)
  const first = await log.log('queue').replicate(counting, { snapshots: 'snapshots' })
  await first.propose(0)
  await first.close()
  await log.kv('desks').put('once', 0, { idempotencyKey: 'once' })
  return {
    cluster,
    log,
    since,
    erased: erased.position,
    groups: (await serving()).map(({ group }) => fromHex(group)),
    connect(dial: Dial, endpoints = cluster.endpoints, isFromSecret = false) {
      const { trustPolicy } = cluster
      if (!isFromSecret) return Cipherlog.connect({ endpoints, trustPolicy, keyring: log.keyring, dial })
      const keyring = new Keyring(log.keyring.entries.filter(({ type }) => type !== 'contentKey'))
      return Cipherlog.fromSecret(encodeSecret({ endpoints, trustPolicy, keyring }), { dial })
    },
    /** Changes every record that a test reads. */
    async moveOn() {
      await accounts.put('ada', 2, { subject: 'ada' })
      await accounts.put('eve', 2, { subject: 'eve' })
      await log.untilErased(await log.eraseSubject('cy'))
      await log.files('scans').put('scan', scans.new)
      await (await log.counter('miles').add(2n)).receipt({ published: true })
      await (await events.append(3)).receipt({ published: true })
    },
    async stop() {
      await log.close()
      await cluster.stop()
    },
  }
}
