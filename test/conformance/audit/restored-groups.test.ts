/** Audits of a restored cluster with many logs: the trails from before the restore, and those that go on from them. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { auditTrail, rebuildState, trailFiles, type AuditOptions } from '@cipherlog/audit'
import { memoryTables } from '@cipherlog/audit/store'
import { encode, toHex } from '@cipherlog/core'
import { group0, successorStart, type TrustPolicy } from '@cipherlog/format'
import { restoredSuccessor, storedEnvelopes } from '@cipherlog/machine'
import { addRestoredGroups } from '@cipherlog/server'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { beforeAll, expect, test } from 'vitest'
import { rebuildGroup } from '../../../packages/recovery/src/restore/group/rebuild-group.ts'
import { firstGroup, groups, opening } from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { endOf, newReplicas, restored } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { published } from './rich-trail.ts'

type Files = Map<string, Uint8Array>

const verifier = {
  verify: (checks: readonly unknown[]) => Promise.resolve(checks.map(() => true)),
  close: () => Promise.resolve(),
}
let trustPolicy: TrustPolicy
let parts: Awaited<ReturnType<typeof restored>>
/** Before the restore: root log, first group and both halves. After it: root log and both groups. */
let before: readonly [root: Files, ...groups: Files[]]
let after: readonly [root: Files, ...groups: Files[]]
const options = (groups: readonly Files[], older: readonly Files[]): AuditOptions => ({
  trustPolicy,
  verifier,
  groups: groups.map((files) => trailFiles(files)),
  olderGenerations: older.map((files) => trailFiles(files)),
})

beforeAll(async () => {
  parts = await restored()
  const { cluster, root, group, halves, envelope } = parts.before
  trustPolicy = { version: 1, cluster: cluster.id, group: group0, generation: 0, witnesses: [], witnessesRequired: 0 }
  before = [await published(root), await published(group), await published(halves[0]), await published(halves[1])]
  const alice = new Writer(cluster, 'alice', parts.lower.ledger)
  await parts.lower.apply(opening(alice, parts.lower, 30))
  await parts.lower.apply(alice.bundle([alice.put('c', envelope)]))
  await parts.lower.mark()
  const logs = [parts.root, parts.lower, parts.upper].map((driver) => published(driver, newReplicas.slice(0, 2)))
  after = (await Promise.all(logs)) as [Files, ...Files[]]
})

test('the trails of a backup give the state of each group that served data', async () => {
  const { root, group, halves } = parts.before
  const [trail, ...groups] = before
  const wraps = new Map<string, Uint8Array>()
  for (const { state } of [root, group, ...halves]) {
    for await (const { id, wraps: found } of storedEnvelopes(state)) wraps.set(toHex(id), found)
  }
  const wrapsOf = (id: Uint8Array) => Promise.resolve(wraps.get(toHex(id)))
  const rebuilt = await rebuildState(trailFiles(trail), { ...options(groups, []), wrapsOf })
  expect(rebuilt.report).toMatchObject({ problems: [], complete: true })
  expect(rebuilt.groups.map((each) => [toHex(each.group), each.end])).toEqual(
    halves.map((half) => [toHex(half.ledger.group), endOf(half)]),
  )
  const without = await rebuildState(trailFiles(trail), { ...options(groups.slice(1), []), wrapsOf })
  expect(without).toMatchObject({ state: undefined, groups: [] })
})

test('an audit spans the restore: every group is recomputed from its predecessor', async () => {
  const [root, ...groups] = after
  const [older, ...olderGroups] = before
  const report = await auditTrail(trailFiles(root), options([...groups, ...olderGroups], [older]))
  expect([report.problems, report.findings]).toEqual([[], []])
  expect(report.complete).toBe(true)
  expect(report.groups!.map(({ verdicts }) => verdicts)).toEqual([{ applied: 3 }, {}, {}, { applied: 1 }, {}])
})

test('a trail that ends before the restore point is detected', async () => {
  const [root, ...groups] = after
  const [older, first, , upper] = before
  const short = await published(parts.before.halves[0], ['r1', 'r2'], 0)
  const report = await auditTrail(trailFiles(root), options([...groups, first!, short, upper!], [older]))
  const { group } = parts.before.halves[0].ledger
  expect(report.problems[0]).toMatchObject({
    code: 'ERR_AUDIT_ROLLED_BACK',
    where: `generation 0, group ${toHex(group)}, checkpoint`,
  })
})

