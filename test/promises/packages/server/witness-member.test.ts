import { writeFile } from 'node:fs/promises'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { createWitness, runWitness, vkeyOf, type RunningWitness } from '@cipherlog/services/witness'
import { Cipherlog } from '@cipherlog/client'
import { errorCode, systemClock, systemRandom } from '@cipherlog/core'
import { group0, type TrustPolicy } from '@cipherlog/format'
import { formatVkey, origin as originOf } from '@cipherlog/merkle/verify'
import { clusterOf, noteKeysOf, verifyReceipt } from '@cipherlog/registry'
import { until } from '@cipherlog/testkit/eventually'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { NodeCluster } from '../../../../packages/server/src/host/cluster.fixture.ts'
import { freePorts } from '../../../../packages/server/src/host/net/listen.ts'

let cluster: NodeCluster
let witness: RunningWitness
let vkey: string
let port: number
let trustPolicy: TrustPolicy
beforeEach(async () => {
  cluster = await NodeCluster.create(2)
  const { genesis } = cluster
  const id = clusterOf(genesis)
  vkey = vkeyOf(await createWitness(join(cluster.folder, 'witness'), 'witness.example/w', systemRandom))
  trustPolicy = { version: 1, cluster: id, group: group0, generation: 0, witnesses: [vkey], witnessesRequired: 1 }
  const origin = originOf({ name: genesis.name, cluster: id, group: group0, generation: 0 })
  const { log } = noteKeysOf(genesis.cosigners, { origin, clusterName: genesis.name })
  await writeFile(join(cluster.folder, 'witness/logs'), log.map((key) => `log ${formatVkey(key)}\n`).join(''))
  port = (await freePorts(1))[0]!
  await startWitness()
})
afterEach(async () => {
  stopWitness()
  await cluster.stop()
  expect(cluster.faults).toEqual([])
})

async function startWitness(): Promise<void> {
  witness = await runWitness(
    join(cluster.folder, 'witness'),
    { host: '127.0.0.1', port },
    { clock: systemClock, warn: () => {}, onSplitView: (_origin, file) => cluster.faults.push(file) },
  )
  expect((witness.server.address() as AddressInfo).port).toBe(port)
}
function stopWitness(): void {
  witness.server.closeAllConnections()
  witness.server.close()
}
const endpoints = (): string[] => [...cluster.running.values()].map(({ apiUrl }) => apiUrl)

test('clients that require a witness connect and get witnessed receipts, and other clients never wait for it', async () => {
  await cluster.startAll({ witnesses: [{ vkey, url: witness.url }] })
  const leaf = await cluster.addClient(true)
  const log = await Cipherlog.connect({ endpoints: endpoints(), trustPolicy })
  expect((await log.view.past(leaf)).checkpoint.witnesses).toBe(1)
  for (const endpoint of endpoints()) {
    const receipt = await log.replicas.connection(endpoint).receipt(leaf, 5_000)
    expect(verifyReceipt({ receipt, trustPolicy }).checkpoint.witnesses).toBe(1)
  }

  stopWitness()
  const later = await cluster.addClient(true)
  const other = await Cipherlog.connect({
    endpoints: endpoints(),
    trustPolicy: { ...trustPolicy, witnessesRequired: 0 },
  })
  const [endpoint] = endpoints()
  // The client that demands the witness asks first, and would get its refusal first if both waited.
  const demanded = log.replicas.connection(endpoint).receipt(later, 15_000)
  const plain = other.replicas.connection(endpoint).receipt(later, 15_000)
  expect(await Promise.race([demanded.then(() => 'demanded'), plain.then(() => 'plain')])).toBe('plain')
  const refused = await log.replicas.connection(endpoint).receipt(later, 300).catch(errorCode)
  expect(refused).toBe('ERR_NOT_PUBLISHED')
  // What the witness has signed a moment ago still counts.
  expect((await log.view.refresh()).checkpoint.size).toBeLessThanOrEqual(later)

  await startWitness()
  expect((await log.view.past(later)).checkpoint.witnesses).toBe(1)
  expect(verifyReceipt({ receipt: await demanded, trustPolicy }).checkpoint.witnesses).toBe(1)
  await Promise.all([log.close(), other.close()])
})

test('a node learns of witnesses by a reload, and keeps what they have signed over a restart', async () => {
  await cluster.startAll()
  const [place] = cluster.places
  const settings = { witnesses: [{ vkey, url: witness.url }] }
  const allPublish = (): boolean =>
    [...cluster.running.values()].every((each) => each.replica.status().publishedSize > 0)
  await until(allPublish, 'each replica has published')
  const refused = await Cipherlog.connect({ endpoints: endpoints(), trustPolicy, readMsMax: 500 }).catch(
    (error: unknown) => error,
  )
  expect(errorCode(refused)).toBe('ERR_KEY_UNPROVEN')
  expect(String(refused)).toMatch(/0 outside witnesses .* node\.toml/)
  for (const each of cluster.places) {
    expect(await cluster.running.get(each.id)!.reload(cluster.config(each, settings))).toMatchObject({
      applied: ['witnesses'],
      needRestart: [],
    })
  }
  const sizeOn = (): number => cluster.running.get(place!.id)!.replica.witnessedReads.checkpoint.publishedSize
  await until(() => sizeOn() > 0, 'a checkpoint is witnessed')
  await cluster.addClient(true)
  await until(() => sizeOn() > 2, 'the next one is witnessed too')
  const before = sizeOn()
  stopWitness()
  await cluster.halt(place!)
  await cluster.start(place!, settings)
  expect(sizeOn()).toBe(before)
  await startWitness()
})
