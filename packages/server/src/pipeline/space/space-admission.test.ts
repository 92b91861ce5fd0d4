import { errorCode } from '@cipherlog/core'
import type { Proposal } from '@cipherlog/machine'
import { checkpointIn } from '@cipherlog/merkle/verify'
import type { Command } from '@cipherlog/testkit/paper-cluster'
import { useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it } from 'vitest'
import { appliedOf, idOf, opaque, TestCluster, Writer } from '../fixtures/cluster.fixture.ts'
import { leaderOf, ManyLogs, MemoryNode } from '../fixtures/many-logs.fixture.ts'

useScheduler()

let node: MemoryNode
afterEach(async () => {
  await node.stop()
  expect(node.faults).toEqual([])
})

const grants = [{ namespaces: '*', operations: ['envelope', 'put', 'delete', 'erase'] }]
const asDeletion = (command: Command): Command => ({ ...command, head: { ...command.head, op: 'delete' } })

async function started(hasGroups: boolean) {
  const many = hasGroups ? await ManyLogs.start(['r1']) : undefined
  const cluster = many?.cluster ?? (await TestCluster.build(['r1'], 'values', 3))
  node = many?.nodes[0] ?? new MemoryNode(cluster, 'r1', new Map())
  if (many === undefined) await node.start()
  const root = await leaderOf([node], ({ groups }) => groups.root)
  const toRoot = (proposal: Proposal) => root.replica.propose({ ...proposal, receipt: false })
  const clients = ['bob', 'eve'].map((name) => cluster.addClient(name, grants))
  if (many !== undefined) await many.synced(...clients)
  else for (const event of [...cluster.setup, ...clients.map((each) => cluster.event(each))]) await toRoot(event)
  const log = (await many?.group()) ?? root
  const send = (proposal: Proposal) => log.replica.propose({ ...proposal, receipt: false })
  /** `applied`, or the code of the refusal. */
  const outcomeOf = (proposal: Proposal) =>
    send(proposal).then(
      (answer) => (appliedOf(answer).verdicts.every((each) => each === 0) ? 'applied' : 'rejected'),
      errorCode,
    )
  const opening = async (writer: Writer): Promise<Proposal> => {
    const { size: treeSize, rootHash } = checkpointIn((await log.replica.checkpoint()).checkpoint)
    return writer.open({ seen: { treeSize, rootHash } })
  }
  const writerOf = async (name: string): Promise<Writer> => {
    const writer = new Writer(cluster, name, log.ledger)
    await send(await opening(writer))
    await send(writer.bundle(writer.envelope()))
    return writer
  }
  /** Sends commands in a new session, as a client does after a refusal. */
  const attempt = async (writer: Writer, ...commands: Command[]) => {
    await send(await opening(writer))
    return outcomeOf(writer.bundle(...commands))
  }
  return { cluster, log, toRoot, send, outcomeOf, opening, writerOf, attempt }
}

describe.each([
  ['one log', false],
  ['a group', true],
])('the leader of %s that is short of space', (_, hasGroups) => {
  it('admits removals with their sessions and envelopes, and key events, but no data', async () => {
    const { cluster, toRoot, send, writerOf, attempt } = await started(hasGroups)
    const early = await writerOf('bob')
    const applied = early.bundle(early.put('a'), early.put('b'))
    await send(applied)
    node.freeBytes = 300e6
    expect(await send(applied)).toMatchObject({ duplicate: true })
    const bob = await writerOf('eve')
    await expect(send(bob.bundle(bob.put('c')))).rejects.toMatchObject({
      code: 'ERR_DISK_FULL',
      message: expect.stringMatching(/300 MB left.*erase data.*namespaces keep/) as string,
    })
    expect(await attempt(bob, asDeletion(bob.put('a')), bob.erase('b'))).toBe('applied')
    await toRoot(cluster.event({ type: 'setRetention', namespace: 'orders', retention: { keepMs: 0 } }))
    await toRoot(cluster.event({ type: 'revokeClient', client: idOf('bob'), reason: 'it has filled the disk' }))
    node.freeBytes = 600e6
    expect(await attempt(bob, bob.put('c'))).toBe('ERR_DISK_FULL')
    node.freeBytes = 700e6
    expect(await attempt(bob, bob.put('c'))).toBe('applied')
  })

  it('admits one small value beside each deletion', async () => {
    const { writerOf, attempt } = await started(hasGroups)
    const bob = await writerOf('bob')
    node.freeBytes = 300e6
    const deletion = () => asDeletion(bob.put('manifest'))
    expect(await attempt(bob, deletion(), bob.put('parts', opaque('record', 1024)))).toBe('applied')
    expect(await attempt(bob, deletion(), bob.put('parts', opaque('record', 1025)))).toBe('ERR_DISK_FULL')
    expect(await attempt(bob, deletion(), bob.put('a'), bob.put('b'))).toBe('ERR_DISK_FULL')
  })

  it('leaves most of the space to others, whatever one client sends', async () => {
    const { log, outcomeOf, opening, writerOf, attempt } = await started(hasGroups)
    const [eve, bob] = [await writerOf('eve'), await writerOf('bob')]
    const spareBytes = 2e6
    node.freeBytes = 2 ** 23 + spareBytes
    const before = log.trail.size
    let bytes = 0
    const large = () => eve.bundle(asDeletion(eve.put('nothing', new Uint8Array(50_000).fill(1))))
    while (bytes < spareBytes && (await outcomeOf(large())) === 'applied') bytes += 2 * 50_000
    expect(bytes).toBe(400_000)
    let sessions = 0
    while (sessions < 100 && (await outcomeOf(await opening(eve))) === 'applied') sessions++
    expect(sessions).toBeLessThan(60)
    expect(log.trail.size).toBeGreaterThan(before + 10)
    expect(await attempt(bob, bob.erase('a'))).toBe('applied')
    // The next shortage has new allowances.
    node.freeBytes = 50e9
    expect(await attempt(bob, bob.put('a'))).toBe('applied')
    node.freeBytes = 2 ** 23 + spareBytes
    expect(await outcomeOf(await opening(eve))).toBe('applied')
  })
})
