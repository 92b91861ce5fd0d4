/** Audits of a cluster with many logs: the trail of its root log, and those of its groups beside it. */
import { decode, encode, toBase64, toHex, utf8, utf8ToString } from '@cipherlog/core'
import { auditTrail, rebuildState, trailFiles, type AuditReport } from '@cipherlog/audit'
import { sha256 } from '@cipherlog/crypto/hash'
import { group0, groupEntry, storedCell, type TrustPolicy } from '@cipherlog/format'
import { createMemoryState, Ledger, storedEnvelopes } from '@cipherlog/machine'
import { parseCheckpoint, parseNote } from '@cipherlog/merkle/verify'
import { encodeTrustPolicy, routingKeyOf } from '@cipherlog/registry'
import { keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { beforeAll, expect, test } from 'vitest'
import {
  firstGroup,
  merge,
  opening,
  orderedMove,
  split,
  wordOf,
} from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import {
  copyOf,
  ledgerOptions,
  type LedgerDriver,
} from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { membersProposal } from '../../../packages/machine/src/plan/order-answer.ts'
import { registryProposal } from '../../../packages/machine/src/plan/root-sync.ts'
import { stateKeys } from '../../../packages/machine/src/state/state-keys.ts'
import { Auditor } from '../../../packages/web/src/audit/auditor.ts'
import { conclude } from '../../../packages/web/src/audit/conclusion.ts'
import { published } from './rich-trail.ts'

type Files = Map<string, Uint8Array>

const verifier = {
  verify: (checks: readonly unknown[]) => Promise.resolve(checks.map(() => true)),
  close: () => Promise.resolve(),
}
let trustPolicy: TrustPolicy
const audit = (root: Files, groups: readonly Files[], allowMissingGroups = false): Promise<AuditReport> =>
  auditTrail(trailFiles(root), {
    trustPolicy,
    verifier,
    allowMissingGroups,
    groups: groups.map((files) => trailFiles(files)),
  })
const problems = ({ problems }: AuditReport) => problems.map(({ code, where }) => [code, where])
const findings = ({ findings }: AuditReport) => findings.map(({ code, where }) => [code, where])

let parts: Awaited<ReturnType<typeof firstGroup>>
let lower: LedgerDriver
let ids: readonly string[]
/** Of the root log before the split, of the root log, of the first group, and of both that came of it. */
let trails: Record<'early' | 'root' | 'first' | 'lower' | 'upper', Files>

beforeAll(async () => {
  parts = await firstGroup()
  const { cluster, root, group, writer, envelope } = parts
  trustPolicy = { version: 1, cluster: cluster.id, group: group0, generation: 0, witnesses: [], witnessesRequired: 0 }
  const early = await published(root)
  await group.apply(opening(writer, group))
  await group.apply(writer.bundle([writer.put('a', envelope), writer.add('x'), writer.add('y')]))
  const event = cluster.event(cluster.addClient('zoe', [{ namespaces: 'revenue', operations: ['add'] }]))
  await root.apply(keyEvent(event))
  await root.mark()
  const word = registryProposal(wordOf(root), [event])
  const named = { index: group.nextIndex, digest: sha256(word.signed) }
  await group.apply(word)
  // It has no effect, so the trail does not show it.
  const { group: id, generation } = group.ledger
  expect(await group.commit(cluster.quarantine(named, { group: id, generation }))).toMatchObject({ outcome: 'refused' })
  const zoe = new Writer(cluster, 'zoe', group.ledger)
  await group.apply(opening(zoe, group))
  expect(await group.apply(zoe.bundle([zoe.add('x')]))).toEqual([0])
  const successors = await split(root, group, 1, routingKeyOf('revenue'))
  lower = successors[0]
  const upper = successors[1]
  const later = new Writer(cluster, 'zoe', upper.ledger)
  await upper.apply(opening(later, upper))
  await upper.apply(later.bundle([later.add('x')]))
  await upper.mark()
  ids = [group, ...successors].map(({ ledger }) => toHex(ledger.group))
  trails = {
    early,
    root: await published(root),
    first: await published(group),
    lower: await published(lower),
    upper: await published(upper),
  }
})

test('with all trails, everything is recomputed up to the newest group', async () => {
  const { root, first, lower, upper } = trails
  const report = await audit(root, [upper, first, lower])
  expect([problems(report), findings(report)]).toEqual([[], []])
  expect(report).toMatchObject({ valid: true, complete: true })
  expect(report.groups!.map(({ group, complete, verdicts }) => [group, complete, verdicts])).toEqual([
    [ids[0], true, { applied: 4 }],
    [ids[1], true, {}],
    [ids[2], true, { applied: 1 }],
  ])
})

test('an earlier checkpoint of a group is compared with the trail of that group', async () => {
  const { root, first, lower, upper } = trails
  const { origin, size, rootHash } = parseCheckpoint(parseNote(utf8ToString(first.get('checkpoint')!)).text)
  const codes = async (changed: object) => {
    const earlier = [{ origin, treeSize: size, rootHash, ...changed }]
    const groups = [first, lower, upper].map((files) => trailFiles(files))
    const report = await auditTrail(trailFiles(root), { trustPolicy, verifier, groups, earlier })
    return report.problems.map(({ code }) => code)
  }
  expect(await codes({})).toEqual([])
  expect(await codes({ rootHash: sha256(rootHash) })).toContain('ERR_AUDIT_FORK')
  expect(await codes({ treeSize: size + 1 })).toContain('ERR_AUDIT_ROLLED_BACK')
  expect(await codes({ origin: `${origin}0` })).toEqual(['ERR_AUDIT_MISSING'])
})

test('the page finds the trails of groups on the node that serves the root log', async () => {
  const { root, ...groups } = trails
  const { directory, origin } = parts.root.ledger
  const address = 'https://node.test/trail/'
  const served = new Map([...root].map(([path, bytes]) => [`${address}${path}`, bytes]))
  for (const files of [groups.first, groups.lower, groups.upper]) {
    const [own] = utf8ToString(files.get('checkpoint')!).split('\n')
    for (const [path, bytes] of files) served.set(`${address}${own!.split('/').slice(-3).join('/')}/${path}`, bytes)
  }
  const entries = directory!.entries.map((entry) => toBase64(encode(groupEntry, entry)))
  served.set('https://node.test/cipherlog.v1.CipherlogService/GetGroups', utf8(JSON.stringify({ entries })))
  const auditor = new Auditor({
    emit: () => {},
    verifier: () => Promise.resolve(verifier),
    signatures: () => Promise.resolve(undefined),
    fetch: (input) => {
      const bytes = served.get(input as string)
      return Promise.resolve(new Response(bytes?.slice() ?? null, { status: bytes === undefined ? 404 : 200 }))
    },
    now: () => performance.now(),
    breathe: () => Promise.resolve(),
    wait: () => Promise.resolve(),
  })
  const request = { url: address, policy: encodeTrustPolicy(trustPolicy), earlier: [], filesOnly: false }
  const end = await auditor.audit({ ...request, acceptedGaps: ['stale'] })
  const { report, logs } = end
  expect(origin).toBe(report!.origin)
  expect(report).toEqual(await audit(root, [groups.first, groups.lower, groups.upper]))
  expect(logs.map(({ log }) => log)).toEqual(['', ...ids.map((id) => `group ${id}`)])
  // Four in the root log before there were groups, and five in groups.
  const { says } = conclude(end, { trail: address, trustedBy: 'user', filesOnly: false, earlier: 0 })
  expect(says).toMatch(/^9 commands /)
})

test('a group without its trail is reported, and its successors are not recomputed', async () => {
  const { root, first, lower, upper } = trails
  expect(problems(await audit(root, [first, upper]))).toEqual([['ERR_AUDIT_PARTIAL', 'groups']])
  const without = await audit(root, [first, upper], true)
  expect(without).toMatchObject({ valid: true, complete: false })
  expect(findings(without)).toEqual([['group not at hand', `group ${ids[1]}`]])
  const withoutFirst = await audit(root, [lower, upper], true)
  expect(withoutFirst).toMatchObject({ valid: true, complete: false })
  expect(findings(withoutFirst)).toEqual([
    ['group not at hand', `group ${ids[0]}`],
    ['not replayed', `group ${ids[1]}, leaf 0`],
    ['not replayed', `group ${ids[2]}, leaf 0`],
  ])
})

test('a group that was signed by non-members is rejected', async () => {
  const { root, first, upper } = trails
  const report = await audit(root, [first, upper, await published(lower, ['r4', 'r5'])])
  expect(problems(report)).toEqual([['ERR_VERIFY_NOTE_UNSIGNED', `group ${ids[1]}, checkpoint`]])
})

test('a group that began with a different sum than its predecessor had is detected', async () => {
  const { group } = parts
  const state = await copyOf(group.state)
  const cell = decode(storedCell, state.get(stateKeys.cell(1))!)
  const slices = cell.slices.map((slice) => ({ ...slice, count: slice.count + 1 }))
  state.put(stateKeys.cell(1), encode(storedCell, { ...cell, slices }))
  const { ledger, leaf, closed } = await Ledger.startSuccessor(state, group.ledger.successors[1]!, ledgerOptions)
  const forged = { ledger, leaves: [leaf, closed.leaf], closed: [closed] } as unknown as LedgerDriver
  const { root, first, lower } = trails
  const report = await audit(root, [first, lower, await published(forged)])
  expect(problems(report)).toEqual([['ERR_AUDIT_REPLAY', `group ${ids[2]}, leaf 1`]])
})

test('a root log that is older than its groups is reported as such', async () => {
  const report = await audit(trails.early, [trails.first])
  expect(problems(report)).toMatchObject([['ERR_AUDIT_ROLLED_BACK', expect.stringContaining(ids[0]!) as string]])
})

test('a merged group is recomputed from both predecessors', async () => {
  const { cluster, root, group, writer, envelope } = await firstGroup()
  await group.apply(opening(writer, group))
  await group.apply(writer.bundle([writer.put('a', envelope), writer.add('x')]))
  const halves = await split(root, group, 1, routingKeyOf('revenue'))
  const before = halves.map(({ ledger }) => new Writer(cluster, 'alice', ledger))
  for (const [i, half] of halves.entries()) await half.apply(opening(before[i]!, half))
  await halves[0].apply(before[0]!.bundle([before[0]!.put('a', envelope)]))
  await halves[1].apply(before[1]!.bundle([before[1]!.add('x')]))
  const merged = await merge(root, ...halves)
  const after = new Writer(cluster, 'alice', merged.ledger)
  await merged.apply(opening(after, merged))
  await merged.apply(after.bundle([after.put('a', envelope), after.add('x')]))
  await merged.mark()
  const [rootTrail, first, left, right, last] = (await Promise.all(
    [root, group, ...halves, merged].map((log) => published(log)),
  )) as [Files, Files, Files, Files, Files]
  const report = await audit(rootTrail, [last, right, left, first])
  expect([problems(report), findings(report)]).toEqual([[], []])
  expect(report).toMatchObject({ valid: true, complete: true })
  expect(report.groups!.map(({ verdicts }) => verdicts)).toEqual([2, 1, 1, 2].map((applied) => ({ applied })))
  for (const [trails, missing] of [
    [[first, left, last], halves[1]],
    [[first, right, last], halves[0]],
  ] as const) {
    const without = await audit(rootTrail, trails, true)
    expect(without).toMatchObject({ valid: true, complete: false })
    expect(findings(without)).toEqual([
      ['group not at hand', `group ${toHex(missing.ledger.group)}`],
      ['not replayed', `group ${toHex(merged.ledger.group)}, leaf 0`],
    ])
  }

  // A successor that has lost the values and sums of one group.
  const empty = createMemoryState()
  for await (const [key, value] of halves[1].state.iterate(new Uint8Array(0))) {
    if (key[0] !== stateKeys.cell(0)[0]) empty.put(key, value)
  }
  const state = await copyOf(halves[0].state)
  const begun = await Ledger.startSuccessor(state, halves[0].ledger.successors[0]!, ledgerOptions, {
    state: empty,
  })
  const forged = {
    ...begun,
    leaves: [begun.leaf, begun.closed.leaf],
    closed: [begun.closed],
  } as unknown as LedgerDriver
  const report2 = await audit(rootTrail, [await published(forged), right, left, first])
  expect(problems(report2)).toEqual([['ERR_AUDIT_REPLAY', `group ${toHex(merged.ledger.group)}, leaf 1`]])
})

test('a group that has moved is recomputed, and only its new members can sign for it', async () => {
  const { root, group, writer, record } = await orderedMove()
  await group.mark()
  const before = await published(group)
  await group.apply(membersProposal({ version: 1, order: 1, accepted: true }))
  await group.mark()
  await record({ replicas: ['r1', 'r3'] })
  await root.mark()
  await group.apply(registryProposal(wordOf(root, group.ledger.group), []))
  await group.apply(opening(writer, group))
  await group.apply(writer.bundle([writer.add('x')]))
  await group.mark()
  const rootTrail = await published(root)
  const report = await audit(rootTrail, [await published(group, ['r3', 'r4'])])
  expect([problems(report), findings(report)]).toEqual([[], []])
  expect(report).toMatchObject({ valid: true, complete: true })
  expect(report.groups![0]!.leaves).toMatchObject({ 'exchange of members': 1 })
  const where = `group ${ids[0]}, checkpoint`
  expect(problems(await audit(rootTrail, [await published(group, ['r1', 'r2'])]))).toEqual([
    ['ERR_POLICY_QUORUM', where],
  ])
  // A trail from before the move is called old, so that nobody suspects its members.
  expect(problems(await audit(rootTrail, [before]))).toEqual([
    ['ERR_AUDIT_ROLLED_BACK', where],
    ['ERR_POLICY_QUORUM', where],
  ])
})

test('a group to which the root log showed a different history is detected', async () => {
  const { cluster, root, group } = await firstGroup()
  const event = cluster.event(cluster.addClient('eve', []))
  await root.apply(keyEvent(event))
  await root.mark()
  await group.apply(registryProposal(wordOf(root), [event]))
  await group.mark()
  const report = await audit(trails.root, [await published(group)])
  expect(problems(report)).toContainEqual(['ERR_AUDIT_FORK', `group ${ids[0]}, leaf 2`])
})

test('a group that ends between an entry and its quarantine can be restored, but not one that may still get the quarantine', async () => {
  const { cluster, root, group, writer, envelope } = await firstGroup()
  await group.apply(opening(writer, group))
  const poison = writer.bundle([writer.put('a', envelope)])
  const { group: id, generation } = group.ledger
  const quarantine = cluster.quarantine(
    { index: group.nextIndex, digest: sha256(poison.signed) },
    { group: id, generation },
  )
  group.ledger.lookAhead(quarantine.signed, group.nextIndex + 100)
  await group.apply(poison)
  await group.mark()
  const wraps = new Map<string, Uint8Array>()
  for await (const stored of storedEnvelopes(group.state)) wraps.set(toHex(stored.id), stored.wraps)
  const rebuild = async (...groups: LedgerDriver[]) =>
    rebuildState(trailFiles(await published(root)), {
      trustPolicy: { ...trustPolicy, cluster: cluster.id },
      verifier,
      groups: await Promise.all(groups.map(async (each) => trailFiles(await published(each)))),
      wrapsOf: (envelopeId) => Promise.resolve(wraps.get(toHex(envelopeId))),
    })
  const early = await rebuild(group)
  expect([early.report.valid, early.state]).toEqual([true, undefined])

  const successors = await split(root, group, 1, routingKeyOf('revenue'))
  expect(await group.commit(quarantine)).toMatchObject({ outcome: 'refused', error: { code: 'ERR_GROUP_ENDED' } })
  const { report, groups } = await rebuild(group, ...successors)
  expect(report).toMatchObject({ valid: true, complete: false })
  expect(report.findings).toMatchObject([{ code: 'group ended before quarantine' }])
  expect(groups.map((each) => toHex(each.group))).toEqual(successors.map(({ ledger }) => toHex(ledger.group)))
  expect((await rebuild(group, successors[0])).state).toBeUndefined()
})
