/** The procedures of "Change addresses" in docs/operating/members.md, and a program that outlives the addresses that it knew. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { freePorts } from '@cipherlog/server'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

const slowly = { timeout: 60_000, interval: 500 }

let cluster: ProcessCluster
beforeAll(async () => {
  cluster = await startProcesses()
  await createKv(cluster, 'orders')
  await cluster.operator.enableGroups({})
  await cluster.log.kv('orders').put('ada', 1)
})
afterAll(() => cluster.close())

async function doctor(): Promise<{ code: number; out: string }> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  return { code: await run(['--dir', cluster.directory, 'doctor'], io), out: io.out() }
}

const configOf = (node: number): string => cluster.nodes[node - 1]!.configFile
const profile = (): string => join(cluster.directory, 'cipherlog.toml')

/** Chooses new ports for a node. @returns a function that puts them in place of the old ones in some files. */
async function newAddresses(node: number): Promise<(...files: string[]) => Promise<void>> {
  const listen = /\[listen\]\napi = "(.+)"\npeers = "(.+)"/.exec(await readFile(configOf(node), 'utf8'))!
  const [api, peers] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
  return async (...files) => {
    for (const file of files) {
      const text = await readFile(file, 'utf8')
      await writeFile(file, text.replaceAll(`${listen[1]}"`, `${api}"`).replaceAll(`${listen[2]}"`, `${peers}"`))
    }
  }
}

test('nodes move one at a time, doctor names the missing step, and an idle program follows them', async () => {
  for (const node of [1, 2, 3]) {
    const others = [1, 2, 3].filter((each) => each !== node)
    const edit = await newAddresses(node)
    await cluster.stop(node)
    await edit(configOf(node))
    await cluster.start(node)
    if (node === 1) {
      await expect.poll(async () => (await doctor()).out, slowly).toContain('if it has moved')
      expect((await doctor()).out).not.toMatch(/start it|cluster replace/)
    }
    await edit(...others.map(configOf), profile())
    for (const other of others) cluster.signal(other, 'SIGHUP')
    await expect.poll(async () => (await doctor()).code, slowly).toBe(0)
    const { endpoints } = await readProfile(cluster.directory)
    await expect.poll(() => cluster.log.replicas.addresses, slowly).toContain(endpoints[node - 1])
  }
  await cluster.log.kv('orders').put('bob', 2)
  expect((await cluster.log.kv('orders').get('ada', { replicas: 'all' }))?.value).toBe(1)
})

test('all nodes move at once', async () => {
  await cluster.stopNodes()
  for (const node of [1, 2, 3]) await (await newAddresses(node))(...[1, 2, 3].map(configOf), profile())
  await Promise.all([1, 2, 3].map((node) => cluster.start(node)))
  await expect.poll(async () => (await doctor()).code, slowly).toBe(0)
  const log = await connectAs(await readProfile(cluster.directory), passphrase)
  try {
    await log.kv('orders').put('cy', 3)
    expect((await log.kv('orders').get('ada', { replicas: 'all' }))?.value).toBe(1)
  } finally {
    await log.close()
  }
})
