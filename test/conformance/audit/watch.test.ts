import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { errorCode, toHex, utf8, type CipherlogError } from '@cipherlog/core'
import { CompactRange } from '@cipherlog/merkle/tree'
import { entriesPath, leafHash } from '@cipherlog/merkle/verify'
import { verifySplitView } from '@cipherlog/registry'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import {
  LogWatch,
  type WatchDepth,
  type WatchReport,
  type WatchState,
} from '../../../packages/services/src/monitor/log-watch.ts'
import { remoteTrail } from '../../../packages/services/src/monitor/remote-trail.ts'
import { rich } from './edited-trail.ts'
import { laterReplicas, noteOf, storeTrail, witnessName, type PlainLeaf } from './rich-trail.ts'

type Files = ReadonlyMap<string, Uint8Array>

/** What a web server at this address has. */
const served = new Map<string, Files>()
let server: Server
/** The log as it was a while ago, and with another record in its middle. */
let [younger, forked, youngerFork]: Files[] = []

beforeAll(async () => {
  const sizeBefore = rich.transitionSize + 3
  younger = await published(rich.leaves, sizeBefore)
  const other = rich.leaves.with(rich.transitionSize + 1, { ...rich.leaves[7]!, record: utf8('another record') })
  forked = await published(other, rich.size)
  youngerFork = await published(other, sizeBefore)
  /** Each file fails once before it is served. */
  const failed = new Set<string | undefined>()
  server = createServer((request, response) => {
    const [, name, path] = /^\/(\w+)\/(.*)$/.exec(request.url ?? '') ?? []
    if (name === 'moved') return void response.writeHead(302, { location: `/a/${path}` }).end()
    if (name === 'shaky' && !failed.delete(path) && failed.add(path)) return void response.writeHead(503).end()
    const file = served.get(name ?? '')?.get(path ?? '')
    response.writeHead(file === undefined ? 404 : 200).end(file)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
})
afterAll(() => server?.close())

/** What replicas publish that have these leaves. */
async function published(leaves: readonly PlainLeaf[], size: number): Promise<Files> {
  const tree = new CompactRange()
  for (const { record } of leaves.slice(0, size)) tree.append(leafHash(record))
  const checkpoint = noteOf(
    rich.origin,
    { treeSize: size, rootHash: tree.root() },
    { cosigners: laterReplicas, witnesses: [witnessName] },
  )
  return storeTrail(leaves.slice(0, size), [{ checkpoint, size, policyChain: rich.policyChain }])
}

function watchOf(
  replicas: Readonly<Record<string, Files>>,
  state?: WatchState,
  depth: WatchDepth = 'records',
): LogWatch {
  served.clear()
  for (const [name, files] of Object.entries(replicas)) served.set(name, files)
  const { port } = server.address() as AddressInfo
  const trails = Object.keys(replicas).map((name) => remoteTrail(`http://127.0.0.1:${port}/${name}/`))
  return new LogWatch({ trails, trustPolicy: rich.trustPolicy, depth, state })
}
function evidenceIn(error: unknown): string {
  expect(errorCode(error)).toBe('ERR_VERIFY_SPLIT_VIEW')
  return (error as CipherlogError).details['evidence'] as string
}
const problemsOf = ({ replicas }: WatchReport): (string | undefined)[] => replicas.map(({ problem }) => problem)

describe('audit watch', () => {
  test.each(['moved', 'shaky'])('reads a server that is %s, as an audit does', async (name) => {
    const watch = watchOf({ [name]: younger! }, undefined, 'checkpoints')
    served.set('a', younger!)
    expect((await watch.look()).replicas).toMatchObject([{ size: rich.transitionSize + 3 }])
  })

  test.each(['checkpoints', 'records', 'events'] as const)('follows a log that grows, by its %s', async (depth) => {
    const atBatchEnd = await published(rich.leaves, rich.transitionSize)
    const first = await watchOf({ a: atBatchEnd, b: atBatchEnd }, undefined, depth).look()
    expect(problemsOf(first)).toEqual([undefined, undefined])
    const later = await watchOf({ a: younger!, b: rich.files }, first.state, depth).look()
    expect(later.unread).toEqual([])
    expect(problemsOf(later)).toEqual([undefined, undefined])
    expect([first.state!.size < later.state!.size, later.state!.size]).toEqual([true, rich.size])
    expect(later.replicas[1]).toMatchObject({ witnessedSize: rich.transitionSize })
  })

  test.each([
    ['two replicas show two trees of one size', () => watchOf({ a: rich.files, b: forked! })],
    ['a larger tree does not extend a smaller one', () => watchOf({ a: youngerFork!, b: rich.files })],
    [
      'a log has changed since it was seen last',
      async () => watchOf({ a: forked! }, (await watchOf({ a: younger! }).look()).state, 'checkpoints'),
    ],
  ])('raises an alarm if %s, with evidence that verifies by itself', async (_, watch) => {
    const error = await (await watch()).look().then(
      () => undefined,
      (thrown: unknown) => thrown,
    )
    const evidence = evidenceIn(error)
    for (const trustPolicy of [undefined, rich.trustPolicy]) {
      const found = verifySplitView(evidence, { trustPolicy })
      expect([found.origin, toHex(found.cluster!)]).toEqual([rich.origin, toHex(rich.cluster.id)])
    }
    const stranger = { ...rich.trustPolicy, cluster: new Uint8Array(32) }
    expect(() => verifySplitView(evidence, { trustPolicy: stranger })).toThrow(/cluster/)
  })

  test('treats damaged and missing files as a fault of that replica, and uses the others', async () => {
    const entries = entriesPath(1, rich.size % 256)
    const damaged = (path: string, at = -1): Files => {
      const bytes = rich.files.get(path)!.slice()
      bytes[at < 0 ? bytes.length + at : at]! ^= 1
      return new Map(rich.files).set(path, bytes)
    }
    const state = (await watchOf({ a: younger! }).look()).state
    for (const bad of [
      damaged(entries),
      damaged('checkpoint', 60),
      damaged('policy-chain', 99),
      damaged('tile/1/000.p/1', 9),
      new Map(),
    ]) {
      const report = await watchOf({ bad, good: rich.files }, state).look()
      expect(problemsOf(report)).toEqual([expect.any(String), undefined])
      expect(report.state!.size).toBe(rich.size)
    }
  })

  test('keeps its verified state if all replicas lag behind or do not answer', async () => {
    const { state } = await watchOf({ a: rich.files }).look()
    const report = await watchOf({ a: younger!, b: new Map() }, state).look()
    expect(report.state).toEqual(state)
    expect(problemsOf(report)).toEqual([
      expect.stringMatching(/were seen before/),
      expect.stringMatching(/no checkpoint/),
    ])
  })
})

describe('evidence', () => {
  const evidenceOf = async (): Promise<string> => {
    try {
      await watchOf({ a: youngerFork!, b: rich.files }).look()
    } catch (error) {
      return evidenceIn(error)
    }
    throw new Error('there is no split view')
  }

  test('is rejected if one checkpoint extends the other', async () => {
    const text = await evidenceOf()
    const file = JSON.parse(text) as { views: { checkpoint: string }[]; prefix?: object }
    const honest = Buffer.from(younger!.get('checkpoint')!).toString()
    const [first, second] = file.views as [{ checkpoint: string }, { checkpoint: string }]
    const edited = (change: object): string => JSON.stringify({ ...file, ...change })
    for (const none of [
      edited({ views: [{ ...first, checkpoint: honest }, second] }),
      edited({ views: [second, second] }),
      edited({ views: [second, first] }),
      edited({ views: [first] }),
      edited({ prefix: undefined }),
      edited({ prefix: { rootHash: 'AAAA', proof: [] } }),
      edited({ views: 7 }),
      '{}',
      '[]',
      'null',
      '',
    ]) {
      const error: unknown = await Promise.resolve(none)
        .then((file) => verifySplitView(file))
        .catch((thrown: unknown) => thrown)
      expect(errorCode(error), String(error)).toMatch(/^ERR_VERIFY_(EVIDENCE|CONSISTENCY)$/)
    }
    expect(verifySplitView(text).checkpoints[1].size).toBe(rich.size)
  })
})
