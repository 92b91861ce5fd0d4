/** `audit watch` follows the logs of all groups that the root log names, as it follows the root log. */
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { create, fromBinary, toBinary } from '@bufbuild/protobuf'
import { GetGroupsResponseSchema } from '@cipherlog/api'
import { trailsBeside } from '@cipherlog/audit/trails-beside'
import { decode, encode, errorCode, toBase64, toHex, utf8, utf8ToString, type CipherlogError } from '@cipherlog/core'
import { group0, groupEntry, type TrustPolicy } from '@cipherlog/format'
import { CompactRange, inclusionProof } from '@cipherlog/merkle/tree'
import { leafHash } from '@cipherlog/merkle/verify'
import { verifySplitView } from '@cipherlog/registry'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { tilesOf } from '../../../packages/services/src/monitor/followed-log.ts'
import { LogWatch, type WatchDepth, type WatchState } from '../../../packages/services/src/monitor/log-watch.ts'
import { remoteTrail } from '../../../packages/services/src/monitor/remote-trail.ts'
import {
  firstGroup,
  noteOf as noteOfLog,
  opening,
  pathOf,
} from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import type { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { rich } from './edited-trail.ts'
import { noteOf, plainLeaf, storeTrail, type PlainLeaf } from './rich-trail.ts'

type Files = ReadonlyMap<string, Uint8Array>

const listPath = 'cipherlog.v1.CipherlogService/GetGroups'
/** By path, without the question. */
let served: Files = new Map()
let server: Server
let trustPolicy: TrustPolicy
let origin: string
let leaves: readonly PlainLeaf[]
let root: Files
let list: Uint8Array
/** Of the group: its first leaves, all of them, and all with another record among the first. */
let [younger, whole, forked]: Files[] = []

beforeAll(async () => {
  const parts = await firstGroup()
  const { cluster, group, writer, envelope } = parts
  await group.apply(opening(writer, group))
  await group.mark()
  const early = group.closed.at(-1)!.size
  await group.apply(writer.bundle([writer.put('a', envelope), writer.add('x')]))
  await group.mark()
  trustPolicy = { version: 1, cluster: cluster.id, group: group0, generation: 0, witnesses: [], witnessesRequired: 0 }
  origin = group.ledger.origin
  leaves = group.leaves.slice(0, group.closed.at(-1)!.size).map(plainLeaf)
  const policyChain = parts.root.ledger.registry.policyChain(() => undefined)
  const { size } = parts.root.closed.at(-1)!
  const rootLeaves = parts.root.leaves.slice(0, size).map(plainLeaf)
  root = await storeTrail(rootLeaves, [{ checkpoint: noteOfLog(parts.root), size, policyChain }])
  list = listOf(parts.root)
  const log = (all: readonly PlainLeaf[], cosigners?: string[]) => published(all, policyChain, cosigners)
  younger = await log(leaves.slice(0, early))
  whole = await log(leaves)
  forked = await log(leaves.with(1, { ...leaves[1]!, record: utf8('another record') }))
  server = createServer((request, response) => {
    const file = served.get(request.url!.slice(1).split('?', 1)[0]!)
    response.writeHead(file === undefined ? 404 : 200).end(file)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
})
afterAll(() => server?.close())

/** What a node answers to `GetGroups`. */
function listOf(driver: LedgerDriver): Uint8Array {
  const { leaf, size } = driver.closed.at(-1)!
  const entries = driver.ledger.directory!.entries.map((entry) => encode(groupEntry, entry))
  const proof = pathOf(driver, size - 1)
  const answer = { checkpoint: noteOfLog(driver), lastLeaf: leaf.record, proof, entries, nodes: [] }
  return toBinary(GetGroupsResponseSchema, create(GetGroupsResponseSchema, answer))
}

async function published(all: readonly PlainLeaf[], policyChain: Uint8Array, cosigners = ['r1', 'r2']): Promise<Files> {
  const tree = new CompactRange()
  for (const { record } of all) tree.append(leafHash(record))
  const checkpoint = noteOf(origin, { treeSize: all.length, rootHash: tree.root() }, { cosigners })
  return storeTrail(all, [{ checkpoint, size: all.length, policyChain }])
}

/** @param hosts - what each shows of the group. */
function watchOf(hosts: Readonly<Record<string, Files>>, state?: WatchState, depth: WatchDepth = 'records'): LogWatch {
  const log = origin.split('/').slice(-3).join('/')
  served = new Map(
    Object.entries(hosts).flatMap(([name, files]) => [
      [`${name}/${listPath}`, list] as const,
      ...[...root].map(([path, bytes]) => [`${name}/trail/${path}`, bytes] as const),
      ...[...files].map(([path, bytes]) => [`${name}/trail/${log}/${path}`, bytes] as const),
    ]),
  )
  const { port } = server.address() as AddressInfo
  const trails = Object.keys(hosts).map((name) => remoteTrail(`http://127.0.0.1:${port}/${name}/trail/`))
  return new LogWatch({ trails, trustPolicy, depth, state })
}

test.each(['checkpoints', 'records'] as const)(
  'the log of a group is followed as it grows, by its %s',
  async (depth) => {
    const first = await watchOf({ a: younger!, b: new Map() }, undefined, depth).look()
    expect(first.groups).toMatchObject([{ size: expect.any(Number) as number, ended: false, problems: {} }])
    expect(first.groups[0]!.size).toBeLessThan(leaves.length)
    const later = await watchOf({ a: younger!, b: whole! }, first.state, depth).look()
    expect(later.groups).toMatchObject([{ size: leaves.length, problems: {} }])
    expect(later.state!.groups![origin]!.size).toBe(leaves.length)
    const behind = await watchOf({ a: younger! }, later.state, depth).look()
    expect(Object.values(behind.groups[0]!.problems)).toEqual([expect.stringMatching(/were seen before/)])
    expect(behind.state!.groups).toEqual(later.state!.groups)
  },
)

test.each([
  ['two members show two trees of one size', () => watchOf({ a: whole!, b: forked! })],
  ['a larger tree does not extend a smaller one', () => watchOf({ a: younger!, b: forked! })],
  [
    'the log has changed since it was seen last',
    async () => watchOf({ a: forked! }, (await watchOf({ a: younger! }).look()).state, 'checkpoints'),
  ],
])('an alarm is raised for a group if %s, with evidence that verifies by itself', async (_, watch) => {
  const error: unknown = await (await watch()).look().catch((thrown: unknown) => thrown)
  expect(errorCode(error)).toBe('ERR_VERIFY_SPLIT_VIEW')
  const evidence = (error as CipherlogError).details['evidence'] as string
  for (const policy of [undefined, trustPolicy]) {
    const found = verifySplitView(evidence, { trustPolicy: policy })
    expect([found.origin, toHex(found.cluster!)]).toEqual([origin, toHex(trustPolicy.cluster)])
  }
  const stranger = { ...trustPolicy, cluster: new Uint8Array(32) }
  expect(() => verifySplitView(evidence, { trustPolicy: stranger })).toThrow(/cluster/)
  const file = JSON.parse(evidence) as { views: { group: object }[] }
  const withoutWord = { ...file, views: file.views.map(({ group: _, ...view }) => view) }
  expect(() => verifySplitView(JSON.stringify(withoutWord))).toThrow()
})

test('a group that was signed by non-members is rejected', async () => {
  const policyChain = root.get('policy-chain')!
  const { groups } = await watchOf({ a: await published(leaves, policyChain, ['r4', 'r5']) }).look()
  expect(groups[0]!.size).toBeUndefined()
  expect(Object.values(groups[0]!.problems)).toHaveLength(1)
})

test('if no replica serves the list of groups, the report still says that groups exist', async () => {
  const watch = watchOf({ a: whole! })
  served = new Map([...served].filter(([path]) => !path.endsWith(listPath)))
  expect(await watch.look()).toMatchObject({ groups: [], lacksGroups: true })
  // A static host may answer every question with a page of its own.
  served = new Map(served).set(`a/${listPath}`, utf8('<!doctype html>'))
  expect(await watch.look()).toMatchObject({
    groups: [],
    lacksGroups: true,
    replicas: [{ size: expect.any(Number) as number }],
  })
})

test('watching a cluster with one log reports no groups', async () => {
  served = new Map([...rich.files].map(([path, bytes]) => [`a/trail/${path}`, bytes]))
  const { port } = server.address() as AddressInfo
  const trail = remoteTrail(`http://127.0.0.1:${port}/a/trail/`)
  const leaf = rich.size - 1
  const answer = {
    checkpoint: utf8ToString(rich.files.get('checkpoint')!),
    lastLeaf: rich.leaves[leaf]!.record,
    proof: await inclusionProof(leaf, rich.size, tilesOf(trail, rich.size)),
  }
  const said = toBinary(GetGroupsResponseSchema, create(GetGroupsResponseSchema, answer))
  served = new Map(served).set(`a/${listPath}`, said)
  const watch = new LogWatch({
    trails: [trail],
    trustPolicy: rich.trustPolicy,
    depth: 'checkpoints',
    state: undefined,
  })
  const { replicas, ...report } = await watch.look()
  expect(report).toMatchObject({ state: { size: rich.size }, groups: [], lacksGroups: false })
  expect(replicas[0]).not.toHaveProperty('problem')
})

test('an audit passes over the shorter trail that a former member of a group still has', async () => {
  watchOf({ former: younger!, member: whole! })
  const host = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const recorded = { treeSize: leaves.length, rootHash: new Uint8Array(32) }
  const entries = fromBinary(GetGroupsResponseSchema, list).entries.map((bytes) =>
    toBase64(encode(groupEntry, { ...decode(groupEntry, bytes), recorded })),
  )
  const nodes = [{ peerId: '', apiAddress: `${host}/member` }]
  served = new Map(served).set(`former/${listPath}`, utf8(JSON.stringify({ entries, nodes })))
  const options = { fetch, signal: new AbortController().signal, wait: async () => {}, onSilence() {} }
  const { groups } = await trailsBeside(`${host}/former/trail/`, options, () => trustPolicy)
  const note = whole!.get('checkpoint')!
  expect(await groups[0]!.source.read('checkpoint', 0, note.length)).toEqual(note)
})
