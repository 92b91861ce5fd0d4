/**
 * A cluster that takes writes without end stays within the size that docs/operating/erasure.md states, if its namespace
 * forgets and old files of the trail move to an archive. Space is counted as the file system does, while nodes are killed.
 */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { appendFile, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { CommandOutcomeUnknownError, type Done } from '@cipherlog/client'
import { Prng } from '@cipherlog/testkit'
import { seed } from '@cipherlog/testkit/seed'
import { afterAll, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { allPublished, caughtUp } from '../support/observe.ts'
import { createKv, passphrase, startProcesses, type ProcessCluster } from '../integration/processes.ts'

const MB = 1_000_000
const logBytesMax = 8 * MB
const callers = 2
const valueBytes = 16_000
/** A restarted node keeps all that is written until it has caught up, so its peak grows with the rate of writes. */
const putsPerSecondMax = 100
const writtenBytes = Number(process.env['CIPHERLOG_SPACE_MB'] ?? 250) * MB
/** What a put leaves in the trail for ever. */
const headBytes = 600
const nodeBytesMax = 100 * MB

let cluster: ProcessCluster
let archive: string
afterAll(async () => {
  await cluster?.close()
  await rm(archive, { recursive: true, force: true })
})

/** Files come and go meanwhile, of which `du` complains. It counts the others all the same. */
function bytesIn(folder: string): Promise<number> {
  return new Promise((resolve) => execFile('du', ['-sk', folder], (_, out) => resolve(1024 * Number.parseInt(out))))
}

async function untilAnswered(write: () => Promise<Done>): Promise<Done> {
  try {
    return await write()
  } catch (error) {
    if (error instanceof CommandOutcomeUnknownError) return untilAnswered(error.resend)
    throw error
  }
}

test(`disks stay within the stated size under writes and kills (seed ${seed})`, { timeout: 1_800_000 }, async () => {
  archive = await mkdtemp(join(tmpdir(), 'cipherlog-archive-'))
  const settings = `\n[storage]\nlog_bytes_max = ${logBytesMax}\n\n[archive]\nplace = "${archive}"\nkeep_leaves = 4096\n`
  cluster = await startProcesses({
    async prepare(nodes) {
      for (const { configFile } of nodes) await appendFile(configFile, settings)
    },
  })
  await createKv(cluster, 'prices')
  await cluster.operator.setRetention('prices', 0)
  const kv = cluster.log.kv<Uint8Array>('prices')
  const newest = new Map<string, Uint8Array>()
  let puts = 0
  const isWriting = (): boolean => puts * valueBytes < writtenBytes

  const write = async (caller: number): Promise<void> => {
    for (let count = 0; isWriting(); count++, puts++) {
      const [name, value] = [`${caller} ${count % 10}`, new Uint8Array(randomBytes(valueBytes))]
      await Promise.all([untilAnswered(() => kv.put(name, value)), sleep((1000 * callers) / putsPerSecondMax)])
      newest.set(name, value)
    }
  }
  let kills = 0
  const kill = async (): Promise<void> => {
    for (const random = new Prng(seed); isWriting(); kills++) {
      await sleep(random.between(10_000, 20_000))
      const node = random.between(1, 3)
      await cluster.kill(node)
      await sleep(random.between(0, 3_000))
      await cluster.start(node)
      await caughtUp(cluster, node, 60_000)
    }
  }
  let largest = 0
  const measure = async (): Promise<void> => {
    for (; isWriting(); await sleep(1000)) {
      const sizes = await Promise.all(cluster.nodes.map(({ dataDirectory }) => bytesIn(dataDirectory)))
      largest = Math.max(largest, ...sizes)
    }
  }
  await Promise.all([...Array.from({ length: callers }, (_, caller) => write(caller)), kill(), measure()])
  const archived = (await bytesIn(archive)) / cluster.nodes.length
  const inMB = (bytes: number): number => Math.round(bytes / MB)
  console.log(
    `${inMB(writtenBytes)} MB written, ${kills} kills: a node had ${inMB(largest)} MB at most, and ${inMB(archived)} MB in the archive.`,
  )
  expect(kills).toBeGreaterThan(2)
  expect(largest).toBeLessThan(nodeBytesMax)
  expect(archived).toBeGreaterThan(0)
  expect(archived).toBeLessThan(puts * headBytes + nodeBytesMax / 4)

  for (const [name, value] of newest) expect((await kv.get(name))?.value, name).toEqual(value)
  await allPublished(cluster)
  await cluster.stopNodes()
  for (const { trailDirectory } of cluster.nodes) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    await run(['--dir', cluster.directory, 'audit', 'verify', trailDirectory, '--archived', '--json'], io)
    expect(JSON.parse(io.out()), io.err()).toMatchObject({ valid: true, problems: [] })
  }
})
