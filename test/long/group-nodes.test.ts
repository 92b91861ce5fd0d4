/**
 * A cluster with many logs gets a node that does not sign for the root log, and a group moves there while a program
 * writes. Real processes, and the commands of docs/operating/members.md "Groups".
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { listGroups, Operator, type NodeInfo } from '@cipherlog/operator'
import { CipherlogError, toHex } from '@cipherlog/core'
import { afterEach, expect, test, vi } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'

const passphrase = 'of the tests'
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

test('a group moves to a node that only follows the root log, and no acknowledged value is lost', async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-group-nodes-'))
  const directory = join(folder, 'cluster')
  await cipherlog('up', '-n', '3', '--base-port', '0', '--detach')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  // The cluster would move groups by itself too.
  await cipherlog('cluster', 'groups', 'pause')

  log = await connectAs(await readProfile(directory), passphrase, { memory: inMemory() })
  const orders = log.kv('orders')
  let written = 0
  let isWriting = true
  let failure: unknown
  const writes = (async () => {
    for (; isWriting; written++) await orders.put(`order ${written % 20}`, written)
  })().catch((error: unknown) => (failure = error))
  const goesOn = async (): Promise<void> => {
    const goal = written + 20
    await expect.poll(() => failure ?? written).toBeGreaterThan(goal)
  }

  const serving = async () => (await listGroups(log!)).filter(({ successors }) => successors.length === 0)

  await goesOn()
  // The new node never has the log before the group that it gets.
  await cipherlog('cluster', 'groups', 'split', (await serving())[0]!.group)
  const added = await cipherlog<{ peerId: string; votes: boolean }>('cluster', 'add', '--for-groups')
  expect(added.votes).toBe(false)
  const { group } = (await serving()).at(-1)!
  await cipherlog('cluster', 'groups', 'move', group, '--from', '1', '--to', '4')
  const nodes = await cipherlog<NodeInfo[]>('cluster', 'nodes')
  expect(nodes.map((node) => node.groups.length)).toEqual([1, 2, 2, 1])
  expect(nodes[3]).toMatchObject({ peerId: added.peerId, isCosigner: false })
  await goesOn()
  // The new node takes the place of the first one in the root log, and each keeps its groups.
  await cipherlog('cluster', 'nodes', 'promote', '4')
  await cipherlog('cluster', 'nodes', 'demote', '1')
  const changed = await cipherlog<NodeInfo[]>('cluster', 'nodes')
  expect(changed.map(({ peerId, isCosigner }) => [peerId, isCosigner])).toEqual([
    ...[nodes[1]!, nodes[2]!, nodes[3]!].map(({ peerId }) => [peerId, true]),
    [nodes[0]!.peerId, false],
  ])
  const { leader } = await cipherlog<{ leader: unknown }>('cluster', 'status')
  const voters = [nodes[1]!, nodes[2]!, added].map(({ peerId }) => peerId).toSorted()
  expect(leader).toMatchObject({ configuration: { voters, learners: [nodes[0]!.peerId], votersOutgoing: [] } })
  await goesOn()
  isWriting = false
  await writes
  expect(failure).toBeUndefined()
  for (let n = written - 20; n < written; n++) expect((await orders.get(`order ${n % 20}`))?.value).toBe(n)
  const data = (node: number): string => join(directory, 'nodes', String(node), 'data')
  const trail = join(data(4), 'groups', group, 'trail')
  const audit = ['audit', 'verify', join(data(1), 'trail'), '--group', trail, '--allow-missing-groups']
  expect(await cipherlog(...audit)).toMatchObject({ valid: true })

  // With a voter down, either change would leave the cosigners without a quorum.
  for (const node of ['1', '2']) await cipherlog('down', '--node', node)
  for (const change of ['promote 1', 'demote 3']) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    await run(['--dir', directory, 'cluster', 'nodes', ...change.split(' ')], io)
    expect(io.err()).toContain('ERR_MEMBERSHIP_QUORUM')
  }
  expect((await log.view.refresh()).laterEvents.cosignerSet).toBeUndefined()
})

test('an interrupted demotion does not let the next one take the quorum from the cosigners', async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-group-nodes-'))
  const directory = join(folder, 'cluster')
  await cipherlog('up', '-n', '4', '--base-port', '0', '--detach')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  log = await connectAs(await readProfile(directory), passphrase, { memory: inMemory() })
  // The first half of a demotion leaves node 3 a voter that no longer signs.
  const { members } = log.view.signers
  const third = members[2]!
  const operator = new Operator(log)
  await operator.setZone(third.peerId, 'north')
  await operator.cosignerSet({ members: members.filter((member) => member !== third) })
  await cipherlog('down', '--node', '4')
  for (const change of ['nodes demote 2', 'remove 2 --force']) {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    await run(['--dir', directory, 'cluster', ...change.split(' ')], io)
    expect(io.err()).toMatch(/ERR_MEMBERSHIP_QUORUM.*the cosigners/s)
  }
  await cipherlog('cluster', 'nodes', 'demote', '3')
  const { leader } = await cipherlog<{ leader: unknown }>('cluster', 'status')
  expect(leader).toMatchObject({ configuration: { learners: [toHex(third.peerId)] } })

  // The lost node can still be replaced, and `add` says so if it only finishes that.
  vi.spyOn(Operator.prototype, 'cosignerSet').mockRejectedValueOnce(new CipherlogError('ERR_ABORTED', 'Interrupted.'))
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  await run(['--dir', directory, 'cluster', 'replace', '4'], io)
  expect(io.err()).toContain('Interrupted')
  const { warnings } = await cipherlog<{ warnings: string[] }>('cluster', 'add')
  expect(warnings.join()).toContain('interrupted replacement of node 4')
})
