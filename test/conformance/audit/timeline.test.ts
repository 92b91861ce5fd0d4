/** One history with groups and a restore has one timeline: in the library, in the command, and in a monitor that is stopped at each leaf. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { create, toBinary } from '@bufbuild/protobuf'
import { GetGroupsResponseSchema } from '@cipherlog/api'
import { auditTrail, trailFiles, type AuditOptions, type TimelineEntry } from '@cipherlog/audit'
import { auditAppends, auditInto, memoryTables } from '@cipherlog/audit/store'
import { timelineLines } from '@cipherlog/audit/timeline-entries'
import { run } from '@cipherlog/cli'
import { encode, readU32, toHex, utf8 } from '@cipherlog/core'
import { commandArguments, groupEntry, splitOrigin, suites, trustPolicy as policyCodec } from '@cipherlog/format'
import type { KeyOperation } from '@cipherlog/format'
import { routingKeyOf } from '@cipherlog/registry'
import { LogWatch, type WatchDepth, type WatchState } from '@cipherlog/services/monitor/log-watch'
import { remoteTrail } from '@cipherlog/services/monitor/remote-trail'
import { silenceOf } from '@cipherlog/services/monitor/watch-results'
import { keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { afterAll, expect, onTestFinished, test, vi } from 'vitest'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import {
  firstGroup,
  noteOf,
  opening,
  pathOf,
  split,
  wordOf,
} from '../../../packages/machine/src/fixtures/groups.fixture.ts'
import type { LedgerDriver } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { endOf, endsOf, newReplicas } from '../../../packages/machine/src/fixtures/restored.fixture.ts'
import { registryProposal } from '../../../packages/machine/src/plan/root-sync.ts'
import { policyOf, verifier } from './rescued-logs.ts'
import { published } from './rich-trail.ts'

type Files = ReadonlyMap<string, Uint8Array>

const blinded = (name: string, nameKey: number) => Uint8Array.of(nameKey, ...opaque(`key ${name}`, 32))

/** The root log has four of alice's records before the groups begin. */
async function history() {
  const { cluster, root, group, writer: alice, envelope } = await firstGroup()
  async function submit(operation: KeyOperation, ...groups: LedgerDriver[]): Promise<void> {
    const event = cluster.event(operation)
    await root.apply(keyEvent(event))
    if (root.ledger.openLeaves > 0) await root.mark()
    for (const each of groups) await each.apply(registryProposal(wordOf(root), [event]))
  }
  const head = { namespace: 'orders', op: 'erase', keyset: idOf('records'), suite: suites.hpkeXwing }
  let session = 0
  async function erase(log: LedgerDriver, names: string[], subjects: string[] = []): Promise<void> {
    const dpo = new Writer(cluster, 'dpo', log.ledger)
    await log.apply(opening(dpo, log, (session += 10)))
    const ofNames = names.map((name) => dpo.command({ ...head, key: blinded(name, 1) }, {}))
    const ofSubject = (name: string) =>
      [1, 2].map((nameKey) =>
        dpo.command({ ...head, args: encode(commandArguments, { subject: blinded(name, nameKey) }) }, {}),
      )
    await log.apply(dpo.bundle([...ofNames, ...subjects.flatMap(ofSubject)]))
    await log.mark()
  }
  const added = cluster.addClient('dpo', [{ namespaces: '*', operations: ['erase'] }])
  await submit({ ...added, label: 'dpo\u202e\n' } as KeyOperation, group)
  await group.apply(opening(alice, group))
  await group.apply(alice.bundle([alice.put('c', envelope), alice.add('x')]))
  await erase(group, ['one', 'two'])
  const halves = await split(root, group, 1, routingKeyOf('p'))
  for (const half of halves) await erase(half, [], ['ada'])
  await submit({ type: 'revokeClient', client: idOf('alice'), reason: 'stolen' }, ...halves)
  await submit({ type: 'backup' }, ...halves)

  const endedAt = root.ledger.logTime
  const erasures = { names: [], subjects: [utf8('bob')] }
  const start = cluster.groupStart(root.ledger, endOf(root), newReplicas, { groups: endsOf(halves), erasures })
  const next = await root.restored(start)
  const [first, second] = next.ledger.successors
  const behind = [await halves[0].restoredGroup(next, first!), await halves[1].restoredGroup(next, second!)] as const
  await erase(behind[0], ['three'])
  // The restore loses these two, although the old trails have them.
  await erase(halves[0], ['lost'])
  await submit({ type: 'revokeClient', client: idOf('dpo'), reason: 'lost' })

  const logOf = (cosigners?: string[]) => async (driver: LedgerDriver) => ({
    origin: driver.ledger.origin,
    files: (await published(driver, cosigners)) as Files,
  })
  const [ofOld, ofNew] = [logOf(), logOf(newReplicas.slice(0, 2))]
  const logs = await Promise.all([ofOld(root), ofNew(next), ...[group, ...halves].map(ofOld), ...behind.map(ofNew)])
  const ends = [root, next, group, ...halves, ...behind].map((log) => ({ origin: log.ledger.origin, ...endOf(log) }))
  const { leaf, size } = next.closed.at(-1)!
  const list = create(GetGroupsResponseSchema, {
    checkpoint: noteOf(next, { replicas: newReplicas.slice(0, 2) }),
    lastLeaf: leaf.record,
    proof: pathOf(next, size - 1),
    entries: next.ledger.directory!.entries.map((entry) => encode(groupEntry, entry)),
  })
  return {
    trustPolicy: policyOf(cluster),
    logs,
    list: toBinary(GetGroupsResponseSchema, list),
    now: next.now,
    ends,
    endedAt,
  }
}

