/** The vectors for self-contained exports. Each states its outcome offline, and against the trail. */
import { decode, encode, toBase64, utf8 } from '@cipherlog/core'
import * as format from '@cipherlog/format'
import { createdAt, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, keyOf, opaque } from '@cipherlog/testkit/paper-keys'
import { groups, opening } from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import { erasureOf } from '../../../packages/machine/src/fixtures/partitions.fixture.ts'
import { endOf } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { trustPolicyOf } from '../../../packages/registry/src/example-cluster.fixture.ts'
import { withoutRecord } from '../../support/forged-export.ts'
import { flipLast } from './cases.ts'
import { withTrailer } from './live-cluster.ts'
import { acme, chainOf, evidenceOf, startExporter, until, withheld } from './paper-exports.ts'
import { filesOf, withForged } from './paper-trails.ts'
import { withRestore } from './trail-vectors.ts'
import type { ExportVector, ExportVectors, Refused } from './vectors.ts'

type Files = Record<string, Uint8Array>
export type Case = Omit<ExportVector, 'name' | 'options' | 'files'> & {
  options?: ExportVector['options']
  trails?: Files
}
export type Cases = Record<string, Case>
type World = Awaited<ReturnType<typeof startWorld>>

const ofEvidence = (code: string): Refused => ['evidence-in-exports', `ERR_EXPORT_${code}`]
const [wrong, damaged] = [ofEvidence('RECORD'), ofEvidence('FORMAT')]
const incomplete: Refused = ['exports', 'ERR_EXPORT_INCOMPLETE']
const ofNamespace = { namespace: 'events' }

/** Both checks refuse the file. @param line - the line that they name, from 1, or backwards from −1. */
export const refusedAt = (line: number, refused: Refused, lines: string[]): Case => ({
  lines,
  refused,
  offline: { refused, line: line < 0 ? lines.length + 1 + line : line },
})

export function matching(lines: string[], records: number, gaps: Partial<Case['result']> = {}): Case {
  const result = { records, erased: 0, expired: 0, unreadable: 0, ...gaps }
  const statedLeftOut = result.erased + result.expired
  return { lines, result, offline: { result: { records, statedLeftOut, unreadable: result.unreadable } } }
}

/** Only a trail refutes the file. */
const refuted = (lines: string[], records: number, statedLeftOut: number, refused = incomplete): Case => ({
  lines,
  refused,
  offline: { result: { records, statedLeftOut, unreadable: 0 } },
})

/** `acme` has three events. The bundle of the first two also has another tenant, another namespace, and a rejected append. */
async function startWorld() {
  const exporter = await startExporter()
  const { root, write, withoutSubject: envelope } = exporter
  const shared = await write([
    { value: 'first' },
    { value: 'second' },
    { value: 'of another tenant', tenant: 'zenith', envelope },
    { value: 'of another namespace', namespace: 'faulty', envelope },
    { value: 'rejected', envelope: opaque('unknown envelope', 32) },
  ])
  const own = await write([{ value: 'third' }])
  await root.mark()
  const early = { evidence: evidenceOf(root), end: endOf(root) }
  await exporter.stamp()
  const evidence = evidenceOf(root)
  const [first, second] = shared.records as [string, string]
  const start = [exporter.header(), evidence.tree, exporter.writer()]
  /** Lines 4 and 7 are leaves, 5, 6 and 8 are records, and 9 is the end. */
  const body = [...start, evidence.leaf(shared), first, second, evidence.leaf(own), ...own.records, evidence.end()]
  return { ...exporter, shared, own, early, evidence, start, body, honest: exporter.sign(body) }
}

