/** Exports with proofs and their audit, against a real node. The forger of these tests also recomputes the last line. */
import { once } from 'node:events'
import { cp, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { connect, createServer, type AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { OwedWrites } from '@cipherlog/audit/owed-writes'
import { memoryTables, ReplayStore } from '@cipherlog/audit/store'
import { run } from '@cipherlog/cli'
import { Cipherlog, Keyring, type AppendLog } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { headerLine, parseHeader, recordLine, Trailer } from '@cipherlog/verify/export-lines'
import { decode, encode, fromHex, systemRandom, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafRecord } from '@cipherlog/format'
import { disclosure } from '@cipherlog/format/disclosure'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { auditExport, type ExportAuditOptions } from '../../../packages/auditor/src/audit-export.ts'
import { auditTrails, openTrails } from '../../../packages/auditor/src/trails.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { sealContent } from '../../../packages/client/src/keys/seal-command.ts'
import { encodeContent } from '../../../packages/value/src/content.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { passphrase, type ProcessCluster } from '../../integration/processes.ts'
import { startRules4 } from '../../support/rules-4.ts'

let cluster: ProcessCluster
let log: Cipherlog
let partitionId: string
/** The header, three records and the last line. */
let lines: string[]
let rejected: string

const file = (name: string) => join(dirname(cluster.directory), name)
const tenant = (partition: string, namespace = 'audit') => log.log(namespace, { partition })
const positionIn = (line: string) => (JSON.parse(line) as { position: string }).position
const at = (position: string) => lines[1]!.replace(positionIn(lines[1]!), position)
const failure = (code: string, text = '') => ({ code, message: expect.stringContaining(text) as string })

async function cipherlog(line: string, exitCode = 0): Promise<string> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  expect(await run(['--dir', cluster.directory, ...line.split(' ')], io), io.err()).toBe(exitCode)
  return exitCode === 0 ? io.out() : io.err()
}

async function exported(handle: AppendLog, options: Parameters<AppendLog['exportWithProof']>[0] = {}) {
  const all: string[] = []
  for await (const line of handle.exportWithProof(options)) all.push(line)
  return all
}

async function audit(
  content: readonly string[] | Uint8Array,
  options: Partial<ExportAuditOptions> = {},
  trail?: string,
) {
  await writeFile(file('export'), content instanceof Uint8Array ? content : content.join(''))
  const demands = { trustPolicy: log.trustPolicy, partitionId, ...options }
  return auditExport(file('export'), trail ?? cluster.profile.endpoints[0]!, demands)
}

function forged(header: string, records: readonly string[], leftOut = 0): string[] {
  const trailer = new Trailer()
  for (const line of [header, ...records]) trailer.add(utf8(line))
  return [header, ...records, trailer.line(records.length, leftOut)]
}

/** Stores a file of another tenant, and expects that the audit of an export receives fewer bytes than that file has. */
async function expectNoDownload(records: number): Promise<void> {
  const other = new Uint8Array(1_000_000)
  await tenant('large').append(other)
  let bytes = 0
  const proxy = createServer((client) => {
    const node = connect(Number(new URL(cluster.profile.endpoints[0]!).port), '127.0.0.1')
    node.on('data', (chunk) => (bytes += chunk.length)).on('error', () => client.destroy())
    client
      .on('error', () => node.destroy())
      .pipe(node)
      .pipe(client)
  }).listen(0, '127.0.0.1')
  onTestFinished(() => void proxy.close())
  await once(proxy, 'listening')
  const url = `https://127.0.0.1:${(proxy.address() as AddressInfo).port}`
  expect(await audit(await exported(tenant('acme')), {}, url)).toMatchObject({ records, verdicts: 'recomputed' })
  expect(bytes).toBeLessThan(other.length)
}

beforeAll(async () => {
  cluster = await startRules4()
  await cipherlog('cluster rules 5 --yes')
  log = await Cipherlog.open(cluster.directory, { passphrase })
  await tenant('acme').append({ action: 'login' }, { tags: { actor: 'ada' }, idempotencyKey: 'first' })
  await tenant('zenith').append('of another tenant')
  await tenant('acme').append({
    text: 'a\n\u001b\u009b\u202eé',
    big: 2n ** 63n,
    at: new Date(5),
    bytes: Uint8Array.of(255),
  })
  await tenant('acme').append(null)
  const refusal = await tenant('acme')
    .append('other', { idempotencyKey: 'first' })
    .then(
      () => undefined,
      (error: { position: string }) => error,
    )
  rejected = refusal!.position
  partitionId = await tenant('acme').partitionId()
  lines = await exported(tenant('acme'))
})
afterAll(async () => {
  await log?.close()
  await cluster.close()
})

describe('an export', () => {
  test('has the readable records of one tenant, without control characters', async () => {
    expect(lines).toHaveLength(5)
    expect(JSON.parse(lines[1]!)).toMatchObject({
      partition: 'acme',
      tags: { actor: 'ada' },
      value: { action: 'login' },
    })
    expect(lines[2]).toContain(
      String.raw`"value":{"at":"1970-01-01T00:00:00.005Z","big":9223372036854775808,"text":"a\n\u001b\u009b\u202eé","bytes":"ff"}`,
    )
    expect(await audit(lines)).toMatchObject({ namespace: 'audit', partition: 'acme', records: 3, erased: 0, since: 0 })
  })

  test('of a range includes its start, and excludes its end', async () => {
    const [since, until] = [lines[2]!, lines[3]!].map((line) => new Date((JSON.parse(line) as { time: string }).time))
    const part = await exported(tenant('acme'), { since, until })
    expect(part.slice(1, -1)).toEqual([lines[2]])
    expect(await audit(part, { since, until })).toMatchObject({ records: 1 })
    await expect(audit(part, { since: Number(since) - 1 })).rejects.toMatchObject(failure('ERR_EXPORT_SCOPE'))
    await expect(audit(part, { until: Number(until) + 1 })).rejects.toMatchObject(failure('ERR_EXPORT_SCOPE'))
    await expect(audit(forged(part[0]!, lines.slice(1, 3)))).rejects.toMatchObject(
      failure('ERR_EXPORT_RECORD', 'outside the range'),
    )
  })

  test('refuses a range that has not ended, and a handle whose partition is undefined by mistake', async () => {
    const command = 'export audit --partition acme --proof --until 2999-01-01 --out'
    expect(await cipherlog(`${command} ${file('future')}`, 1)).toContain('has not ended yet')
    await expect(stat(file('future'))).rejects.toThrow('ENOENT')
    expect(() => log.log('audit').exportWithProof()).toThrow('allPartitions')
  })

  test.each(['', ' --proof'])('of a misspelt partition fails%s', async (flag) => {
    const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
    const words = `export audit --partition acne${flag}`.split(' ')
    expect(await run(['--dir', cluster.directory, ...words], io)).toBe(1)
    expect([io.out(), io.err()]).toEqual(['', expect.stringContaining('Check its spelling')])
  })

  test('fails if the client cannot open a record', async () => {
    const keyring = new Keyring(log.keyring.entries.filter(({ type }) => type === 'nameKey'))
    const other = await Cipherlog.connect({
      endpoints: cluster.profile.endpoints,
      trustPolicy: log.trustPolicy,
      keyring,
    })
    onTestFinished(() => other.close())
    const exporting = exported(other.log('audit', { partition: 'acme' }), { until: parseHeader(lines[0]!).until })
    await expect(exporting).rejects.toMatchObject(failure('ERR_EXPORT_INCOMPLETE', positionIn(lines[1]!)))
  })
})

describe('the audit of an export', () => {
  test.each<[string, () => Promise<string[]> | string[], string, string]>([
    ['a missing record', () => [lines[1]!, lines[3]!], 'INCOMPLETE', 'lacks 1 record'],
    ['a repeated record', () => [lines[1]!, ...lines.slice(1, 4)], 'RECORD', 'is repeated'],
    ['swapped records', () => [lines[2]!, lines[1]!, lines[3]!], 'RECORD', 'out of order'],
    ['a changed value', () => [lines[1]!.replace('login', 'logon')], 'RECORD', 'another text'],
    ['a second field', () => [lines[1]!.replace(',"proof"', ',"value":1,"proof"')], 'RECORD', 'another text'],
    ['the proof of another record', () => [at(positionIn(lines[2]!))], 'RECORD', 'does not open'],
    ['a rejected write', () => [at(rejected)], 'RECORD', 'was rejected (repeated)'],
    ['a leaf that does not exist', () => [at(rejected.replace('#', '#999'))], 'RECORD', 'after the end'],
    ["another tenant's record", async () => [(await exported(tenant('zenith')))[1]!], 'RECORD', 'another partition'],
  ])('names %s', async (_, records, code, text) => {
    await expect(audit(forged(lines[0]!, await records()))).rejects.toMatchObject(failure(`ERR_EXPORT_${code}`, text))
  })

  test('notices a changed byte in each field, a cut and an addition', async () => {
    const text = [lines[0], lines[1]].join('')
    const bytes = Buffer.from(lines.join(''))
    const values = [...text.matchAll(/.(?=["}]*[,\n])(?<!["}])/g)].map(({ index }) => index)
    expect(values.length).toBeGreaterThan(10)
    const changed = [...values, bytes.length - 5, bytes.length - 1].map((index) => bytes.with(index, bytes[index]! ^ 1))
    for (const content of [...changed, lines.slice(0, -1), [...lines, '\n'], []]) {
      await expect(audit(content)).rejects.toMatchObject({ code: expect.stringMatching(/^ERR_EXPORT_/) as string })
    }
  })

  test("downloads no other tenant's ciphertext from one log", () => expectNoDownload(3))

  test('names the cause if an editor has saved the file', async () => {
    const utf16 = ['\ufeff', ''].map((mark) => Buffer.from(mark + lines.join(''), 'utf16le'))
    const encodings = [['\ufeff', ...lines], ...utf16, ...utf16.map((bytes) => Buffer.from(bytes).swap16())]
    for (const saved of [...encodings, lines.map((line) => line.replace('\n', '\r\n'))]) {
      await expect(audit(saved)).rejects.toMatchObject(failure('ERR_EXPORT_FORMAT', 'An editor'))
    }
  })

  test('names the line in which a download has stopped', async () => {
    await expect(audit([...lines.slice(0, 2), lines[2]!.slice(0, 40)])).rejects.toMatchObject(
      failure('ERR_EXPORT_FORMAT', 'cut off in the middle of line 3'),
    )
  })

  test('passes on the folder of a node that is taking writes', async () => {
    const done = new AbortController()
    const writing = (async () => {
      while (!done.signal.aborted) await log.kv('plans').put('busy', 1)
    })()
    try {
      for (let round = 0; round < 3; round++) {
        expect(await audit(lines, {}, cluster.nodes[0]!.trailDirectory)).toMatchObject({ records: 3, restores: [] })
      }
    } finally {
      done.abort()
      await writing
    }
  })

  test('takes neither the id nor the namespace from the export', async () => {
    const scope = failure('ERR_EXPORT_SCOPE')
    await expect(audit(await exported(tenant('zenith')))).rejects.toMatchObject(scope)
    await expect(audit(lines, { partitionId: undefined })).rejects.toMatchObject(scope)
    const elsewhere = forged(headerLine({ ...parseHeader(lines[0]!), namespace: 'older' }), [])
    await expect(audit(elsewhere)).rejects.toMatchObject(scope)
    await expect(audit(elsewhere, { namespace: 'audit' })).rejects.toMatchObject(scope)
  })

  test('refuses a checkpoint that ends before the range', async () => {
    const longer = forged(headerLine({ ...parseHeader(lines[0]!), until: Date.now() + 60_000 }), lines.slice(1, 4))
    await expect(audit(longer)).rejects.toMatchObject(failure('ERR_EXPORT_RANGE', 'before the end of the range'))
  })

  test('refuses a trail that does not extend a checkpoint that the auditor has seen', async () => {
    const { bytes, checkpoint } = await (await log.kv('plans').put('seen', 1)).receipt()
    const seen = { treeSize: checkpoint.size, rootHash: checkpoint.rootHash }
    expect(await audit(lines, { earlier: [seen] })).toMatchObject({ records: 3 })
    const other = { ...seen, rootHash: new Uint8Array(32) }
    await expect(audit(lines, { earlier: [other] })).rejects.toMatchObject(failure('ERR_AUDIT_INVALID', 'FORK'))

    await cipherlog(`backup ${file('before')}`)
    await writeFile(file('seen'), bytes)
    await writeFile(file('later'), (await (await log.kv('plans').put('seen', 2)).receipt()).bytes)
    const command = `audit export ${file('export')} ${file('before')} --partition-id ${partitionId} --earlier`
    await cipherlog(`${command} ${file('seen')}`)
    expect(await cipherlog(`${command} ${file('later')}`, 1)).toContain('ERR_AUDIT_ROLLED_BACK')
  })

  test('covers a whole namespace, whose older values need --trust-writer', async () => {
    await cipherlog(`export older --proof --out ${file('older')}`)
    expect((await stat(file('older'))).mode & 0o077).toBe(0)
    const command = `audit export ${file('older')} ${cluster.profile.endpoints[0]}`
    expect(await cipherlog(command, 1)).toContain('ERR_POLICY_BINDING')
    expect(JSON.parse(await cipherlog(`${command} --trust-writer --json`))).toMatchObject({
      valid: true,
      records: 1,
      binding: 'writer',
    })
  })

  test('excuses an erased record, but not a later one of the same subject', async () => {
    const erasing = tenant('erasing')
    const { position } = await erasing.append(1, { subject: 'bob' })
    const before = await exported(erasing)
    await log.eraseSubject('bob')
    await erasing.append(2, { subject: 'bob' })
    const [after, demands] = [await exported(erasing), { partitionId: await erasing.partitionId() }]
    expect(await audit(before, demands)).toMatchObject({ records: 1, erased: 0 })
    expect(await audit(after, demands)).toMatchObject({
      records: 1,
      erased: 1,
      leftOut: [{ position, because: 'erased' }],
    })
    await expect(audit(forged(after[0]!, [], 2), demands)).rejects.toMatchObject(
      failure('ERR_EXPORT_INCOMPLETE', positionIn(after[1]!)),
    )
  })

  test('excuses only a record that has outlived its retention', async () => {
    const brief = tenant('acme', 'brief')
    await brief.append(1)
    const demands = { partitionId: await brief.partitionId() }
    await cipherlog('namespaces keep brief 1h --yes')
    const [header] = await exported(brief)
    await expect(audit(forged(header!, [], 1), demands)).rejects.toMatchObject(failure('ERR_EXPORT_INCOMPLETE'))
    await cipherlog('namespaces keep brief 1s --yes')
    await eventually(async () => {
      const [later] = await exported(brief)
      expect(await audit(forged(later!, [], 1), demands)).toMatchObject({ records: 0, expired: 1 })
    })
  })

  test('refuses a record that is sealed for another partition than its id', async () => {
    const mixed = tenant('mixed')
    await mixed.append(1)
    const demands = { partitionId: await mixed.partitionId() }
    const [header, first] = await exported(mixed)
    const commands = await log.lowLevel.sealAppend('audit', 0)
    const { ciphertext: _ciphertext, ...plain } = commands.pop()!.head
    const contentKey = log.keyring
      .of('contentKey', log.cluster)
      .find(({ envelope }) => String(envelope) === String(plain.envelope))!.key
    const head = { ...plain, key: fromHex(demands.partitionId), commandId: systemRandom.bytes(16) }
    const [client, content] = [log.identity!.client, encodeContent('', 2, 'other')]
    const sealed = sealContent({ cluster: log.cluster, client, head, contentKey, content, random: systemRandom })
    await log.lowLevel.proposeBundle(await log.lowLevel.sealBundle([...commands, sealed]))
    await expect(exported(mixed)).rejects.toMatchObject(failure('ERR_EXPORT_UNREADABLE', 'ERR_VERIFY_NAME'))

    const entry = (await mixed.read({ backwards: true })).entries[0]!
    const proof = decode(disclosure, await log.disclose(entry.position))
    const records = [first!, recordLine({ ...entry, ...proof, partition: 'other', value: 2 })]
    const offered = forged(headerLine({ ...parseHeader(header!), until: entry.logTime + 1 }), records)
    await expect(audit(offered, demands)).rejects.toMatchObject(failure('ERR_EXPORT_RECORD', 'sealed for another'))
  })

  test('needs the group of the partition, and refuses the leaf that prepares a transaction', async () => {
    await cipherlog('cluster groups on --members-min 1 --yes')
    await eventually(async () => cipherlog(`cluster groups split ${(await listGroups(log)).at(-1)!.group} --at plans`))
    const done = await log.transaction((tx) => {
      tx.put(log.kv('plans'), 'acme', 'large')
      tx.append(tenant('acme'), 'upgrade')
    })
    await done.writes()
    const all = await exported(tenant('acme'))
    expect(await audit(all)).toMatchObject({ records: 4 })

    const [origin, leaf] = positionIn(all[4]!).split(/#|\.(?=\d+$)/)
    const causes: unknown[] = []
    for (let earlier = Number(leaf) - 1; earlier > 1 && !String(causes.at(-1)).includes('prepares'); earlier--) {
      const offered = forged(all[0]!, [all[4]!.replace(`${origin}#${leaf}`, `${origin}#${earlier}`)])
      causes.push(await audit(offered).catch((error: Error) => error.message))
    }
    expect(causes).toContainEqual(expect.stringContaining('only prepares a transaction'))

    await cipherlog(`backup ${file('backups')} --keep 1`)
    expect(await audit(all, {}, file('backups/latest'))).toMatchObject({ records: 4, trail: { complete: true } })
    await cp(file('backups/latest/trail'), file('root-only/trail'), { recursive: true })
    await expect(audit(all, {}, file('root-only/trail'))).rejects.toMatchObject(failure('ERR_AUDIT_MISSING', 'group'))
  })

  test("verifies the writers' signatures in a group that is not replayed, because the trail lacks ciphertexts", async () => {
    const all = await exported(tenant('acme'))
    await cipherlog(`backup ${file('bare')}`)
    await rm(file('bare/trail/tile/body'), { recursive: true })
    expect(await audit(all, {}, file('bare'))).toMatchObject({ records: 4, verdicts: 'recomputed' })

    // The leaves of groups arrive as if their replicas had cosigned bundles with other signatures.
    const owed = new OwedWrites(parseHeader(all[0]!), memoryTables)
    const observer: Pick<OwedWrites, 'ofLog' | 'seeEnd'> = {
      seeEnd: (end) => owed.seeEnd(end),
      ofLog(origin, ...rest) {
        const see = owed.ofLog(origin, ...rest)
        if (origin === log.origin) return see
        return (leaf) => {
          if (leaf.signed.length === 0) return see(leaf)
          const signed = leaf.signed.map((byte, at) => (at === leaf.signed.length - 9 ? byte ^ 1 : byte))
          see({
            ...leaf,
            signed,
            record: encode(leafRecord, { ...decode(leafRecord, leaf.record), digest: sha256(signed) }),
          })
        }
      },
    }
    const trails = await openTrails({ trail: file('bare') }, log.trustPolicy)
    const checks = { trustPolicy: log.trustPolicy, machines: [], onProgress() {}, observer, allowMissingBodies: true }
    const report = await auditTrails(new ReplayStore(memoryTables), trails, checks)
    expect([report.valid, owed.areRecomputed(report)]).toEqual([true, false])
    expect(() => owed.requireCoverage(true)).toThrow(expect.objectContaining(failure('ERR_VERIFY_WRITER')) as Error)
  })

  test("downloads no other tenant's ciphertext from groups that have inherited a counter", async () => {
    await cipherlog('namespaces create usage --machine counter')
    await cipherlog('add usage 5')
    await eventually(async () => cipherlog(`cluster groups split ${(await listGroups(log)).at(-1)!.group} --at usage`))
    await cipherlog('add usage 7')
    await expectNoDownload(4)
  })
})

test('receipt verify --out saves only the value of a valid disclosure, and overwrites nothing', async () => {
  const value = systemRandom.bytes(5000)
  const done = await log.kv('plans').put('contract', value)
  const disclosed = await log.disclose(done.position)
  const command = `receipt verify ${file('proof')} --out ${file('value')}`
  await writeFile(file('proof'), (await done.receipt()).bytes)
  expect(await cipherlog(command, 2)).toContain('no value to save')
  await writeFile(file('proof'), disclosed.with(-3, disclosed.at(-3)! ^ 1))
  await cipherlog(command, 1)
  await writeFile(file('proof'), disclosed)
  expect(await cipherlog(command)).toContain('value     binary\nas a file 5000 bytes, SHA-256 ')
  expect((await readFile(file('value'))).equals(value)).toBe(true)
  expect((await stat(file('value'))).mode & 0o077).toBe(0)
  expect(await cipherlog(command, 78)).toContain('is not overwritten')
})
