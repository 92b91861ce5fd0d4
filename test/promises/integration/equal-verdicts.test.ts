/** One table of good and bad evidence. The command, the library and the page's auditor must each give the verdict of its row. */
import { cpSync, existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { run } from '@cipherlog/cli'
import { connectAs, readProfile } from '@cipherlog/cluster'
import {
  Cipherlog,
  createKeyringFile,
  decodeTrustPolicy,
  encodeTrustPolicy,
  inMemory,
  RejectedError,
} from '@cipherlog/client'
import { listGroups, Operator } from '@cipherlog/operator'
import { matchExportedEvents, verifyDisclosure, verifyReceipt } from '@cipherlog/verify'
import { decode, encode, errorCode, toHex } from '@cipherlog/core'
import { disclosure as disclosureV2, disclosureV1 } from '@cipherlog/format/disclosure'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import { createInlineVerifier } from '@cipherlog/proof'
import { afterAll, beforeAll, expect, test } from 'vitest'
import {
  auditExport,
  auditTrail,
  checkpointsIn,
  trailDirectory,
  type AuditReport,
} from '../../../packages/auditor/src/index.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { Auditor } from '../../../packages/web/src/audit/auditor.ts'
import { conclude } from '../../../packages/web/src/audit/conclusion.ts'
import { failedExport, matchExport } from '../../../packages/web/src/audit/export/check.ts'
import { reportPage, savedReport } from '../../../packages/web/src/audit/saved-report.ts'
import { collect, withTrailer } from '../../conformance/verifier/live-cluster.ts'
import { asWithheld, resigned, withoutRecord } from '../../support/forged-export.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

/** The texts name files, apart from `namespace`. */
interface Row {
  /** A backup, or a folder with the same layout. */
  readonly trail?: string
  /** Without a trail, it is checked offline. */
  readonly exported?: string
  readonly receipt?: string
  readonly disclosure?: string
  readonly policy?: string
  readonly earlier?: string
  readonly namespace?: string
  readonly bundle?: string
  readonly writerKey?: string
  readonly policyChain?: string
  readonly trustReplicas?: true
  readonly allowRejected?: true
  readonly allowMissingGroups?: true
}

const withGap = 'valid, but 1 expired record may have been cut out, because the file shows an older one'
const complete = 'valid and complete against this trail'
const offline = 'authentic offline'

/** The backup `old` has the record `kept`, and `full` also has `lost`. The cluster was restored from `old`, and is now `new`. */
const table: readonly (readonly [verdict: string, row: Row])[] = [
  ['valid', { trail: 'new' }],
  ['ERR_POLICY_GENESIS', { trail: 'with-policy', policy: 'other.policy' }],
  ['ERR_AUDIT_DIGEST', { trail: 'changed' }],
  ...['receipt', 'disclosure', 'checkpoint', 'group-checkpoint', 'watch', 'report'].flatMap((kind) => [
    ['valid', { trail: 'full', earlier: `lost.${kind}` }] as const,
    ['valid', { trail: 'new', earlier: `kept.${kind}` }] as const,
    ['ERR_AUDIT_ROLLED_BACK', { trail: 'new', earlier: `lost.${kind}` }] as const,
  ]),
  ['ERR_AUDIT_ROLLED_BACK', { trail: 'with-longer-trails', earlier: 'lost.checkpoint' }],
  ['ERR_AUDIT_ROLLED_BACK', { trail: 'with-longer-trails', earlier: 'lost.receipt' }],
  ['valid', { trail: 'with-longer-trails', earlier: 'kept.receipt' }],
  ['ERR_AUDIT_PARTIAL', { trail: 'without-groups' }],
  ['ERR_AUDIT_PARTIAL', { trail: 'without-older' }],
  ['valid', { trail: 'without-groups', allowMissingGroups: true }],
  ['ERR_AUDIT_MISSING', { trail: 'without-groups', earlier: 'kept.group-checkpoint' }],
  ['ERR_VERIFY_INCLUSION', { trail: 'new', earlier: 'changed.receipt' }],
  ['valid', { exported: 'kept.jsonl', trail: 'new', namespace: 'visits', earlier: 'kept.receipt' }],
  ['ERR_AUDIT_INVALID', { exported: 'kept.jsonl', trail: 'new', earlier: 'lost.watch' }],
  ['ERR_AUDIT_INVALID', { exported: 'kept.jsonl', trail: 'with-policy', policy: 'other.policy' }],
  ['ERR_EXPORT_SCOPE', { exported: 'kept.jsonl', trail: 'new', namespace: 'orders' }],
  ['ERR_EXPORT_INCOMPLETE', { exported: 'shortened.jsonl', trail: 'new' }],
  ...['partition', 'subject'].flatMap((kind) => [
    ['valid', { exported: `${kind}.jsonl`, trail: 'erased' }] as const,
    ['ERR_EXPORT_INCOMPLETE', { exported: `${kind}.cut.jsonl`, trail: 'erased' }] as const,
  ]),
  ['valid', { exported: 'retention.jsonl', trail: 'erased' }],
  [withGap, { exported: 'retention.cut.jsonl', trail: 'erased' }],
  ...['partition', 'subject', 'retention'].flatMap((kind) => [
    [complete, { exported: `${kind}.signed.jsonl`, trail: 'erased' }] as const,
    [offline, { exported: `${kind}.signed.cut.jsonl` }] as const,
    ['ERR_EXPORT_INCOMPLETE', { exported: `${kind}.signed.cut.jsonl`, trail: 'erased' }] as const,
  ]),
  ...['changed', 'added', 'repeated', 'reordered'].flatMap((kind) => [
    ['ERR_EXPORT_RECORD', { exported: `${kind}.signed.jsonl` }] as const,
    ['ERR_EXPORT_RECORD', { exported: `${kind}.signed.jsonl`, trail: 'erased' }] as const,
  ]),
  ['ERR_EXPORT_FORMAT', { exported: 'shortened.signed.jsonl' }],
  ['ERR_EXPORT_NEEDS_TRAIL', { exported: 'kept.jsonl' }],
  [complete, { exported: 'kept.signed.jsonl', trail: 'new' }],
  [offline, { exported: 'lost.signed.jsonl' }],
  ['ERR_AUDIT_INVALID', { exported: 'lost.signed.jsonl', trail: 'new' }],
  [offline, { exported: 'new.signed.jsonl', writerKey: 'writer.key', policyChain: 'new/trail/policy-chain' }],
  ['ERR_POLICY_CHAIN', { exported: 'new.signed.jsonl', policyChain: 'full/trail/policy-chain' }],
  ['ERR_POLICY_WRITER_KEY', { exported: 'new.signed.jsonl', writerKey: 'other.key' }],
  ['ERR_POLICY_WRITER_KEY', { exported: 'new.signed.jsonl', trail: 'new', writerKey: 'other.key' }],
  ['ERR_POLICY_GENESIS', { exported: 'new.signed.jsonl', policy: 'other.policy' }],
  ['ERR_EXPORT_SCOPE', { exported: 'new.signed.jsonl', namespace: 'orders' }],
  ['valid', { receipt: 'kept.receipt', bundle: 'kept.bundle' }],
  ['valid', { receipt: 'kept.receipt' }],
  ['valid', { receipt: 'rejected.receipt', allowRejected: true }],
  ['ERR_VERIFY_NOT_APPLIED', { receipt: 'rejected.receipt' }],
  ['valid', { disclosure: 'kept.disclosure' }],
  ['ERR_VERIFY_BUNDLE', { receipt: 'kept.receipt', bundle: 'lost.bundle' }],
  ['ERR_VERIFY_INCLUSION', { receipt: 'changed.receipt' }],
  ['ERR_POLICY_GENESIS', { receipt: 'kept.receipt', policy: 'other.policy' }],
  ['valid', { disclosure: 'new.disclosure', writerKey: 'writer.key', policyChain: 'new/trail/policy-chain' }],
  ['ERR_POLICY_CHAIN', { disclosure: 'new.disclosure', policyChain: 'full/trail/policy-chain' }],
  ['ERR_POLICY_WRITER_KEY', { disclosure: 'kept.disclosure', writerKey: 'other.key' }],
  ['ERR_POLICY_GENESIS', { disclosure: 'kept.disclosure', policy: 'other.policy' }],
  ['valid', { disclosure: 'kept.unsigned', trustReplicas: true }],
  ['ERR_POLICY_SIGNATURE', { disclosure: 'kept.unsigned' }],
]

const folder = mkdtempSync(join(tmpdir(), 'cipherlog-verdicts-'))
const passphrase = 'only for this test'
const selfContained = { allPartitions: true, selfContained: true } as const
const at = (name: string): string => join(folder, name)
const read = (name: string) => new Uint8Array(readFileSync(at(name)))
const optional = (name: string | undefined) => (name === undefined ? undefined : read(name))
const copy = (from: string, to: string): void => cpSync(at(from), at(to), { recursive: true })
const groupsIn = (name: string): string[] =>
  existsSync(at(`${name}/groups`))
    ? readdirSync(at(`${name}/groups`)).map((group) => `${name}/groups/${group}/trail`)
    : []
const verdictOf = ({ valid, problems }: AuditReport): string => (valid ? 'valid' : problems[0]!.code)

interface ExportResult {
  readonly expiredAfterShown?: number
  readonly checkedForMissing?: boolean
  readonly asOf?: unknown
}

function verdictOfExport(result: ExportResult): string | undefined {
  if (result.checkedForMissing !== undefined && !('valid' in result)) return offline
  return [result.asOf === undefined ? 'valid' : complete, withGap][result.expiredAfterShown!]
}

async function attempt(...words: string[]) {
  const io = testIo({ CIPHERLOG_PASSPHRASE: passphrase })
  return { code: await run(['--dir', at('cluster'), '--json', ...words], io), out: io.out(), err: io.err() }
}

async function cipherlog(...words: string[]): Promise<void> {
  const { code, err } = await attempt(...words)
  expect(code, err).toBe(0)
}

async function byCommand({ trail, exported, policy = 'own.policy', ...row }: Row): Promise<string | undefined> {
  const files = { policy, earlier: row.earlier, bundle: row.bundle, 'policy-chain': row.policyChain }
  const { code, out, err } = await attempt(
    ...(exported !== undefined
      ? ['audit', 'export', at(exported), trail === undefined ? '--events-only' : at(trail)]
      : trail === undefined
        ? ['receipt', 'verify', at((row.receipt ?? row.disclosure)!)]
        : ['audit', 'verify', at(trail)]),
    ...Object.entries(files).flatMap(([option, name]) => (name === undefined ? [] : [`--${option}`, at(name)])),
    ...(row.namespace === undefined ? [] : ['--namespace', row.namespace]),
    ...(row.writerKey === undefined ? [] : ['--writer-key', toHex(read(row.writerKey))]),
    ...(row.trustReplicas ? ['--trust-replicas'] : []),
    ...(row.allowRejected ? ['--allow-rejected'] : []),
    ...(row.allowMissingGroups ? ['--allow-missing-groups'] : []),
  )
  if (code !== 0) return /ERR_\w+/.exec(out + err)?.[0]
  return exported === undefined ? 'valid' : verdictOfExport(JSON.parse(out) as ExportResult)
}

const demandsOf = ({ writerKey, policyChain, trustReplicas }: Row) => ({
  writerKey: optional(writerKey),
  policyChain: optional(policyChain),
  requireSignature: trustReplicas && false,
})

const demandsOfExport = ({ namespace, writerKey, policyChain }: Row) => ({
  namespace,
  writerKeys: writerKey === undefined ? undefined : [read(writerKey)],
  policyChain: optional(policyChain),
})

async function byLibrary(row: Row): Promise<string | undefined> {
  const { trail, exported, receipt, disclosure, allowMissingGroups } = row
  const requireApplied = row.allowRejected && false
  const trustPolicy = decodeTrustPolicy(read(row.policy ?? 'own.policy'))
  const earlier = row.earlier === undefined ? [] : checkpointsIn(read(row.earlier), trustPolicy)
  if (receipt !== undefined)
    verifyReceipt({ receipt: read(receipt), trustPolicy, bundle: optional(row.bundle), requireApplied })
  else if (disclosure !== undefined) verifyDisclosure({ disclosure: read(disclosure), trustPolicy, ...demandsOf(row) })
  else if (exported !== undefined) {
    const demands = { trustPolicy, ...demandsOfExport(row) }
    return verdictOfExport(
      await (trail === undefined
        ? matchExportedEvents(read(exported), demands)
        : auditExport(at(exported), at(trail), { ...demands, earlier })),
    )
  } else {
    const open = (names: string[]) =>
      names
        .map(at)
        .filter(existsSync)
        .map((path) => trailDirectory(path))
    const beside = { olderGenerations: open([`${trail}/trail-0`]), groups: open(groupsIn(trail!)) }
    return verdictOf(
      await auditTrail(trailDirectory(at(`${trail}/trail`)), { trustPolicy, earlier, allowMissingGroups, ...beside }),
    )
  }
  return 'valid'
}

/** The user has loaded a policy, and drops all other files together. */
async function dropOnPage(row: Row) {
  const auditor = new Auditor({
    emit: () => undefined,
    verifier: () => Promise.resolve(createInlineVerifier()),
    signatures: () => Promise.resolve(undefined),
    fetch: () => Promise.reject(new TypeError('no network')),
    now: () => 0,
    breathe: () => Promise.resolve(),
    wait: () => Promise.resolve(),
  })
  const inTrail = row.trail === undefined ? [] : readdirSync(at(row.trail), { recursive: true, encoding: 'utf8' })
  const names = [row.exported, row.receipt, row.disclosure, row.earlier, row.bundle].filter(
    (name) => name !== undefined,
  )
  names.push(...inTrail.map((path) => `${row.trail}/${path}`).filter((name) => statSync(at(name)).isFile()))
  auditor.addFiles(names.map((name) => [name, new Blob([read(name)])]))
  const policy = read(row.policy ?? 'own.policy')
  const found = await auditor.look()
  const { reports, receipts, disclosures } = found
  const earlier = reports.flatMap(({ seen }) => seen)
  return { auditor, found, request: { policy, earlier, proofs: [...receipts, ...disclosures], filesOnly: false } }
}

async function byPage(row: Row): Promise<string | undefined> {
  const { auditor, found, request } = await dropOnPage(row)
  const codeIn = ({ says }: { readonly says: string }) => /\((ERR_\w+)\)$/.exec(says)?.[1]
  if (row.exported !== undefined) {
    const ofExport = { file: found.exports[0]!.file, demands: demandsOfExport(row) }
    const checked =
      row.trail === undefined
        ? await matchExport(ofExport, { trustPolicy: decodeTrustPolicy(request.policy), onProgress: () => {} }).then(
            (result) => result.checked,
            failedExport,
          )
        : (await auditor.export({ ...request, ...ofExport }))!
    if (row.trail === undefined) expect(checked.tone).not.toBe('good')
    if (checked.tone === 'critical') return codeIn(checked)
    return / (is|are) authentic$/.test(checked.headline) ? offline : checked.headline.replace('This export is ', '')
  }
  if (row.trail !== undefined) {
    const { report, failure } = await auditor.audit({
      ...request,
      acceptedGaps: row.allowMissingGroups ? ['groups'] : [],
    })
    return failure?.code ?? verdictOf(report!)
  }
  const checked =
    row.receipt === undefined
      ? auditor.disclosure(found.disclosures[0]!.bytes, request.policy, demandsOf(row))
      : auditor.receipt(found.receipts[0]!.bytes, request.policy, found.bundles[0]?.bytes)
  // The page has no exit code, and shows a valid receipt below its refusal.
  if (!row.allowRejected && 'refusal' in checked && checked.refusal !== undefined) return checked.refusal
  return checked.valid ? 'valid' : codeIn(checked)
}

/** Appends a record, keeps every kind of evidence of it, and makes a backup that has it. */
async function record(name: string, backup: string): Promise<void> {
  await using log = await Cipherlog.open(at('cluster'), { passphrase, memory: inMemory() })
  await eventually(async () => expect(await listGroups(log)).not.toEqual([]))
  const done = await log.log('visits').append(name)
  const { bytes, bundle } = await done.receipt({ published: true })
  await writeFile(at(`${name}.receipt`), bytes)
  await writeFile(at(`${name}.bundle`), bundle)
  const disclosure = await log.disclose(done.position)
  await writeFile(at(`${name}.disclosure`), disclosure)
  // Every holder of a disclosure can remove the writer's key, which leaves a file of version 1.
  await writeFile(at(`${name}.unsigned`), encode(disclosureV1, { ...decode(disclosureV2, disclosure), version: 1 }))
  await writeFile(at(`${name}.jsonl`), log.log('visits').exportWithProof({ allPartitions: true }))
  await writeFile(at(`${name}.signed.jsonl`), log.log('visits').exportWithProof(selfContained))
  await writeFile(at('writer.key'), publicKeyOf(log.identity!.secretKey))
  await cipherlog('audit', 'watch', log.replicas.preferred, '--once', '--state', at(`${name}.watch`))
  await cipherlog('backup', at(backup))
  copy(`${backup}/trail/checkpoint`, `${name}.checkpoint`)
  copy(`${groupsIn(backup)[0]}/checkpoint`, `${name}.group-checkpoint`)
  const { auditor, request } = await dropOnPage({ trail: backup })
  const [end, context] = [
    await auditor.audit(request),
    { trail: backup, trustedBy: 'user', filesOnly: false, earlier: 0 } as const,
  ]
  const saved = savedReport(end, conclude(end, context), { ...context, cluster: '', now: 0 })
  await writeFile(at(`${name}.report`), reportPage(saved, 'good'))
}

/** Exports three records of each namespace, whole and without the second, and then gives the log a reason for their absence. */
async function exportAndErase(): Promise<void> {
  const namespaces = ['partition', 'subject', 'retention']
  for (const name of namespaces) await cipherlog('namespaces', 'create', name, '--machine', 'log')
  await using log = await Cipherlog.open(at('cluster'), { passphrase, memory: inMemory() })
  for (const name of namespaces) {
    const subject = name === 'subject' ? 'ada' : undefined
    for (const value of [1, 2, 3]) await log.log(name, { partition: 'acme' }).append(value, { subject })
    const lines = await collect(log.log(name).exportWithProof({ allPartitions: true }))
    await writeFile(at(`${name}.jsonl`), lines)
    await writeFile(at(`${name}.cut.jsonl`), withTrailer(lines.slice(0, -1).toSpliced(2, 1), 1))
    const signed = await collect(log.log(name).exportWithProof(selfContained))
    const cut = signed.map((line) => (line.includes('"number":2,') ? asWithheld(line) : line))
    await writeFile(at(`${name}.signed.jsonl`), signed)
    await writeFile(
      at(`${name}.signed.cut.jsonl`),
      resigned(cut, log.identity!, log.trustPolicy.cluster, { leftOut: 1 }),
    )
  }
  forgeEvents(log)
  await log.eraseSubject('ada')
  const [erasure] = await log.erasePartition('acme', { namespaces: ['partition'] })
  const { bytes, bundle } = await erasure!.receipt({ published: true })
  await writeFile(at('erasure.receipt'), bytes)
  await writeFile(at('erasure.bundle'), bundle)
  await writeFile(at('acme.id'), await log.log('partition', { partition: 'acme' }).partitionId())
  await cipherlog('namespaces', 'keep', 'retention', '1s', '--yes')
  await setTimeout(1000)
  await (await log.log('retention').append('later')).receipt({ published: true })
  await cipherlog('backup', at('erased'))
}

/** Changes the events of a self-contained export, and signs it again. */
function forgeEvents({ identity, trustPolicy }: Cipherlog): void {
  const lines = readFileSync(at('subject.signed.jsonl'), 'utf8').split(/(?<=\n)/)
  const [first, second] = lines.filter((line) => line.startsWith('{"position"')) as [string, string]
  const forged = {
    changed: [first.replace('"value":1', '"value":7'), second],
    added: [first, second + second.replace(/\.\d+"/, '.9"')],
    repeated: [first, second + second],
    reordered: [second, first],
  }
  for (const [name, [one, other]] of Object.entries(forged)) {
    const changed = lines.with(lines.indexOf(first), one!).with(lines.indexOf(second), other!)
    const text = resigned(changed.join('').split(/(?<=\n)/), identity!, trustPolicy.cluster).join('')
    writeFileSync(at(`${name}.signed.jsonl`), text)
  }
  writeFileSync(at('shortened.signed.jsonl'), withoutRecord(lines, (line) => line === second).join(''))
}

async function keepRejection(): Promise<void> {
  await cipherlog('namespaces', 'create', 'seats', '--machine', 'kv')
  await using log = await Cipherlog.open(at('cluster'), { passphrase, memory: inMemory() })
  await log.kv('seats').put('1a', 'ada')
  await expect(log.kv('seats').put('1a', 'bob', { ifAbsent: true })).rejects.toThrow(RejectedError)
  const { entries } = await log.read({ namespace: 'seats' })
  await writeFile(at('rejected.receipt'), (await entries.at(-1)!.receipt()).bytes)
}

/** @param offset - of the byte whose lowest bit is flipped. */
function change(from: string, to: string, offset: (bytes: Buffer) => number): void {
  const bytes = readFileSync(at(from))
  bytes[offset(bytes)]! ^= 1
  writeFileSync(at(to), bytes)
}

beforeAll(async () => {
  await cipherlog('init', '--nodes', '1', '--base-port', '0')
  await quickenKeyring(at('cluster'), passphrase)
  copy('cluster/trust-policy.cbor', 'own.policy')
  await cipherlog('up', '--detach')
  await cipherlog('namespaces', 'create', 'visits', '--machine', 'log')
  await cipherlog('cluster', 'groups', 'on', '--yes')
  await record('kept', 'old')
  await record('lost', 'full')
  await cipherlog('down')
  await cipherlog('restore', at('old'), '--nodes', '1')
  await cipherlog('up', '--detach')
  await cipherlog('cluster', 'status', '--wait')
  await record('new', 'new')
  await exportAndErase()
  await keepRejection()

  const trustPolicy = decodeTrustPolicy(read('own.policy'))
  writeFileSync(at('other.key'), new Uint8Array(32).fill(9))
  writeFileSync(at('other.policy'), encodeTrustPolicy({ ...trustPolicy, cluster: read('other.key') }))
  for (const name of ['with-policy', 'changed', 'without-groups']) copy('old', name)
  copy('own.policy', 'with-policy/trust-policy.cbor')
  change('old/trail/tile/bundle/000', 'changed/trail/tile/bundle/000', (bytes) => bytes.indexOf('visits'))
  rmSync(at('without-groups/groups'), { recursive: true })
  copy('new', 'without-older')
  rmSync(at('without-older/trail-0'), { recursive: true })
  copy('new', 'with-longer-trails')
  for (const [from, to] of [['trail', 'trail-0'], ...groupsIn('full').map((path) => [path.slice('full/'.length)])]) {
    rmSync(at(`with-longer-trails/${to ?? from}`), { recursive: true })
    copy(`full/${from}`, `with-longer-trails/${to ?? from}`)
  }
  const { digest } = verifyReceipt({ receipt: read('kept.receipt'), trustPolicy }).leafRecord
  change('kept.receipt', 'changed.receipt', (bytes) => bytes.indexOf(digest))
  writeFileSync(at('shortened.jsonl'), readFileSync(at('kept.jsonl'), 'utf8').split('\n').toSpliced(1, 1).join('\n'))
}, 300_000)

afterAll(async () => {
  await cipherlog('down')
  rmSync(folder, { recursive: true, force: true })
})

test.each(table)('every entrance says %s of %j', async (verdict, row) => {
  const verdicts = {
    command: await byCommand(row),
    library: await byLibrary(row).catch(errorCode),
    page: await byPage(row),
  }
  expect(verdicts).toEqual({ command: verdict, library: verdict, page: verdict })
})

test('every entrance says when the partition of an export was erased', async () => {
  const trustPolicy = decodeTrustPolicy(read('own.policy'))
  const { logTime } = verifyReceipt({ receipt: read('erasure.receipt'), trustPolicy }).leafRecord
  const [partitionId, time] = [readFileSync(at('acme.id'), 'utf8'), new Date(logTime).toISOString()]
  expect(await auditExport(at('partition.jsonl'), at('erased'), { trustPolicy })).toMatchObject({
    erasedPartitions: 1,
    partitionErasures: [{ partitionId, logTime }],
  })
  const { out } = await attempt('audit', 'export', at('partition.jsonl'), at('erased'))
  expect(JSON.parse(out)).toMatchObject({ partitionErasures: [{ partitionId, logTime: time }] })
  const { auditor, found, request } = await dropOnPage({ exported: 'partition.jsonl', trail: 'erased' })
  const checked = await auditor.export({ ...request, file: found.exports[0]!.file, demands: {} })
  expect(checked!.facts).toContainEqual(['erasure', `of the whole partition ${partitionId} at ${time}`])
})

test('the command and the page name the partition that a receipt erases', async () => {
  const id = readFileSync(at('acme.id'), 'utf8')
  const words = ['receipt', 'verify', at('erasure.receipt'), '--bundle', at('erasure.bundle'), '--command', '0']
  expect(JSON.parse((await attempt(...words)).out)).toMatchObject({ partitionId: id, erasesPartition: true })
  const io = testIo({})
  await run(['--dir', at('cluster'), ...words], io)
  expect(io.out()).toContain(`erases the whole partition ${id}`)
  const { auditor, found, request } = await dropOnPage({ receipt: 'erasure.receipt', bundle: 'erasure.bundle' })
  expect(auditor.receipt(found.receipts[0]!.bytes, request.policy, found.bundles[0]!.bytes).partitions).toEqual([
    { id, namespace: 'partition', commands: [0], erasures: [0] },
  ])
})

test("the library meets the command's other demands, or refuses their names", async () => {
  const trustPolicy = decodeTrustPolicy(read('own.policy'))
  const audit = (more: object) =>
    auditTrail(trailDirectory(at('old/trail')), { trustPolicy, allowMissingGroups: true, ...more }).then(verdictOf)
  const [dayMs, now] = [86_400_000, () => Date.now() + 2 * 86_400_000]
  expect([await audit({ now, ageMsMax: dayMs }), await audit({ now, ageMsMax: 3 * dayMs })]).toEqual([
    'ERR_AUDIT_STALE',
    'valid',
  ])
  await expect(audit({ maxAge: dayMs })).rejects.toThrow('has no option maxAge')
  await expect(audit({ trustPolicy: { ...trustPolicy, witnesRequired: 1 } })).rejects.toThrow(
    'trustPolicy.witnesRequired',
  )
  const { endpoints } = await readProfile(at('cluster'))
  await expect(auditExport(at('new.jsonl'), endpoints[0]!, { trustPolicy, verifyCertificate: true })).rejects.toThrow(
    'known CA',
  )
  const parts = { receipt: read('kept.receipt'), trustPolicy, policyChain: read('new/trail/policy-chain') }
  expect(() => verifyReceipt(parts)).toThrow('has no option policyChain')
  const demanding = { ...trustPolicy, minSigners: 2 }
  await expect(Cipherlog.connect({ endpoints, trustPolicy: demanding })).rejects.toThrow('trustPolicy.minSigners')
  const tls = { kind: 'ca', caFile: 'own.pem' } as const
  await expect(Cipherlog.connect({ endpoints, trustPolicy, tls })).rejects.toThrow('has no option tls.caFile')
})

test('a read-only connection sends no key that it cannot save', async () => {
  await using log = await connectAs(await readProfile(at('cluster')), passphrase, {
    readOnly: true,
    memory: inMemory(),
  })
  const keysOnLog = async () => {
    const { registry } = await log.view.refresh()
    return [registry.keysets().length, registry.client(log.identity!.client)!.publicKey]
  }
  const before = await keysOnLog()
  expect(await new Operator(log).ensureNamespace({ name: 'notes', machine: 'kv' }).catch(errorCode)).toBe(
    'ERR_KEYRING_FILE',
  )
  expect(await log.changeKey().catch(errorCode)).toBe('ERR_KEYRING_FILE')
  expect(await keysOnLog()).toEqual(before)
})

test('the library and the command refuse a new passphrase with lost bytes', async () => {
  const weak = Buffer.from('größe', 'latin1').toString()
  expect(await createKeyringFile(at('weak.keyring'), { passphrase: weak, logN: 14 }).catch(errorCode)).toBe(
    'ERR_PASSPHRASE',
  )
  expect(await run(['--dir', at('weak'), 'init', '--base-port', '0'], testIo({ CIPHERLOG_PASSPHRASE: weak }))).toBe(78)
})
