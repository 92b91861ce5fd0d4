/** What the page proves about groups and the newest records, against logs in memory and nodes that change an answer. */
import { DecodeError } from '@cipherlog/core'
import { formatEntryBundle, parseTilePath } from '@cipherlog/merkle/verify'
import { Operator } from '@cipherlog/operator'
import { openPolicyChain } from '@cipherlog/registry'
import { expect, test } from 'vitest'
import { type TestLog, testGenesis } from '../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../../packages/client/src/fixtures/test-world.fixture.ts'
import { pollGroup, readGroups, type GroupMember, type WatchedGroup } from '../../../packages/web/src/watch/groups.ts'
import { LogEndReader, type LogSource } from '../../../packages/web/src/watch/log-ends.ts'
import { SeenTrees } from '../../../packages/web/src/watch/seen-trees.ts'

const connectionTo = (log: TestLog) => log.dial(log.endpoints[0]!, () => undefined)

async function policyOf(log: TestLog) {
  return openPolicyChain((await connectionTo(log).checkpoint()).policyChain, log.trustPolicy)
}

/** A node that has all of a log's files. */
async function sourceOf(log: TestLog, changes: Partial<LogSource['node']> = {}): Promise<LogSource> {
  const connection = connectionTo(log)
  const { checkpoint } = await connection.checkpoint()
  const entries = (index: number, width: number) =>
    Promise.all(Array.from({ length: width }, async (_, i) => (await connection.leaf(index * 256 + i)).record))
  const node: LogSource['node'] = {
    async trailFile(path) {
      const tile = parseTilePath(path)
      return tile.kind === 'entries' ? formatEntryBundle(await entries(tile.index, tile.width)) : connection.tile(path)
    },
    leaf: async (leaf) => (await connection.leaf(leaf)).signed,
    ...changes,
  }
  return { node, checkpoint: (await policyOf(log)).verifyCheckpoint(checkpoint) }
}

test('the newest bundles come first, and rejected commands say why', async () => {
  const { testLog, connect } = await testWorld()
  const log = await connect()
  await log.kv('orders').put('a', 1)
  await expect(log.kv('orders').put('a', 2, { ifAbsent: true })).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
  await log.log('audit').append('seen')
  await log.close()
  const { newest, rejecting, leaves, problem } = await new LogEndReader().read([await sourceOf(testLog)])
  expect([leaves, problem]).toEqual([testLog.size, undefined])
  expect(newest[0]!.commands.at(-1)).toEqual({ namespace: 'audit', operation: 'append', verdict: 0 })
  expect(rejecting).toHaveLength(1)
  expect(rejecting[0]!.commands).toEqual([{ namespace: 'orders', operation: 'put', verdict: 16 }])
  expect(rejecting[0]!.position).toMatch(new RegExp(`^${testLog.ledger.origin}#\\d+$`))
})

test('a node that hides a rejection, or shows another bundle, is detected', async () => {
  const { testLog, connect } = await testWorld()
  const log = await connect()
  await log.kv('orders').put('a', 1)
  await log.kv('orders').put('b', 1)
  await log.close()
  const honest = await sourceOf(testLog)
  const other = await sourceOf(testLog, { leaf: () => honest.node.leaf(testLog.size - 4) })
  expect((await new LogEndReader().read([other])).problem).toContain('does not match the log')
  const changed = await sourceOf(testLog, {
    async trailFile(path) {
      const file = await honest.node.trailFile(path)
      // The last byte of a verdict, or a bit of the record.
      return path.includes('entries') ? flipVerdicts(file!) : file
    },
  })
  const { newest, problem } = await new LogEndReader().read([changed])
  expect(newest).toEqual([])
  expect(problem).toBeDefined()
})

test('a node cannot hide a rejection among records that are not shown', async () => {
  const { testLog, connect } = await testWorld()
  const log = await connect()
  await log.kv('orders').put('a', 1)
  await expect(log.kv('orders').put('a', 2, { ifAbsent: true })).rejects.toThrow()
  for (let i = 0; i < 9; i++) await log.kv('orders').put('b', i)
  await log.close()
  const honest = await sourceOf(testLog)
  expect((await new LogEndReader().read([honest])).rejecting).toHaveLength(1)
  const hiding = await sourceOf(testLog, {
    async trailFile(path) {
      const file = await honest.node.trailFile(path)
      return path.includes('entries') ? flipVerdicts(file!, 16, 0) : file
    },
  })
  expect((await new LogEndReader().read([hiding])).problem).toBeDefined()
})

