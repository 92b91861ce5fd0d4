/**
 * A receipt comes before the files of its leaf (docs/internals/design.md "Interim checkpoints"). Whatever a program
 * does next must find that leaf.
 */
import { cp, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { auditTrail, trailDirectory } from '@cipherlog/audit/node'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory, type Receipt } from '@cipherlog/client'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
const at = (name: string): string => join(cluster.directory, '..', name)
const open = (memory = inMemory()) => Cipherlog.open(cluster.directory, { passphrase, memory })
const everyNode = (act: (number: number) => Promise<unknown>) =>
  Promise.all(cluster.nodes.map(({ number }) => act(number)))
const publishedIn = async (trail: string) => Number((await readFile(join(trail, 'checkpoint'), 'utf8')).split('\n')[1])

async function cipherlog(...args: string[]): Promise<void> {
  const io = testIo({ CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase })
  expect(await run(args, io), io.err() + io.out()).toBe(0)
}

/** A mark may overtake a round, so this writes until a checkpoint ends with the leaf itself. */
async function interimReceipt(log: Cipherlog): Promise<Receipt> {
  for (;;) {
    const receipt = await (await log.kv('deeds').put('plot', 1)).receipt()
    if (receipt.checkpoint.size > receipt.leafIndex + 1) continue
    await writeFile(at('receipt'), receipt.bytes)
    return receipt
  }
}

/** The node that has given the last receipt. */
const signerFor = (log: Cipherlog) => cluster.nodes[cluster.profile.endpoints.indexOf(log.replicas.preferred)]!

beforeAll(async () => {
  cluster = await startProcesses()
  await createKv(cluster, 'deeds')
})

afterAll(async () => {
  await cipherlog('down')
  await cluster.close()
})

test('an audit of a folder or an address, and a backup, cover a receipt that was just given', async () => {
  const { log } = cluster
  const { leafIndex } = await interimReceipt(log)
  const report = await auditTrail(trailDirectory(signerFor(log).trailDirectory), { trustPolicy: log.trustPolicy })
  expect(report.treeSize).toBeGreaterThan(leafIndex)
  await interimReceipt(log)
  await cipherlog('audit', 'verify', log.replicas.preferred, '--earlier', at('receipt'))
  await interimReceipt(log)
  await cipherlog('backup', at('backup'))
  await cipherlog('audit', 'verify', at('backup'), '--earlier', at('receipt'))
})

test('the option `published` and the receipt of an erasure wait for the files', async () => {
  const deeds = cluster.log.kv('deeds')
  for (const prove of [
    async () => (await deeds.put('other', 1)).receipt({ published: true }),
    async () => (await deeds.erase('other')).receipt(),
  ]) {
    const { leafIndex } = await prove()
    expect(await publishedIn(signerFor(cluster.log).trailDirectory)).toBeGreaterThan(leafIndex)
  }
})

test('a clean stop of all nodes publishes a receipt, and a client notices if their disks are then set back', async () => {
  const memory = inMemory()
  const log = await open(memory)
  const { leafIndex } = await interimReceipt(log)
  const signer = signerFor(log)
  await everyNode((number) => cluster.stop(number))
  expect(await publishedIn(signer.trailDirectory)).toBeGreaterThan(leafIndex)
  await cp(join(cluster.directory, 'nodes'), at('earlier'), { recursive: true })
  await everyNode((number) => cluster.start(number))

  const { position } = await interimReceipt(log)
  const { number: survivor } = signerFor(log)
  await everyNode((number) => cluster.kill(number))
  await log.close()
  const saved = await memory.load(log.origin)
  // An operator can still connect while there is no quorum.
  await cluster.start(survivor)
  await (await open(memory)).close()
  await cluster.kill(survivor)
  await everyNode((number) => cluster.start(number))
  const again = await open(memory)
  expect(await again.kv('deeds').get('plot')).toMatchObject({ position })
  await again.close()

  await everyNode((number) => cluster.kill(number))
  await rm(join(cluster.directory, 'nodes'), { recursive: true })
  await cp(at('earlier'), join(cluster.directory, 'nodes'), { recursive: true })
  await everyNode((number) => cluster.start(number))
  await memory.save(log.origin, saved!)
  await expect(open(memory)).rejects.toMatchObject({ code: 'ERR_POLICY_ROLLED_BACK' })
})

test('a rescue keeps a receipt that no trail has, and neither its client nor an auditor reports a loss', async () => {
  const memory = inMemory()
  const log = await open(memory)
  const { position } = await interimReceipt(log)
  const signer = signerFor(log)
  await everyNode((number) => cluster.kill(number))
  await log.close()
  await cipherlog('backup', at('saved'), '--node', String(signer.number))
  await cipherlog('restore', at('saved'), '--nodes', '1', '--yes')
  await cipherlog('up', '--detach')
  await using restored = await open(memory)
  expect(await restored.kv('deeds').get('plot')).toMatchObject({ position })
  await cipherlog('backup', at('next'))
  await cipherlog('audit', 'verify', at('next'), '--earlier', at('receipt'))
})
