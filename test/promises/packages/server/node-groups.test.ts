import { compareBytes, decode, emptyBytes, encode, errorCode, toHex } from '@cipherlog/core'
import { group0, groupEntry, verdicts, type GroupEntry, type TrustPolicy } from '@cipherlog/format'
import { machineOf } from '@cipherlog/machine'
import { machineCall, routingKeyOf, toJson, verifyReceipt } from '@cipherlog/registry'
import { poll, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { appliedOf, idOf, opaque } from '../../../../packages/server/src/pipeline/fixtures/cluster.fixture.ts'
import type { GroupMember } from '../../../../packages/server/src/pipeline/group-member.ts'
import { endOf } from '../../../../packages/server/src/pipeline/read/log-end.ts'
import {
  has,
  keyOf,
  leaderOf,
  ManyLogs,
  strayKeysOf,
  type MemoryNode,
} from '../../../../packages/server/src/pipeline/fixtures/many-logs.fixture.ts'
import type { Replica } from '../../../../packages/server/src/pipeline/replica.ts'

useScheduler()

describe('a node in a cluster with many logs', () => {
  let many: ManyLogs | undefined
  afterEach(async () => {
    await many?.stop()
    many = undefined
  })

  it('starts the successor of the root log, which inherits its data', async () => {
    many = await ManyLogs.start()
    const { alice, nodes, cluster } = many
    await expect(many.toRoot(alice.bundle(alice.put('late')))).rejects.toMatchObject({ code: 'ERR_GROUP_ENDED' })
    const writer = await many.writer()
    const { leaf } = await many.write(writer, 'after')
    await until(() => nodes.every((node) => has(node, 'before') && has(node, 'after')), 'each node has both values')
    const { replica, ledger } = await many.group()
    const receipt = await replica.receipt(leaf, 10_000)
    const trustPolicy: TrustPolicy = {
      version: 1,
      cluster: cluster.id,
      group: group0,
      generation: 0,
      witnesses: [],
      witnessesRequired: 0,
    }
    expect(verifyReceipt({ receipt, trustPolicy })).toMatchObject({ leafIndex: leaf })
    for (const [name, tree] of [
      ['before', 0],
      ['after', 1],
    ] as const) {
      const { value } = await replica.value({ namespace: 'orders', key: keyOf(name), linearizable: true })
      expect(value?.tlogProof).toContain(tree === 0 ? `/${toHex(group0)}/0` : `/${toHex(ledger.group)}/1`)
    }
    expect(many.faults).toEqual([])
  })

  it('serves the group directory, and the session answers from before the root log ended', async () => {
    many = await ManyLogs.start(['r1'])
    const { ledger, replica } = await many.group()
    const { root } = many.nodes[0]!.groups
    const { entries, checkpoint } = await root.replica.groups()
    expect(entries.map((entry) => toHex(decode(groupEntry, entry).group))).toEqual([group0, ledger.group].map(toHex))
    expect(checkpoint).toContain(root.ledger.origin)
    expect((await replica.groups()).entries).toEqual([])

    const { highWaterMark, lastAnswer } = await replica.session(idOf('alice'), 1, group0)
    expect(highWaterMark).toBe(1)
    expect(appliedOf({ applied: lastAnswer! })).toMatchObject({ origin: root.ledger.origin, verdicts: [0, 0] })
    expect(await replica.session(idOf('alice'), 1)).toMatchObject({ highWaterMark: 0, open: [] })
    const stranger = new Uint8Array(16).fill(7)
    await expect(replica.session(idOf('alice'), 1, stranger)).rejects.toMatchObject({ code: 'ERR_TRAIL_NOT_HERE' })
  })

  it('ends the streams of a log when the log ends, and shows its leaves in the successor', async () => {
    many = await ManyLogs.start(['r1'])
    const { replica } = await many.group()
    const { root } = many.nodes[0]!.groups
    const watched = async (api: Replica, generation?: number): Promise<{ size: number; code?: string | undefined }> => {
      let size = 0
      try {
        const query = { fromLeaf: 0, namespace: undefined, ...(generation === undefined ? {} : { generation }) }
        for await (const { leaf } of api.watch(query, AbortSignal.timeout(10_000))) size = leaf + 1
        return { size }
      } catch (error) {
        return { size, code: errorCode(error) }
      }
    }
    const size = endOf(root.ledger)!
    expect(await watched(root.replica)).toEqual({ size, code: 'ERR_GROUP_ENDED' })
    await many.toRoot(many.cluster.event({ type: 'revokeClient', client: idOf('alice'), reason: 'left' }))
    expect(await watched(replica, 0)).toEqual({ size })
  })

  it('fails with ERR_GROUP_ENDED for a range that reaches beyond the end of an ended log', async () => {
    many = await ManyLogs.start(['r1'])
    await many.group()
    const { root } = many.nodes[0]!.groups
    const read = async (fromLeaf: number, lastLeaf: number): Promise<number> => {
      let count = 0
      const query = { fromLeaf, lastLeaf, namespace: undefined }
      for await (const { record } of root.replica.watch(query, AbortSignal.timeout(10_000)))
        count += Math.sign(record.length)
      return count
    }
    const size = endOf(root.ledger)!
    expect([await read(0, size - 1), await read(size - 1, 0)]).toEqual([size, size])
    await expect(read(0, size)).rejects.toMatchObject({ code: 'ERR_GROUP_ENDED' })
    await expect(read(Number.MAX_SAFE_INTEGER, 0)).rejects.toMatchObject({ code: 'ERR_GROUP_ENDED' })
  })

  it('lets its groups sync the key events of the root log', async () => {
    many = await ManyLogs.start(['r1'])
    const { cluster } = many
    const alice = await many.writer()
    await many.write(alice, 'a')
    await many.toRoot(cluster.event({ type: 'revokeClient', client: idOf('alice'), reason: 'left' }))
    const { ledger } = await many.group()
    await until(
      () => ledger.registry.client(idOf('alice'))?.revoked !== undefined,
      'the group knows that she has no rights',
    )
    expect((await many.write(alice, 'b')).verdicts).toEqual([verdicts.revoked])
    expect(many.faults).toEqual([])
  })

  it('accepts a command after a pause in which the group did not sync with the root log', async () => {
    many = await ManyLogs.start(['r1'])
    const alice = await many.writer()
    many.nodes[0]!.laterMs += 10 * 60_000
    await until(() => many!.nodes[0]!.groups.root.ledger.logTime > 0, 'time passes')
    expect((await many.write(alice, 'a')).verdicts).toEqual([verdicts.applied])
  })

  it('finds a split point among all acknowledged keys on a follower, and among its own keys without a quorum', async () => {
    many = await ManyLogs.start()
    const { nodes } = many
    const alice = await many.writer()
    const leader = await many.group()
    const splitPoints = () => Promise.all(many!.up.map(({ groups }) => groups.splitPointOf(leader.ledger.group)))
    await until(() => nodes.every((node) => has(node, 'before')), 'each node has the group')
    for (let n = 0; n < 12; n++) await many.write(alice, `name ${n}`)
    const { at } = (await leader.ledger.splitPoint())!
    expect(await splitPoints()).toEqual([at, at, at])
    for (const node of nodes.slice(1)) await node.stop()
    expect(await splitPoints()).toEqual([at])
  })

  it('splits a group by an order of the root log, and each half has its data', async () => {
    many = await ManyLogs.start()
    const { nodes } = many
    const alice = await many.writer()
    const names = Array.from({ length: 12 }, (_, n) => `name ${n}`)
    for (const name of names) await many.write(alice, name)
    const { group } = (await many.group()).ledger
    const leader = await leaderOf(nodes, (node) => node.groups.root)
    expect(await nodes.find(({ groups }) => groups.root === leader)!.groups.split(group)).toBe(1)
    await until(() => nodes.every(({ groups }) => groups.members.length === 4), 'each node has both halves')
    const at = nodes[0]!.groups.members[3]!.ledger.range!.from
    const isLower = (name: string): boolean => compareBytes(routingKeyOf('orders', keyOf(name)), at) < 0
    expect(new Set(names.map(isLower))).toEqual(new Set([true, false]))
    for (const { groups } of nodes) {
      const [, old, lower, upper] = groups.members as [GroupMember, GroupMember, GroupMember, GroupMember]
      expect(old.ledger.range).toBeUndefined()
      for (const name of names) {
        const half = isLower(name) ? lower : upper
        expect(half.ledger.reads.value('orders', keyOf(name))).toBeDefined()
      }
    }
    const root = await leaderOf(nodes, (node) => node.groups.root)
    await until(() => root.ledger.directory!.entries.length === 4, 'the root log has recorded the split')
    expect(root.ledger.directory!.entries[1]!.successors).toHaveLength(2)

    const [node] = nodes as [MemoryNode]
    await poll(() => strayKeysOf(node)).toBe(0)
    await node.stop()
    await node.start()
    // What was deleted is durable, and nothing else is gone.
    expect(await strayKeysOf(node)).toBe(0)
    for (const name of names) {
      const { ledger } = node.groups.members[isLower(name) ? 2 : 3]!
      expect(ledger.reads.value('orders', keyOf(name))).toBeDefined()
    }
    expect(many.faults).toEqual([])
  })

  it('moves a group: one node leaves it permanently, and another fetches its data from the others', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'], [3])
    const [first, , , fourth] = many.nodes as [MemoryNode, MemoryNode, MemoryNode, MemoryNode]
    const alice = await many.writer()
    await many.write(alice, 'a')
    const { group } = (await many.group()).ledger
    const membersOf = (node: MemoryNode): string[] | undefined =>
      node.groups.root.ledger.directory?.entries[1]?.members.members.map(({ peerId }) => toHex(peerId))
    const move = async (change: { comes?: Uint8Array; goes?: Uint8Array }): Promise<void> => {
      const leader = await leaderOf(many!.up, (node) => node.groups.root)
      await many!.up.find(({ groups }) => groups.root === leader)!.groups.move(group, change)
    }
    await move({ goes: idOf('r4') })
    await until(() => membersOf(first)?.length === 3, 'the directory has three members')
    await fourth.start()
    await until(() => membersOf(fourth)?.length === 3, 'the fourth knows that it has no part')
    expect([fourth.begun, fourth.group]).toEqual([[], undefined])

    await move({ comes: idOf('r4'), goes: idOf('r1') })
    await until(() => fourth.group !== undefined && has(fourth, 'a'), 'the fourth has the data')
    await until(() => first.left.size === 1 && first.group === undefined, 'the first has left')
    const names = many.nodes.slice(1)
    expect(new Set(membersOf(fourth))).toEqual(new Set(names.map(({ id }) => id)))
    await many.write(alice, 'b')
    for (const node of [first, fourth]) {
      await node.stop()
      await node.start()
    }
    expect([first.group, first.begun.length]).toEqual([undefined, 1])
    await many.write(alice, 'c')
    await until(() => names.every((node) => has(node, 'b') && has(node, 'c')), 'the new members have all values')
    expect(many.faults).toEqual([])
  })

  it('records groups of which the leader of the root log has no replica, and their answers to orders', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'])
    const [first, second] = many.nodes as [MemoryNode, MemoryNode]
    const alice = await many.writer()
    await many.write(alice, 'a')
    const { group } = (await many.group()).ledger
    const leader = await leaderOf(many.nodes, (node) => node.groups.root)
    if (leader !== first.groups.root) await leader.replicator.transferLeadership(first.id)
    await until(() => first.groups.root.replicator.leadingSince() !== undefined, 'the first leads the root log')
    const entryOf = (number: number): GroupEntry => second.groups.root.ledger.directory!.entries[number]!
    await first.groups.move(group, { goes: idOf('r1') })
    await until(() => first.group === undefined, 'the first has left the group')

    for (const name of ['b', 'c']) {
      const { leaf } = await many.write(alice, name)
      const others = many.nodes.slice(1).map((node) => node.group!.replica)
      await until(() => others.every((replica) => replica.status().publishedSize > leaf), 'it is published')
      expect(entryOf(1).recorded!.treeSize).toBeLessThanOrEqual(leaf)
      first.recordsLaterMs += 60_000
      await until(() => entryOf(1).recorded!.treeSize > leaf, 'the root log has recorded the new value')
    }

    await first.groups.move(group, { goes: idOf('r4') })
    await until(() => entryOf(1).members.members.length === 2, 'the fourth has left the group')
    await first.groups.split(group, routingKeyOf('orders', new Uint8Array(16).fill(0x80)))
    await until(() => entryOf(1).successors !== undefined, 'the root log has recorded the split')
    expect(first.groups.root.replicator.leadingSince()).toBeDefined()
    expect([first.groups.members.length, many.faults]).toEqual([1, []])
  })

  it('fetches the state of a group from the others if its root log came from a later snapshot', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3'], [2], 8)
    const { cluster, nodes } = many
    const third = nodes[2]!
    const alice = await many.writer()
    await many.write(alice, 'a')
    const root = await leaderOf(many.up, (node) => node.groups.root)
    const end = root.ledger.appliedIndex
    for (let n = 0; root.replicator.status().compactedIndex <= end; n++) {
      await many.toRoot(cluster.event(cluster.addClient(`client ${n}`, [])))
    }
    await third.start()
    await until(() => has(third, 'before') && has(third, 'a'), 'it has the values of the group')
    await many.write(alice, 'b')
    await until(() => has(third, 'b'), 'it follows')
    expect([third.arrivals, third.begun]).toEqual([1, []])
    await nodes[0]!.stop()
    await many.write(alice, 'c')
    expect(many.faults).toEqual([])
  })

  it("takes the state of an application's machine from a snapshot, and stops with the reason without the machine", async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3'], [2], 8)
    const { cluster, nodes } = many
    const third = nodes[2]!
    const step = { apply: (count?: number) => ({ state: (count ?? 0) + 1 }) }
    const machine = machineOf({ name: 'steps', version: 1, refusals: [], operations: { step } }, opaque('code', 32))
    for (const node of many.up) {
      await node.stop()
      node.machines = [machine]
      await node.start()
    }
    const grants = [{ namespaces: '*', operations: ['envelope', 'put', 'step'] }]
    await many.synced(cluster.applicationNamespace('steps', machine), cluster.addClient('tina', grants))
    const tina = await many.writer('tina')
    const stepFrom = async (count?: number) => {
      const { head, bodies } = tina.put('a', 'a', 'steps')
      const args = encode(machineCall, [[toJson(count), emptyBytes], emptyBytes, emptyBytes])
      const bundle = tina.bundle({ head: { ...head, op: 'step', args }, bodies })
      return appliedOf(await (await many!.group()).replica.propose({ ...bundle, receipt: false }))
    }
    await stepFrom()
    const root = await leaderOf(many.up, (node) => node.groups.root)
    const end = root.ledger.appliedIndex
    for (let n = 0; root.replicator.status().compactedIndex <= end; n++) {
      await many.toRoot(cluster.event(cluster.addClient(`client ${n}`, [])))
    }

    await third.start()
    await until(() => third.faults.length > 0, 'it stops')
    expect(third.faults.splice(0)).toMatchObject([{ code: 'ERR_MACHINE_UNKNOWN', details: { namespace: 'steps' } }])
    await third.stop()
    third.machines = [machine]
    await third.start()
    await until(() => third.group !== undefined, 'it has the group')
    expect([third.arrivals, third.begun]).toEqual([1, []])
    // A checkpoint then needs its signature, and so the same verdicts.
    await nodes[0]!.stop()
    const answers = [await stepFrom(), await stepFrom(1)]
    expect(answers.map((answer) => answer.verdicts)).toEqual([[verdicts.changed], [verdicts.applied]])
    await until(() => third.group!.replica.publishedSize > answers[1]!.leaf, 'it has signed both')
    expect(many.faults).toEqual([])
  })

  it('blocks a rules upgrade as a member of a group, although it has no vote in the root log', async () => {
    many = await ManyLogs.start()
    await many.group()
    const root = await leaderOf(many.nodes, (node) => node.groups.root)
    const node = many.nodes.find(({ groups }) => groups.root !== root)!
    await root.replicator.proposeChange({
      transition: 'auto',
      changes: [{ type: 'addLearner', peer: node.id }],
      addresses: [],
    })
    await until(() => !root.replicator.status().configuration.voters.includes(node.id), 'it is a learner')
    const raise = many.cluster.event({ type: 'setRules', rulesVersion: 4 })
    for (const reported of [undefined, 3]) {
      node.rulesVersionMax = reported
      await expect(many.toRoot(raise)).rejects.toMatchObject({ code: 'ERR_RULES_UNSUPPORTED' })
    }
    node.rulesVersionMax = 4
    await many.toRoot(raise)
    await until(() => node.group?.ledger.registry.rulesVersion === 4, 'its group has the new rules')
  })

  it('starts a group once, even if it was offline or crashed before the group was complete', async () => {
    many = await ManyLogs.start(['r1', 'r2', 'r3'], [2])
    const [first, second, third] = many.nodes as [MemoryNode, MemoryNode, MemoryNode]
    const alice = await many.writer()
    await many.write(alice, 'a')
    third.crashesInBegin = true
    await third.start()
    await until(() => third.faults.length > 0, 'it has the end of the root log, and begins the group')
    expect(third.group).toBeUndefined()
    await third.stop()
    third.crashesInBegin = false
    third.faults.length = 0
    await third.start()
    await until(() => third.group !== undefined, 'it begins the group again')
    for (const node of [first, third]) {
      await node.stop()
      await node.start()
      expect(node.group).toBeDefined()
    }
    await many.write(alice, 'b')
    await until(() => many!.nodes.every((node) => has(node, 'a') && has(node, 'b')), 'each node has both values')
    expect([first, second, third].map(({ begun }) => begun.length)).toEqual([1, 1, 2])
    expect(many.faults).toEqual([])
  })
})

