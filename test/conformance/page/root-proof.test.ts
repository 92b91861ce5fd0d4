/** What the page proves about a cluster, against logs in memory that tell the truth, and others. */
import { CipherlogError, concatBytes, decode, encode } from '@cipherlog/core'
import { Keyring } from '@cipherlog/client'
import { Operator, signRequest } from '@cipherlog/operator'
import { batchRecord, type KeyOperation } from '@cipherlog/format'
import { parseTilePath } from '@cipherlog/merkle/verify'
import { decodeTrustPolicy, encodeTrustPolicy } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import type { TestLog } from '../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../../packages/client/src/fixtures/test-world.fixture.ts'
import * as example from '../../../packages/registry/src/example-cluster.fixture.ts'
import { RootProof, type ProofSource } from '../../../packages/web/src/watch/root-proof.ts'

function memoryStore() {
  const texts = new Map<string, string>()
  return {
    texts,
    getItem: (key: string) => texts.get(key) ?? null,
    setItem: (key: string, text: string) => void texts.set(key, text),
  }
}

/** A node that shows this log. */
function nodeOf(log: TestLog, changes: Partial<ProofSource> = {}): ProofSource {
  const connection = log.dial(log.endpoints[0]!, () => undefined)
  return {
    checkpoint: () => connection.checkpoint(),
    keyEvents: (from, max) => connection.keyEvents(from, max),
    trailFile: (path) => connection.tile(path),
    ...changes,
  }
}

async function write(connect: () => ReturnType<Awaited<ReturnType<typeof testWorld>>['connect']>, ...names: string[]) {
  const log = await connect()
  for (const name of names) await log.kv('orders').put(name, name)
  await log.close()
}

test('proves registry and checkpoint from the genesis alone, and continues as the log grows', async () => {
  const { testLog, identity, connect } = await testWorld()
  const proof = new RootProof(testLog.trustPolicy, memoryStore())
  const { size } = await proof.check(nodeOf(testLog))
  expect(size).toBe(testLog.size)
  expect(proof.proven!.registry.namespaces().map(({ name }) => name)).toEqual(['orders', 'audit'])
  expect(proof.timeOf(1)).toBeGreaterThanOrEqual(testLog.genesis.genesis.createdAt)
  await write(() => connect({ identity }), 'a', 'b')
  expect((await proof.check(nodeOf(testLog))).size).toBe(testLog.size)
  expect(testLog.size).toBeGreaterThan(size)
  expect(proof.proven!.checkpoint.size).toBe(testLog.size)
})

test('a policy that requires external witnesses is enforced, with cosignatures from the nodes', async () => {
  const { testLog } = await testWorld()
  const policy = { ...testLog.trustPolicy, witnesses: [example.witnessVkey('wendy')], witnessesRequired: 1 }
  const asked: unknown[] = []
  const node = nodeOf(testLog)
  const checkpoint: ProofSource['checkpoint'] = (_group, witnessed) => (asked.push(witnessed), node.checkpoint())
  await expect(new RootProof(policy, memoryStore()).check({ ...node, checkpoint })).rejects.toMatchObject({
    cause: { code: 'ERR_POLICY_WITNESSES' },
  })
  await new RootProof(testLog.trustPolicy, memoryStore()).check({ ...node, checkpoint })
  expect(asked).toEqual([true, false])
})

test('a cluster with another genesis is rejected', async () => {
  const [mine, other] = [await testWorld(), await testWorld()]
  const proof = new RootProof(mine.testLog.trustPolicy, memoryStore())
  await expect(proof.check(nodeOf(other.testLog))).rejects.toMatchObject({ code: 'ERR_KEY_UNPROVEN' })
  expect(proof.proven).toBeUndefined()
})

