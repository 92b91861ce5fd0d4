/** The vectors for exports that need a forged trail or a faulty writer. Each expected outcome is stated here. */
import { headerLine } from '@cipherlog/verify/export-lines'
import { encode, toBase64, toHex, utf8 } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import * as format from '@cipherlog/format'
import { clientKeyClaim } from '@cipherlog/format/client-key'
import { settleLeaf } from '@cipherlog/format/rescue'
import { possessionOf } from '@cipherlog/registry'
import { createdAt, keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, keyOf, opaque, seedOf } from '@cipherlog/testkit/paper-keys'
import { groups, wordOf } from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import { erasureOf } from '../../../packages/machine/src/fixtures/partitions.fixture.ts'
import { endOf } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { registryProposal } from '../../../packages/machine/src/plan/root-sync.ts'
import { trustPolicyOf } from '../../../packages/registry/src/example-cluster.fixture.ts'
import { witnessVkey } from '../audit/rich-trail.ts'
import { withTrailer } from './live-cluster.ts'
import {
  checkpointOf,
  createLog,
  filesOf,
  folderOf,
  startLog,
  treeOf,
  withForged,
  type ForgedLeaf,
} from './paper-trails.ts'
import { splitParts, type ExportVector, type ExportVectors } from './vectors.ts'

type Log = Awaited<ReturnType<typeof startLog>>
type Files = Record<string, Uint8Array>

/** The differences from the valid export of the namespace `events`. */
interface Case extends Partial<Pick<ExportVector, 'lines' | 'options' | 'directory' | 'refused' | 'result'>> {
  readonly files?: Files
  /** `files` replace the trail of the root log, instead of adding to it. */
  readonly replaces?: true
}

const other = opaque('other', 32)
const range = { since: createdAt, until: createdAt + 1 }
const ofExport = (code: string) => ['exports', `ERR_EXPORT_${code}`] as const
const invalid = (step: string) => [step, 'ERR_AUDIT_INVALID'] as const
const policyOf = ({ cluster }: Pick<Log, 'cluster'>, changes: Partial<format.TrustPolicy> = {}) =>
  encode(format.trustPolicy, trustPolicyOf({ cluster: cluster.id, ...changes }))

function exportOf(namespace: string, records: string[] = [], partitionId?: string, changes = {}) {
  const header = headerLine({ version: 1, namespace, partitionId, ...range, ...changes })
  return { options: { namespace, partitionId }, lines: withTrailer([header, ...records], 0) }
}

function ofLines(record: string, [unkeyed, ...ofOneId]: string[]): Record<string, Case> {
  const text = Buffer.from(exportOf('events', [record]).lines.join(''))
  const [before, after] = text.toString().split('\ufffd')
  return {
    'empty-file': { files: { export: new Uint8Array(0) }, refused: ofExport('FORMAT') },
    'byte-that-is-no-utf-8': {
      files: { export: Buffer.concat([utf8(before!), Uint8Array.of(0xff), utf8(after!)]) },
      refused: ofExport('RECORD'),
    },
    'record-without-a-proof': {
      ...exportOf('events', [record.replace(/,"proof".*/, '}')]),
      refused: ofExport('FORMAT'),
    },
    'empty-range': { ...exportOf('events', [], undefined, { until: range.since }), refused: ofExport('FORMAT') },
    'partition-id-in-capitals': {
      ...exportOf('events', [], toHex(idOf('acme')).toUpperCase()),
      refused: ofExport('FORMAT'),
    },
    'header-of-another-namespace': {
      ...exportOf('events', [record], undefined, { namespace: 'faulty' }),
      refused: ofExport('SCOPE'),
    },
    'unknown-namespace': { ...exportOf('absent'), refused: ofExport('SCOPE') },
    'namespace-of-values': { ...exportOf('orders'), refused: ofExport('SCOPE') },
    'partition-without-an-id': { ...exportOf('faulty', [unkeyed!, ofOneId[0]!]), refused: ofExport('RECORD') },
    'two-partitions-under-one-id': {
      ...exportOf('faulty', ofOneId, toHex(idOf('zenith')), { until: range.until + 1 }),
      refused: ofExport('RECORD'),
    },
  }
}

