/** Restores of a cluster with a permanent log: listed erasures within the term, and lost extensions. */
import { auditTrail, rebuildState, trailFiles } from '@cipherlog/audit'
import { encode } from '@cipherlog/core'
import { leafKinds, successorStart, unsignedLeaf, verifyLeaf, type KeyOperation } from '@cipherlog/format'
import { settleLeaf } from '@cipherlog/format/rescue'
import { restoredSuccessor } from '@cipherlog/machine'
import { policyOfCluster, routingKeyOf } from '@cipherlog/registry'
import { withoutBodies } from '@cipherlog/storage'
import { FixtureCluster, keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { memoryTables } from '../../../packages/audit/src/store/tables.ts'
import { ReplayStore } from '../../../packages/audit/src/store/replay-store.ts'
import { ErasedBodies } from '../../../packages/audit/src/erased-bodies.ts'
import { Replay } from '../../../packages/audit/src/replay-leaf.ts'
import { groups, split, wordOf } from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import {
  auditKeyset,
  commandsIn,
  permanentLog,
  termMs,
} from '../../../packages/machine/src/fixtures/permanent-logs.fixture.ts'
import { endOf, endsOf, newReplicas } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { registryProposal } from '../../../packages/machine/src/plan/root-sync.ts'
import { planSettings } from '../../../packages/recovery/src/restore/revocations/lost-settings.ts'
import { published } from './rich-trail.ts'

const partitions: [string, Uint8Array][] = [
  ['audit', idOf('acme')],
  ['audit', idOf('empty')],
]
const verifier = { verify: () => Promise.resolve([]), close: () => Promise.resolve() }

async function withEvent() {
  const cluster = await FixtureCluster.build({ rulesVersion: 8 })
  const root = await LedgerDriver.start(cluster)
  const definition = { ...permanentLog, retention: { keepMs: termMs } }
  for (const operation of [...auditKeyset(cluster), definition]) await root.apply(keyEvent(cluster.event(operation)))
  const writer = new Writer(cluster)
  const { envelope, append } = commandsIn(writer, 'audit')
  await root.apply(writer.open())
  const eventLeaf = root.ledger.treeSize
  await root.apply(writer.bundle([envelope, append('acme')]))
  await root.mark()
  return { cluster, root, eventLeaf, wrapsOf: () => Promise.resolve(envelope.bodies.wraps) }
}

async function restoredAfter(ageMs: number, hasGroups: boolean) {
  const { cluster, root, wrapsOf } = await withEvent()
  const older: LedgerDriver[] = []
  if (hasGroups) {
    await root.apply(keyEvent(cluster.event(groups)))
    await root.mark()
    older.push(await root.successor())
    const event = cluster.event({ type: 'backup' })
    await root.apply(keyEvent(event))
    await older[0]!.apply(registryProposal(wordOf(root), [event]))
  }
  const start = cluster.groupStart(root.ledger, endOf(root), newReplicas, {
    startedAt: root.now + ageMs,
    erasures: { names: [], subjects: [], partitions },
    ...(hasGroups && { groups: endsOf(older) }),
  })
  const next = await root.restored(start)
  const newer = await Promise.all(older.map((group) => group.restoredGroup(next, next.ledger.successors[0]!)))
  const trails = await Promise.all([
    ...older.map((log) => published(log)),
    ...newer.map((log) => published(log, newReplicas)),
  ])
  const options = {
    trustPolicy: policyOfCluster(cluster.id),
    verifier,
    olderGenerations: [trailFiles(await published(root))],
    groups: trails.map(trailFiles),
  }
  const position = `${(newer[0] ?? next).ledger.origin}#0.0`
  return { trail: trailFiles(await published(next, newReplicas)), options, wrapsOf, position }
}

test.each([false, true])('an audit fails if a restore has erased within the term (groups: %s)', async (hasGroups) => {
  const atBound = await restoredAfter(termMs, hasGroups)
  const whole = await auditTrail(atBound.trail, atBound.options)
  expect(whole).toMatchObject({ valid: true, complete: true })
  expect(whole.findings.filter(({ code }) => code === 'restored')).toMatchObject([{ where: 'generation 1' }])

  const { trail, options, wrapsOf, position } = await restoredAfter(termMs - 1, hasGroups)
  const { valid, problems } = await auditTrail(trail, options)
  expect([valid, problems.map(({ code }) => code)]).toEqual([false, ['ERR_AUDIT_PERMANENT']])
  expect(problems[0]!.message).toContain('1 partition of the permanent log audit')
  expect(problems[0]!.message).toContain(`--accept-loss ${position}`)

  const accepted = await auditTrail(trail, { ...options, acceptedLosses: [position] })
  expect([accepted.valid, accepted.findings.map(({ code }) => code)]).toEqual([
    true,
    expect.arrayContaining(['erased early']),
  ])
  expect(accepted.findings.map(({ code }) => code)).not.toContain('no such loss')
  const { state, report } = await rebuildState(trail, { ...options, wrapsOf })
  expect(state, 'a later backup can be restored').toBeDefined()
  expect(report.findings.map(({ code }) => code)).toContain('erased early')
})

test('a replay notes the leaf of a rescue that erases within the term', async () => {
  const { cluster, root } = await withEvent()
  await settle(root)
  const leaf = root.leaves.length - 1
  const tables = new ReplayStore(memoryTables).begin('root')
  const replay = new Replay({ cluster: cluster.id, quarantines: [], held: leaf }, { machines: [], verifier }, tables)
  for (const [index, { record, signed, trailBody: body }] of root.leaves.entries())
    await replay.step({ index, record, signed, body })
  expect(replay.earlyErasures).toEqual([{ leaf, namespace: 'audit', partitions: 1 }])
})

function loseEvent({ leaves }: LedgerDriver, leaf: number): void {
  const { record: entry, signed, trailBody } = leaves[leaf]!
  const { bundle, decided } = verifyLeaf({ entry, signed }, 'proven')
  leaves[leaf] = { ...leaves[leaf]!, trailBody: withoutBodies({ bundle: bundle!, decided }, trailBody, [1]) }
}

/** The first half has the event. */
async function withHalves() {
  const { cluster, root, eventLeaf } = await withEvent()
  await root.apply(keyEvent(cluster.event(groups)))
  await root.mark()
  const first = await root.successor()
  return { cluster, root, eventLeaf, first, halves: await split(root, first, 1, routingKeyOf('p')) }
}

function settle(log: LedgerDriver) {
  const { generation } = log.ledger
  const signed = encode(unsignedLeaf, [encode(settleLeaf, { generation, partitions })])
  return log.apply({ kind: leafKinds.settle, signed, body: new Uint8Array(0), isOfRescue: true })
}

/** Restores one half with the partitions in its list, and loses the event. */
async function withRestoredHalf(half: number, { startAheadMs = 0, lostAheadMs = 0 } = {}) {
  const { cluster, root, eventLeaf, first, halves } = await withHalves()
  const [lost, group] = [halves[half]!, idOf('restored')]
  if (lostAheadMs > 0) {
    const event = cluster.event({ type: 'announceBackup' })
    await root.apply(keyEvent(event))
    await root.mark()
    lost.now = root.now + lostAheadMs
    await lost.apply(registryProposal(wordOf(root), [event]))
    await lost.mark()
  }
  const start = encode(successorStart, {
    version: 2,
    cluster: cluster.id,
    group,
    generation: root.ledger.directory!.nextGeneration,
    height: 3,
    ...lost.ledger.range!,
    order: 0,
    predecessors: [{ origin: lost.ledger.origin, end: endOf(lost) }],
    registryHead: root.ledger.registry.head,
    startedAt: Math.max(root.now, halves[1]!.now) + startAheadMs,
  })
  const erasures = { names: [], subjects: [], partitions }
  await root.apply(keyEvent(cluster.event({ type: 'restoreGroup', start, members: [idOf('r1')], erasures })))
  await root.mark()
  const next = await lost.restoredGroup(root, restoredSuccessor(root.ledger.registry, group)!)
  loseEvent(root, eventLeaf)
  const trails = await Promise.all([...[first, ...halves].map((log) => published(log)), published(next, ['r1'])])
  const options = { trustPolicy: policyOfCluster(cluster.id), verifier, groups: trails.map(trailFiles) }
  const trail = trailFiles(await published(root))
  return {
    audit: (acceptedLosses: string[] = []) => auditTrail(trail, { ...options, acceptedLosses }),
    position: `${next.ledger.origin}#0.0`,
  }
}

test.each([
  [0, 'ERR_AUDIT_PERMANENT'],
  [1, 'ERR_AUDIT_BODY'],
])('an audit fails if the restore of half %i lists the partition of a missing event', async (half, code) => {
  const { problems } = await (await withRestoredHalf(half)).audit()
  expect(problems.map((problem) => problem.code)).toEqual([code])
})

test.each([{ startAheadMs: 2 * termMs }, { lostAheadMs: 2 * termMs }])(
  'an audit fails if a restored group is far ahead of the root log (%o)',
  async (ahead) => {
    const { audit, position } = await withRestoredHalf(0, ahead)
    const isAhead = ({ message }: { message: string }) => message.includes('minutes ahead of the root log')
    const { problems } = await audit()
    expect(problems.filter(isAhead).map(({ code }) => code)).toEqual(['ERR_AUDIT_PERMANENT'])
    const { valid, complete, findings } = await audit([position])
    expect([valid, complete, findings.filter(isAhead).map(({ code }) => code)]).toEqual([true, true, ['erased early']])
  },
)

test('an audit accepts the start that a restore chooses on a machine whose clock is ahead', async () => {
  const { problems } = await (await withRestoredHalf(1, { startAheadMs: groups.registryAgeMsMax })).audit()
  expect(problems.map(({ code }) => code)).not.toContain('ERR_AUDIT_PERMANENT')
})

/** The number of missing bodies that nothing excuses. The groups are in the order of their generations. */
function unexplained(
  root: LedgerDriver,
  [first, ...halves]: readonly LedgerDriver[],
  more?: (bodies: ErasedBodies) => void,
): number {
  const bodies = new ErasedBodies()
  const all = first === undefined ? [] : [first, ...halves]
  for (const { ledger } of all) {
    const before = ledger === first!.ledger ? root : first!
    bodies.seeGroup(ledger.generation, [before.ledger.generation], { range: ledger.role.kept!, rootGeneration: 0 })
  }
  for (const { leaves } of [root, ...all]) {
    for (const [index, { record: entry, signed, trailBody: body }] of leaves.entries())
      bodies.see(index, verifyLeaf({ entry, signed, body }, 'proven'))
  }
  more?.(bodies)
  return [...bodies.unexplained(first !== undefined)].length
}

test.each([
  ['the root log after its hand-over', 0, false],
  ['the group that has ended', 1, true],
  ['the half with the partition', 2, true],
  ['the other half', 3, false],
])('the rescue of %s excuses a missing event only if it checks the term', async (_, at, isChecked) => {
  const { root, eventLeaf, first, halves } = await withHalves()
  const log = [root, first, ...halves][at]!
  await settle(log)
  loseEvent(root, eventLeaf)
  expect(log.ledger.reads.isWithinTerm(...partitions[0]!)).toBe(isChecked)
  expect(unexplained(root, [first, ...halves])).toBe(isChecked ? 0 : 1)
})

test('the rescue of the only log excuses a missing event', async () => {
  const { root, eventLeaf } = await withEvent()
  await settle(root)
  loseEvent(root, eventLeaf)
  expect(unexplained(root, [])).toBe(0)
})

test.each([
  [0, 0],
  [900, 1],
])(
  "a restore's list excuses no event of a group that began with it (root generation %i)",
  async (rootGeneration, count) => {
    const { root, eventLeaf } = await withEvent()
    loseEvent(root, eventLeaf)
    // Log time stands still after a start that is ahead, so it cannot tell the later events from the earlier ones.
    const restore = (bodies: ErasedBodies): void => {
      bodies.seeGroup(0, [], { range: { from: new Uint8Array(0) }, rootGeneration })
      bodies.seeListed(900, { names: [], subjects: [], partitions }, root.now)
    }
    expect(unexplained(root, [], restore)).toBe(count)
  },
)

test('a restore repeats the last lost extension, after the retention that it needs', async () => {
  const { registry } = (await withEvent()).root.ledger
  const extension = (permanentMs: number, namespace = 'audit') =>
    ({ type: 'extendPermanence', namespace, permanentMs }) as const
  const keep = (keepMs: number) => ({ type: 'setRetention', namespace: 'audit', retention: { keepMs } }) as const
  const later: KeyOperation[] = [
    keep(9 * termMs),
    extension(2 * termMs),
    extension(3 * termMs),
    keep(4 * termMs),
    extension(termMs, 'newer'),
  ]
  const lost = later.map((operation) => ({ operation, generation: 0, signedBy: registry.operatorSet }))
  const { steps, notRepeated } = planSettings(registry, lost)
  expect([steps.map(({ operation }) => operation), notRepeated]).toEqual([
    [keep(4 * termMs), extension(3 * termMs)],
    [],
  ])
})
