/** Promise to operators: a move can be rolled back while it copies, and `explain` names the choice that places groups. */
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createCluster, listNodes, registerOwnClient } from '@cipherlog/cluster'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { createLogger, loadConfig, startNode, type NodeOptions, type RunningNode } from '@cipherlog/server'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { cipherlog } from '../released/command.ts'

const passphrase = 'of the tests'
const patience = { timeout: 90_000, interval: 100 }
/** The third node then needs minutes for the group. */
const slowLine = { CIPHERLOG_STORAGE_SNAPSHOT_BYTES_PER_SECOND: '65536' }

let folder: string
let log: Cipherlog
let group: string
const nodes: RunningNode[] = []
const faults: unknown[] = []

const directory = (): string => join(folder, 'cluster')
const groups = <T>(...words: string[]) =>
  cipherlog<T>(['cluster', 'groups', ...words], { directory: directory(), passphrase })
const hasCopy = (): boolean => existsSync(join(directory(), 'nodes/3/data/groups', group, 'snapshots/incoming'))
const membersNow = async () => (await listGroups(log)).find((each) => each.group === group)!.members.toSorted()
const firstTwo = (): string[] => [nodes[0]!.peerId, nodes[1]!.peerId].sort()

async function restart(at: number, env: Record<string, string> = {}, options: NodeOptions = {}): Promise<void> {
  await nodes[at]?.stop()
  const { config } = await loadConfig({ file: (await listNodes(directory()))[at]!.configFile, env, flags: {} })
  const logger = createLogger({ level: 'silent', pretty: false })
  nodes[at] = await startNode(config, { logger, onFatal: (error) => faults.push(error), ...options })
}

/** Resolves once the third node has a part of the group. @returns the error with which the command will end. */
async function beginMove(): Promise<{ readonly ended: Promise<string> }> {
  const ended = groups('move', group, '--from', '1', '--to', '3').then(String, String)
  await expect.poll(hasCopy, patience).toBe(true)
  return { ended }
}

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-placement-'))
  await createCluster(directory(), { name: 'example.test/placement', nodes: 3, passphrase, logN: 14 })
  await Promise.all([restart(0), restart(1), restart(2, slowLine)])
  log = await Cipherlog.open(directory(), { passphrase, memory: inMemory() })
  await registerOwnClient(log)
  await log.close()
  await cipherlog(['namespaces', 'create', 'orders', '--machine', 'kv'], { directory: directory(), passphrase })
  await groups('on', '--members-min', '1', '--yes')
  await groups('pause')
  log = await Cipherlog.open(directory(), { passphrase, memory: inMemory() })
  await log.kv('orders').put('first', 1)
  group = (await listGroups(log)).at(-1)!.group
})

afterAll(async () => {
  await log.close()
  for (const node of nodes) await node.stop()
  await rm(folder, { recursive: true, force: true })
  expect(faults).toEqual([])
})

test('a cancelled move leaves the members as they were, and no copy on the new node', async () => {
  await expect(groups('cancel', group)).rejects.toThrow('has never moved')
  await groups('move', group, '--from', '3')
  // A node that returns before it has given up its replica needs no copy.
  await expect.poll(() => nodes[2]!.groups.members.length, patience).toBe(1)
  for (let n = 0; n < 24; n++) await log.kv('orders').put(`large ${n}`, new Uint8Array(500_000).fill(n))
  const hasSnapshot = async ({ groups: { members } }: RunningNode) =>
    members[1]!.stateBytes > 12e6 || void (await members[1]!.ownSnapshots.request(true))
  for (const node of nodes.slice(0, 2)) await expect.poll(() => hasSnapshot(node), patience).toBe(true)

  const { ended } = await beginMove()
  const cancelled = await groups<{ order: number }>('cancel', group.slice(0, 8))
  expect(cancelled).toMatchObject({ group, wasMoving: true })
  expect([hasCopy(), await membersNow()]).toEqual([false, firstTwo()])
  expect(await ended).toContain('was cancelled')
  expect(await groups('cancel', group)).toEqual({ ...cancelled, wasMoving: false })
})

test('a node that was down during the cancellation deletes its copy when it returns', async () => {
  const { ended } = await beginMove()
  await nodes[2]!.stop()
  expect(await groups('cancel', group)).toMatchObject({ warnings: [expect.stringContaining('has not confirmed')] })
  expect([await ended, hasCopy()]).toEqual([expect.stringContaining('ERR_GROUP_ORDER'), true])
  await restart(2)
  await expect.poll(hasCopy, patience).toBe(false)
})

test('after a finished move, the command that the refusal names moves the group back', async () => {
  await groups('move', group, '--from', '1', '--to', '3')
  const refusal = await groups('cancel', group).then(String, String)
  await groups(.../groups (move \w+ --from \w+ --to \w+)/.exec(refusal)![1]!.split(' '))
  expect(await membersNow()).toEqual(firstTwo())
  expect((await log.kv('orders').get('first'))?.value).toBe(1)
})

test("explain names each node's choice, and a faulty function does not keep a group from its repair", async () => {
  const placementChoice = () => {
    throw new Error('no map of racks')
  }
  await restart(0, {}, { placementChoice })
  await restart(1, { CIPHERLOG_PLACEMENT_CHOICE: 'ring' })
  const transfer = () => cipherlog(['cluster', 'transfer', '1'], { directory: directory(), passphrase })
  await expect.poll(async () => nodes[0]!.replica.status().role === 'leader' || transfer(), patience).toBe(true)
  await groups('on', '--members-min', '3', '--yes')
  await groups('resume')
  await expect.poll(membersNow, patience).toHaveLength(3)
  expect(await groups('explain')).toMatchObject({
    choice: 'own',
    choiceFault: 'no map of racks',
    choices: { [nodes[0]!.peerId]: 'own', [nodes[1]!.peerId]: 'ring', [nodes[2]!.peerId]: 'rendezvous' },
  })
})