function ofFiles(log: Log, honest: Files): Record<string, Case> {
  const { root } = log
  const [quorum, witnesses] = [{ cosigners: ['r1', 'r2'] }, ['witness.example']]
  const witnessed = { policy: policyOf(log, { witnesses: witnesses.map(witnessVkey), witnessesRequired: 1 }) }
  const { treeSize, rootHash } = treeOf(root.leaves)
  const withWitness = { ...witnessed, 'trail/checkpoint.witnessed': checkpointOf(root, { ...quorum, witnesses }) }
  return {
    'witnessed-trail': { files: withWitness },
    'missing-witness': { files: witnessed, refused: invalid('receipts') },
    'checkpoint-without-a-quorum': {
      files: { ...withWitness, 'trail/checkpoint': checkpointOf(root, { cosigners: ['r1'] }) },
      refused: invalid('checkpoints'),
    },
    'trail-below-the-trusted-start': {
      files: { policy: policyOf(log, { start: { treeSize: treeSize + 1, rootHash } }) },
      refused: invalid('trails'),
    },
    'pack-without-its-table': { files: { 'trail/tile/bundle/000': new Uint8Array(4) }, refused: invalid('trails') },
    'two-trails-of-one-log': {
      files: Object.fromEntries(
        Object.entries(honest).map(([path, bytes]) => [path.replace('trail', 'trail-0'), bytes]),
      ),
      refused: ['trails'],
    },
  }
}

function forgedLeaves({ cluster, alice, envelope }: Log): Record<string, ForgedLeaf> {
  const { position } = cluster
  const event = (operation: format.KeyOperation, head = {}): ForgedLeaf => ({
    kind: format.leafKinds.keyEvent,
    signed: cluster.event(operation, { keep: false, after: { ...position, head: { ...position.head, ...head } } }),
  })
  const keyChange = (name: string, signer: string) =>
    event({
      type: 'changeClientKey',
      client: idOf(name),
      publicKey: keyOf('next'),
      possession: possessionOf(seedOf('next'), format.roles.client, cluster.id),
      signature: signLabelled(
        seedOf(signer),
        labels.clientKey,
        encode(clientKeyClaim, [cluster.id, idOf(name), keyOf('next')]),
      ),
    })
  const session = { client: alice.id, session: alice.session, firstSequence: alice.nextSequence }
  const bundle = (signer: string, changes = {}, verdicts = [0]): ForgedLeaf => ({
    kind: format.leafKinds.commandBundle,
    signed: new Writer(cluster, signer).bundle([alice.append(envelope)], { ...session, ...changes }).signed,
    ...session,
    sequenceCount: 1,
    epochs: [1],
    verdicts,
  })
  return {
    'gap-in-the-key-events': event(createLog('later'), { number: position.head.number + 1 }),
    'key-event-after-another-one': event(createLog('later'), { digest: other }),
    'key-of-an-unknown-client': keyChange('eve', 'eve'),
    'key-changed-by-a-stranger': keyChange('alice', 'eve'),
    'cosigners-that-the-chain-lacks': event(cluster.cosignerSet(['r1', 'r2', 'r4'])),
    'client-added-twice': event(cluster.addClient('alice', [])),
    'log-of-an-application': event({ ...createLog('application'), application: { version: 1, code: other } }),
    'one-verdict-too-many': bundle('alice', {}, [0, 0]),
    'bundle-signed-by-a-stranger': bundle('eve'),
    'bundle-for-another-cluster': bundle('alice', { cluster: other }),
    'settle-leaf-without-a-rescue': {
      kind: format.leafKinds.settle,
      signed: Buffer.concat([Uint8Array.of(0x81, 0x43), encode(settleLeaf, { generation: 1 })]),
    },
  }
}