/** The verdicts of single commands are the last byte of their records: `[0]`. */
function flipVerdicts(file: Uint8Array, from = 0, to = 3): Uint8Array {
  const copy = file.slice()
  for (let at = 0; at < copy.length;) {
    const end = at + 2 + ((copy[at]! << 8) | copy[at + 1]!)
    if (copy[at + 4] === 3 && copy[end - 1] === from) copy[end - 1] = to
    at = end
  }
  return copy
}

function memoryStore() {
  const texts = new Map<string, string>()
  return {
    getItem: (key: string) => texts.get(key) ?? null,
    setItem: (key: string, text: string) => void texts.set(key, text),
  }
}

/** A node that has this log of a group. */
const memberOf = (log: TestLog) =>
  ({
    status: () => Promise.resolve({ leaderId: 'p', term: 1n }),
    checkpoint: () => connectionTo(log).checkpoint(),
    trailFile: (path: string) => connectionTo(log).tile(path),
  }) as unknown as GroupMember

test('members of a group that show different histories are noticed, also in a later visit', async () => {
  const { testLog, operator, connect, keyring } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  const fork = await testLog.fork()
  const onFork = new Operator(await connect({ keyring, dial: fork.dial }), { signers: [testLog.genesis.operator] })
  await operator.enableGroups()
  await onFork.enableGroups()
  const write = async (to: TestLog, ...names: string[]) => {
    const log = await connect({ dial: to.dial })
    for (const name of names) await log.kv('orders').put(name, 1)
    await log.close()
  }
  await write(testLog, 'a')
  await write(fork, 'x', 'y', 'z')
  const policy = await policyOf(testLog)
  const { serving } = await readGroups({ groups: () => connectionTo(testLog).groups() }, policy)
  const store = memoryStore()
  let before: WatchedGroup | undefined
  const look = async (trees: SeenTrees, members: Readonly<Record<string, GroupMember>>, now = 1) => {
    const byId = new Map(Object.entries(members))
    before = await pollGroup({ entry: serving[0]!, members: byId, policy, trees, before, now })
    return before
  }
  const [honest, other] = [memberOf(testLog.groups[0]!), memberOf(fork.groups[0]!)]
  const trees = new SeenTrees(store)
  expect((await look(trees, { honest })).problems.size).toBe(0)
  const notes = { smaller: expect.stringContaining('—') as unknown, larger: expect.stringContaining('—') as unknown }
  const split = { code: 'ERR_VERIFY_CONSISTENCY', details: notes }
  expect((await look(trees, { honest, other })).problems.get('other')).toMatchObject(split)
  // Without its files nobody can say that it is another history, and nobody may say that it is none.
  const hiding = { ...other, trailFile: () => Promise.resolve(undefined) }
  await look(trees, { honest, hiding }, 5)
  expect((await look(trees, { honest, hiding }, 9)).uncheckedSince).toEqual(new Map([['hiding', 5]]))
  expect((await look(new SeenTrees(store), { other })).problems.get('other')).toMatchObject(split)
})

test('the root log determines the list of groups, and each group is signed by its own members', async () => {
  const { testLog, operator, connect } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  await operator.enableGroups()
  const log = await connect()
  await log.kv('orders').put('a', 1)
  await log.close()
  const connection = connectionTo(testLog)
  const groups = () => connection.groups()
  const policy = await policyOf(testLog)
  const { serving } = await readGroups({ groups }, policy)
  expect(serving).toHaveLength(1)

  const [group] = testLog.groups
  const member = memberOf(group!)
  const faulty = { ...member, checkpoint: () => connection.checkpoint() }
  const look = (...members: readonly GroupMember[]) => {
    const byId = new Map(members.map((each, i) => [`p${i}`, each]))
    return pollGroup({ entry: serving[0]!, members: byId, policy, trees: new SeenTrees(memoryStore()), now: 1 })
  }
  const seen = await look(faulty, member)
  expect([seen.checkpoint?.size, seen.leaderId, [...seen.problems.keys()]]).toEqual([group!.size, 'p', ['p0']])
  expect((await look(faulty)).checkpoint).toBeUndefined()
  const silent = { ...member, status: () => Promise.reject(new TypeError('Failed to fetch')) }
  expect(await look(silent)).toMatchObject({ leaderId: undefined, checkpoint: undefined, problems: new Map() })

  const shortened = async () => ({ ...(await groups()), entries: (await groups()).entries.slice(0, 1) })
  await expect(readGroups({ groups: shortened }, policy)).rejects.toMatchObject({ code: 'ERR_VERIFY_GROUP' })
  const damaged = async () => ({ ...(await groups()), lastLeaf: new Uint8Array(3) })
  await expect(readGroups({ groups: damaged }, policy)).rejects.not.toBeInstanceOf(DecodeError)
})
