/** A followed backup repairs its own files from the nodes, and keeps bases. */
import { cp, glob, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { connectCluster, cosignerMemberOf, readNodeKeys } from '@cipherlog/server'
import { packTableBytes, readSlot } from '@cipherlog/storage'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { basesIn, isIntact } from '../../../packages/recovery/src/backup/bases/base-files.ts'
import { followCluster } from '../../../packages/recovery/src/follow/follow-cluster.ts'
import type { FollowedNode } from '../../../packages/recovery/src/follow/nodes.ts'
import { createWorld, type World } from '../../support/world.ts'

let world: World
/** The leaves of an erased value and of a live one, both in the first tile. */
let erased: number, live: number
/** The requests that the nodes have got. */
const asked: string[] = []
const all = <T>(items: AsyncIterable<T>): Promise<T[]> => Readable.from(items).toArray()
const pathOf = (...names: string[]): string => join(world.cluster.directory, ...names)

async function connect(hides: RegExp | undefined): Promise<FollowedNode[]> {
  return Promise.all(
    world.cluster.replicas.map(async ({ node }, i) => {
      const keys = await readNodeKeys(pathOf(`${i + 1}/node.keys`))
      const client = await connectCluster({
        address: node!.peersAddress,
        keys,
        accept: [cosignerMemberOf(keys).tlsKey],
      })
      return {
        ...client,
        backup(path, options) {
          asked.push(`${options?.method ?? 'GET'} ${path}`)
          return client.backup(hides?.test(path) ? '/nothing' : path, options)
        },
      }
    }),
  )
}

/** @returns the warnings. */
async function follow(name: string, hides?: RegExp): Promise<string[]> {
  const warnings: string[] = []
  await followCluster(pathOf(name), {
    cluster: world.log.cluster,
    connect: () => connect(hides),
    once: true,
    signal: new AbortController().signal,
    onCurrent() {},
    warn: (text) => warnings.push(text),
  })
  return warnings
}

beforeAll(async () => {
  world = await createWorld({ nodes: 3 })
  const orders = world.log.kv('orders')
  erased = (await orders.put('gone', 'x'.repeat(300), { subject: 'gone' })).leaf
  live = (await orders.put('kept', 'y'.repeat(300))).leaf
  for (let leaf = live; leaf < 270;) leaf = (await orders.put('busy', leaf)).leaf
  await world.log.untilErased(await world.log.eraseSubject('gone'))
  await follow('intact')
}, 120_000)
afterAll(() => world.close())

async function change(file: string, edit: (bytes: Buffer) => void): Promise<void> {
  const bytes = await readFile(file)
  edit(bytes)
  await writeFile(file, bytes)
}
const flip = (at: number) => (file: string) =>
  change(file, (bytes) => void (bytes[at < 0 ? bytes.length + at : at]! ^= 8))
const inLeaf = (leaf: () => number, edit: (body: Buffer) => void) => (file: string) =>
  change(file, (bytes) => {
    const { offset, length } = readSlot(bytes, leaf())
    edit(bytes.subarray(offset, offset + length))
  })

/** The files of the first tile and of the wraps, whose names a repair may change. */
async function contentOf(name: string) {
  const read = async (pattern: string) =>
    Promise.all(
      (await all(glob(pattern, { cwd: pathOf(name) }))).sort().map((file) => readFile(pathOf(name, file), 'hex')),
    )
  return [await read('trail/tile/*/000'), await read('envelopes/*'), await read('genesis.cbor')]
}

const damages: [what: string, file: string, damage: (file: string) => Promise<void>][] = [
  [
    'a bit in a live value',
    'trail/tile/body/000',
    inLeaf(
      () => live,
      (body) => void (body[40]! ^= 1),
    ),
  ],
  [
    'a bit in an erased value',
    'trail/tile/body/000',
    inLeaf(
      () => erased,
      (body) => void (body[40]! ^= 1),
    ),
  ],
  [
    'a lost sector',
    'trail/tile/body/000',
    (file) => change(file, (bytes) => void bytes.fill(0, packTableBytes + 10, 6000)),
  ],
  [
    'a live value of exactly zeros',
    'trail/tile/body/000',
    inLeaf(
      () => live,
      (body) => void body.fill(0),
    ),
  ],
  ['a lost pack', 'trail/tile/body/000', rm],
  ['a bit in a table', 'trail/tile/bundle/000', flip(21)],
  ['a bit in signed bytes', 'trail/tile/bundle/000', flip(-9)],
  ['a bit in a leaf record', 'trail/tile/entries/000', flip(500)],
  ['a short tile of hashes', 'trail/tile/0/000', (file) => truncate(file, 100)],
  ['a bit in the last hashes', 'trail/tile/1/*/*', flip(3)],
  ['a bit in the last records', 'trail/tile/entries/001.p/*', flip(-3)],
  ['a short last pack', 'trail/tile/bundle/001', (file) => truncate(file, packTableBytes + 5)],
  ['a bit in wraps', 'envelopes/*', flip(-50)],
  ['a short file of wraps', 'envelopes/*', (file) => truncate(file, 9)],
  ['a bit in the genesis', 'genesis.cbor', flip(30)],
]

test.for(damages)('%s is repaired, and nothing erased comes back', async ([what, pattern, damage]) => {
  await cp(pathOf('intact'), pathOf(what), { recursive: true })
  const files = await all(glob(pattern, { cwd: pathOf(what) }))
  expect(files).not.toEqual([])
  for (const file of files) await damage(pathOf(what, file))
  await follow(what)
  expect(await contentOf(what)).toEqual(await contentOf('intact'))
  expect(await follow(what)).toEqual([])
})

test('damage that no node can repair fails every run, until one can', async () => {
  await cp(pathOf('intact'), pathOf('lost'), { recursive: true })
  await flip(-9)(pathOf('lost/trail/tile/bundle/000'))
  const message = expect.stringContaining('trail/tile/bundle/000')
  await expect(follow('lost', /tile\/bundle/)).rejects.toMatchObject({ code: 'ERR_BACKUP_TRAIL', message })
  expect(await follow('lost')).toEqual([expect.stringContaining('was repaired')])
})

test('each snapshot brings a base, the previous one stays, and a damaged one is replaced', async () => {
  await cp(pathOf('intact'), pathOf('based'), { recursive: true })
  const sizes = async () => (await basesIn(pathOf('based'))).map(({ claimed }) => claimed!.treeSize)
  const [first] = await sizes()
  await world.log.kv('orders').put('later', 1, { subject: 'later' })
  await world.log.untilErased(await world.log.eraseSubject('later'))
  expect(await follow('based')).toEqual([])
  const [second, previous] = await sizes()
  expect([second! > first!, previous]).toEqual([true, first])
  await flip(-1)((await basesIn(pathOf('based')))[0]!.path)
  expect(await follow('based')).toEqual([expect.stringContaining('was damaged')])
  const [again] = await basesIn(pathOf('based'))
  expect([again!.claimed!.treeSize, await isIntact(again!)]).toEqual([second, true])
})

test.for(['generation', 'copied', 'trail'])(
  'a flipped bit in the name of the field %s removes nothing',
  async (field) => {
    await cp(pathOf('intact'), pathOf(field), { recursive: true })
    await change(pathOf(field, 'backup.json'), (bytes) => void (bytes[bytes.indexOf(`"${field}":`) + 2]! ^= 1))
    await expect(follow(field)).rejects.toMatchObject({ code: 'ERR_BACKUP_FOLDER' })
    expect(await contentOf(field)).toEqual(await contentOf('intact'))
  },
)

test('nobody is asked for erased wraps, which a faulty node may still have', async () => {
  await cp(pathOf('intact'), pathOf('asking'), { recursive: true })
  await follow('asking')
  asked.length = 0
  await follow('asking')
  expect(asked.filter((request) => request.includes('/wraps/'))).toEqual([])
  expect(asked).not.toEqual([])
})

test.for([
  ['few nodes can sign a digest', /bases/, 0],
  ['no quorum ever confirms one', /^$/, 1],
] as const)('the requests for a snapshot stay few if %s', async ([name, hides, count]) => {
  asked.length = 0
  // The other nodes repeat the statements of the first one, which are no quorum.
  const connectOne = async () => {
    const [first, ...others] = await connect(undefined)
    const repeating = (node: FollowedNode): FollowedNode => ({
      ...node,
      async backup(path, options) {
        if (hides.test(path)) return node.backup('/nothing')
        if (!path.includes('/bases/')) return node.backup(path, options)
        const answer = await first!.backup(path, options)
        // A node refuses for some seconds after the snapshot of an earlier test, and a refused request goes to the next node.
        return options?.method === 'POST' ? { ...answer, status: 204 } : answer
      },
    })
    return [first!, ...others.map(repeating)]
  }
  const options = { once: true, signal: new AbortController().signal, onCurrent() {}, warn() {} }
  await followCluster(pathOf(name), { ...options, cluster: world.log.cluster, connect: connectOne })
  const requests = asked.filter((request) => request.startsWith('POST /bases/')).length
  // A slow machine may reach the end of the first pause.
  expect(requests).toBeOneOf([count, 2 * count])
})
