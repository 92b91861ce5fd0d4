/** Self-contained exports of a log through the library and the command, against a real node. */
import { execFile } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { readFile, writeFile } from 'node:fs/promises'
import type { ClientHttp2Stream } from 'node:http2'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { run } from '@cipherlog/cli'
import { Cipherlog, Keyring, type AppendLog } from '@cipherlog/client'
import { matchExportedEvents } from '@cipherlog/verify'
import { otherHistory } from '@cipherlog/verify/export/export-text'
import { decode, fromBase64, toHex } from '@cipherlog/core'
import { commandBundle, signedCommandBundle } from '@cipherlog/format'
import { disclosure } from '@cipherlog/format/disclosure'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { OwedWrites } from '../../../packages/audit/src/store/owed-writes.ts'
import { auditExport } from '../../../packages/auditor/src/audit-export.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { passphrase, startInProcess, type ProcessCluster } from '../../integration/processes.ts'
import { asWithheld, resigned } from '../../support/forged-export.ts'

const execute = promisify(execFile)
let cluster: ProcessCluster
/** Four events of acme, and one that was erased before the export. */
let lines: string[]
let partitionId: string

const file = (name: string) => join(dirname(cluster.directory), name)
const tenant = (partition: string, namespace = 'activity') => cluster.log.log(namespace, { partition })
const trail = () => cluster.profile.endpoints[0]!
const againstTrail = (name = 'acme') => `audit export ${file(name)} ${trail()} --partition-id ${partitionId}`
const offline = (name = 'acme') => `audit export ${file(name)} --events-only`
const aDate = expect.stringMatching(/^\d{4}-.*Z$/) as string

async function cipherlog(line: string, exitCode = 0): Promise<{ out: string; err: string }> {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  expect(await run(['--dir', cluster.directory, ...line.split(' ')], io), io.err()).toBe(exitCode)
  return { out: io.out(), err: io.err() }
}

const jsonOf = async (line: string) => JSON.parse((await cipherlog(`--json ${line}`)).out) as Record<string, unknown>

async function exported(handle: AppendLog, selfContained = true): Promise<string[]> {
  const all: string[] = []
  for await (const line of handle.exportWithProof({ selfContained })) all.push(line)
  return all
}

beforeAll(async () => {
  cluster = await startInProcess({ nodes: 1 })
  for (const name of ['activity', 'brief']) await cluster.operator.ensureNamespace({ name, machine: 'log' })
  const acme = tenant('acme')
  for (const n of [1, 2, 3]) await acme.append({ n }, { subject: `user-${n}` })
  await Promise.all([4, 5].map((n) => acme.append({ n })))
  await cluster.log.eraseSubject('user-2')
  ;[lines, partitionId] = [await exported(acme), await acme.partitionId()]
  await writeFile(file('acme'), lines)
  await writeFile(file('older'), await exported(acme, false))
})
afterAll(() => cluster.close())

