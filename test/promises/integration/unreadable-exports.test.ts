/** Exports of a log into which a faulty writer has appended events that nobody can open, against a real node. */
import { stat, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { run } from '@cipherlog/cli'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { headerLine, parseHeader, Trailer, unreadableLine } from '@cipherlog/verify/export-lines'
import { encode, fromHex, systemRandom as random, toHex, utf8 } from '@cipherlog/core'
import { readerKeyId } from '@cipherlog/crypto/seal'
import { keyEnvelope, wraps as wrapsCodec } from '@cipherlog/format'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { auditExport } from '../../../packages/auditor/src/audit-export.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { envelopeIdOf } from '../../../packages/client/src/keys/envelope-fetcher.ts'
import { envelopeCommand, sealContent } from '../../../packages/client/src/keys/seal-command.ts'
import { encodeContent } from '../../../packages/value/src/content.ts'
import { passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'

let cluster: ProcessCluster
let log: Cipherlog
const file = (name: string) => join(dirname(cluster.directory), name)
const tenant = (partition: string, of = log) => of.log('activity', { partition })
const failure = (code: string, text = '') => ({ code, message: expect.stringContaining(text) as string })

async function cipherlog(line: string) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  return { code: await run(['--dir', cluster.directory, ...line.split(' ')], io), out: io.out(), err: io.err() }
}

async function linesOf(exporting: AsyncIterable<string>): Promise<string[]> {
  const lines: string[] = []
  for await (const line of exporting) lines.push(line)
  return lines
}

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  await cipherlog('namespaces create activity --machine log')
  log = await Cipherlog.open(cluster.directory, { passphrase })
})
afterAll(async () => {
  await log?.close()
  await cluster.close()
})

type Fault = 'malformed content' | 'a wrap that does not open' | 'a wrap for no reader' | 'tags that its head lacks'

/** Appends a faulty event between two sound ones. */
async function appendAround(partition: string, fault: Fault) {
  await tenant(partition).append('before')
  const { ciphertext: _, ...sound } = (await log.lowLevel.sealAppend('activity', 0)).at(-1)!.head
  const { keyset, keyEpoch } = sound
  const client = log.identity!.client
  const { publicKey } = log.view.current.registry.keyset(keyset)!.versions.get(keyEpoch)!.version
  const fixed = encode(keyEnvelope, { cluster: log.cluster, client, keyset, keyEpoch, commit: random.bytes(32) })
  const reader = readerKeyId(fault === 'a wrap for no reader' ? random.bytes(1216) : publicKey!)
  const wrap = { wrapEpoch: keyEpoch, readerKeyId: reader, enc: random.bytes(1120), ciphertext: random.bytes(48) }
  const envelope = envelopeCommand({
    namespace: 'activity',
    keyset,
    keyEpoch,
    fixed,
    wraps: encode(wrapsCodec, [wrap]),
    random,
  })
  const hasOwnEnvelope = fault.startsWith('a wrap')
  const key = fromHex(await tenant(partition).partitionId())
  const faulty = sealContent({
    cluster: log.cluster,
    client,
    head: { ...sound, key, ...(hasOwnEnvelope && { envelope: envelopeIdOf(fixed) }) },
    contentKey: log.keyring.contentKey(log.cluster, sound.envelope!)!,
    content: fault === 'malformed content' ? utf8('no CBOR') : encodeContent('', 1, partition, { actor: 'eve' }),
    random,
  })
  await log.lowLevel.proposeBundle(await log.lowLevel.sealBundle(hasOwnEnvelope ? [envelope, faulty] : [faulty]))
  await tenant(partition).append('after')
  const { position, logTime } = (await tenant(partition).read()).entries[1]!
  return {
    position,
    logTime,
    client,
    named: `${position}, which client ${toHex(client)} wrote at ${new Date(logTime).toISOString()}`,
  }
}

async function audit(partition: string, lines: readonly string[], acceptUnreadable?: boolean) {
  await writeFile(file('export'), lines.join(''))
  const demands = { trustPolicy: log.trustPolicy, partitionId: await tenant(partition).partitionId(), acceptUnreadable }
  return auditExport(file('export'), cluster.profile.endpoints[0]!, demands)
}

