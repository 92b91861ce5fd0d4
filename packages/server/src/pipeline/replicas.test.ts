import { decode, equalBytes, errorCode, every, InvariantViolation } from '@cipherlog/core'
import { confirmation, group0, policyChain, signedConfirmation, verdicts, type TrustPolicy } from '@cipherlog/format'
import type { Proposal } from '@cipherlog/machine'
import { rootFromTiles } from '@cipherlog/merkle/tree'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { openPolicyChain, verifyReceipt } from '@cipherlog/registry'
import { keyEvent } from '@cipherlog/testkit/paper-cluster'
import { clock, until, useScheduler } from '@cipherlog/testkit/scheduled'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { appliedOf, ledgerOptions, opaque, TestCluster, Writer } from './fixtures/cluster.fixture.ts'
import { RaftCluster, type RaftNode } from './consensus/raft-cluster.fixture.ts'
import type { RaftReplicator } from './consensus/raft-replicator.ts'
import {
  CosigningNetwork,
  createReplicaDisk,
  startReplica,
  type ReplicaBench,
  type ReplicaDisk,
} from './replica.fixture.ts'

useScheduler()

type Bench = ReplicaBench<RaftReplicator>

describe('three replicas on Raft', () => {
  const names = ['r1', 'r2', 'r3']
  let cluster: TestCluster
  let raft: RaftCluster
  let network: CosigningNetwork
  let disks: Map<string, ReplicaDisk>
  let benches: Map<string, Bench>
  let stopBeat: () => void
  let trustPolicy: TrustPolicy

  beforeEach(async () => {
    cluster = await TestCluster.build(names)
    trustPolicy = { version: 1, cluster: cluster.id, group: group0, generation: 0, witnesses: [], witnessesRequired: 0 }
    raft = await RaftCluster.start(names)
    network = new CosigningNetwork()
    disks = new Map(names.map((name) => [name, createReplicaDisk()]))
    benches = new Map()
    for (const name of names) await startOn(raft.nodes.get(name)!)
    await raft.elect()
    // Only the leader gets ticks. Without ticks the others start no election.
    stopBeat = every(clock, 5, () => {
      for (const { replicator } of raft.nodes.values()) if (replicator.leadingSince() !== undefined) replicator.tick()
    })
  })
  afterEach(async () => {
    stopBeat()
    for (const bench of benches.values()) await bench.stop()
    await raft.stop()
  })

  async function startOn(node: RaftNode, options: Partial<Parameters<typeof startReplica>[0]> = {}): Promise<Bench> {
    const { name } = node
    const bench = await startReplica<RaftReplicator>({
      cluster,
      name,
      disk: disks.get(name)!,
      network,
      replicator: () => Promise.resolve(node.replicator),
      ...(options as object),
    })
    benches.set(name, bench)
    return bench
  }
  /** Stops replica and Raft node; the disks stay. */
  async function stop(name: string): Promise<RaftNode> {
    const node = raft.nodes.get(name)!
    await benches.get(name)!.stop()
    benches.delete(name)
    raft.nodes.delete(name)
    await node.wal.close()
    return node
  }
  /** Raft's log decides which entries are replayed. The state on the disk may be older. */
  async function start(node: RaftNode): Promise<Bench> {
    return startOn(await raft.startNode(node.name, node.disk))
  }
  const leader = (): Bench => {
    const bench = [...benches.values()].find(({ replicator }) => replicator.leadingSince() !== undefined)
    if (bench === undefined) throw new Error('nobody leads')
    return bench
  }
  const propose = (proposal: Proposal) => leader().replica.propose({ ...proposal, receipt: true })
  async function setUp(): Promise<Writer> {
    for (const event of cluster.setup) await propose(event)
    const writer = new Writer(cluster)
    await propose(writer.open())
    await propose(writer.bundle(writer.envelope()))
    return writer
  }
  const publishedBy = (bench: Bench): number => bench.replica.status().publishedSize
  const allPublished = (size: number, who: readonly Bench[] = [...benches.values()]): Promise<void> =>
    until(() => who.every((bench) => publishedBy(bench) >= size), `size ${size} is published everywhere`)
  const rootOf = (bench: Bench, size: number): Promise<Uint8Array> =>
    rootFromTiles(size, (level, index, width) => bench.trail.readTile(level, index, width))
  async function expectSameTrails(): Promise<void> {
    const [first, ...others] = [...benches.values()]
    for (const other of others) {
      const size = Math.min(first!.trail.size, other.trail.size)
      expect(await rootOf(other, size)).toEqual(await rootOf(first!, size))
    }
    for (const { faults } of benches.values()) expect(faults).toEqual([])
  }

  describe('under a leader that applies later than its followers', () => {
    const addClient = (name: string) => cluster.addClient(name, [{ namespaces: '*', operations: ['put'] }])

    /** Holds the leader before a batch record, as a slow sum does, until the followers have published that record. */
    async function holdLeader() {
      const writer = await setUp()
      await until(() => leader().ledger.openLeaves === 0, 'the batch is closed')
      const { ledger } = leader()
      const { promise: released, resolve: release } = Promise.withResolvers<void>()
      const close = ledger.close.bind(ledger)
      vi.spyOn(ledger, 'close').mockImplementation(async (...args) => {
        if (ledger.openLeaves > 0) await released
        return close(...args)
      })
      const treeSize = appliedOf(await propose(writer.bundle(writer.put('a')))).leaf + 2
      const follower = [...benches.values()].find((bench) => bench !== leader())!
      await allPublished(treeSize, [follower])
      return { release, follower, seen: { treeSize, rootHash: await rootOf(follower, treeSize) } }
    }

    it('a key event may name the checkpoint of the followers, but no false one', async () => {
      const { release, seen } = await holdLeader()
      const eventAt = (rootHash: Uint8Array) =>
        keyEvent(cluster.fixture.event(addClient('carol'), { seen: { ...seen, rootHash }, keep: false }))
      const refusal = propose(eventAt(opaque('a fork', 32))).catch(errorCode)
      const answer = propose(eventAt(seen.rootHash))
      release()
      expect(appliedOf(await answer).leaf).toBe(seen.treeSize)
      expect(await refusal).toBe('ERR_REGISTRY_SEEN')
    })

    it('only a few proposals of strangers wait, and they keep no client out', async () => {
      const { release } = await holdLeader()
      const stranger = new Writer(cluster, 'nobody')
      const refusals = Array.from({ length: 65 }, () => propose(stranger.open()).catch(errorCode))
      expect(await refusals.pop()).toBe('ERR_BUSY')
      const answer = propose(new Writer(cluster, 'bob').open())
      release()
      expect(new Set(await Promise.all(refusals))).toEqual(new Set(['ERR_CLIENT_UNKNOWN']))
      expect(appliedOf(await answer).verdicts).toEqual([verdicts.applied])
    })

    it('a session and a key event may follow an event that only the followers have applied', async () => {
      const { release, follower, seen } = await holdLeader()
      const first = propose(cluster.event(addClient('carol')))
      await until(() => follower.ledger.treeSize > seen.treeSize, 'the follower knows the client')
      const later = [new Writer(cluster, 'carol').open(), cluster.event(addClient('dave'))].map(propose)
      release()
      const answers = await Promise.all([first, ...later])
      expect(answers.map((answer) => appliedOf(answer).verdicts)).toEqual([[], [verdicts.applied], []])
    })
  })

  describe('under a leader that lies about the read index', () => {
    const query = { namespace: 'orders', keys: [opaque('key a', 33)], nonce: new Uint8Array(16) }
    const foundBy = async ({ replica }: Bench) =>
      decode(confirmation, decode(signedConfirmation, await replica.confirm(query))[0]).found
    const followers = (): Bench[] => [...benches.values()].filter((bench) => bench !== leader())

    /** The follower stores further entries, but does not learn that they are committed. */
    async function keepBehind(follower: Bench) {
      expect(await foundBy(follower)).toEqual([])
      const { replicator } = follower
      const index = replicator.status().commitIndex
      const receive = replicator.receive.bind(replicator)
      return vi.spyOn(replicator, 'receive').mockImplementation((message, payloads) => {
        if (message.type === 'readIndexResp') receive({ ...message, index }, payloads)
        else
          receive(
            'leaderCommit' in message ? { ...message, leaderCommit: Math.min(message.leaderCommit, index) } : message,
            payloads,
          )
      })
    }

    it('a lagging follower confirms an old state, but the follower that cosigned the write does not', async () => {
      const writer = await setUp()
      const [kept, current] = followers()
      const lying = await keepBehind(kept!)
      const { leaf } = appliedOf(await propose(writer.bundle(writer.put('a'))))
      await allPublished(leaf + 1, [leader(), current!])
      expect([await foundBy(kept!), await foundBy(current!)]).toMatchObject([[], [{ leaf }]])
      lying.mockRestore()
      expect(await foundBy(kept!)).toMatchObject([{ leaf }])
    })

    it('all followers confirm an old state while an acknowledged write has no checkpoint', async () => {
      const writer = await setUp()
      for (const follower of followers()) await keepBehind(follower)
      const { leaf } = appliedOf(await propose(writer.bundle(writer.put('a'))))
      expect(await Promise.all(followers().map(foundBy))).toEqual([[], []])
      expect(publishedBy(leader())).toBeLessThanOrEqual(leaf)
    })
  })

  it('all publish the same history, and any of them serves receipts', async () => {
    const writer = await setUp()
    let leaf = 0
    for (let i = 0; i < 10; i++) leaf = appliedOf(await propose(writer.bundle(writer.put(String(i))))).leaf
    await allPublished(leaf + 1)
    await expectSameTrails()
    for (const { replica } of benches.values()) {
      const { checkpoint, policyChain: chain } = await replica.checkpoint()
      expect(openPolicyChain(chain, trustPolicy).verifyCheckpoint(checkpoint).size).toBeGreaterThan(leaf)
      expect(verifyReceipt({ receipt: await replica.receipt(leaf, 1000), trustPolicy }).leafIndex).toBe(leaf)
    }
  })

  it('keep acknowledged writes when the leader dies, and give a retry the original answer', async () => {
    const writer = await setUp()
    const bundle = writer.bundle(writer.put('a'))
    const answer = appliedOf(await propose(bundle))
    const dead = leader().name
    const node = await stop(dead)
    await raft.elect()
    const again = await propose(bundle)
    expect(again.duplicate).toBe(true)
    expect(appliedOf(again)).toEqual(answer)
    const { value } = await leader().replica.value({
      namespace: 'orders',
      key: opaque('key a', 33),
      linearizable: true,
    })
    expect(value).toMatchObject({ leaf: answer.leaf })
    const next = appliedOf(await propose(writer.bundle(writer.put('b'))))
    await start(node)
    await allPublished(next.leaf + 1)
    await expectSameTrails()
  })

  it('publish with a quorum while one is partitioned, and it catches up when it is connected again', async () => {
    const writer = await setUp()
    network.cut.add('r3')
    const { leaf } = appliedOf(await propose(writer.bundle(writer.put('a'))))
    const [r1, r2, r3] = names.map((name) => benches.get(name)!)
    await allPublished(leaf + 1, [r1!, r2!])
    await until(() => r3!.ledger.treeSize > leaf + 1, 'r3 applies')
    expect(publishedBy(r3!)).toBeLessThanOrEqual(leaf)
    network.cut.clear()
    await allPublished(leaf + 1)
    await expectSameTrails()
  })

  it('stop a replica that computes a different root, with evidence, while the others continue', async () => {
    const node = await stop('r3')
    const wrong = await startOn(await raft.startNode('r3', node.disk), {
      // The disk is fine, but the replica computes wrongly. Its tree passes its own cross-check.
      ledgerOptions: { ...ledgerOptions, rootOfBatch: () => opaque('a broken machine', 32) },
    })
    if (raft.nodes.get('r3')!.replicator.leadingSince() !== undefined) throw new Error('r3 must not lead')
    await raft.elect(['r1', 'r2'])
    const writer = await setUp()
    const { leaf } = appliedOf(await propose(writer.bundle(writer.put('a'))))
    await until(() => wrong.faults.length > 0, 'r3 stops')
    expect(wrong.faults).toHaveLength(1)
    expect(wrong.faults[0]).toBeInstanceOf(InvariantViolation)
    const { notes } = (wrong.faults[0] as InvariantViolation).details
    expect((notes as string[]).length).toBeGreaterThanOrEqual(2)
    benches.delete('r3')
    await allPublished(leaf + 1)
    await expectSameTrails()
    for (const note of notes as string[]) {
      const { size, rootHash } = parseCheckpoint(parseNote(note).text)
      expect(equalBytes(await rootOf(benches.get('r1')!, size), rootHash)).toBe(true)
    }
    await wrong.stop()
  })

  it('switch to the next cosigner set, and a replica that was offline publishes the transition too', async () => {
    const writer = await setUp()
    await propose(writer.bundle(writer.put('before')))
    const sleeper = await stop('r2')
    await raft.elect()
    // The new set has r1 and r3 and a key that nobody holds yet: 2 of 3 must sign.
    const event = appliedOf(await propose(cluster.event(cluster.cosignerSet(['r1', 'r3', 'r4']))))
    let leaf = event.leaf
    for (let i = 0; i < 5; i++) leaf = appliedOf(await propose(writer.bundle(writer.put(`after ${i}`)))).leaf
    await allPublished(leaf + 1)
    const transition = leader().ledger.registry.cosignerSets.at(-1)!.transitionSize!
    expect(transition).toBeGreaterThan(event.leaf)

    // All replicas restart. Only the published notes show who signed the transition.
    const others = [await stop('r1'), await stop('r3')]
    for (const node of [...others, sleeper]) await start(node)
    await raft.elect(['r1', 'r3'])
    const last = appliedOf(await propose(writer.bundle(writer.put('last'))))
    await allPublished(last.leaf + 1)
    await expectSameTrails()
    for (const { replica } of benches.values()) {
      const receipt = await replica.receipt(last.leaf, 1000)
      const { checkpoint } = verifyReceipt({ receipt, trustPolicy })
      expect(checkpoint.cosignatures).toHaveLength(1)
      const chain = openPolicyChain((await replica.checkpoint()).policyChain, trustPolicy)
      expect(chain.verifyCheckpoint((await replica.checkpoint()).checkpoint).size).toBeGreaterThan(transition)
    }
  })

  it('publish a transition that was pending at a total power loss before any larger checkpoint', async () => {
    const writer = await setUp()
    const before = appliedOf(await propose(writer.bundle(writer.put('before'))))
    await allPublished(before.leaf + 1)
    for (const name of names) network.cut.add(name)
    const event = appliedOf(await propose(cluster.event(cluster.cosignerSet(['r1', 'r3', 'r4']))))
    for (let i = 0; i < 5; i++) await propose(writer.bundle(writer.put(`after ${i}`)))
    await until(() => leader().ledger.registry.cosignerSets.at(-1)!.transitionSize !== undefined, 'the batch is closed')
    const transition = leader().ledger.registry.cosignerSets.at(-1)!.transitionSize!
    await until(() => [...benches.values()].every(({ ledger }) => ledger.treeSize >= transition), 'all have it')
    for (const node of [await stop('r1'), await stop('r2'), await stop('r3')]) await start(node)
    expect([...benches.values()].every((bench) => publishedBy(bench) <= event.leaf)).toBe(true)
    network.cut.clear()
    await raft.elect()
    const last = appliedOf(await propose(writer.bundle(writer.put('last'))))
    await allPublished(last.leaf + 1)
    await expectSameTrails()
    for (const { replica } of benches.values()) {
      const { policyChain: chain, checkpoint } = await replica.checkpoint()
      expect(openPolicyChain(chain, trustPolicy).verifyCheckpoint(checkpoint).size).toBeGreaterThan(transition)
      expect(decode(policyChain, chain)[1]).toHaveLength(1)
    }
  })

  it('report an unknown outcome for proposals that a deposed leader could not commit', async () => {
    const writer = await setUp()
    const old = leader()
    const bundle = writer.bundle(writer.put('a'))
    raft.cut(old.name)
    network.cut.add(old.name)
    const answer = old.replica.propose({ ...bundle, receipt: false }).then(
      () => 'applied',
      (error: unknown) => errorCode(error),
    )
    const others = names.filter((name) => name !== old.name)
    // Its own ticks tell it that it has lost its quorum.
    for (let i = 0; i < 30; i++) {
      raft.tick([old.name])
      await raft.settle(2)
    }
    expect(await answer).toBe('ERR_OUTCOME_UNKNOWN')
    await raft.elect(others)
    const successor = benches.get(
      others.find((name) => raft.nodes.get(name)!.replicator.leadingSince() !== undefined)!,
    )!
    const retry = await successor.replica.propose({ ...bundle, receipt: true })
    expect(appliedOf(retry).verdicts).toEqual([0])
    raft.heal()
    network.cut.clear()
    await allPublished(appliedOf(retry).leaf + 1)
    await expectSameTrails()
  })
})
