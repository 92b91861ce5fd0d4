/**
 * Two nodes join a cluster whose groups were split before, and all groups move there, one node after the other. A program
 * writes, and in each move a node is killed. Real processes, and the commands of docs/concepts/how-it-works.md
 * "Groups".
 */
import { existsSync } from 'node:fs'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { connectAs, listNodes, readProfile, startNodes } from '@cipherlog/cluster'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { listGroups, type GroupInfo } from '@cipherlog/operator'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { Prng } from '@cipherlog/testkit'
import { seed } from '@cipherlog/testkit/seed'
import { afterEach, expect, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'

const passphrase = 'of the tests'
const names = 40

let folder: string | undefined
let log: Cipherlog | undefined
afterEach(async () => {
  await log?.close()
  await cipherlog('down')
  if (folder !== undefined) await rm(folder, { recursive: true, force: true })
})

async function cipherlog<T>(...args: string[]): Promise<T> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  const code = await run(['--dir', join(folder!, 'cluster'), '--json', ...args], io)
  expect([code, io.err()]).toEqual([0, ''])
  return JSON.parse(io.out()) as T
}

const serving = async (): Promise<GroupInfo[]> =>
  (await listGroups(log!)).filter(({ successors }) => successors.length === 0)

/** Ends a node at once, and starts it again after a while. */
async function killAndStart(number: number, downMs: number): Promise<void> {
  const files = (await listNodes(join(folder!, 'cluster'))).find((node) => node.number === number)!
  process.kill(Number(await readFile(files.pidFile, 'utf8')), 'SIGKILL')
  await sleep(downMs)
  await startNodes([files], { detached: true })
}

/** The whole trails of groups on the disks of all nodes: of each group the longest one. */
async function wholeTrails(): Promise<string[]> {
  const longest = new Map<string, { readonly path: string; readonly size: number }>()
  for (const { dataDirectory } of await listNodes(join(folder!, 'cluster'))) {
    const groups = join(dataDirectory, 'groups')
    for (const group of existsSync(groups) ? await readdir(groups) : []) {
      const path = join(groups, group, 'trail')
      if (!existsSync(join(path, 'checkpoint')) || existsSync(join(path, 'trail-from'))) continue
      const { size } = parseCheckpoint(parseNote(await readFile(join(path, 'checkpoint'), 'utf8')).text)
      if (size > (longest.get(group)?.size ?? 0)) longest.set(group, { path, size })
    }
  }
  return [...longest.values()].map(({ path }) => path)
}

test(`groups move to nodes that joined after their splits, while nodes are killed (seed ${seed})`, async () => {
  const random = new Prng(seed)
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-moves-'))
  await cipherlog('up', '-n', '3', '--base-port', '0', '--detach')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  log = await connectAs(await readProfile(join(folder, 'cluster')), passphrase, { memory: inMemory() })
  const orders = log.kv('orders')
  await orders.put('before', 'all groups')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  // The cluster would move groups by itself too.
  await cipherlog('cluster', 'groups', 'pause')

  const acknowledged = new Map<string, number>()
  let isWriting = true
  let failure: unknown
  const writes = (async () => {
    for (let n = 0; isWriting; n++) {
      const name = `order ${n % names}`
      await orders.put(name, n)
      acknowledged.set(name, n)
    }
  })().catch((error: unknown) => (failure = error))
  const goesOn = async (): Promise<void> => {
    const newest = (): number => Math.max(0, ...acknowledged.values())
    const goal = newest() + names
    await expect.poll(() => failure ?? newest(), { timeout: 60_000 }).toBeGreaterThan(goal)
  }

  await goesOn()
  for (let splits = 0; splits < 2; splits++) {
    await cipherlog('cluster', 'groups', 'split', (await serving()).at(-1)!.group)
    await goesOn()
  }
  await cipherlog('cluster', 'add')
  await cipherlog('cluster', 'add', '--for-groups')
  const groups = await serving()
  expect(groups).toHaveLength(3)
  for (const { group } of groups) {
    for (const [from, to] of [
      [1, 4],
      [2, 5],
    ] as const) {
      const moving = cipherlog('cluster', 'groups', 'move', group, '--from', String(from), '--to', String(to))
      await sleep(random.between(0, 3_000))
      await killAndStart(random.pick([from, to, 3]), random.between(0, 3_000))
      await moving
      await goesOn()
    }
  }
  isWriting = false
  await writes
  expect(failure).toBeUndefined()
  for (const [name, value] of acknowledged) expect((await orders.get(name))?.value).toBe(value)
  expect((await orders.get('before'))?.value).toBe('all groups')

  // Each disk has what its node serves, and all together have everything.
  const folders = async (): Promise<number> => (await wholeTrails()).length
  await expect.poll(folders, { timeout: 60_000 }).toBe((await listGroups(log)).length - 1)
  await cipherlog('down')
  const trails = (await wholeTrails()).flatMap((trail) => ['--group', trail])
  const root = join(folder, 'cluster', 'nodes', '1', 'data', 'trail')
  expect(await cipherlog('audit', 'verify', root, ...trails)).toMatchObject({ valid: true, complete: true })
}, 600_000)
