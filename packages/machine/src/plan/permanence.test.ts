import { encode, utf8 } from '@cipherlog/core'
import { commandArguments, suites, verdicts, type KeyOperation, type NamespaceDefinition } from '@cipherlog/format'
import { keyEnds } from '@cipherlog/format/key-rules'
import { permanentMsMax, routingKeyOf } from '@cipherlog/registry'
import { FixtureCluster, keyEvent, namespace, Writer, type Command } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test } from 'vitest'
import { groups, merge, opening, split, tell } from '../fixtures/groups.fixture.ts'
import { firstDifference, LedgerDriver, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'
import {
  auditKeyset,
  commandsIn,
  drivePermanentLogs,
  permanentLog,
  termMs,
} from '../fixtures/permanent-logs.fixture.ts'
import { endOf, newReplicas } from '../fixtures/restored.fixture.ts'
import { operations, refused } from '../fixtures/transactions.fixture.ts'

const { applied, atomic, command, permanent } = verdicts
const extension = (permanentMs: number, name = 'audit') =>
  ({ type: 'extendPermanence', namespace: name, permanentMs }) as const
const keeping = (keepMs?: number) => ({ type: 'setRetention', namespace: 'audit', retention: { keepMs } }) as const

async function withKeyset(rulesVersion = 8) {
  const cluster = await FixtureCluster.build({ rulesVersion, operations })
  const driver = await LedgerDriver.start(cluster)
  const decide = (operation: KeyOperation) => driver.apply(keyEvent(cluster.event(operation)))
  const attempt = (operation: KeyOperation) => driver.commit(keyEvent(cluster.event(operation, { keep: false })))
  for (const operation of auditKeyset(cluster)) await decide(operation)
  return { cluster, driver, decide, attempt }
}

async function writerIn(cluster: FixtureCluster, driver: LedgerDriver) {
  const writer = new Writer(cluster, 'alice', driver.ledger)
  await driver.apply(opening(writer, driver, 1 + driver.ledger.generation))
  return { ...commandsIn(writer, 'audit'), writer, write: (...all: Command[]) => driver.apply(writer.bundle(all)) }
}

async function started(permanentMs = termMs) {
  const parts = await withKeyset()
  await parts.decide({ ...permanentLog, permanentMs })
  const alice = await writerIn(parts.cluster, parts.driver)
  await alice.write(alice.envelope)
  return { ...parts, ...alice }
}

test('rules 7 refuse a permanent log and an extension as software that cannot decode them', async () => {
  const { attempt, cluster, driver } = await withKeyset(7)
  for (const operation of [permanentLog, extension(1, 'events')]) {
    expect(await attempt(operation)).toMatchObject(refused('ERR_REGISTRY_UNDECODABLE'))
    const unsigned = keyEvent(cluster.event(operation, { keep: false, signers: [0] }))
    expect(await driver.commit(unsigned)).toMatchObject(refused('ERR_REGISTRY_UNDECODABLE'))
  }
})

test.each<[string, Partial<NamespaceDefinition>]>([
  ['a term above 100 years', { permanentMs: permanentMsMax + 1 }],
  ['another machine', { machine: 'kv' }],
  ["an application's machine", { machine: 'queue', application: { version: 1, code: opaque('code', 32) } }],
  ['a poll', { machine: 'poll' }],
  ['the keyset of another namespace', { keyset: idOf('others') }],
  ['a retention below its term', { retention: { keepMs: termMs - 1 } }],
])('a permanent log cannot have %s', async (_, changes) => {
  const { attempt } = await withKeyset()
  expect(await attempt({ ...permanentLog, ...changes })).toMatchObject(refused('ERR_REGISTRY_NAMESPACE'))
})

test('no later namespace can use the keyset of a permanent log', async () => {
  const { attempt } = await started(permanentMsMax)
  for (const other of [namespace('other', 'kv', suites.hpkeXwing, 'audit'), { ...permanentLog, name: 'other' }])
    expect(await attempt(other)).toMatchObject(refused('ERR_REGISTRY_NAMESPACE'))
})

test('the term only grows, and no event leaves the retention below it', async () => {
  const { attempt, decide, driver } = await started()
  const expectRefused = async (...all: KeyOperation[]) => {
    for (const each of all) expect(await attempt(each)).toMatchObject(refused('ERR_REGISTRY_NAMESPACE'))
  }
  await expectRefused(extension(termMs), extension(1), extension(permanentMsMax + 1), extension(termMs, 'events'))
  await expectRefused(keeping(termMs - 1))
  await decide(keeping(termMs))
  await expectRefused(extension(termMs + 1))
  await decide(keeping(termMs + 1))
  await decide(extension(termMs + 1))
  await expectRefused(keeping(termMs))
  await decide(keeping())
  await decide(extension(permanentMsMax))
  expect(driver.ledger.registry.namespace('audit')?.permanentMs).toBe(permanentMsMax)
})

test('a version of its keyset can be retired, but not destroyed', async () => {
  const { cluster, attempt, decide } = await started()
  const next = cluster.xwingVersion('audit', 2)
  const end = (to: number) => ({ type: 'endKeyVersion', keyset: idOf('audit'), keyEpoch: 1, to }) as const
  for (const each of [
    cluster.addKeyVersion('audit', 2, next),
    cluster.activate('audit', 2, next),
    end(keyEnds.retired),
  ])
    await decide(each)
  expect(await attempt(end(keyEnds.destroyed))).toMatchObject(refused('ERR_REGISTRY_KEY_STATE'))
})

test('a partition can be erased from the moment at which its newest append is as old as the term', async () => {
  const { driver, append, count, erase, write } = await started()
  await write(append('a'), append('b'))
  driver.now += 1000
  await write(append('a'), append('b', { keyEpoch: 9 }), count('b'))
  driver.now += termMs - 1001
  expect(await write(erase('a'), erase('b'), erase('empty'))).toEqual([permanent, permanent, applied])
  driver.now += 1
  expect(await write(erase('a'), erase('b'))).toEqual([permanent, applied])
  driver.now += 1000
  expect(await write(erase('a'))).toEqual([applied])
})

test('a rejected erasure covers nothing, and an extension holds for earlier events', async () => {
  const { driver, append, erase, write, decide } = await started()
  const event = append('a')
  await write(event)
  const position = { leaf: driver.ledger.treeSize - 1, command: 0 }
  driver.now += termMs
  await decide(extension(termMs + 1))
  expect(await write(erase('a'))).toEqual([permanent])
  expect([driver.ledger.erasures.covers(event.head, position), driver.ledger.erasures.newest]).toEqual([
    false,
    undefined,
  ])
})

test('an erasure is rejected after an applied append to its partition in the same bundle', async () => {
  const { append, erase, write } = await started()
  expect(await write(append('a'), erase('a'), erase('b'), append('b'))).toEqual([applied, permanent, applied, applied])
  const run = (tenant: string) => append(tenant, { args: encode(commandArguments, { atomic: 2 }) })
  expect(await write(run('c'), erase('c'), erase('c'))).toEqual([atomic, permanent, applied])
})

test('no other form of erasure reaches an event', async () => {
  const { driver, append, erase, write } = await started()
  const event = append('a')
  await write(event)
  const position = { leaf: driver.ledger.treeSize - 1, command: 0 }
  const { head } = erase('a')
  const ofSubject = encode(commandArguments, { subject: utf8('zoe') })
  const forms = [{ args: undefined }, { args: ofSubject }, { key: undefined, args: undefined }, { key: undefined }]
  const decided = await write(...forms.map((form) => ({ head: { ...head, ...form }, bodies: {} })))
  expect(decided).toEqual([command, command, command, applied])
  expect(driver.ledger.erasures.covers(event.head, position)).toBe(false)
})

test('its keyset takes no subject and no confirmation of a rewrap, so the first wraps stay', async () => {
  const { driver, envelope, envelopeOf, rewrapped, write } = await started()
  const offered = rewrapped()
  expect(await write(envelopeOf('zoe'), offered, rewrapped(offered.id))).toEqual([permanent, applied, permanent])
  expect(driver.ledger.reads.envelope(envelope.id)?.wraps).toEqual(envelope.bodies.wraps)
})

test('the term of a partition holds through a split and a merge', async () => {
  const { cluster, driver: root, decide, ...first } = await started(10_000)
  const [low, high] = ['a', 'b'].sort((a, b) => Buffer.compare(idOf(a), idOf(b))) as [string, string]
  await first.write(first.append(low), first.append(high))
  await decide(groups)
  await root.mark()
  const halves = await split(root, await root.successor(), 1, routingKeyOf('audit', idOf(high)))
  halves[1].now = root.now += 5000
  const upper = await writerIn(cluster, halves[1])
  expect(await upper.write(upper.erase(high), upper.append(high))).toEqual([permanent, applied])
  const merged = await merge(root, ...halves)
  await tell(root, merged)
  const both = await writerIn(cluster, merged)
  merged.now += 9999
  expect(await both.write(both.erase(low), both.erase(high))).toEqual([applied, permanent])
  merged.now += 1
  expect(await both.write(both.erase(high))).toEqual([applied])
})

test('the term of a partition holds after a restore', async () => {
  const { cluster, driver, append, write } = await started()
  await write(append('a'))
  await driver.mark()
  const restored = await driver.restored(cluster.groupStart(driver.ledger, endOf(driver), newReplicas))
  const again = await writerIn(cluster, restored)
  restored.now = driver.now + termMs - 1
  expect(await again.write(again.erase('a'))).toEqual([permanent])
  restored.now += 1
  expect(await again.write(again.erase('a'))).toEqual([applied])
})

test('a replay of a permanent log gives the same leaves', async () => {
  const cluster = await FixtureCluster.build({ rulesVersion: 8, operations })
  const driver = await LedgerDriver.start(cluster)
  const writer = new Writer(cluster)
  await driver.apply(writer.open())
  await drivePermanentLogs(cluster, driver, writer)
  expect(driver.leaves.flatMap(({ verdicts }) => verdicts).filter((each) => each !== applied)).toEqual(
    new Array(4).fill(permanent),
  )
  const records = driver.leaves.map(({ record }) => record)
  expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
})
