/** Long trails are listed as runs of files. Audits and rescues of such a listing see what they would see in a list of all files. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { auditTrail, LeafReader, trailFiles, type AuditReport, type TrailSource } from '@cipherlog/audit'
import { httpTrail } from '@cipherlog/audit/http-trail'
import { trailDirectory } from '@cipherlog/audit/node'
import { rescueLogs } from '@cipherlog/recovery/rescued-logs'
import { memoryTables } from '@cipherlog/audit/store'
import { toHex, utf8, utf8ToString } from '@cipherlog/core'
import { group0, type TrustPolicy } from '@cipherlog/format'
import { bundlePath, entriesPath } from '@cipherlog/merkle/verify'
import { storedEnvelopes } from '@cipherlog/machine'
import { createMemoryDisk, openMemoryTrail } from '@cipherlog/storage'
import { expect, onTestFinished, test } from 'vitest'
import { firstGroup, opening, record } from '../../../../packages/machine/src/fixtures/groups.fixture.ts'
import { published } from '../../../conformance/audit/rich-trail.ts'

type Files = ReadonlyMap<string, Uint8Array>

const verifier = { verify: async (checks: readonly unknown[]) => checks.map(() => true), close: async () => {} }
const { cluster, root, group, writer, envelope } = await firstGroup()
const trustPolicy: TrustPolicy = {
  version: 1,
  cluster: cluster.id,
  group: group0,
  generation: 0,
  witnesses: [],
  witnessesRequired: 0,
}
await group.apply(opening(writer, group))
await group.mark()
const early = await published(group)
while (group.leaves.length < 5 * 256 + 10) await group.apply(writer.bundle([writer.put('a', envelope)]))
await group.mark()
await record(root, group)
await root.mark()
const [ofRoot, ofGroup] = [await published(root), await published(group)]

const without = (...paths: string[]): Files => new Map([...ofGroup].filter(([path]) => !paths.includes(path)))

async function inFolder(files: Files): Promise<TrailSource> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-long-trail-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  for (const [path, bytes] of files) {
    await mkdir(dirname(join(folder, path)), { recursive: true })
    await writeFile(join(folder, path), bytes)
  }
  return trailDirectory(folder)
}

const served = (fileAt: (path: string) => Uint8Array | undefined): TrailSource =>
  httpTrail('https://host.example/', {
    async fetch(url) {
      const bytes = fileAt(new URL(url as string).pathname.slice(1))
      return new Response(bytes?.slice(), { status: bytes === undefined ? 404 : 200 })
    },
    signal: new AbortController().signal,
    wait: () => Promise.reject(new Error('The server is silent.')),
    onSilence() {},
    leavesMax: Infinity,
  })

const audit = (source: TrailSource): Promise<AuditReport> =>
  auditTrail(trailFiles(ofRoot), { trustPolicy, verifier, groups: [source] })

test.for([
  ['all files', ofGroup, true],
  ['an old pack of bodies missing', without('tile/body/001'), false],
  ['an old pack of bundles missing', without('tile/bundle/001'), false],
  ['an old tile cut short', new Map(ofGroup).set('tile/0/001', new Uint8Array(100)), false],
] as const)(
  "a group's trail with %s gets the same report from a folder and from a server",
  async ([, files, valid]) => {
    const expected = await audit(trailFiles(files))
    expect(expected.valid).toBe(valid)
    const folder = await inFolder(files)
    expect((await folder.list({ runs: true })).filter(({ run }) => run).length).toBeGreaterThanOrEqual(4)
    expect(await audit(folder)).toEqual(expected)
    expect(await audit(served((path) => files.get(path)))).toEqual(expected)
  },
)

test('a run of files beyond the checkpoint is one finding', async () => {
  const { findings } = await audit(await inFolder(new Map(ofGroup).set('checkpoint', early.get('checkpoint')!)))
  const ofBundles = findings.filter(({ where }) => /bundle\/00[1-9]/.test(where))
  expect(ofBundles.map(({ where, message }) => `${where.slice(-3)} ${message.split(' leaves')[0]}`)).toEqual([
    '001 The file and the 2 after it hold',
    '004 The file holds',
    '005 The file holds',
  ])
})

test('a rescue takes each tile of a group from the folder that has it', async () => {
  const sourceOf = async (name: string, files: Files) => ({
    name,
    trails: [
      { group: toHex(group0), files: await inFolder(ofRoot) },
      { group: toHex(group.ledger.group), files: await inFolder(files) },
    ],
    async *wraps() {
      for await (const { wraps } of storedEnvelopes(group.state)) yield wraps
    },
  })
  const { logs, gaps } = await rescueLogs({
    sources: [await sourceOf('a', without('tile/entries/001')), await sourceOf('b', without('tile/bundle/002'))],
    trustPolicy,
    tables: memoryTables,
    tools: { machines: [], verifier },
    createTrail: () => openMemoryTrail(0, createMemoryDisk()),
    onWraps: async () => {},
  })
  expect(gaps).toEqual([])
  expect(logs.map(({ size }) => size)).toEqual([root.leaves.length, group.leaves.length])
})

test('a server with a trillion leaves has a short listing, through which any of its packs is read', async () => {
  const [size, tile] = [1e12, 3e9]
  const note = utf8(utf8ToString(ofGroup.get('checkpoint')!).replace(/\n\d+\n/, `\n${size}\n`))
  const files = new Map([
    ['checkpoint', note],
    [bundlePath(tile), ofGroup.get(bundlePath(1))],
    [entriesPath(tile), ofGroup.get(entriesPath(1))],
  ])
  const source = served((path) => files.get(path))
  expect((await source.list({ runs: true })).length).toBeLessThan(30)
  const leaf = await (await LeafReader.open(source)).leaf(tile * 256 + 7, size)
  expect(leaf?.signed).toEqual(group.leaves[256 + 7]!.signed)
})