async function ofLeaves(log: Log): Promise<Record<string, Case>> {
  const { root, alice, envelope } = log
  const cases: Record<string, Case> = {}
  const forged = { replaces: true, refused: invalid('exports') } as const
  for (const [name, leaf] of Object.entries(forgedLeaves(log)))
    cases[name] = { ...forged, files: await filesOf(root, withForged(root, leaf)) }
  cases['log-of-an-application'] = { ...cases['log-of-an-application'], ...exportOf('application') }
  await root.apply(alice.bundle([alice.append(envelope)]))
  return { ...cases, 'leaf-after-the-last-batch': { ...forged, files: await filesOf(root) } }
}

async function ofGroups({ cluster, root }: Log): Promise<Record<string, Case>> {
  await root.apply(keyEvent(cluster.event(groups)))
  await root.mark()
  const group = await root.successor()
  const files = { ...(await filesOf(root)), ...(await filesOf(group)) }
  const [first, second] = root.ledger.directory!.entries as [format.GroupEntry, format.GroupEntry]
  const directoryOf = (entry: format.GroupEntry) =>
    [first, entry].map((each) => toBase64(encode(format.groupEntry, each)))
  const valid = { replaces: true, files, directory: directoryOf(second) } as const
  const weak = { [`${folderOf(group)}checkpoint`]: checkpointOf(group, { cosigners: ['r1'] }) }
  const later = cluster.event(createLog('later'))
  await root.apply(keyEvent(later))
  await root.mark()
  await group.apply(registryProposal(wordOf(root), [later]))
  await group.mark()
  const ofRoot = Object.fromEntries(Object.entries(files).filter(([path]) => path.startsWith('trail/')))
  return {
    group: valid,
    'group-without-a-quorum': { ...valid, files: { ...files, ...weak }, refused: invalid('checkpoints') },
    'changed-directory': { ...valid, directory: directoryOf({ ...second, from: utf8('later') }), refused: ['exports'] },
    'root-log-behind-a-group': {
      ...valid,
      files: { ...ofRoot, ...(await filesOf(group)) },
      refused: invalid('exports'),
    },
  }
}

/** The files of a log, and of the generation that a restore of all its leaves begins. */
export async function withRestore({ cluster, root }: Pick<Log, 'cluster' | 'root'>, erasures: format.ListedErasures) {
  const older = Object.entries(await filesOf(root))
  const next = await root.restored(cluster.groupStart(root.ledger, endOf(root), ['n1', 'n2', 'n3'], { erasures }))
  return {
    ...Object.fromEntries(older.map(([path, bytes]) => [path.replace('trail', 'trail-0'), bytes])),
    ...(await filesOf(next)),
    'trail/checkpoint': checkpointOf(next, { cosigners: ['n1', 'n2'] }),
  }
}

/** The erasures of `zenith` excuse nothing: one is rejected, and the other names another namespace. */
async function ofErasedPartitions({ cluster, root, append }: Log): Promise<Record<string, Case>> {
  await append('events', idOf('acme'), 'acme')
  const ofZenith = await append('events', idOf('zenith'), 'zenith')
  await root.apply(keyEvent(cluster.event(cluster.addClient('bob', [{ namespaces: '*', operations: ['erase'] }]))))
  const bob = new Writer(cluster, 'bob')
  await root.apply(bob.open())
  await root.apply(bob.bundle([erasureOf(bob, 'events', 'zenith')]))
  await root.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 7 })))
  await root.apply(bob.bundle([erasureOf(bob, 'events', 'acme'), erasureOf(bob, 'faulty', 'zenith')]))
  const later = await append('events', idOf('acme'), 'acme')
  root.now++
  await root.mark()
  const files = await filesOf(root)
  const erasures: format.ListedErasures = { names: [], subjects: [], partitions: [['events', idOf('zenith')]] }
  const restored = await withRestore({ cluster, root }, erasures)
  const showing = (...records: string[]): Case => ({
    replaces: true,
    files,
    lines: withTrailer(exportOf('events', records).lines.slice(0, -1), 3 - records.length),
  })
  const counts = (records: number, erased: number) => ({ records, erased, expired: 0, unreadable: 0 })
  return {
    'erased-partition': { ...showing(ofZenith, later), result: counts(2, 1) },
    'dropped-record-after-an-erased-partition': { ...showing(ofZenith), refused: ofExport('INCOMPLETE') },
    'dropped-record-beside-an-erased-partition': { ...showing(later), refused: ofExport('INCOMPLETE') },
    'partition-that-a-restore-lists': { ...showing(later), files: restored, result: counts(1, 2) },
  }
}

