/** The SDK against one real node with two groups, in this process. */
import type { Worker } from 'node:worker_threads'
import { Cipherlog, Keyring, type Kv } from '@cipherlog/client'
import { listGroups, Operator } from '@cipherlog/operator'
import { fromHex, sleep, systemClock, toHex } from '@cipherlog/core'
import { entryKinds, verdicts } from '@cipherlog/format'
import { orderProposal } from '@cipherlog/machine'
import { routingKeyOf } from '@cipherlog/registry'
import type { AppliedNotice, LeadershipNotice } from '@cipherlog/server'
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import { startTestCluster, type TestCluster } from '../../../../packages/testkit/src/cluster.ts'
import { eventually } from '../../../../packages/testkit/src/eventually.ts'

const [leaders, applied]: [LeadershipNotice[], AppliedNotice[]] = [[], []]
const keyring = new Keyring()
const opened: Cipherlog[] = []
let cluster: TestCluster
let [writer, reader]: Cipherlog[] = []

async function connect(): Promise<Cipherlog> {
  const { endpoints, trustPolicy } = cluster
  opened.push(await Cipherlog.connect({ endpoints, trustPolicy, keyring }))
  return opened.at(-1)!
}
const serving = () => cluster.replicas[0]!.node!.groups.members.filter(({ ledger }) => ledger.range !== undefined)

let proofThreads = 0
beforeAll(() => {
  const count = ({ threadName }: Worker): void => void (proofThreads += Number(threadName === 'cipherlog-proof'))
  process.on('worker', count)
  return () => void process.off('worker', count)
})

beforeAll(async () => {
  const nodeOptions = {
    onLeadership: (notice: LeadershipNotice) => void leaders.push(notice),
    onApplied: (notice: AppliedNotice) => void applied.push(notice),
  }
  cluster = await startTestCluster({ nodeOptions })
  keyring.addNameKey(cluster.trustPolicy.cluster)
  const admin = await connect()
  const operator = new Operator(admin, { signers: [cluster.operator] })
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [keyring] })
  for (const name of ['east', 'west']) await operator.createNamespace({ name, machine: 'kv', suite: 1, keyset })
  const operations = ['envelope', 'put', 'delete', 'read', 'transact']
  await operator.addClient({ grants: [{ namespaces: '*', operations }], keyring })
  await operator.enableGroups({ membersMin: 1 })
  const groups = async () => (await listGroups(admin)).filter(({ successors }) => successors.length === 0)
  const group = fromHex((await groups())[0]!.group)
  const order = orderProposal({ version: 1, number: 1, group, change: { type: 'split', at: routingKeyOf('west') } })
  await cluster.replicas[0]!.node!.replica.propose({ ...order, receipt: false })
  await eventually(async () => expect(await groups()).toHaveLength(2))
  ;[writer, reader] = [await connect(), await connect()]
})
afterAll(async () => {
  await Promise.all(opened.map((log) => log.close()))
  await cluster.stop()
})

/** Keeps the groups from learning decisions until the returned function is called. */
function holdDecisions(): () => void {
  const { promise, resolve } = Promise.withResolvers<void>()
  for (const { replica } of serving()) {
    const propose = replica.propose.bind(replica)
    const spy = vi.spyOn(replica, 'propose').mockImplementation(async (proposal) => {
      if (proposal.kind === entryKinds.decisions) await promise
      return propose(proposal)
    })
    onTestFinished(() => spy.mockRestore())
  }
  onTestFinished(() => resolve())
  return resolve
}

async function valuesOf(entries: Iterable<{ value: unknown }> | AsyncIterable<{ value: unknown }>): Promise<unknown[]> {
  const values: unknown[] = []
  for await (const { value } of entries) values.push(value)
  return values.sort()
}

test('every linearizable read sees a commit that its group has not applied yet', async () => {
  const inWest = (log: Cipherlog, partition: string): Kv => log.kv('west', { partition })
  const [ada, bob, eve] = ['ada', 'bob', 'eve'].map((partition) => inWest(reader!, partition)) as [Kv, Kv, Kv]
  for (const name of ['changed', 'deleted', 'kept']) await inWest(writer!, 'ada').put(name, `old ${name}`)
  await inWest(writer!, 'eve').put('kept', 'unlocked')
  const release = holdDecisions()
  await writer!.transaction((tx) => {
    tx.put(writer!.kv('east'), 'a', 1)
    tx.put(inWest(writer!, 'ada'), 'changed', 'new')
    tx.delete(inWest(writer!, 'ada'), 'deleted')
    tx.put(inWest(writer!, 'bob'), 'added', 'first')
  })

  const readsWith = (options: { confirmed: boolean }) => [
    ada.get('changed', options).then((read) => read?.value),
    ada.get('deleted', options),
    bob.get('added', options).then((read) => read?.value),
    valuesOf(ada.list(options)),
    bob.page(options).then(({ entries }) => valuesOf(entries)),
  ]
  const logged = (backwards: boolean) =>
    reader!.read({ namespace: 'east', backwards }).then(({ entries }) => valuesOf(entries))
  const waiting = Promise.all([
    Promise.all(readsWith({ confirmed: false })),
    Promise.all(readsWith({ confirmed: true })),
    Promise.all([valuesOf(ada.history('changed')), logged(false), logged(true)]),
  ])
  // Reads of other keys and ranges pass, also if they share a request with a locked key.
  const others = [false, true].map(async (confirmed) => {
    expect((await ada.get('kept', { confirmed }))?.value).toBe('old kept')
    expect(await valuesOf(eve.list({ confirmed }))).toEqual(['unlocked'])
  })
  await Promise.all(others)
  expect((await ada.get('changed', { linearizable: false }))?.value).toBe('old changed')
  // A read that does not wait gets its outdated answer meanwhile.
  await sleep(systemClock, 200)
  release()
  const values = ['new', undefined, 'first', ['new', 'old kept'], ['first']]
  expect(await waiting).toEqual([values, values, [['new', 'old changed'], [1], [1]]])
})

test('the host is told of the leader and the entries of each group', async () => {
  const before = applied.length
  const done = await writer!.transaction((tx) => {
    for (const namespace of ['east', 'west']) tx.put(writer!.kv(namespace), 'b', 1)
  })
  await done.writes()
  expect(serving()).toHaveLength(2)
  const leaderId = cluster.replicas[0]!.node!.peerId
  for (const group of serving().map(({ ledger }) => toHex(ledger.group))) {
    expect(leaders.findLast((notice) => notice.group === group)).toMatchObject({ role: 'leader', leaderId })
    const notices = applied.slice(before).filter((notice) => notice.group === group)
    const { digest } = notices.findLast((notice) => notice.verdicts[0] === verdicts.prepared)!
    expect(notices.filter((notice) => toHex(notice.digest) === toHex(digest)).map((each) => each.verdicts)).toEqual([
      [verdicts.prepared],
      [verdicts.applied],
    ])
  }
})

test('a node whose logs have no proofs starts no thread for them', () => expect(proofThreads).toBe(0))