function ofRecords({ body, honest, sign, header, start, shared, evidence, envelope }: World): Cases {
  const [first, second, foreign, elsewhere, rejected] = shared.records as [string, string, string, string, string]
  const ofRecord: Refused = ['exports', 'ERR_EXPORT_RECORD']
  const changes = {
    'changed-event': [5, ofRecord, body.with(4, first.replace('first', 'fifth'))],
    'added-event': [7, wrong, body.toSpliced(6, 0, second.replace('.1"', '.5"'))],
    'repeated-event': [6, ofRecord, body.toSpliced(5, 0, first)],
    'reordered-events': [6, ofRecord, body.toSpliced(4, 2, second, first)],
  } as const
  const withExtra = (record: string) => refusedAt(7, wrong, sign(body.toSpliced(6, 0, record)))
  const withHeader = (range: object) => sign(body.with(0, header(range)))
  const asAppend = [header({ partitionId: undefined }), ...start.slice(1), evidence.leaf(envelope), ...envelope.records]
  return {
    ...Object.fromEntries(
      Object.entries(changes).flatMap(([name, [line, refused, lines]]) => [
        [name, refusedAt(line, refused, [...lines, honest.at(-1)!])],
        [`${name}-signed-again`, refusedAt(line, refused, sign(lines))],
      ]),
    ),
    'event-of-another-partition': withExtra(foreign),
    'event-of-another-namespace': withExtra(elsewhere),
    'rejected-event': withExtra(rejected),
    'envelope-as-an-event': { ...refusedAt(5, wrong, sign([...asAppend, evidence.end()])), options: ofNamespace },
    'event-before-the-range': refusedAt(5, wrong, withHeader({ since: createdAt + 2 })),
    'event-after-the-range': refusedAt(8, wrong, withHeader({ until: createdAt + 2 })),
    'event-without-any-leaf': refusedAt(4, wrong, sign(body.toSpliced(3, 1))),
    'event-after-another-leaf': refusedAt(7, wrong, sign(body.toSpliced(6, 1))),
  }
}

function ofEvidenceLines(world: World): Cases {
  const { body, honest, sign, writer, shared, own, evidence, early } = world
  const withLeaf = (fields: object) => sign(body.with(6, evidence.leaf(own, fields)))
  const { path } = JSON.parse(body[6]!) as { path: string }
  const ofWriter: Refused = ['disclosures', 'ERR_VERIFY_WRITER']
  const demanding = (name: string) => ({ demands: { writerKeys: [toBase64(keyOf(name))] } })
  return {
    'demanded-writer': { ...matching(honest, 3), ...demanding('alice') },
    'other-writer-than-demanded': {
      ...refusedAt(3, ['evidence-in-exports', 'ERR_POLICY_WRITER_KEY'], honest),
      ...demanding('bob'),
    },
    'space-in-a-line': refusedAt(3, damaged, sign(body.with(2, body[2]!.replace(',', ', ')))),
    'space-in-a-record': refusedAt(6, damaged, sign(body.with(5, body[5]!.replace('{', '{ ')))),
    'no-last-line-feed': refusedAt(-1, ['exports', damaged[1]], honest.with(-1, honest.at(-1)!.replace('\n', ' '))),
    'only-a-header': refusedAt(1, damaged, body.slice(0, 1)),
    'unused-leaf': refusedAt(8, damaged, sign(body.toSpliced(7, 1))),
    'repeated-leaf': refusedAt(6, wrong, sign(body.toSpliced(5, 0, evidence.leaf(shared)))),
    'leaf-without-its-tree': refusedAt(7, wrong, withLeaf({ position: `other#${own.index}` })),
    'wrong-path': refusedAt(7, ['inclusion', wrong[1]], withLeaf({ path: flipLast(Buffer.from(path, 'base64')) })),
    'wrong-bundle': refusedAt(7, ['disclosures', wrong[1]], withLeaf({ bundle: Uint8Array.of(0) })),
    'unknown-signer': refusedAt(7, wrong, withLeaf({ signer: 1 })),
    'wrong-signer': refusedAt(4, wrong, sign(body.with(2, writer('bob')))),
    'proof-of-another-writer': refusedAt(3, ofWriter, sign(body.with(2, writer('alice', 'bob')))),
    'writer-before-any-receipt': refusedAt(2, wrong, sign(body.toSpliced(1, 2, writer(), evidence.tree))),
    'no-end': refusedAt(-1, wrong, sign(body.slice(0, -1))),
    'end-before-the-range-ends': refusedAt(-1, wrong, sign(body.with(-1, early.evidence.end()))),
    'writer-after-the-end': refusedAt(10, damaged, sign([...body, writer()])),
    'cut-event': refusedAt(-1, damaged, honest.toSpliced(5, 1)),
    'other-digest': refusedAt(-1, damaged, honest.toSpliced(2, 0, evidence.tree)),
    'other-count-of-records': refusedAt(-1, damaged, sign(body, { records: 2 })),
    'other-count-of-unreadable-records': refusedAt(-1, damaged, sign(body, { unreadable: 1 })),
    'changed-count-of-omissions': refusedAt(-1, damaged, [...body, honest[9]!.replace('"leftOut":0', '"leftOut":1')]),
    'signature-of-another-client': refusedAt(-1, damaged, sign(body, {}, 'alice')),
    'proof-of-another-exporter': refusedAt(-1, ofWriter, sign(body, {}, 'alice', 'alice')),
    'no-signed-line': refusedAt(-1, damaged, body),
    'two-signed-lines': refusedAt(-1, damaged, [...honest, sign(honest).at(-1)!]),
    'omission-that-never-was': refuted(sign(body, { leftOut: 2 ** 32 }), 3, 2 ** 32),
  }
}