test('a group that operators have restored is recomputed from the point that they signed', async () => {
  const { cluster, root, group, writer, envelope } = await firstGroup()
  await group.apply(opening(writer, group))
  await group.apply(writer.bundle([writer.put('a', envelope), writer.add('x')]))
  await group.mark()
  const start = encode(successorStart, {
    version: 2,
    cluster: cluster.id,
    group: idOf('the group behind it'),
    generation: root.ledger.directory!.nextGeneration,
    height: 2,
    from: new Uint8Array(0),
    order: 0,
    predecessors: [{ origin: group.ledger.origin, end: endOf(group) }],
    registryHead: root.ledger.registry.head,
    startedAt: group.ledger.logTime,
  })
  await root.apply(keyEvent(cluster.event({ type: 'restoreGroup', start, members: [idOf('r1')] })))
  await root.mark()
  const next = await group.restoredGroup(root, restoredSuccessor(root.ledger.registry, idOf('the group behind it'))!)
  const alice = new Writer(cluster, 'alice', next.ledger)
  await next.apply(opening(alice, next))
  await next.apply(alice.bundle([alice.put('b', envelope), alice.add('x')]))
  await next.mark()
  const trails = [await published(group), await published(next, ['r1'])]
  const policy = { ...trustPolicy, cluster: cluster.id }
  const report = await auditTrail(trailFiles(await published(root)), { ...options(trails, []), trustPolicy: policy })
  expect([report.problems, report.findings]).toEqual([[], []])
  expect(report.groups!.map(({ complete, verdicts }) => [complete, verdicts])).toEqual([
    [true, { applied: 2 }],
    [true, { applied: 2 }],
  ])

  // The members may have changed since the backup, so the end that operators have signed needs no quorum of the last ones.
  const auditWith = async (lost: Files) =>
    (await auditTrail(trailFiles(await published(root)), { ...options([lost, trails[1]!], []), trustPolicy: policy }))
      .problems
  const unsigned = await published(group, ['r1'])
  expect(await auditWith(unsigned)).toEqual([])
  const note = new TextDecoder().decode(unsigned.get('checkpoint'))
  const withNote = (text: string): Files => new Map(unsigned).set('checkpoint', new TextEncoder().encode(text))
  const wrongSignature = note.replace(/.(?=.{8}\n$)/, (letter) => (letter === 'A' ? 'B' : 'A'))
  expect(await auditWith(withNote(wrongSignature))).toMatchObject([{ code: 'ERR_VERIFY_NOTE_SIGNATURE' }])
  const [origin, size, rootHash] = note.split('\n')
  const ofStranger = (hash: string) => `${origin}\n${size}\n${hash}\n\n— stranger ${'A'.repeat(91)}=\n`
  expect(await auditWith(withNote(ofStranger(rootHash!)))).toEqual([])
  expect(await auditWith(withNote(ofStranger(`${'A'.repeat(43)}=`)))).toMatchObject([
    { code: 'ERR_VERIFY_NOTE_UNSIGNED' },
  ])

  // A surviving member has later leaves, which the operators have given up.
  await group.apply(writer.bundle([writer.put('given up', envelope), writer.add('x')]))
  await group.mark()
  const longer = { ...options([await published(group), trails[1]!], []), trustPolicy: policy }
  const again = await auditTrail(trailFiles(await published(root)), longer)
  expect(again).toMatchObject({ problems: [], complete: true })
  expect(again.groups![0]!.leavesReplayed).toBe(report.groups![0]!.leavesReplayed)
  expect(await auditWith(await published(group, ['r1']))).toMatchObject([{ code: 'ERR_POLICY_QUORUM' }])
})