describe('a self-contained export', () => {
  test('matches offline, and is complete against the trail', async () => {
    const demands = { trustPolicy: cluster.log.trustPolicy, partitionId }
    const values: unknown[] = []
    const matched = await matchExportedEvents(lines, { ...demands, onEvent: ({ value }) => values.push(value) })
    expect(values).toEqual([1, 3, 4, 5].map((n) => ({ n })))
    expect(matched).toMatchObject({
      checkedForMissing: true,
      isComplete: false,
      records: 4,
      statedLeftOut: 1,
      partition: 'acme',
    })
    const steps = new Map<string, number>()
    const onProgress = ({ step, total }: { step: string; total: number }) => void steps.set(step, total)
    expect(await auditExport(file('acme'), trail(), { ...demands, onProgress })).toMatchObject({
      records: 4,
      asOf: matched.asOf,
      omissions: [{ because: 'subject erased', records: 1 }],
    })
    expect([...steps][0]).toEqual(['file', Buffer.byteLength(lines.join(''))])
  })

  test('passes both steps without a record that had expired before it', async () => {
    const brief = tenant('acme', 'brief')
    await brief.append(1)
    await cipherlog('namespaces keep brief 1s --yes')
    const demands = { trustPolicy: cluster.log.trustPolicy, partitionId: await brief.partitionId() }
    // A node drops a record only after an hour, so this is the file that an exporter would write then.
    await eventually(async () => {
      const rest = (await exported(brief)).map((line) => asWithheld(line))
      await writeFile(file('brief'), resigned(rest, cluster.log.identity!, cluster.log.cluster, { leftOut: 1 }))
      expect(await auditExport(file('brief'), trail(), demands)).toMatchObject({ records: 0, expired: 1 })
    })
    expect((await cipherlog(offline('brief'))).out).toContain('Event 1, and none is missing, but 1 is withheld')
  })

  test('holds the head of another tenant in the same bundle, but not its name, ciphertext or key', async () => {
    const [own, other] = [tenant('shares-a-bundle'), tenant('secret-tenant')]
    await Promise.all([own.append('first'), other.append('first')])
    const options = { tags: { actor: 'secret-actor' } }
    const [, { position }] = await Promise.all([own.append('own'), other.append('secret-value', options)])
    const all = await exported(own)
    const leaf = all.find((line) => line.startsWith(`{"leaf":"${position.replace(/\.\d+$/, '')}"`))!
    const [bundle] = decode(signedCommandBundle, fromBase64((JSON.parse(leaf) as { bundle: string }).bundle))
    expect(decode(commandBundle, bundle).heads.map(({ key }) => toHex(key!))).toContain(await other.partitionId())

    // Each text of the file is searched as it is, and as what its hex or base64 stands for.
    const texts = all.flatMap((line) => Object.values(JSON.parse(line) as object)).map((each) => JSON.stringify(each))
    const encodings = ['utf8', 'base64', 'hex'] as const
    const bytes = Buffer.concat(texts.flatMap((text) => encodings.map((as) => Buffer.from(text.slice(1, -1), as))))
    const secretsAt = async (at: string) => {
      const { ciphertext, messageKey } = decode(disclosure, await cluster.log.disclose(at))
      return [ciphertext, messageKey].map((each) => Buffer.from(each))
    }
    const shown = (JSON.parse(all.findLast((line) => line.startsWith('{"position"'))!) as { position: string }).position
    for (const secret of await secretsAt(shown)) expect(bytes.includes(secret)).toBe(true)
    const contentKeys = cluster.log.keyring.of('contentKey', cluster.log.cluster).map(({ key }) => Buffer.from(key))
    for (const secret of [...(await secretsAt(position)), ...contentKeys, 'secret-'])
      expect(bytes.includes(secret)).toBe(false)
  })

  test('grows by at most a half with a hundred times as many earlier events of other tenants', async () => {
    const sizeAfter = async (others: number, name: string): Promise<number> => {
      for (let done = 0; done < others; done += 20)
        await Promise.all(Array.from({ length: 20 }, (_, i) => tenant(`other-${i}`).append(done)))
      for (let n = 0; n < 5; n++) await tenant(name).append({ n })
      return (await exported(tenant(name))).join('').length
    }
    const early = await sizeAfter(20, 'first')
    expect(await sizeAfter(1980, 'later')).toBeLessThanOrEqual(1.5 * early)
  })

  test.each(['aborted', 'left'])('that is %s halfway leaves no request and no rejection behind', async (how) => {
    const many = tenant(`is-${how}`)
    for (let n = 0; n < 40; n++) await many.append(n)
    const rejections: unknown[] = []
    const onRejection = (reason: unknown) => void rejections.push(reason)
    process.on('unhandledRejection', onRejection)
    const streams = new Set<ClientHttp2Stream>()
    const onStream = (message: unknown) => void streams.add((message as { stream: ClientHttp2Stream }).stream)
    subscribe('http2.client.stream.created', onStream)
    onTestFinished(() => {
      process.off('unhandledRejection', onRejection)
      unsubscribe('http2.client.stream.created', onStream)
    })
    const controller = new AbortController()
    const read = async (): Promise<void> => {
      for await (const line of many.exportWithProof({ selfContained: true, signal: controller.signal })) {
        expect(line).not.toContain('"signature"')
        if (!line.startsWith('{"position"')) continue
        if (how === 'left') return
        controller.abort(new Error('enough'))
      }
    }
    await (how === 'left' ? read() : expect(read()).rejects.toThrow(/enough|cancel|abort/i))
    const reads = [...streams].filter(({ sentHeaders }) => /Receipt|Watch/.test(String(sentHeaders[':path'])))
    expect(reads.length).toBeGreaterThan(0)
    await eventually(() => expect(reads.filter(({ closed }) => !closed).map((each) => each.sentHeaders)).toEqual([]))
    expect(rejections).toEqual([])
  })

  test('fails before its first line if the client has no identity', async () => {
    const { trustPolicy, keyring } = cluster.log
    const keys = new Keyring(keyring.entries.filter(({ type }) => type !== 'client'))
    await using reader = await Cipherlog.connect({ endpoints: [trail()], trustPolicy, keyring: keys })
    expect(reader.identity).toBeUndefined()
    const first = reader.log('activity', { partition: 'acme' }).exportWithProof({ selfContained: true }).next()
    await expect(first).rejects.toMatchObject({
      code: 'ERR_IDENTITY_MISSING',
      message: expect.stringContaining('self-contained export is signed') as string,
    })
  })
})