/** A quorum signs another last batch. */
function ofForgedTrees({ cluster, root, alice, own, body, start, sign }: World): Cases {
  const { record, signed } = root.leaves[own.index]!
  const [leaf, [bytes, signature]] = [decode(format.leafRecord, record), decode(format.signedCommandBundle, signed)]
  const unsigned = encode(format.signedCommandBundle, [bytes, signature.with(0, signature[0]! ^ 1)])
  const { digest: _, ...fields } = leaf
  const [index, forged] = [root.leaves.length, withForged(root, { ...fields, signed: unsigned })]
  const ofUnsigned = evidenceOf(root, { leaves: forged })
  const opening = new Writer(cluster).open()
  const late = { kind: format.leafKinds.sessionOpening, signed: opening.signed, client: alice.id, logTime: 2 * until }
  const ofLate = withForged(root, late)
  /** The forged leaf and its batch record replace the last leaves of the log. */
  const endAt = (size: number) =>
    evidenceOf(root, { leaves: [...ofLate.slice(0, size - 2), ...ofLate.slice(-2)] }).end()
  const otherHistory: Refused = ['trails', 'ERR_AUDIT_INVALID']
  return {
    'bundle-that-the-writer-has-not-signed': refusedAt(
      4,
      ['disclosures', 'ERR_VERIFY_WRITER'],
      sign([...start.with(1, ofUnsigned.tree), ofUnsigned.leaf({ index }), ...own.records, ofUnsigned.end()]),
    ),
    'two-checkpoints-of-one-size': refusedAt(9, wrong, sign(body.with(-1, endAt(index)))),
    'end-beyond-the-trail': refuted(sign(body.with(-1, endAt(index + 2))), 3, 0, otherHistory),
    'end-in-a-smaller-forged-tree': refuted(sign([...body, endAt(index - 1)]), 3, 0, otherHistory),
  }
}