/** The logs are the old root log, the new one, and five groups. */
const { trustPolicy, logs, list, now, ends, endedAt } = await history()
const whole = logs.map(({ files }) => files)

function audit([older, root, ...groups]: readonly (Files | undefined)[] = whole, more: Partial<AuditOptions> = {}) {
  const sourcesOf = (all: (Files | undefined)[]) => all.flatMap((files) => (files ? [trailFiles(files)] : []))
  const beside = { olderGenerations: sourcesOf([older]), groups: sourcesOf(groups) }
  return auditTrail(trailFiles(root!), { trustPolicy, verifier, ...beside, ...more })
}
const { timeline, problems } = await audit()

/** The trail with a changed byte in the signed bytes of the first leaf from this one on that has any. */
function damagedFrom(files: Files, leaf: number): Files {
  const pack = files.get('tile/bundle/000')!.slice()
  const slot = Array.from({ length: 256 - leaf }, (_, i) => leaf + i).find((each) => readU32(pack, each * 8 + 4) > 0)
  if (slot === undefined) return files
  pack[readU32(pack, slot * 8) + 5]! ^= 1
  return new Map(files).set('tile/bundle/000', pack)
}

let served: Files = new Map()
const server = createServer(({ url, headers }, response) => {
  const file = served.get(url!.slice(1).split('?', 1)[0]!)
  const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(headers.range ?? '') ?? []
  if (file === undefined || first === undefined) return void response.writeHead(file ? 200 : 404).end(file)
  const range = { 'content-range': `bytes ${first}-${last}/${file.length}` }
  response.writeHead(206, range).end(file.subarray(Number(first), Number(last) + 1))
})
await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
afterAll(() => server.close())

function look(trails: readonly (Files | undefined)[], state?: WatchState, depth: WatchDepth = 'events') {
  const below = (folder: string, files: Files = new Map()) =>
    [...files].map(([path, bytes]) => [folder + path, bytes] as const)
  served = new Map([
    ['a/cipherlog.v1.CipherlogService/GetGroups', list],
    ...below('a/trail/', trails[1]),
    ...logs.flatMap(({ origin }, i) => below(`a/trail/${splitOrigin(origin).folder}/`, trails[i])),
  ])
  const trail = remoteTrail(`http://127.0.0.1:${(server.address() as AddressInfo).port}/a/trail/`)
  const saved = state && (JSON.parse(JSON.stringify(state)) as WatchState)
  return new LogWatch({ trails: [trail], trustPolicy, depth, state: saved }).look()
}

test('the timeline names erasers, revoked writers and the restore, without backups and lost leaves', () => {
  expect(problems).toEqual([])
  const alice = toHex(idOf('alice'))
  expect(
    timeline
      .filter(({ kind }) => kind !== 'key event')
      .map(({ says }) => says)
      .sort(),
  ).toEqual([
    'A restore erased 1 subject in all namespaces.',
    expect.stringMatching(/^Operators restored the cluster from a backup\. Generation \d continues after \d+ leaves/),
    `Revokes ${alice.slice(0, 8)}: “stolen”. It had written 3 records in orders and 2 records in revenue.`,
    '“dpo··” erased 3 names of orders, until 2023-11-14T23:01:00Z.',
    '“dpo··” erased at most 2 subjects of events and orders. One subject can count once for each of 2 name keys.',
  ])
  expect(timeline.find(({ kind }) => kind === 'revocation')).toMatchObject({
    client: { id: alice },
    reason: 'stolen',
    written: [
      { namespace: 'orders', records: 3 },
      { namespace: 'revenue', records: 2 },
    ],
    isCountPartial: false,
  })
  expect(timeline.filter(({ says }) => /backup\.$|\0/.test(says))).toEqual([])
})