test('a node with a prefix of the same log counts as lagging, not as dishonest', async () => {
  const { testLog, identity, connect } = await testWorld()
  const old = await nodeOf(testLog).checkpoint()
  await write(() => connect({ identity }), 'a', 'b')
  const proof = new RootProof(testLog.trustPolicy, memoryStore())
  await proof.check(nodeOf(testLog))
  const { size } = await proof.check(nodeOf(testLog, { checkpoint: () => Promise.resolve(old) }))
  expect(size).toBeLessThan(testLog.size)
  expect(proof.proven!.checkpoint.size).toBe(testLog.size)
})

test('two nodes with different histories are detected, in either order and across visits', async () => {
  const { testLog, identity, connect } = await testWorld()
  const fork = await testLog.fork()
  await write(() => connect({ identity }), 'a', 'b', 'c')
  await write(() => connect({ identity, dial: fork.dial }), 'x')
  const orders = [
    [testLog, fork],
    [fork, testLog],
  ] as const
  for (const [first, second] of orders) {
    const store = memoryStore()
    const proof = new RootProof(testLog.trustPolicy, store)
    await proof.check(nodeOf(first))
    const notes = { smaller: expect.stringContaining('—') as unknown, larger: expect.stringContaining('—') as unknown }
    await expect(proof.check(nodeOf(second))).rejects.toMatchObject({ code: 'ERR_VERIFY_CONSISTENCY', details: notes })
    if (first.size > second.size) continue
    const later = new RootProof(testLog.trustPolicy, store)
    await expect(later.check(nodeOf(second))).rejects.toMatchObject({ code: 'ERR_VERIFY_CONSISTENCY' })
  }
})

test('histories that differ in their key events are noticed as such', async () => {
  const { testLog, operator, connect, keyring, keyset } = await testWorld()
  const fork = await testLog.fork()
  const onFork = new Operator(await connect({ keyring, dial: fork.dial }), { signers: [testLog.genesis.operator] })
  await operator.createNamespace({ name: 'mine', machine: 'kv', suite: 1, keyset })
  await onFork.createNamespace({ name: 'other', machine: 'kv', suite: 1, keyset })
  const proof = new RootProof(testLog.trustPolicy, memoryStore())
  await proof.check(nodeOf(testLog))
  await expect(proof.check(nodeOf(fork))).rejects.toMatchObject({ code: 'ERR_VERIFY_CONSISTENCY' })
})

test('wrong hashes from the node with the largest tree are not blamed on another node', async () => {
  const { testLog, identity, connect } = await testWorld()
  const old = await nodeOf(testLog).checkpoint()
  await write(() => connect({ identity }), 'a', 'b')
  const wrong = nodeOf(testLog, { trailFile: () => Promise.resolve(new Uint8Array(8192)) })
  const behind = nodeOf(testLog, { checkpoint: () => Promise.resolve(old) })
  const proof = new RootProof(testLog.trustPolicy, memoryStore())
  await proof.check(wrong)
  await expect(proof.check(behind)).rejects.not.toBeInstanceOf(CipherlogError)
  await write(() => connect({ identity }), 'c')
  await expect(proof.check(wrong)).rejects.toMatchObject({ code: 'ERR_VERIFY_INCLUSION' })
})

test('the time of a key event is that of its leaf, however long the event was valid', async () => {
  const { testLog, operator, keyset, identity, connect } = await testWorld()
  const request = await operator.draft((drafting) => drafting.setKeyRules(keyset, { rotateAfterMs: 1000 }))
  await write(() => connect({ identity }), ...Array.from({ length: 150 }, (_, i) => `name ${i}`))
  testLog.clock.time += 3_600_000
  const signer = new Keyring([{ type: 'operator', cluster: testLog.trustPolicy.cluster, ...testLog.genesis.operator }])
  const [{ number }] = (await operator.submitSigned([signRequest(request, signer)])) as unknown as [{ number: number }]
  testLog.clock.time += 3_600_000
  await write(() => connect({ identity }), 'later')
  const connection = testLog.dial(testLog.endpoints[0]!, () => undefined)
  const trailFile = async (path: string) => {
    const tile = parseTilePath(path)
    if (tile.kind !== 'entries') return connection.tile(path)
    const leaves = Array.from({ length: tile.width }, (_, i) => connection.leaf(tile.index * 256 + i))
    const entries = (await Promise.all(leaves)).flatMap(({ record }) => [
      Uint8Array.of(record.length >> 8, record.length),
      record,
    ])
    return concatBytes(...entries)
  }
  const proof = new RootProof(testLog.trustPolicy, memoryStore())
  await proof.check(nodeOf(testLog, { trailFile }))
  expect([await proof.findTime(number), await proof.findTime(number)]).toEqual([true, false])
  expect(proof.timeOf(number)).toBe(testLog.ledger.registry.keyset(keyset)!.rules!.since)
})