/** Writes a log under rules 7 step by step, and then makes exports that lack some of its records. */
async function startHistory() {
  const { cluster, root, alice, append } = await startLog(7)
  await root.apply(keyEvent(cluster.event(cluster.addClient('bob', [{ namespaces: '*', operations: ['erase'] }]))))
  const bob = new Writer(cluster, 'bob')
  await root.apply(bob.open())
  const records: string[] = []
  const erase = async (command: ReturnType<typeof erasureOf>) => {
    await root.apply(bob.bundle([command]))
    await root.mark()
  }
  return {
    cluster,
    root,
    /** Each record with a subject gets an envelope of its own. */
    async append(tenant: string, subject?: string) {
      const envelope = alice.envelope({ namespace: 'events', subject, contentKey: String(records.length) })
      if (subject !== undefined) await root.apply(alice.bundle([envelope]))
      records.push(await append('events', idOf(tenant), tenant, subject === undefined ? undefined : envelope.id))
    },
    erasePartition: (tenant: string) => erase(erasureOf(bob, 'events', tenant)),
    eraseSubject(subject: string) {
      const args = encode(format.commandArguments, { subject: utf8(subject) })
      const head = { namespace: 'events', op: 'erase', keyset: idOf('records'), suite: format.suites.hpkeXwing, args }
      return erase(bob.command(head, {}))
    },
    /** @param listed - the log is restored, and its start repeats these erasures. */
    async end(listed?: Partial<format.ListedErasures>) {
      root.now += 60_000
      await root.apply(keyEvent(cluster.event(createLog('later'))))
      await root.mark()
      let files = await filesOf(root)
      if (listed !== undefined) files = await withRestore({ cluster, root }, { names: [], subjects: [], ...listed })
      const policy = policyOf({ cluster })
      /** Without `gaps`, the export is refused. */
      return (shown: number[], gaps?: Partial<Case['result']>): Case => {
        const lines = exportOf(
          'events',
          records.filter((_, at) => shown.includes(at)),
        ).lines.slice(0, -1)
        const counts = { records: shown.length, erased: 0, expired: 0, expiredAfterShown: 0, unreadable: 0 }
        return {
          replaces: true,
          files: { ...files, policy },
          lines: withTrailer(lines, records.length - shown.length),
          ...(gaps === undefined ? { refused: ofExport('INCOMPLETE') } : { result: { ...counts, ...gaps } }),
        }
      }
    },
  }
}

