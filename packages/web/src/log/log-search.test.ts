import { concatBytes, encode, toHex, VerificationError } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { commandBundle, leafKinds, leafRecord, signedCommandBundle, verdicts } from '@cipherlog/format'
import { parseTilePath } from '@cipherlog/merkle/verify'
import { fixtureTree } from '@cipherlog/testkit/paper-tree'
import { expect, test } from 'vitest'
import { filterOf, fragmentOf, problemOf, type Filter } from './filter.ts'
import type { TrailNode } from './log-cursor.ts'
import { keptRowsMax, LogSearch, pageRows } from './log-search.ts'

const id = new Uint8Array(16)
const clients = [id, new Uint8Array(16).fill(1)]
const timeText = (ms: number): string => new Date(ms).toISOString().slice(0, 19)

/** A log of bundles with one command each, and a node that serves it. */
function logOf(name: string, size: number, timeOf: (leaf: number) => number) {
  const leaves = Array.from({ length: size }, (_, leaf) => {
    const [client, namespace, logTime] = [clients[leaf % 2]!, leaf % 7 === 0 ? 'rare' : 'orders', timeOf(leaf)]
    const verdict = leaf % 5 === 0 ? verdicts.changed : leaf % 5 === 1 ? verdicts.prepared : verdicts.applied
    const heads = [{ namespace, op: 'put', keyset: id, keyEpoch: 1, suite: 1, commandId: id }]
    const sender = { cluster: new Uint8Array(32), group: id, generation: 0, registry: 0, client, session: 1 }
    const bundle = encode(commandBundle, { version: 1, ...sender, firstSequence: leaf + 1, auth: 1, heads })
    const signed = encode(signedCommandBundle, [bundle, new Uint8Array(64)])
    const fields = { group: id, logIndex: leaf, logTime, digest: sha256(signed), client, verdicts: [verdict] }
    const record = encode(leafRecord, { kind: leafKinds.commandBundle, ...fields })
    return { at: `${name}#${leaf}.0`, client: toHex(client), namespace, logTime, verdict, signed, record }
  })
  const { roots, readTile } = fixtureTree(size, (leaf) => leaves[leaf]!.record)
  const tileOf = (path: string) => parseTilePath(path.slice(path.indexOf('tile/')))
  const asked: string[] = []
  const nodeWith = (address: string, served: typeof leaves): TrailNode => ({
    address,
    async trailFile(path) {
      asked.push(path)
      const tile = tileOf(path)
      if ('level' in tile) return readTile(tile.level, tile.index, tile.width)
      const records = served.slice(tile.index * 256, tile.index * 256 + 256).map(({ record }) => record)
      return concatBytes(...records.flatMap((record) => [Uint8Array.of(0, record.length), record]))
    },
    trailRange(path, start, length) {
      const parts = served.slice(tileOf(path).index * 256).slice(0, 256)
      const table = new DataView(new ArrayBuffer(2048))
      for (const [slot, { signed }] of parts.entries()) table.setUint32(slot * 8 + 4, signed.length)
      const pack = concatBytes(new Uint8Array(table.buffer), ...parts.map(({ signed }) => signed))
      return Promise.resolve(pack.slice(start, start + length))
    },
  })
  const log = { origin: name, name, size, rootHash: roots[size]!, members: [] }
  return { log, leaves, asked, nodeWith, node: nodeWith('honest', leaves) }
}

const [a, b] = [logOf('a', 1300, (leaf) => leaf * 1000), logOf('b', 300, (leaf) => 400_500 + leaf * 1000)]
type Leaf = (typeof a.leaves)[number]

function searchOf(filter: Filter, nodes?: readonly TrailNode[], onChange = (): void => {}): LogSearch {
  const logs = nodes === undefined ? [a.log, b.log] : [b.log]
  const nodesOf = (log: unknown) => nodes ?? [log === a.log ? a.node : b.node]
  return new LogSearch({ logs, filter, labels: new Map(), nodesOf, onChange })
}