test('a lagging node does not roll back the known key events', async () => {
  const { testLog, operator, keyset } = await testWorld()
  const old = await nodeOf(testLog).checkpoint()
  await operator.createNamespace({ name: 'new', machine: 'kv', suite: 1, keyset })
  const proof = new RootProof(testLog.trustPolicy, memoryStore())
  await proof.check(nodeOf(testLog))
  const { number } = proof.proven!.registry.head
  await proof.check(nodeOf(testLog, { checkpoint: () => Promise.resolve(old) }))
  expect(proof.timeOf(number)).toBeDefined()
})

test('key events are not fetched for a registry head that no quorum has signed', async () => {
  const { testLog } = await testWorld()
  const published = await nodeOf(testLog).checkpoint()
  const record = decode(batchRecord, published.lastLeaf)
  const lastLeaf = encode(batchRecord, { ...record, registryHead: { ...record.registryHead, number: 1_000_000 } })
  let asked = 0
  const liar = nodeOf(testLog, {
    checkpoint: () => Promise.resolve({ ...published, lastLeaf }),
    keyEvents: () => Promise.resolve((asked++, [])),
  })
  await expect(new RootProof(testLog.trustPolicy, memoryStore()).check(liar)).rejects.toMatchObject({
    details: { reason: 'batch-record' },
  })
  expect(asked).toBe(0)
})

test('the largest tree is remembered between visits, so that a rollback is detected', async () => {
  const { testLog } = await testWorld()
  const store = memoryStore()
  await new RootProof(testLog.trustPolicy, store).check(nodeOf(testLog))
  const later = new RootProof(decodeTrustPolicy(encodeTrustPolicy(testLog.trustPolicy)), store)
  expect(later.trees.sizeBefore(testLog.ledger.origin)).toBe(testLog.size)
  expect(later.trees.sizeBefore('another')).toBe(0)
})

test.each<KeyOperation>([
  { type: 'setOperators', operators: { threshold: 2, keys: ['olga', 'otto'].map(example.keyOf) }, possessions: [] },
  example.cosignerSetEvent(['r1', 'r2', 'r4']),
])('a page that is opened after the event $type proves the registry', async (change) => {
  const log = new example.ExampleCluster()
  for (const operation of [{ type: 'setRules', rulesVersion: 3 } as const, change, example.addClient('cy')]) {
    log.apply(operation)
    const size = log.closeBatch()
    log.notes.set(size, log.note(size, { replicas: ['r1', 'r2'] }))
  }
  const size = log.leaves.length
  const published = {
    checkpoint: log.notes.get(size)!,
    policyChain: log.policyChain(),
    lastLeaf: log.leaves.at(-1)!,
    proof: log.inclusionProof(size - 1),
  }
  const proof = new RootProof(example.trustPolicyOf(), memoryStore())
  await proof.check({
    checkpoint: () => Promise.resolve(published),
    keyEvents: (from, max) => Promise.resolve(log.signedEvents.slice(from, from + max)),
    trailFile: () => Promise.resolve(undefined),
  })
  expect(proof.proven!.registry.client(example.idOf('cy'))).toBeDefined()
})