function ofRestores({ cluster, root, shared, body, honest, sign }: World): Cases {
  const chainAfter = (end: format.Seen, replicas: string[]) => {
    const [genesis] = decode(format.policyChain, chainOf(root))
    const event = cluster.groupStart(root.ledger, end, replicas)
    const link = { event, origin: root.ledger.origin.replace(/0$/, '1'), leafIndex: 0 }
    return encode(format.policyChain, [genesis, [link]])
  }
  const under = (policyChain: Uint8Array) => evidenceOf(root, { policyChain })
  const [one, other] = [chainAfter(endOf(root), ['n1']), chainAfter(endOf(root), ['n2'])]
  const losing = chainAfter({ treeSize: shared.index + 1, rootHash: opaque('earlier root', 32) }, ['n1'])
  const withChains = (first: Uint8Array, last: Uint8Array) =>
    sign(body.with(1, under(first).tree).with(-1, under(last).end()))
  const lost = withChains(losing, losing)
  const ofLoss = (lines: string[]) => refusedAt(7, ['receipts', wrong[1]], lines)
  return {
    'contradicting-policy-chains': refusedAt(9, wrong, withChains(one, other)),
    'policy-chains-of-two-generations': refusedAt(9, wrong, sign(body.with(-1, under(one).end()))),
    'lost-leaf': ofLoss(lost),
    'leaf-that-the-newer-chain-has-lost': { ...ofLoss(honest), demands: { policyChain: toBase64(losing) } },
    'restore-that-the-newer-chain-lacks': {
      ...refusedAt(2, ['disclosures', 'ERR_POLICY_CHAIN'], withChains(one, one)),
      demands: { policyChain: toBase64(chainOf(root)) },
    },
  }
}

/** What happens after the export. None of it excuses a cut. */
const laterEvents: Record<string, (world: World) => Promise<unknown>> = {
  'an-erasure-of-the-subject': ({ eraseAda }) => eraseAda(),
  'an-erasure-of-the-partition': ({ root, bob }) => root.apply(bob.bundle([erasureOf(bob, 'events', 'acme')])),
  expiry: ({ stamp }) => stamp(until + 60_000),
  'a-shorter-retention': ({ keep }) => keep(1000),
}

function cutsOf({ body, sign }: World): Cases {
  const cuts = { 'first-event': [0], 'middle-event': [1], 'last-event': [2], 'all-events': [0, 1, 2] }
  return Object.fromEntries(
    Object.entries(cuts).map(([name, cut]) => {
      const lines = withoutRecord(body, (_, index) => cut.includes(index))
      return [`${name}-cut-and-signed-again`, refuted(sign(lines, { leftOut: cut.length }), 3 - cut.length, cut.length)]
    }),
  )
}

async function ofLaterEvents(): Promise<Cases> {
  const cases: Cases = {}
  for (const [event, happen] of Object.entries(laterEvents)) {
    const world = await startWorld()
    const { root, header, sign, honest } = world
    root.now++
    await happen(world)
    await world.stamp(root.now)
    const trails = await filesOf(root)
    for (const [name, each] of Object.entries({ ...cutsOf(world), export: matching(honest, 3) }))
      cases[`${name}-before-${event}`] = { ...each, trails }
    const empty = sign([header(), evidenceOf(root).end()], { leftOut: 3 })
    cases[`export-after-${event}`] = {
      ...matching(empty, 0, { [/erasure/.test(event) ? 'erased' : 'expired']: 3 }),
      trails,
    }
  }
  const world = await startWorld()
  const trails = await withRestore(world, {
    names: [],
    subjects: [utf8('ada')],
    partitions: [['events', idOf('acme')]],
  })
  return {
    ...cases,
    'export-before-a-restore': { ...matching(world.honest, 3), trails },
    'all-events-cut-before-a-restore-lists-erasures': { ...cutsOf(world)['all-events-cut-and-signed-again']!, trails },
  }
}

async function ofErasedRecord(): Promise<Case> {
  const { root, write, withoutSubject, eraseAda, stamp, header, writer, sign } = await startExporter()
  await write([{ value: 'erased' }])
  const kept = await write([{ value: 'kept', envelope: withoutSubject }])
  await eraseAda()
  await stamp()
  const { tree, leaf, end } = evidenceOf(root)
  const lines = sign([header(), tree, writer(), leaf(kept), ...kept.records, end()], { leftOut: 1 })
  return { ...matching(lines, 1, { erased: 1 }), trails: await filesOf(root) }
}