test.each<Fault>([
  'malformed content',
  'a wrap that does not open',
  'a wrap for no reader',
  'tags that its head lacks',
])('an event with %s is named, is listed on request, and passes the audit only on request', async (fault) => {
  const { named, ...faulty } = await appendAround(fault, fault)
  const exported = (options = {}) => linesOf(tenant(fault).exportWithProof(options))
  await expect(exported()).rejects.toMatchObject(failure('ERR_EXPORT_UNREADABLE', named))
  const lines = await exported({ skipUnreadable: true })
  await expect(audit(fault, lines)).rejects.toMatchObject(failure('ERR_EXPORT_UNREADABLE', named))
  expect(await audit(fault, lines, true)).toMatchObject({ records: 2, unreadable: 1, unreadableRecords: [faulty] })

  const rest = await exported({ since: faulty.logTime + 1 })
  expect([parseHeader(rest[0]!).version, (await audit(fault, rest)).records]).toEqual([1, 1])
})

test.each([
  ['the key version', (type: string) => type === 'nameKey'],
  ['the name key', (type: string) => type !== 'nameKey' && type !== 'client'],
])('a client that lacks %s lists no sound event as unreadable', async (_, keeps) => {
  const since = (await (await tenant('sound').append(1)).receipt()).leafRecord.logTime
  const keyring = new Keyring(log.keyring.entries.filter(({ type }) => keeps(type)))
  const { endpoints } = cluster.profile
  await using other = await Cipherlog.connect({ endpoints, trustPolicy: log.trustPolicy, keyring })
  await (await tenant('sound').append(2)).receipt()
  const range = { since, until: since + 1, allPartitions: true, skipUnreadable: true }
  const exporting = linesOf(other.log('activity').exportWithProof(range))
  await expect(exporting).rejects.toMatchObject(failure('ERR_EXPORT_INCOMPLETE', 'ERR_KEY_MISSING'))
})

test('an exporter cannot misstate the writer of a listed event, list it twice, or list it in version 1', async () => {
  await tenant('hiding').append('awkward')
  const [header] = await linesOf(tenant('hiding').exportWithProof({ skipUnreadable: true }))
  const entry = (await tenant('hiding').read()).entries[0]!
  const offer = (lines: readonly string[], first = header!) => {
    const trailer = new Trailer()
    for (const line of [first, ...lines]) trailer.add(utf8(line))
    return audit('hiding', [first, ...lines, trailer.line(0, 0, lines.length)], true)
  }
  const hidden = unreadableLine(entry)
  expect(await offer([hidden])).toMatchObject({ records: 0, unreadable: 1 })
  const blaming = unreadableLine({ ...entry, client: new Uint8Array(16) })
  await expect(offer([blaming])).rejects.toMatchObject(failure('ERR_EXPORT_RECORD', 'another text'))
  await expect(offer([hidden, hidden])).rejects.toMatchObject(failure('ERR_EXPORT_RECORD', 'is repeated'))
  const older = headerLine({ ...parseHeader(header!), version: 1 })
  await expect(offer([hidden], older)).rejects.toMatchObject(failure('ERR_EXPORT_FORMAT', 'not a record'))
})

test('the command lists an unreadable event with --proof --skip-unreadable, and audit export shows its writer', async () => {
  const { client } = await appendAround('proof', 'malformed content')
  const exporting = `export activity --partition proof --proof --out ${file('proof.jsonl')}`
  expect(await cipherlog(exporting)).toMatchObject({
    code: 1,
    err: expect.stringContaining('--skip-unreadable') as string,
  })
  await expect(stat(file('proof.jsonl'))).rejects.toThrow('ENOENT')
  expect((await cipherlog(`${exporting} --skip-unreadable`)).err).toContain('1 record that nobody can open')
  const id = await tenant('proof').partitionId()
  const auditing = `audit export ${file('proof.jsonl')} ${cluster.profile.endpoints[0]} --partition-id ${id}`
  expect(await cipherlog(auditing)).toMatchObject({ code: 1, out: '' })
  const { code, out } = await cipherlog(`${auditing} --accept-unreadable`)
  expect([code, out]).toEqual([0, expect.stringMatching(/\nvalid, but without the content of 1 record\n$/)])
  expect(out).toContain(`listed as unreadable, written by client ${toHex(client)}`)
})

test.each<[Fault, string]>([
  ['tags that its head lacks', 'csv'],
  ['a wrap for no reader', 'jsonl'],
])('a plain export names the writer of an event with %s', async (fault, format) => {
  const { named } = await appendAround(format, fault)
  const exporting = `export activity --partition ${format} --out ${file(`plain.${format}`)}`
  const failed = await cipherlog(exporting)
  for (const words of ['ERR_EXPORT_UNREADABLE', 'not a missing key', named]) expect(failed.err).toContain(words)
  const skipped = await cipherlog(`${exporting} --skip-unreadable`)
  expect([failed.code, skipped.code, skipped.err]).toEqual([1, 0, expect.stringContaining(named)])
})