it('a node that leaves a group gives no warning, and later reports the group when it has no majority', async () => {
  const many = await ManyLogs.start(['r1', 'r2', 'r3', 'r4'])
  onTestFinished(() => many.stop())
  const [first, second, , fourth] = many.nodes as [MemoryNode, MemoryNode, MemoryNode, MemoryNode]
  await many.write(await many.writer(), 'a')
  const { group } = (await many.group()).ledger
  const root = await leaderOf(many.up, (node) => node.groups.root)
  await many.up.find(({ groups }) => groups.root === root)!.groups.move(group, { goes: idOf('r4') })
  const codes = new Set<string>()
  await until(() => {
    for (const { code } of fourth.groups.problems()) codes.add(code)
    return fourth.groups.members.length === 1
  }, 'the fourth has left the group')
  expect(['removed', 'stopped'].filter((code) => codes.has(code))).toEqual([])
  expect(await fourth.groups.splitPointOf(group)).toBeUndefined()
  expect(await first.groups.splitPointOf(group)).toBeDefined()

  const missing = () => first.groups.problems().flatMap(({ code }) => (code.endsWith('-missing') ? [code] : []))
  expect(missing()).toEqual([])
  const { olderTrails } = first.groups.find(toHex(group))!
  vi.spyOn(olderTrails as Required<typeof olderTrails>, 'areWhole').mockReturnValueOnce(false)
  expect(missing()).toEqual(['history-missing'])
  vi.spyOn(first.groups, 'find').mockReturnValueOnce(undefined)
  expect(missing()).toEqual(['state-missing'])

  const ofGroup = () => fourth.groups.problems().filter(({ subject }) => subject === `group ${toHex(group)}`)
  await first.stop()
  expect(ofGroup()).toEqual([])
  await second.stop()
  expect(ofGroup()).toMatchObject([{ code: 'no-leader', action: expect.stringContaining(toHex(idOf('r2'))) as string }])
})
