/** The vectors for a tenant's export of version 4. Its new lines are written here by hand, as the reference describes them. */
import { decode, encode, toBase64 } from '@cipherlog/core'
import * as format from '@cipherlog/format'
import { createdAt, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { groups, opening } from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import type { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { erasureOf } from '../../../packages/machine/src/fixtures/partitions.fixture.ts'
import { endOf } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { asWithheld, withoutRecord } from '../../support/forged-export.ts'
import { plainLeaf } from '../audit/rich-trail.ts'
import { matching, packed, refusedAt, type Case, type Cases } from './evidence-vectors.ts'
import { chainOf, evidenceOf, startExporter, until, withheld, type Written } from './paper-exports.ts'
import { filesOf, treeOf } from './paper-trails.ts'
import type { ExportVectors, Refused } from './vectors.ts'

type Exporter = Awaited<ReturnType<typeof startExporter>>
type Evidence = ReturnType<typeof evidenceOf>
type World = Awaited<ReturnType<typeof startWorld>>

const ofVersion = (code: string): Refused => ['version-4', `ERR_EXPORT_${code}`]
const [missing, wrong] = [ofVersion('INCOMPLETE'), ofVersion('RECORD')]

const countHead = { namespace: 'events', op: 'count', keyset: idOf('records'), suite: format.suites.hpkeXwing }

/** Both checks refuse the file as a whole. */
const refusedAs = (refused: Refused, lines: string[]): Case => ({ lines, refused, offline: { refused } })

/** Gives the records of a leaf the fields of version 4. */
function numbered(log: LedgerDriver, { index, records }: Written): Written {
  const { numbers = [] } = decode(format.leafRecord, log.leaves[index]!.record)
  const fieldsOf = (number = 0) => `,"namespace":"events","op":"append"${number > 0 ? `,"number":${number}` : ''}`
  const exactly = (line: string) => line.replace(`"value":${2 ** 64}`, `"value":${2n ** 64n}`)
  return {
    index,
    records: records.map((line, at) => exactly(line).replace(',"partition":', `${fieldsOf(numbers[at])}$&`)),
  }
}

function edge(evidence: Evidence, kind: 'before' | 'after', index: number, command = 0): string {
  return evidence.leaf({ index }).replace(/^\{"leaf":"([^"]*)","signer":0/, `{"${kind}":"$1.${command}"`)
}

/**
 * Applies a bundle with a count of `acme`, of `zenith`, of `acme` in another namespace, and of no partition, and one that is rejected.
 * @returns its leaf.
 */
async function count(log: LedgerDriver, writer: Writer): Promise<number> {
  const [head, key] = [countHead, idOf('acme')]
  const heads = [
    { ...head, key },
    { ...head, key: idOf('zenith') },
    { ...head, key, namespace: 'faulty' },
    head,
    { ...head, key, keyset: idOf('unknown keyset') },
  ]
  await log.apply(writer.bundle(heads.map((each) => writer.command(each, {}))))
  return log.leaves.length - 1
}

function checked(each: Case, checkedForMissing: boolean, isComplete = checkedForMissing): Case {
  return { ...each, offline: { result: { ...each.offline!.result!, checkedForMissing, isComplete } } }
}

const headerOf = ({ header }: Exporter, changes: object = {}): string =>
  header(changes).replace('"cipherlogExport":3', '"cipherlogExport":4')

/** `acme` has three events. A bundle after the range has counts. */
async function startWorld(rulesVersion = 8) {
  const exporter = await startExporter(rulesVersion)
  const { root, alice, write } = exporter
  const first = numbered(root, await write([{ value: 'first' }, { value: 2 ** 64 }]))
  const third = numbered(root, await write([{ value: 'third' }]))
  root.now = until
  const counted = await count(root, alice)
  await exporter.stamp(root.now)
  const evidence = evidenceOf(root)
  const start = [headerOf(exporter), evidence.tree, exporter.writer()]
  const events = [evidence.leaf(first), ...first.records, evidence.leaf(third), ...third.records]
  /** Lines 4 and 7 are leaves, 5, 6 and 8 are records, 9 is `after`, and 10 is the end. */
  const body = [...start, ...events, edge(evidence, 'after', counted), evidence.end()]
  return { ...exporter, first, third, counted, evidence, start, body }
}

function ofNumbers(world: World): Cases {
  const { body, sign, evidence, first, third, counted, start } = world
  const cuts = { 'first-event': [0], 'middle-event': [1], 'last-event': [2], 'all-events': [0, 1, 2] }
  /** Each of these edges has the number 0, so a file without events would fit it. */
  const withAfter = (command: number) =>
    refusedAt(4, wrong, sign([...start, edge(evidence, 'after', counted, command), evidence.end()]))
  const [until3, since3] = [headerOf(world, { until: createdAt + 2 }), headerOf(world, { since: createdAt + 2 })]
  const ofThird = [since3, ...start.slice(1), evidence.leaf(third), ...third.records]
  const whole = body.with(0, headerOf(world, { partitionId: undefined })).toSpliced(8, 1)
  const options = { namespace: 'events' }
  const erased = body.with(4, asWithheld(body[4]!))
  const withUnreadable = matching(sign(body.with(4, withheld(body[4]!))), 2, { unreadable: 1 })
  return {
    numbered: checked(matching(sign(body), 3), true),
    'range-that-ends-before-an-event': checked(
      matching(sign([until3, ...body.slice(1, 6), edge(evidence, 'after', third.index), evidence.end()]), 2),
      true,
    ),
    'range-that-begins-after-an-event': checked(
      matching(sign([...ofThird, edge(evidence, 'before', first.index, 1), ...body.slice(8)]), 1),
      true,
    ),
    'whole-namespace': { ...checked(matching(sign(whole), 3), false), options },
    'event-called-unreadable': {
      ...checked(withUnreadable, true, false),
      result: undefined,
      refused: ['exports', 'ERR_EXPORT_UNREADABLE'],
    },
    'event-called-erased': {
      ...checked(matching(sign(erased), 2, { erased: 1 }), true, false),
      result: undefined,
      refused: ['exports', 'ERR_EXPORT_INCOMPLETE'],
    },
    'event-withheld-by-choice': refusedAs(
      ofVersion('UNPROVEN'),
      sign(body.with(4, asWithheld(body[4]!, 'by-exporter'))),
    ),
    'other-count-of-withheld-events': refusedAt(-1, ofVersion('FORMAT'), sign(erased, { leftOut: 0 })),
    ...Object.fromEntries(
      Object.entries(cuts).map(([name, cut]) => [
        `${name}-cut-and-signed-again`,
        refusedAs(missing, sign(withoutRecord(body, (_, index) => cut.includes(index)))),
      ]),
    ),
    'last-event-cut-with-the-edge': refusedAs(missing, sign(body.toSpliced(6, 3))),
    'all-events-cut-with-the-edge': refusedAs(missing, sign(body.toSpliced(3, 6))),
    'range-without-its-first-edge': refusedAs(missing, sign([...ofThird, ...body.slice(8)])),
    'changed-number': refusedAt(
      5,
      ['exports', wrong[1]],
      sign(body.with(4, body[4]!.replace('"number":1', '"number":2'))),
    ),
    'rounded-number-in-a-value': refusedAt(
      6,
      ['exports', wrong[1]],
      sign(body.with(5, body[5]!.replace(String(2n ** 64n), String(2 ** 64)))),
    ),
    'last-event-as-the-edge': refusedAt(7, wrong, sign(body.toSpliced(6, 3, edge(evidence, 'after', third.index)))),
    'first-event-as-the-edge': refusedAt(
      8,
      wrong,
      sign(body.toSpliced(4, 1).toSpliced(7, 0, edge(evidence, 'before', first.index))),
    ),
    'two-edges': refusedAt(10, wrong, sign(body.toSpliced(8, 0, body[8]!))),
    'edge-of-another-partition': withAfter(1),
    'edge-of-another-namespace': withAfter(2),
    'rejected-edge': withAfter(4),
    'edge-of-a-whole-namespace': {
      ...refusedAt(9, wrong, sign(whole.toSpliced(8, 0, edge(evidence, 'after', counted, 3)))),
      options,
    },
    'edge-without-its-tree': refusedAt(
      9,
      ['evidence-in-exports', wrong[1]],
      sign(body.with(8, body[8]!.replace('"after":"', '"after":"other'))),
    ),
    'edge-under-version-3': refusedAt(
      4,
      ['evidence-in-exports', wrong[1]],
      sign([world.header(), ...start.slice(1), ...body.slice(8)]),
    ),
  }
}

/** The policy chain after a restore. */
function chainAfter({ cluster, root }: Exporter, end: format.Seen, changes: object = {}): Uint8Array {
  const [genesis] = decode(format.policyChain, chainOf(root))
  const event = cluster.groupStart(root.ledger, end, ['n1'], changes)
  return encode(format.policyChain, [genesis, [{ event, origin: root.ledger.origin.replace(/0$/, '1'), leafIndex: 0 }]])
}

/** The restore has kept the first two events. */
function ofLostEvent(world: World): Case {
  const { root, third, body, sign } = world
  const policyChain = chainAfter(world, treeOf(root.leaves.slice(0, third.index)))
  return refusedAt(7, ['receipts', wrong[1]], sign(body.with(1, evidenceOf(root, { policyChain }).tree)))
}

async function ofErasedEvent(): Promise<Case> {
  const exporter = await startExporter(8)
  const { root, alice, write, withoutSubject, sign } = exporter
  const gone = numbered(root, await write([{ value: 'erased' }]))
  const kept = numbered(root, await write([{ value: 'kept', envelope: withoutSubject }]))
  await exporter.eraseAda()
  root.now = until
  const counted = await count(root, alice)
  await exporter.stamp()
  const evidence = evidenceOf(root)
  const events = [evidence.leaf(gone), asWithheld(gone.records[0]!), evidence.leaf(kept), ...kept.records]
  const lines = [headerOf(exporter), evidence.tree, exporter.writer(), ...events, edge(evidence, 'after', counted)]
  const erased = matching(sign([...lines, evidence.end()]), 1, { erased: 1 })
  return { ...checked(erased, true, false), trails: await filesOf(root) }
}

/** The erasure of a partition has its id as the key, and has no number. */
async function ofErasureAsEdge(): Promise<Case> {
  const exporter = await startExporter(8)
  const { cluster, root, write, decide, sign } = exporter
  await write([{ value: 'first' }])
  await decide(cluster.addClient('carol', [{ namespaces: '*', operations: ['erase', 'append'] }]))
  const carol = new Writer(cluster, 'carol')
  await root.apply(carol.open())
  root.now = until
  const counting = carol.command({ ...countHead, key: idOf('acme') }, {})
  await root.apply(carol.bundle([erasureOf(carol, 'events', 'acme'), counting]))
  const index = root.leaves.length - 1
  await exporter.stamp()
  const evidence = evidenceOf(root)
  const lines = sign([headerOf(exporter), evidence.tree, edge(evidence, 'after', index), evidence.end()])
  return { ...refusedAt(3, wrong, lines), trails: await filesOf(root) }
}

/** The first event is older than the numbers. */
async function ofOlderLog(): Promise<Cases> {
  const exporter = await startExporter(7)
  const { cluster, root, alice, write, decide, sign, writer } = exporter
  const policy = encode(format.trustPolicy, {
    version: 1,
    cluster: cluster.id,
    group: format.group0,
    generation: 0,
    witnesses: [],
    witnessesRequired: 0,
  })
  const old = numbered(root, await write([{ value: 'old' }]))
  await decide({ type: 'setRules', rulesVersion: 8 })
  await root.mark()
  const [second, third] = [numbered(root, await write([{ value: 2 }])), numbered(root, await write([{ value: 3 }]))]
  root.now = until
  const counted = await count(root, alice)
  await exporter.stamp()
  const evidence = evidenceOf(root)
  const after = edge(evidence, 'after', counted)
  const fileOf = (events: Written[], edges: string[], range = {}) =>
    sign([
      headerOf(exporter, range),
      evidence.tree,
      writer(),
      ...events.flatMap((each) => [evidence.leaf(each), ...each.records]),
      ...edges,
      evidence.end(),
    ])
  const trails = { ...(await filesOf(root)), policy }
  const lateRange = { since: createdAt + 3 }
  const cases: Cases = {
    'older-log': checked(matching(fileOf([old, second, third], [after]), 3), false),
    'older-log-before-its-numbers': checked(matching(fileOf([old], [], { until: createdAt + 2 }), 1), false),
    'older-log-from-a-number-on': checked(
      matching(fileOf([third], [edge(evidence, 'before', second.index), after], lateRange), 1),
      true,
    ),
    'older-log-without-a-middle-event': refusedAs(missing, fileOf([old, third], [after])),
    'older-log-without-its-numbered-events': refusedAs(missing, fileOf([old], [after])),
    'older-log-without-its-edge': refusedAs(missing, fileOf([old, second], [])),
    'edge-without-a-number': refusedAt(4, wrong, fileOf([], [edge(evidence, 'before', old.index), after], lateRange)),
  }
  return Object.fromEntries(Object.entries(cases).map(([name, each]) => [name, { ...each, trails }]))
}

/** One event is in the root log, and the next in the group that continues it. Then a quorum of the root log signs other directories. */
async function ofGroups(): Promise<Cases> {
  const exporter = await startExporter(8)
  const { cluster, root, write, decide, sign, writer } = exporter
  const first = numbered(root, await write([{ value: 'in the root log' }]))
  await decide(groups)
  await root.mark()
  const group = await root.successor()
  const alice = new Writer(cluster, 'alice', group.ledger)
  await group.apply(opening(alice, group))
  const second = numbered(group, await write([{ value: 'in a group' }], group, alice))
  group.now = until
  const counted = await count(group, alice)
  await group.apply(opening(alice, group))
  await group.mark()
  const entry = root.ledger.directory!.entries[1]!
  const under = (changes: Parameters<typeof evidenceOf>[1] = {}) => evidenceOf(group, { root, ...changes })
  /** Line 6 is the tree of the group, 7 its leaf, and 10 the end. */
  const fileOf = (ofEvent: Evidence, ofEnd = ofEvent, policyChain?: Uint8Array) => {
    const ofRoot = evidenceOf(root, { policyChain })
    const earlier = [headerOf(exporter), ofRoot.tree, writer(), ofRoot.leaf(first), ...first.records]
    const later = [ofEvent.tree, ofEvent.leaf(second), ...second.records, ...(ofEnd === ofEvent ? [] : [ofEnd.tree])]
    return [...earlier, ...later, edge(ofEnd, 'after', counted), ofEnd.end()]
  }
  const restored = (end: format.Seen, changes: object) => {
    const policyChain = chainAfter(exporter, end, changes)
    return sign(fileOf(under({ policyChain }), undefined, policyChain))
  }
  const [rootEnd, groupEnd] = [endOf(root), endOf(group)]
  const otherEnd = ({ treeSize }: format.Seen) => ({ treeSize: treeSize + 2, rootHash: opaque('rescued end', 32) })
  const tail = (origin: string, end: format.Seen, cosigned: number) => ({
    origin,
    end,
    cosigned,
    held: cosigned,
    partsFrom: end.treeSize,
    checkpoints: [],
  })
  const rescued = (ofRoot: ReturnType<typeof tail>, ofGroup: ReturnType<typeof tail>) =>
    restored(ofRoot.end, {
      groups: [{ group: entry.group, end: ofGroup.end }],
      rescue: { rules: 8, logs: [ofRoot, ofGroup] },
    })
  const [rootOrigin, groupOrigin] = [root.ledger.origin, group.ledger.origin]
  const backedUp = treeOf(group.leaves.slice(0, second.index))
  /** It continues the group from a backup, and has given the number 2 to another event. */
  const successor = under({
    entry: { ...entry, group: idOf('successor'), generation: entry.generation + 1 },
    leaves: group.leaves.map(plainLeaf).map((leaf, index) => {
      if (index !== counted && index !== 0 && index !== group.leaves.length - 2) return leaf
      const record = { ...decode(format.leafRecord, leaf.record), group: idOf('successor') }
      return { ...leaf, record: encode(format.leafRecord, record) }
    }),
  })
  const ended = under({ entry: { ...entry, successors: [idOf('successor')], recorded: backedUp } })
  const honest = fileOf(under())
  return {
    group: {
      ...checked(matching(sign(honest), 2), true),
      trails: { ...(await filesOf(root)), ...(await filesOf(group)) },
      directory: root.ledger.directory!.entries.map((each) => toBase64(encode(format.groupEntry, each))),
    },
    'event-of-a-lost-group': refusedAt(-1, wrong, sign(fileOf(under(), successor))),
    'event-beyond-the-end-of-its-group': refusedAt(-1, wrong, sign(fileOf(ended, successor))),
    'lost-group-that-serves-beside-its-successor': refusedAt(
      12,
      wrong,
      sign([...fileOf(under(), successor), under().end()]),
    ),
    'end-of-a-group-with-other-keys': refusedAt(
      10,
      wrong,
      sign(honest.with(-1, under({ entry: { ...entry, to: Uint8Array.of(1) } }).end())),
    ),
    'event-of-a-group-that-a-restore-has-cut': refusedAt(
      -1,
      wrong,
      restored(rootEnd, { groups: [{ group: entry.group, end: backedUp }] }),
    ),
    'directory-that-a-restore-has-lost': refusedAt(
      6,
      wrong,
      restored(treeOf(root.leaves.slice(0, first.index + 1)), {}),
    ),
    'directory-that-a-rescue-has-lost': refusedAt(
      6,
      wrong,
      rescued(tail(rootOrigin, otherEnd(rootEnd), first.index + 1), tail(groupOrigin, groupEnd, groupEnd.treeSize)),
    ),
    'event-of-a-group-that-a-rescue-has-lost': refusedAt(
      7,
      wrong,
      rescued(tail(rootOrigin, rootEnd, rootEnd.treeSize), tail(groupOrigin, otherEnd(groupEnd), second.index)),
    ),
  }
}

export async function makeNumberedVectors(): Promise<ExportVectors> {
  const world = await startWorld()
  return packed(world, {
    ...ofNumbers(world),
    'event-that-a-restore-has-lost': ofLostEvent(world),
    'erasure-as-the-edge': await ofErasureAsEdge(),
    'erased-event': await ofErasedEvent(),
    ...(await ofOlderLog()),
    ...(await ofGroups()),
  })
}
