import type { Cipherlog } from '@cipherlog/client'
import { storedDisclosure, storedSecret } from '@cipherlog/client/test-files'
import { testWorld } from '@cipherlog/client/test-world'
import { concatBytes, toHex, utf8 } from '@cipherlog/core'
import { encodeTrustPolicy, formatSplitView } from '@cipherlog/registry'
import { beforeAll, describe, expect, test } from 'vitest'
import { findBackups, findTrails, identifyFile, knownFrom, pairBundles } from './index.ts'

let log: Cipherlog
beforeAll(async () => {
  log = await (await testWorld()).connect()
})

const blobOf = (content: Uint8Array | string) => new Blob([content.slice()])
const identify = (content: Uint8Array | string) => identifyFile(blobOf(content))
const append = (partition: string) => log.log('audit', { partition }).append('signed in')
const header = (version: number) =>
  `{"cipherlogExport":${version},"namespace":"audit","since":"1970-01-01T00:00:00.000Z","until":"2030-01-01T00:00:00.000Z"}\n`
const withCode = (code: string, words = '') =>
  expect.objectContaining({ code, message: expect.stringContaining(words) as string }) as Error

describe('identifyFile()', () => {
  test('names the kind of each intact file', async () => {
    const { bytes, bundle, checkpoint } = await (await append('acme')).receipt()
    const start = { treeSize: checkpoint.size, rootHash: checkpoint.rootHash }
    const files = [
      ['receipt', bytes],
      ['bundle', bundle],
      ['disclosure', storedDisclosure.version1],
      ['disclosure', storedDisclosure.version2],
      ['policy', storedDisclosure.trustPolicy],
      // With a start, a policy has as many fields as a disclosure of version 1.
      ['policy', encodeTrustPolicy({ ...log.trustPolicy, generation: 300, start })],
      ['evidence', formatSplitView({ views: [{ checkpoint: 'a' }, { checkpoint: 'b' }] })],
      ['export', header(1)],
      ['other', storedSecret.withChecksum],
      ['other', 'The file begins with "cipherlogExport":3.'],
      ['other', ''],
    ] as const
    for (const [kind, content] of files) {
      const { is, damage } = (await identify(content))!
      expect([is, damage]).toEqual([kind, undefined])
    }
  })

  test.each([1, 2, 3, 4, 12])('recognises an export of version %i', async (version) => {
    expect(await identify(header(version))).toMatchObject({ is: 'export', version, isSelfContained: version >= 3 })
  })

  test('names the damage of a receipt, a disclosure and a trust policy', async () => {
    const { bytes } = await (await append('acme')).receipt()
    for (const [is, file] of [
      ['receipt', bytes],
      ['disclosure', storedDisclosure.version2],
      ['other', storedDisclosure.trustPolicy],
    ] as const) {
      expect(await identify(file.slice(0, -1))).toMatchObject({
        is,
        damage: withCode('ERR_DECODE_TRUNCATED', 'is cut off'),
      })
      expect(await identify(concatBytes(file, utf8('\n')))).toMatchObject({
        is,
        damage: withCode('ERR_DECODE_TRAILING', 'line end'),
      })
      expect(await identify(file.with(0, 0x58))).toMatchObject({ is, damage: withCode('ERR_DECODE_TYPE', 'damaged') })
    }
  })

  test.each([
    ['in UTF-16', Buffer.from(`\ufeff${header(3)}`, 'utf16le'), 'UTF-16'],
    ['in UTF-16 of the other order, without a mark', Buffer.from(header(3), 'utf16le').swap16(), 'UTF-16'],
    ['with a byte order mark', `\ufeff${header(3)}`, 'byte order mark'],
    ['with other line ends', header(3).replace('\n', '\r\n'), 'line ends'],
    ['with a changed first byte', `[${header(3).slice(1)}`, 'Line 1'],
  ])('names the damage of an export %s', async (_, content, words) => {
    expect(await identify(content)).toMatchObject({ is: 'export', damage: withCode('ERR_EXPORT_FORMAT', words) })
  })
})