/** One event is in the root log, and the next in the group that continues it. */
async function ofGroup(): Promise<Case> {
  const { cluster, root, write, decide, header, writer, sign } = await startExporter()
  const first = await write([{ value: 'in the root log' }])
  await decide(groups)
  await root.mark()
  const group = await root.successor()
  const alice = new Writer(cluster, 'alice', group.ledger)
  await group.apply(opening(alice, group))
  const second = await write([{ value: 'in a group' }], group, alice)
  group.now = until
  await group.apply(opening(alice, group))
  await group.mark()
  const [ofRoot, { tree, leaf, end }] = [evidenceOf(root), evidenceOf(group, { root })]
  const earlier = [header(), ofRoot.tree, writer(), ofRoot.leaf(first), ...first.records]
  return {
    ...matching(sign([...earlier, tree, leaf(second), ...second.records, end()]), 2),
    trails: { ...(await filesOf(root)), ...(await filesOf(group)) },
    directory: root.ledger.directory!.entries.map((entry) => toBase64(encode(format.groupEntry, entry))),
  }
}

function ofHonestFiles({ body, honest, header, sign, shared, own, evidence }: World): Cases {
  const options = { namespace: 'events', partitionId: acme, acceptUnreadable: true }
  const unreadable = matching(sign(body.with(4, withheld(body[4]!))), 2, { unreadable: 1 })
  const whole = body.with(0, header({ partitionId: undefined })).toSpliced(6, 0, shared.records[2]!)
  const old = withTrailer([header({ version: 1 }), ...shared.records.slice(0, 2), ...own.records], 0)
  return {
    'one-log': matching(honest, 3),
    'whole-namespace': { ...matching(sign(whole), 4), options: ofNamespace },
    'no-events': matching(sign([header({ since: until - 1 }), evidence.end()]), 0),
    'accepted-unreadable-event': { ...unreadable, options },
    'event-called-unreadable': { ...unreadable, result: undefined, refused: ['exports', 'ERR_EXPORT_UNREADABLE'] },
    'version-1': { ...matching(old, 3), offline: { refused: ofEvidence('NEEDS_TRAIL') } },
    'evidence-under-version-2': {
      lines: sign(body.with(0, header({ version: 2 }))),
      refused: ['exports', 'ERR_EXPORT_FORMAT'],
      offline: { refused: ofEvidence('NEEDS_TRAIL') },
    },
  }
}

export async function makeEvidenceVectors(): Promise<ExportVectors> {
  const world = await startWorld()
  return packed(world, {
    ...ofHonestFiles(world),
    group: await ofGroup(),
    'erased-event': await ofErasedRecord(),
    ...ofRecords(world),
    ...ofEvidenceLines(world),
    ...ofForgedTrees(world),
    ...ofRestores(world),
    ...cutsOf(world),
    ...(await ofLaterEvents()),
  })
}

/** Stores each line and file once. @param world - has the trails of the cases without their own. */
export async function packed(world: Pick<World, 'cluster' | 'root'>, cases: Cases): Promise<ExportVectors> {
  const names = new Map<string, string>()
  const partOf = (kind: string, bytes: Uint8Array): string => {
    const text = toBase64(bytes)
    if (!names.has(text)) names.set(text, `$${kind}${names.size}`)
    return names.get(text)!
  }
  const inParts = (files: Files) =>
    Object.entries(files).map(([path, bytes]): [string, string[]] => [path, [partOf('file', bytes)]])
  const vectors = Object.entries(cases).map(([name, { trails, lines, ...rest }]): ExportVector => ({
    name,
    options: { namespace: 'events', partitionId: acme },
    lines: lines.map((line) =>
      line.replace(/^\{"(tree|end|writer|leaf|before|after|records)":.*\n/, (_, kind: string) =>
        partOf(kind, utf8(line)),
      ),
    ),
    ...rest,
    ...(trails && { remove: 'trail/', files: Object.fromEntries(inParts(trails)) }),
  }))
  const trails = Object.entries(await filesOf(world.root)).map(([path, bytes]) => [path, toBase64(bytes)] as const)
  return {
    trustPolicy: toBase64(encode(format.trustPolicy, trustPolicyOf({ cluster: world.cluster.id }))),
    directory: [],
    trails: Object.fromEntries(trails),
    parts: Object.fromEntries([...names].map(([text, name]) => [name, text])),
    vectors,
  }
}
