import { decode, encode } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { group0, leafKinds, leafRecord, verdicts, type KeyOperation } from '@cipherlog/format'
import { buildKeyEvent, Registry } from '@cipherlog/registry'
import { FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { FixturePoll, lunch, tallyOf } from '@cipherlog/testkit/paper-poll'
import { afterEach, expect, test, vi } from 'vitest'
import { type StatusResponse, witnessedHeader } from '@cipherlog/api'
import { NodeClient } from '../watch/node-client.ts'
import { verifyPoll, verifyPollWithNewestKeys } from './verify-poll.ts'

const cluster = await FixtureCluster.build({ rulesVersion: 4, setUp: () => [] })
const poll = new FixturePoll(cluster)
const addDi = cluster.addClient('di', [{ namespaces: 'lunch', operations: ['vote', 'open'] }])
function registryWith(...later: KeyOperation[]): Registry {
  const registry = Registry.fromGenesis(cluster.signedGenesis)
  for (const operation of [poll.createKeyset, poll.activate, poll.createPoll, ...later]) {
    registry.preview(buildKeyEvent({ after: registry, operation, seen: cluster.seen, notAfter: 0 }))
  }
  return registry
}
const registry = registryWith(addDi)

const di = new Writer(cluster, 'di')
di.open()
const ballot = poll.vote(di, [1, 0])
const commands = [ballot, ...[0, 1].map((trustee) => poll.open(di, { tally: tallyOf([di, ballot]), trustee }))]
const { signed, body } = di.bundle(commands)
const record = encode(leafRecord, {
  kind: leafKinds.commandBundle,
  group: group0,
  logIndex: 1,
  logTime: lunch.closesAt,
  digest: sha256(signed),
  verdicts: commands.map(() => verdicts.applied),
})

afterEach(() => void vi.restoreAllMocks())

test.each([0, 1])('the receipt of a result is requested for a trust policy that needs %i witnesses', async (needed) => {
  const fetched = vi.spyOn(globalThis, 'fetch').mockRejectedValue(new Error('the node is down'))
  const node = new NodeClient('https://node.invalid')
  vi.spyOn(node, 'status').mockResolvedValue({ olderGenerations: [] as bigint[], generation: 0n } as StatusResponse)
  vi.spyOn(node, 'leaves').mockImplementation(async function* () {
    yield { leaf: 0, record, signed, body }
  })
  const verified = verifyPoll({
    node,
    group: undefined,
    registry,
    namespace: registry.namespace('lunch')!,
    onProgress: () => undefined,
    trustPolicy: {
      version: 1,
      cluster: cluster.id,
      group: group0,
      generation: 0,
      witnesses: [],
      witnessesRequired: needed,
    },
  })
  await expect(verified).rejects.toThrow('the node is down')
  expect(new Headers(fetched.mock.calls[0]![1]!.headers).has(witnessedHeader)).toBe(needed > 0)
})

test('the ballot of an unknown voter is invalid only if the newest key events lack the voter too', async () => {
  const alone = di.bundle([ballot])
  const leaf = { leaf: 0, ...alone, record: encode(leafRecord, { ...decode(leafRecord, record), verdicts: [0] }) }
  const node = new NodeClient('https://node.invalid')
  vi.spyOn(node, 'status').mockResolvedValue({ olderGenerations: [] as bigint[], generation: 0n } as StatusResponse)
  vi.spyOn(node, 'leaves').mockImplementation(async function* () {
    yield leaf
  })
  const question = {
    node,
    group: undefined,
    registry: registryWith(),
    namespace: registry.namespace('lunch')!,
    onProgress: () => undefined,
    trustPolicy: {
      version: 1 as const,
      cluster: cluster.id,
      group: group0,
      generation: 0,
      witnesses: [],
      witnessesRequired: 0,
    },
  }
  const under = (newest: Registry) => verifyPollWithNewestKeys(question, () => Promise.resolve(newest))
  expect(await under(registry)).toMatchObject({ tally: { ballots: 1 } })
  await expect(under(registryWith(cluster.addClient('ed', [])))).rejects.toMatchObject({ code: 'ERR_VERIFY_POLL' })
})