test('a check of files gives the same entries, and finds a changed byte in every log', async () => {
  expect(await audit(whole, { replay: false })).toMatchObject({ problems: [], complete: false, timeline })
  for (const [i, files] of whole.entries()) {
    const report = await audit(whole.with(i, damagedFrom(files, 0)), { replay: false })
    expect(report.problems, logs[i]!.origin).toContainEqual(expect.objectContaining({ code: 'ERR_AUDIT_DIGEST' }))
    expect(report.timeline).toEqual([])
  }
})

test.each([true, false])('each missing log must be accepted by its own name (replay: %s)', async (replay) => {
  const without = (log: number) => (whole as (Files | undefined)[]).with(log, undefined)
  const gapsOf = async (log: number, more = {}) =>
    (await audit(without(log), { replay, ...more })).problems.map(({ code, where }) => `${code} ${where}`)
  const others = { allowMissingBodies: true, allowMissingGenerations: true }
  for (const log of [2, 3, 4, 5, 6]) expect(await gapsOf(log, others)).toEqual(['ERR_AUDIT_PARTIAL groups'])
  expect(await gapsOf(0)).toEqual(['ERR_AUDIT_PARTIAL generations', 'ERR_AUDIT_PARTIAL groups'])
  expect(await gapsOf(0, { ...others, allowMissingGroups: true })).toEqual([])
  const partial = await audit(without(2), { replay, allowMissingGroups: true })
  expect(partial.timeline.find(({ kind }) => kind === 'revocation')!.says).toContain(
    'In the logs that were read, it had',
  )
})

test('the command prints the same entries, and ends with 1 unless missing bodies are accepted', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-timeline-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const names = logs.map((_, i) => ['trail-0', 'trail'][i] ?? `groups/${i}/trail`)
  for (const [i, name] of names.entries()) {
    for (const [path, bytes] of whole[i]!) {
      await mkdir(dirname(join(folder, name, path)), { recursive: true })
      // The proofs of this history are opaque bytes, which the command would refuse.
      if (!path.startsWith('tile/body')) await writeFile(join(folder, name, path), bytes)
    }
  }
  await writeFile(join(folder, 'policy'), encode(policyCodec, trustPolicy))
  async function verify(...words: string[]) {
    const io = testIo({})
    const code = await run(['audit', 'verify', join(folder, 'trail'), '--policy', join(folder, 'policy'), ...words], io)
    return { code, out: io.out(), err: io.err() }
  }
  expect(JSON.parse((await verify('--json', '--allow-missing-bodies')).out)).toMatchObject({ valid: true, timeline })
  const { code, out, err } = await verify()
  expect([code, out.trim().split('\n').at(-1), err.split(':', 1)[0]]).toEqual([
    1,
    'NOT FULLY CHECKED',
    'ERR_AUDIT_PARTIAL',
  ])
  expect(out.match(/(?<=^timeline {2}).*/gm)).toEqual(timelineLines(timeline))
})

test('a monitor gives the same entries once, also after a run at another depth', async () => {
  const { state: ofRecords, timeline: none } = await look(whole, undefined, 'records')
  expect([none, Object.hasOwn(ofRecords!, 'events')]).toEqual([[], false])
  const first = await look(whole, ofRecords)
  expect([first.timeline, first.unread]).toEqual([timeline, []])
  const { state } = await look(whole, first.state, 'checkpoints')
  expect((await look(whole, state)).timeline).toEqual([])
})

