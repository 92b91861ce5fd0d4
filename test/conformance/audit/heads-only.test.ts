/** The audit behind an export reads no bodies, and must still reach the verdicts of the replicas, or refute them. */
import { trailFiles } from '@cipherlog/audit'
import { OwedWrites } from '@cipherlog/audit/owed-writes'
import { httpTrail } from '@cipherlog/audit/http-trail'
import { auditAppends, auditInto, memoryTables } from '@cipherlog/audit/store'
import { emptyBytes, decode, encode, toHex } from '@cipherlog/core'
import {
  commandArguments,
  entryKinds,
  keyEnvelope,
  leafKinds,
  suites,
  unsignedLeaf,
  verdicts,
  type Grant,
} from '@cipherlog/format'
import { settleLeaf } from '@cipherlog/format/rescue'
import type { StateMachine } from '@cipherlog/machine'
import { machineCall, openPolicyChain, toJson } from '@cipherlog/registry'
import { byForm } from '@cipherlog/testkit/long-form'
import { FixtureCluster, keyEvent, namespace, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { expect, test, vi } from 'vitest'
import { LedgerDriver, ledgerOptions } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { driveRandomly } from '../../../packages/machine/src/fixtures/random-log.fixture.ts'
import { ledgerWithRule } from '../../../packages/machine/src/fixtures/rules.fixture.ts'
import { machineOf } from '../../../packages/machine/src/machines/defined.ts'
import { Prng } from '../../../packages/testkit/src/prng.ts'
import { rich } from './edited-trail.ts'
import { plainLeaf, published } from './rich-trail.ts'

const { applied } = verdicts
const range = { namespace: 'activity', partitionId: undefined, since: 0, until: Infinity }
const policyOf = ({ ledger }: LedgerDriver) => ({
  ...rich.trustPolicy,
  cluster: ledger.registry.cluster,
  witnesses: [],
  witnessesRequired: 0,
})

async function audit(driver: LedgerDriver, machines: StateMachine[] = []) {
  await driver.mark()
  const source = trailFiles(await published(driver))
  return auditAppends(range, memoryTables, (store, options) =>
    auditInto(store, source, { ...options, trustPolicy: policyOf(driver), machines }),
  )
}

const steps = () =>
  machineOf(
    { name: 'steps', version: 1, refusals: [], operations: { step: { apply: () => ({ state: 1 }) } } },
    opaque('code', 32),
  )

/** A log with one append of a subject, and the namespace `own` of an application's machine. */
async function scene(machine: StateMachine = steps()) {
  const cluster = await FixtureCluster.build({ rulesVersion: 4, operations: ['envelope', 'append', 'step', 'erase'] })
  const driver = await LedgerDriver.fromGenesis(cluster, { ...ledgerOptions, machines: [machine] })
  const own = {
    ...namespace('own', 'steps', suites.hpkeXwing, 'records'),
    application: { version: 1, code: machine.code! },
  }
  const created = [own, namespace('activity', 'log', suites.hpkeXwing, 'records')].map((each) => cluster.event(each))
  for (const signed of [...cluster.setup, ...created]) await driver.apply(keyEvent(signed))
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope({ subject: 'ada' })
  const subject = decode(keyEnvelope, envelope.head.args!).subject!
  const append = () => alice.put('', envelope.id, { namespace: 'activity', op: 'append', key: undefined })
  const call = encode(machineCall, [[toJson(undefined), emptyBytes], emptyBytes, emptyBytes])
  const step = (args = call) => alice.put('a', envelope.id, { namespace: 'own', op: 'step', args })
  const erase = (name: string) =>
    alice.command(
      {
        namespace: name,
        op: 'erase',
        keyset: idOf('records'),
        suite: suites.hpkeXwing,
        args: encode(commandArguments, { subject }),
      },
      {},
    )
  const grant = (one: Grant) =>
    driver.apply(keyEvent(cluster.event({ type: 'setGrants', client: idOf('alice'), grants: [one] })))
  const write = (...commands: Parameters<Writer['bundle']>[0]) => driver.apply(alice.bundle(commands))
  expect(await write(envelope, append())).toEqual([applied, applied])
  return { driver, subject, append, step, erase, grant, write }
}

test('no body is requested from a web server, not even ahead of the audit', async () => {
  const requested: string[] = []
  const source = httpTrail('https://host.example/', {
    async fetch(url) {
      const path = new URL(url as string).pathname.slice(1)
      requested.push(path)
      return new Response(rich.files.get(path)?.slice(), { status: rich.files.has(path) ? 200 : 404 })
    },
    signal: new AbortController().signal,
    wait: () => Promise.reject(new Error('The server is silent.')),
    onSilence() {},
  })
  const { trail } = await auditAppends(range, memoryTables, (store, options) =>
    auditInto(store, source, { ...options, trustPolicy: rich.trustPolicy }),
  )
  expect(trail).toMatchObject({ leavesReplayed: rich.size, complete: false })
  expect(requested.filter((path) => /body|bundle/.test(path)).sort()).toEqual(['tile/bundle/000', 'tile/bundle/001'])
})

test.each([1, 2, 3, 4, 5])(
  'a random log of valid and invalid commands is replayed under rules %i',
  async (rulesVersion) => {
    const cluster = await FixtureCluster.build({ rulesVersion })
    const driver = await LedgerDriver.start(cluster)
    await driveRandomly(cluster, new Prng(rulesVersion), [driver], byForm(60, 150))
    expect((await audit(driver)).trail.leavesReplayed).toBe(driver.leaves.length)
  },
)

test('the results of proofs are taken from the record', async () => {
  const { driver, alice, put } = await ledgerWithRule()
  const puts = [put('a', undefined, 'v1'), put('a', 'v0', 'v2'), put('a', 'v1', 'v2'), put('b', undefined, 'v1')]
  const decided = await driver.apply(alice.bundle(puts), () => [true, true, false, true])
  expect(decided).toEqual([applied, verdicts.changed, verdicts.proof, verdicts.notVerified])
  expect(await audit(driver)).toMatchObject({ verdicts: 'recomputed', trail: { complete: false } })
})

test('replicas cannot hide an append by recording it as rejected', async () => {
  const { driver, write, step, append } = await scene()
  vi.spyOn(driver.ledger.registry, 'grantFor').mockReturnValueOnce(undefined)
  expect(await write(append(), step())).toEqual([verdicts.grant, applied])
  await expect(audit(driver)).rejects.toThrow('ERR_AUDIT_REPLAY')
})

test('replicas cannot excuse an append by applying an erasure without its grant', async () => {
  const { driver, write, erase, grant } = await scene()
  await grant({ namespaces: '*', operations: ['append'] })
  vi.spyOn(driver.ledger.registry, 'grantFor').mockReturnValue({ namespaces: '*', operations: ['erase'] })
  expect(await write(erase('activity'))).toEqual([applied])
  await expect(audit(driver)).rejects.toThrow('ERR_AUDIT_REPLAY')
})

test.each([
  ['activity', { because: 'subject erased', logTime: expect.any(Number), eraser: { id: toHex(idOf('alice')) } }],
  ['own', undefined],
])('an applied erase in the namespace %s gives the excuse %s', async (name, excuse) => {
  const { driver, write, erase } = await scene({
    ...steps(),
    operations: ['erase'],
    accepts: () => true,
    apply: () => applied,
  })
  const command = erase(name)
  expect(
    await write(
      name === 'own'
        ? { ...command, head: { ...command.head, envelope: (await audit(driver)).owed.get(0).head.envelope } }
        : command,
    ),
  ).toEqual([applied])
  const { owed } = await audit(driver)
  expect(owed.excuses.excuseOf(owed.get(0))).toEqual(excuse)
})

test('an erasure that a rescue has carried over excuses an append', async () => {
  const { driver, subject } = await scene()
  const signed = encode(unsignedLeaf, [encode(settleLeaf, { generation: 0, subjects: [[idOf('records'), subject]] })])
  await driver.commit({ kind: leafKinds.settle, signed, body: emptyBytes, isOfRescue: true })
  await driver.mark()
  const { ledger, leaves } = driver
  const owed = new OwedWrites(range, memoryTables)
  const see = owed.ofLog(ledger.origin, leaves.length)
  for (const [index, leaf] of leaves.entries()) see({ ...plainLeaf(leaf), index })
  owed.seeEnd({
    ledger,
    policy: openPolicyChain(
      ledger.registry.policyChain(() => undefined),
      policyOf(driver),
    ),
  })
  expect(owed.excuses.excuseOf(owed.get(0))).toMatchObject({ because: 'subject erased' })
})

test("the verdicts of an application's machine are recomputed only if it is given", async () => {
  const { driver, write, step } = await scene({ ...steps(), apply: () => applied })
  await write(step(), step())
  expect((await audit(driver)).owed.count).toBe(1)
  await expect(audit(driver, [steps()])).rejects.toThrow('ERR_AUDIT_REPLAY')
})

test('a quota may be used up by a command that a missing machine has rejected', async () => {
  const { driver, write, step, append, grant } = await scene()
  await driver.drive({ kind: entryKinds.mark, logTime: driver.now + 60_000 })
  const malformed = step(Uint8Array.of(0xff))
  await grant({ namespaces: '*', operations: ['append', 'step'], bytesPerMinute: malformed.head.ciphertext!.bytes })
  expect(await write(malformed, append())).toEqual([verdicts.command, verdicts.limit])
  for (const machines of [[], [steps()]]) expect((await audit(driver, machines)).owed.count).toBe(1)
  expect((await audit(driver)).verdicts).toBe('signed')
})

test("a log that is not replayed must not know key events that the root log's trail lacks", async () => {
  const [{ driver: root }, { driver, grant }] = [await scene(), await scene()]
  await grant({ namespaces: '*', operations: ['append'] })
  await driver.mark()
  const { ledger, leaves } = driver
  const chain = ledger.registry.policyChain(() => undefined)
  const cover = (registry: typeof ledger.registry) => {
    const owed = new OwedWrites({ ...range, until: 1 }, memoryTables)
    const see = owed.ofLog(ledger.origin, leaves.length, registry)
    for (const [index, leaf] of leaves.entries()) see({ ...plainLeaf(leaf), index })
    owed.seeEnd({ ledger, policy: openPolicyChain(chain, policyOf(driver)) })
    owed.requireCoverage(true)
  }
  cover(ledger.registry)
  expect(() => cover(root.ledger.registry)).toThrow("knows key events that the root log's trail lacks")
})