async function allOf(search: LogSearch): Promise<string[]> {
  const found: string[] = []
  for (await search.resume(); ; await search.turn(1)) {
    expect(search.problem).toBeUndefined()
    found.push(...search.rows.map(({ log, position }) => `${log.name}#${position}`))
    if (!search.hasOlder) return found
  }
}

const newestFirst = (leaves: readonly Leaf[]) => leaves.toSorted((x, y) => y.logTime - x.logTime).map(({ at }) => at)

test.each<[Filter, (leaf: Leaf) => boolean]>([
  [{}, () => true],
  [{ namespace: 'rare' }, ({ namespace }) => namespace === 'rare'],
  [
    { client: toHex(id), verdict: 'rejected' },
    (leaf) => leaf.client === toHex(id) && leaf.verdict === verdicts.changed,
  ],
  [{ verdict: 'prepared' }, ({ verdict }) => verdict === verdicts.prepared],
  [{ from: timeText(256_000), until: timeText(511_000) }, ({ logTime }) => logTime >= 256_000 && logTime < 512_000],
  [{ until: timeText(0) }, ({ logTime }) => logTime === 0],
])('the pages hold exactly the matches of all logs, newest first: %o', async (filter, matches) => {
  expect(await allOf(searchOf(filter))).toEqual(newestFirst([...a.leaves, ...b.leaves].filter(matches)))
})

test('a search reads only the tiles that it needs, and evicts pages that are far behind', async () => {
  const tilesRead = () => a.asked.splice(0).filter((path) => path.includes('entries')).length
  tilesRead()
  await searchOf({ until: timeText(100_000) }).resume()
  expect(tilesRead()).toBe(3)
  const search = searchOf({})
  await allOf(search)
  const last = search.offset
  while (search.hasNewer) await search.turn(-1)
  expect([last - search.offset, search.rows.length]).toEqual([keptRowsMax, pageRows])
})

test('a search that is stopped continues where it was', async () => {
  let steps = 0
  const search: LogSearch = searchOf({ namespace: 'rare' }, [b.node], () => void (++steps === 20 && search.stop()))
  await search.resume()
  expect(search).toMatchObject({ isSearching: false, isSettled: false, searched: 18 })
  expect(await allOf(search)).toEqual(newestFirst(b.leaves.filter(({ namespace }) => namespace === 'rare')))
})

test.each([
  ['changes a record', b.leaves.with(290, { ...b.leaves[290]!, record: b.leaves[291]!.record })],
  ['hides the last record', b.leaves.slice(0, -1)],
  ['changes a bundle', b.leaves.with(290, { ...b.leaves[290]!, signed: b.leaves[294]!.signed })],
])('a node that %s is named, and another node continues', async (_, served) => {
  const search = searchOf({}, [b.nodeWith('liar', served), b.node])
  await search.resume()
  expect(search.problem).toBeInstanceOf(VerificationError)
  expect(search.problem!.message).toMatch(/^liar sent/)
  expect(await allOf(search)).toEqual(newestFirst(b.leaves))
})

test('a node without the files is skipped', async () => {
  const empty = { ...b.node, address: 'empty', trailFile: () => Promise.resolve(undefined) }
  expect(await allOf(searchOf({}, [empty, b.node]))).toEqual(newestFirst(b.leaves))
})

test('a filter survives a round trip through the URL, and an invalid time is refused', () => {
  const filter = { namespace: 'a/b&c=<d>#%2F', from: '2026-12-24T14:10' }
  expect(filterOf(fragmentOf(filter))).toEqual(filter)
  expect(problemOf(filter)).toBeUndefined()
  expect(problemOf({ until: 'noon' })).toMatch(/malformed/)
  expect(problemOf({ ...filter, until: '2026-12-24T14:09:59' })).toMatch(/ends before/)
})