describe('the command', () => {
  test('writes evidence only with --self-contained, and advises commands that work', async () => {
    const { err } = await cipherlog(`export activity --partition acme --self-contained --out ${file('own.jsonl')}`)
    const advised = [...err.matchAll(/: cipherlog (audit export .*)/g)].map(([, line]) =>
      line!.replace('TRAIL', trail()).replace('trust-policy.cbor', join(cluster.directory, '$&')),
    )
    expect(advised).toEqual([expect.stringContaining('--events-only'), expect.stringContaining(trail())])
    for (const line of advised) await cipherlog(line)
    const plain = await cipherlog('export activity --partition acme --proof')
    expect(plain.out).not.toContain('"leaf"')
    expect(plain.err).not.toContain('--events-only')
  })

  test('with --events-only says what the numbers prove, and never "valid"', async () => {
    const { out, err } = await cipherlog(offline())
    expect(out).toContain('Events 1 to 5, and none is missing, but 1 is withheld.')
    const json = await jsonOf(offline())
    expect(json).toMatchObject({ isComplete: false, records: 4, asOf: aDate, since: aDate, until: aDate })
    expect(out + err + JSON.stringify(json)).not.toMatch(/valid/i)
    expect((await cipherlog(`--json ${offline('older')}`, 1)).err).toContain('ERR_EXPORT_NEEDS_TRAIL')
  })

  test('finds a false claim of an erasure only against the trail, and never counts it as present', async () => {
    const cut = lines.map((line) => (line.includes('"number":3,') ? asWithheld(line) : line))
    await writeFile(file('cut'), resigned(cut, cluster.log.identity!, cluster.log.cluster))
    expect((await cipherlog(offline('cut'))).out).toContain('but 2 are withheld')
    await cipherlog(`audit export ${file('cut')} --namespace activity --partition-id ${partitionId}`, 1)
    expect((await cipherlog(againstTrail('cut'), 1)).err).toContain('lacks 1 record')
  })

  test('names the eraser, and accepts no erasure once the trail has a restore that is dated back', async () => {
    expect(await jsonOf(againstTrail())).toMatchObject({
      omissions: [{ eraser: { id: toHex(cluster.log.identity!.client) } }],
    })
    const found = vi.spyOn(OwedWrites.prototype, 'backdatedRestore', 'get').mockReturnValue(1)
    onTestFinished(() => found.mockRestore())
    expect((await cipherlog(againstTrail(), 1)).err).toMatch(/^ERR_EXPORT_INCOMPLETE: .* dated back/)
  })

  test('warns of another history, unless earlier evidence binds it or the file is of an older version', async () => {
    expect((await cipherlog(againstTrail())).out).toContain(`valid and complete against this trail\n${otherHistory}`)
    expect(await jsonOf(againstTrail())).toMatchObject({
      isHistoryBound: false,
      writers: [{ records: expect.any(Number) as number }],
    })
    expect((await cipherlog(offline())).out).toContain('it is unknown whether a writer was revoked')
    await cipherlog(`append activity 1 --receipt ${file('receipt')}`)
    await (await tenant('other').append(1)).receipt({ published: true })
    expect((await cipherlog(`${againstTrail()} --earlier ${file('receipt')}`)).out).not.toContain(otherHistory)
    const beside = `verify ${file('acme')} ${trail()} ${file('receipt')} --partition-id ${partitionId}`
    expect((await cipherlog(beside)).out).toContain(otherHistory)
    await writeFile(file('later'), await exported(tenant('acme')))
    expect((await cipherlog(`${againstTrail('later')} --earlier ${file('receipt')}`)).out).toContain(otherHistory)
    await cipherlog(`audit watch ${trail()} --once --state ${file('watch')}`)
    expect((await cipherlog(`${againstTrail('later')} --earlier ${file('watch')}`)).out).not.toContain(otherHistory)
    expect((await cipherlog(againstTrail('older'))).out).toMatch(/\nvalid\n$/)
    expect(await jsonOf(againstTrail())).toMatchObject({
      valid: true,
      asOf: aDate,
      exporter: { client: toHex(cluster.log.identity!.client) },
      omissions: [{ because: 'subject erased', records: 1, logTime: aDate }],
    })
  })

  test.each([offline, againstTrail])('demands keys of writers and a policy chain in step %$', async (step) => {
    const { writers } = await matchExportedEvents(lines, { trustPolicy: cluster.log.trustPolicy })
    const other = `--writer-key ${'ab'.repeat(32)}`
    const chain = join(cluster.directory, 'nodes/1/data/trail/policy-chain')
    await cipherlog(`${step()} --writer-key ${toHex(writers[0]!.key)} ${other} --policy-chain ${chain}`)
    expect((await cipherlog(`--json ${step()} ${other}`, 1)).err).toContain('ERR_POLICY_WRITER_KEY')
    expect((await cipherlog(`${step()} --policy-chain ${file('acme')}`, 2)).err).toContain('not a policy chain')
  })

  test.skipIf(process.platform === 'win32')('reads a pipe, unless it would have to read it twice', async () => {
    await execute('mkfifo', [file('pipe')])
    const piped = async (name: string, line: string, exitCode?: number) =>
      (await Promise.all([cipherlog(line, exitCode), writeFile(file('pipe'), await readFile(file(name)))]))[0]
    await piped('older', againstTrail('pipe'))
    await piped('acme', offline('pipe'))
    expect((await piped('acme', againstTrail('pipe'), 78)).err).toContain('Save it as a file')
  })
})

test.each([
  { writerKeys: new Uint8Array(32) },
  { writerKeys: ['ab'] },
  { writerKeys: null },
  { policyChain: 'a path' },
])('auditExport() refuses the type of %o', async (wrong) => {
  const options = { trustPolicy: cluster.log.trustPolicy, partitionId, ...(wrong as object) }
  await expect(auditExport(file('acme'), trail(), options)).rejects.toThrow(`${Object.keys(wrong)[0]} must be`)
})