/** An erasure excuses nothing in a partition of which the file shows a record that it covers. */
async function ofContradictions(): Promise<Record<string, Case>> {
  const returned = await startHistory()
  for (const tenant of ['acme', 'acme', 'zenith']) await returned.append(tenant)
  await returned.erasePartition('acme')
  for (const subject of [undefined, 'ada', undefined]) await returned.append('acme', subject)
  await returned.eraseSubject('ada')
  await returned.erasePartition('acme')
  const ofTenant = await returned.end()

  const person = await startHistory()
  for (const tenant of ['acme', 'acme', 'zenith']) await person.append(tenant, 'ada')
  await person.eraseSubject('ada')
  for (const subject of ['ada', 'ada', 'ben']) await person.append('acme', subject)
  for (const subject of ['ada', 'ben']) await person.eraseSubject(subject)
  const ofSubject = await person.end()

  const restored = await startHistory()
  for (const subject of [undefined, undefined]) await restored.append('acme', subject)
  for (const subject of ['ada', 'ada']) await restored.append('zenith', subject)
  const ofList = await restored.end({ subjects: [utf8('ada')], partitions: [['events', idOf('acme')]] })

  const brief = await startHistory()
  const retention = { type: 'setRetention', namespace: 'events', retention: { keepMs: 60_000 } } as const
  await brief.root.apply(keyEvent(brief.cluster.event(retention)))
  for (const tenant of ['acme', 'acme', 'zenith']) await brief.append(tenant)
  await brief.erasePartition('acme')
  const ofExpiry = await brief.end()
  return {
    'export-before-any-erasure': ofTenant([0, 1, 2, 3, 4, 5], {}),
    'returned-tenant-that-is-erased-again': ofTenant([2, 3, 5], { erased: 3 }),
    'dropped-last-record-of-an-erased-partition': ofTenant([0, 2, 3, 4, 5]),
    'dropped-first-record-of-an-erased-partition': ofTenant([1, 2, 3, 4, 5]),
    'dropped-record-of-a-returned-tenant': ofTenant([2, 3, 4]),
    'returned-subject-that-is-erased-again': ofSubject([3, 4], { erased: 4 }),
    'subject-that-only-another-partition-shows': ofSubject([2, 3, 4, 5], { erased: 2 }),
    'dropped-record-of-an-erased-subject': ofSubject([1, 2, 3, 4, 5]),
    'dropped-record-of-a-returned-subject': ofSubject([3, 5]),
    'erasures-that-a-restore-lists': ofList([], { erased: 4 }),
    'dropped-record-of-a-listed-partition': ofList([0]),
    'dropped-record-of-a-listed-subject': ofList([3]),
    'expired-records-before-a-shown-one': ofExpiry([1, 2], { expired: 1 }),
    'expired-records-after-a-shown-one': ofExpiry([0], { expired: 2, expiredAfterShown: 2 }),
  }
}

export async function makeTrailVectors(): Promise<ExportVectors> {
  const log = await startLog()
  const { root, append } = log
  const record = await append('events', idOf('acme'), 'acme')
  const faulty = [await append('faulty', undefined, 'acme'), await append('faulty', idOf('zenith'), 'zenith')]
  root.now++
  faulty.push(await append('faulty', idOf('zenith'), 'acme'))
  root.now++
  await root.mark()
  const honest = await filesOf(root)
  const parts = {
    $policyChain: honest['trail/policy-chain']!,
    $bundles: honest['trail/tile/bundle/000']!.subarray(2048),
  }
  const cases = {
    'one-log': {},
    ...ofLines(record, faulty),
    ...ofFiles(log, honest),
    ...(await ofLeaves(log)),
    ...(await ofGroups(log)),
    ...(await ofErasedPartitions(await startLog())),
    ...(await ofContradictions()),
  }
  const inBase64 = (files: Files) =>
    Object.fromEntries(Object.entries(files).map(([name, bytes]) => [name, toBase64(bytes)]))
  const vectors = Object.entries<Case>(cases).map(([name, { files = {}, replaces, ...rest }]): ExportVector => ({
    name,
    ...exportOf('events', [record]),
    ...rest,
    ...(rest.refused?.[1] === undefined && {
      result: rest.result ?? { records: 1, erased: 0, expired: 0, unreadable: 0 },
    }),
    ...(replaces && { remove: 'trail/' }),
    files: Object.fromEntries(
      Object.entries(files).map(([path, bytes]) => [path, splitParts(Buffer.from(bytes), parts)]),
    ),
  }))
  return {
    trustPolicy: toBase64(policyOf(log)),
    directory: [],
    trails: inBase64(honest),
    parts: inBase64(parts),
    vectors,
  }
}