test('pairBundles() pairs by digest, and returns a changed bundle', async () => {
  const [a, b] = [await (await append('a')).receipt(), await (await append('b')).receipt()]
  const [own, copy, changed] = [
    { bytes: b.bundle },
    { bytes: b.bundle },
    { bytes: a.bundle.with(-1, ~a.bundle.at(-1)!) },
  ]
  const { pairs, unpaired } = pairBundles([a, b, { bytes: a.bytes.slice(0, -1) }], [changed, own, copy])
  expect(pairs.map(({ bundle }) => bundle)).toEqual([undefined, own, undefined])
  expect(unpaired).toEqual([changed])
})

describe('knownFrom()', () => {
  test('takes the same facts from a disclosure, and from a receipt with its bundle', async () => {
    const done = await log.log('audit', { partition: 'acme' }).append(1, { subject: 'ada' })
    expect(done.command).toBe(1)
    const { bytes, bundle, head } = await done.receipt()
    for (const parts of [{ file: await log.disclose(done.position) }, { file: bytes, bundle }]) {
      expect(knownFrom(parts)).toMatchObject({
        trustPolicy: { cluster: log.trustPolicy.cluster, witnessesRequired: 0 },
        checkpoint: { origin: log.origin },
        namespace: 'audit',
        partitionId: toHex(head!.key!),
      })
    }
    expect(() => knownFrom({ file: bytes, bundle, command: 0 })).toThrow(withCode('ERR_EXPORT_SCOPE', 'envelope'))
    expect(knownFrom({ file: bytes })).toMatchObject({ namespace: undefined, partitionId: undefined })
  })

  test("refuses another cluster's file, and another bundle", async () => {
    const [a, b] = [await (await append('a')).receipt(), await (await append('b')).receipt()]
    const trustPolicy = { ...log.trustPolicy, cluster: new Uint8Array(32).fill(7) }
    for (const file of [a.bytes, storedDisclosure.version2])
      expect(() => knownFrom({ file, trustPolicy })).toThrow(withCode('ERR_POLICY_GENESIS'))
    expect(() => knownFrom({ file: a.bytes, bundle: b.bundle })).toThrow(withCode('ERR_VERIFY_BUNDLE'))
  })

  test('does not guess between the tenants of one bundle', async () => {
    await Promise.all([append('a'), append('b')])
    const [a, b] = await Promise.all([append('a'), append('b')])
    const { bytes: file, bundle, head } = await b.receipt()
    expect((await a.receipt()).bundle).toEqual(bundle)
    expect(() => knownFrom({ file, bundle })).toThrow(withCode('ERR_EXPORT_SCOPE'))
    expect(knownFrom({ file, bundle, command: b.command }).partitionId).toBe(toHex(head!.key!))
  })
})

test('findTrails() gives the trails their roles by their origins', async () => {
  const note = (group: string, generation: number) =>
    blobOf(
      `a.example/0123456789abcdef/${group.repeat(32)}/${generation}\n1\n${'A'.repeat(43)}=\n\n— a ${'A'.repeat(91)}=\n`,
    )
  const found = await findTrails(
    new Map([
      ['b/x/checkpoint', note('0', 0)],
      ['b/y/checkpoint', note('0', 1)],
      ['b/z/checkpoint', note('0', 1)],
      ['b/g/checkpoint', note('7', 0)],
    ]),
  )
  expect(found).toMatchObject({
    trail: { folder: 'b/y/' },
    olderGenerations: [{ folder: 'b/x/' }],
    groups: [{ folder: 'b/g/' }],
    copies: ['b/z/'],
  })
})

test.each([
  ['{"encryptedTo":[]}', undefined],
  ['{"encryptedTo":["age1"]}', expect.stringContaining('encrypted') as string],
  ['{"followed":{}}', expect.stringContaining('followed') as string],
  ['{"rescued":{}}', expect.stringContaining('rescued') as string],
  ['null', undefined],
  ['{"encr', undefined],
])('findBackups() says what prevents the audit of a backup with the manifest %s', async (manifest, obstacle) => {
  const files = new Map([
    ['b/backup.json', blobOf(manifest)],
    ['b/my-backup.json', blobOf('{}')],
  ])
  expect(await findBackups(files)).toEqual([{ folder: 'b/', obstacle }])
})