test('a restored group holds nothing that was erased since, even if that needs several key events', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const root = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  const envelope = alice.envelope()
  await root.apply(alice.open())
  await root.apply(alice.bundle([envelope, ...['a', 'b', 'c'].map((name) => alice.put(name, envelope.id))]))
  await root.apply(keyEvent(cluster.event(groups)))
  await root.mark()
  const group = await root.successor()
  const wraps = new Map<string, Uint8Array>()
  for await (const { id, wraps: found } of storedEnvelopes(group.state)) wraps.set(toHex(id), found)
  const [trail, groupTrail] = [await published(root), await published(group)]
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-anew-'))
  try {
    const written = async (name: string, files: Files): Promise<string> => {
      for (const [path, bytes] of files) {
        await mkdir(dirname(join(folder, name, path)), { recursive: true })
        await writeFile(join(folder, name, path), bytes)
      }
      return join(folder, name)
    }
    const copy = {
      signedGenesis: root.ledger.registry.signedGenesis,
      trail: await written('trail', trail),
      olderTrails: [],
      groupTrails: [{ group: toHex(group.ledger.group), path: await written('group', groupTrail) }],
      wrapsOf: (id: Uint8Array) => Promise.resolve(wraps.get(toHex(id))),
    }
    const nameOf = (name: string) => ({ name: { namespace: 'orders', key: opaque(`key ${name}`, 33) } })
    const others = Array.from({ length: 2000 }, (_, i) => {
      const key = new Uint8Array(512)
      new DataView(key.buffer).setUint32(0, i)
      return { name: { namespace: 'orders', key } }
    })
    const { entries } = root.ledger.directory!
    const policy = { ...trustPolicy, cluster: cluster.id }
    const findErasures = () => Promise.resolve({ found: [nameOf('a'), ...others, nameOf('c')], warnings: [], cut: [] })
    const target = {
      copy,
      tables: memoryTables,
      trustPolicy: policy,
      registry: root.ledger.registry,
      rootTime: root.now,
      peerId: idOf('r1'),
      isBackup: false,
      findErasures,
    }
    const order = { change: { type: 'move', comes: idOf('r1') } }
    const moving = { ...entries[1]!, order } as (typeof entries)[number]
    await expect(rebuildGroup(moving, entries, { ...target, isBackup: true })).rejects.toThrow(
      'being moved to this node',
    )
    const anew = await rebuildGroup(entries[1]!, entries, target)
    expect(anew.operations.map(({ type }) => type)).toEqual(['listErasures', 'listErasures', 'restoreGroup'])
    const { ledger, closed } = anew.group.started
    const latest = root.now + root.ledger.registry.groups!.registryAgeMsMax
    expect(ledger.logTime, "this machine's clock is years ahead of the root log").toBe(latest)
    const behind = await rebuildGroup(entries[1]!, entries, { ...target, rootTime: 0 })
    expect(behind.group.started.ledger.logTime, 'the lost group ran ahead').toBe(behind.logTime)
    const has = ['a', 'b', 'c'].map((name) => ledger.reads.value('orders', nameOf(name).name.key) !== undefined)
    expect(has).toEqual([false, true, false])
    // The node had no part in the lost group, in whose trail the values are proven.
    const data = join(folder, 'data')
    await addRestoredGroups(data, { cluster: cluster.id, peerId: idOf('r1') }, [anew.group], anew.trails)
    const proven = join(data, 'groups', toHex(group.ledger.group), 'trail', 'checkpoint')
    expect(await readFile(proven)).toEqual(Buffer.from(groupTrail.get('checkpoint')!))
    // A replica that has only begun to join has a state folder, and none of the values.
    await rm(join(proven, '..'), { recursive: true })
    await mkdir(join(proven, '..', '..', 'state'))
    await expect(addRestoredGroups(data, { cluster: cluster.id, peerId: idOf('r1') }, [], anew.trails)).rejects.toThrow(
      "lacks a part of the backup's history",
    )

    // Others compute the same from the log.
    for (const operation of anew.operations) await root.apply(keyEvent(cluster.event(operation)))
    await root.mark()
    const next = await group.restoredGroup(root, restoredSuccessor(root.ledger.registry, ledger.group)!)
    expect(next.closed[0]!.rootHash).toEqual(closed.rootHash)
    const trails = [groupTrail, await published(next, ['r1'])]
    const report = await auditTrail(trailFiles(await published(root)), { ...options(trails, []), trustPolicy: policy })
    expect([report.problems, report.findings]).toEqual([[], []])
  } finally {
    await rm(folder, { recursive: true })
  }
})