test('a monitor that is stopped at each leaf gives the same entries', async () => {
  let state: WatchState | undefined
  const printed: TimelineEntry[] = []
  const stops = new Set<string>()
  for (const [log, files] of whole.entries()) {
    const later = whole.map((each, i) => (i > log ? damagedFrom(each, 0) : each))
    for (let leaf = 0, isRead = false; !isRead; leaf++) {
      const report = await look(later.with(log, damagedFrom(files, leaf)), state)
      state = report.state
      printed.push(...report.timeline)
      const unread = report.unread.find(({ origin }) => origin === logs[log]!.origin)
      if (unread !== undefined) stops.add(`${log} ${unread.from}`)
      isRead = unread === undefined
    }
  }
  expect(stops.size).toBeGreaterThan(35)
  // A run reports only the erasures that are new, and repeats a revocation whose count has changed.
  const merged = new Map<string, TimelineEntry>()
  for (const entry of printed) {
    const name = entry.kind === 'erasure' ? `${entry.client?.id} ${entry.erases}` : `${entry.kind} ${entry.position}`
    const before = merged.get(name)
    if (before?.kind !== 'erasure' || entry.kind !== 'erasure') {
      expect(before?.kind ?? 'revocation').toBe('revocation')
      merged.set(name, entry)
    } else {
      const says = expect.stringContaining(' erased 3 names ') as string
      merged.set(name, { ...before, count: before.count + entry.count, until: entry.until, says })
    }
  }
  expect(new Set(timeline)).toEqual(new Set(merged.values()))
})

test('a monitor reports leaves that no host serves, and fails only once if their log has ended', async () => {
  vi.spyOn(Date, 'now').mockReturnValue(now)
  onTestFinished(() => void vi.restoreAllMocks())
  const trails = (whole as (Files | undefined)[]).with(0, undefined)
  const withoutOld = await look(trails)
  expect(withoutOld.unread).toMatchObject([{ origin: logs[0]!.origin, from: 0, hasEnded: true }])
  expect(silenceOf(withoutOld)).toMatchObject({ code: 'ERR_UNAVAILABLE' })
  expect(silenceOf({ ...withoutOld, lacksGroups: true })?.message).toContain('audit a backup')
  const again = await look(trails, withoutOld.state)
  expect([again.unread.length, silenceOf(again)]).toEqual([1, undefined])
  for (const log of [1, 5]) {
    const report = await look(whole.with(log, damagedFrom(whole[log]!, 0)))
    expect(silenceOf(report)).toMatchObject({ code: 'ERR_UNAVAILABLE' })
  }
})

/** What the trails say about an export of the versions of a name in `orders`, which the lower half has. */
async function owedFor(range: { since?: number; asOf: number; origins: string[] }) {
  const [older, root, ...groups] = whole.map((files) => trailFiles(files))
  const scope = {
    namespace: 'orders',
    partitionId: undefined,
    keys: [toHex(opaque('key c', 33))],
    since: 0,
    until: range.asOf,
  }
  const { owed } = await auditAppends({ ...scope, ...range }, memoryTables, (store, ofHeads) =>
    auditInto(store, root!, { trustPolicy, verifier, olderGenerations: [older!], groups, ...ofHeads }),
  )
  return owed
}
const restoredAt = timeline.find(({ kind }) => kind === 'restore')!.logTime

test('a restore that is dated back to the end of an older export is noticed, and so is one before its range', async () => {
  const [ofOldLogs, ofNewGroup] = [[logs[0]!.origin, logs[3]!.origin], [logs[5]!.origin]]
  expect((await owedFor({ asOf: restoredAt, origins: ofOldLogs })).backdatedRestore).toBe(restoredAt)
  expect((await owedFor({ asOf: restoredAt - 1, origins: ofOldLogs })).backdatedRestore).toBeUndefined()
  expect((await owedFor({ asOf: restoredAt, origins: ofNewGroup })).backdatedRestore).toBeUndefined()
  // No replica has dated a batch of the new root log, so the restore may have come at any later time.
  expect((await owedFor({ since: restoredAt + 1, asOf: restoredAt + 2, origins: ofNewGroup })).restores).toEqual([
    restoredAt,
  ])
})

test('an earlier checkpoint binds the history of an export only in its own log, and up to its own size', async () => {
  const afterRestore = await owedFor({ asOf: restoredAt + 1, origins: [logs[5]!.origin] })
  expect(afterRestore.isBoundBy([ends[5]!])).toBe(true)
  expect(afterRestore.isBoundBy(ends.toSpliced(5, 1))).toBe(false)
  expect(afterRestore.isBoundBy([{ ...ends[5]!, treeSize: 2 }])).toBe(false)
  const beforeRestore = await owedFor({ asOf: endedAt, origins: [logs[3]!.origin] })
  expect([3, 4, 5, 6].map((log) => beforeRestore.isBoundBy([ends[log]!]))).toEqual([true, false, true, false])
})
