/**
 * A real node with the default settings takes a million Raft entries. Each handle has one put in flight, so every put is an
 * entry of its own. `CIPHERLOG_ENTRIES` sets another number, from 8,000 on.
 */
import { appendFile } from 'node:fs/promises'
import { auditTrail } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { readTrustPolicy } from '@cipherlog/cluster'
import { Cipherlog, type Done } from '@cipherlog/client'
import { expect, onTestFinished, test } from 'vitest'
import { createKv, startProcesses } from '../integration/processes.ts'
import { allPublished } from '../support/observe.ts'
import { entriesOnDisk } from '../support/wal-files.ts'

const entries = Number(process.env['CIPHERLOG_ENTRIES'] ?? 1_000_000)
/** Their entries share each sync of the disk. */
const handles = 32
/** One put in this many is read again. It is a prime, so that the samples fall on all positions of a tile. */
const sampleEvery = 997
/** The default at a million entries. It has room for half of them, and the log may exceed it by a segment. */
const logBytesMax = Math.round((2 ** 28 * entries) / 1_000_000)
const keptMax = entries * 0.75
/** A killed node replays a part of its log before it answers. */
const patience = { proposeMsMax: 300_000, readMsMax: 300_000 }

test(`a log of ${entries} entries compacts, restarts and passes its audit`, { timeout: 4_800_000 }, async () => {
  const cluster = await startProcesses({
    nodes: 1,
    prepare: ([only]) => appendFile(only!.configFile, `\n[storage]\nlog_bytes_max = ${logBytesMax}\n`),
  })
  onTestFinished(() => cluster.close())
  const { profile, operator, log } = cluster
  const node = cluster.nodes[0]!
  const trustPolicy = await readTrustPolicy(profile.trustPolicyFile)
  await createKv(cluster, 'numbers')
  const connect = async () => {
    const grants = [{ namespaces: 'numbers', operations: ['put', 'envelope', 'read'] }]
    const { event: _event, ...identity } = await operator.addClient({ grants })
    const { endpoints } = profile
    const handle = await Cipherlog.connect({ endpoints, trustPolicy, keyring: log.keyring, identity, ...patience })
    onTestFinished(() => handle.close())
    return handle.kv<number>('numbers')
  }
  const writers = await Promise.all(Array.from({ length: handles }, connect))
  const status = () => log.replicas.read((connection) => connection.status())

  const samples = new Map<number, Done>()
  let next = 0
  const writeUpTo = (end: number) =>
    Promise.all(
      writers.map(async (kv) => {
        while (next < end) {
          const number = next++
          const done = await kv.put(`name ${number}`, number)
          if (number % sampleEvery === 0 || end - number <= handles) samples.set(number, done)
        }
      }),
    )

  await writeUpTo(Math.floor(entries / 2))
  await cluster.stop(1)
  await cluster.start(1)
  await writeUpTo(entries)
  await cluster.kill(1)
  const kept = await entriesOnDisk(node)
  expect(kept[0]!.header.index).toBeGreaterThan(1)
  expect(kept.at(-1)!.header.index).toBeGreaterThan(entries)
  expect(kept.length).toBeLessThan(keptMax)

  await cluster.start(1)
  await writeUpTo(entries + handles)
  const reader = await connect()
  for (const [value, done] of samples) {
    expect(await reader.get(`name ${value}`)).toMatchObject({ value, position: done.position })
    await done.receipt()
  }
  await allPublished(cluster)
  const { treeSize } = await status()
  await cluster.stopNodes()
  const report = await auditTrail(trailDirectory(node.trailDirectory), { trustPolicy })
  expect(report).toMatchObject({ valid: true, complete: true, problems: [], treeSize })
})
