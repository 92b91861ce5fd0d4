import { encode } from '@cipherlog/core'
import { commandArguments, verdicts, verifyLeaf } from '@cipherlog/format'
import { FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { expect, test } from 'vitest'
import { LedgerDriver } from '../fixtures/ledger-driver.fixture.ts'
import { ledgerWithRule } from '../fixtures/rules.fixture.ts'
import { absent, transacting } from '../fixtures/transactions.fixture.ts'

const { applied, changed, atomic, grant, prepared, indexes } = verdicts

/** The verdicts of the newest leaf, each with the state of its body. */
function newest({ leaves }: LedgerDriver) {
  const { record: entry, signed, trailBody: body } = leaves.findLast(({ verdicts }) => verdicts.length > 0)!
  const { decided, bodies } = verifyLeaf({ entry, signed, body }, 'proven')
  return decided.map((verdict, command) => [verdict, bodies[command]])
}

async function started(rulesVersion: number) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const create = (name: string) => alice.put(name, envelope.id, { args: encode(commandArguments, absent) })
  return { driver, alice, envelope, create }
}

test.for([
  [7, 'intact'],
  [8, 'zeros'],
] as const)('under rules %i a rejected body enters the trail as %s, also beside wraps', async ([rules, state]) => {
  const { driver, alice, create } = await started(rules)
  await driver.apply(alice.bundle([create('a'), create('a'), create('b')]))
  expect(newest(driver)).toEqual([
    [applied, 'intact'],
    [changed, state],
    [applied, 'intact'],
  ])
  await driver.apply(alice.bundle([alice.envelope({ subject: 'ada' }), create('a'), create('c')]))
  expect(newest(driver).slice(1)).toEqual([
    [changed, state],
    [applied, 'intact'],
  ])
  await driver.apply(alice.bundle([create('d'), create('a')], { atomic: true }))
  expect(newest(driver)).toEqual([
    [atomic, state],
    [changed, state],
  ])
})

test('the entry that a replica has stored keeps its bytes', async () => {
  const { driver, alice, create } = await started(8)
  const proposal = alice.bundle([create('a'), create('a')])
  const body = Buffer.from(proposal.body)
  await driver.apply({ ...proposal, body })
  expect(body).toEqual(Buffer.from(proposal.body))
})

test("a body for a namespace that does not exist stays, because an application's machine may get that name", async () => {
  const { driver, alice, envelope } = await started(8)
  await driver.apply(alice.bundle([alice.put('a', envelope.id, { namespace: 'later' })]))
  expect(newest(driver)).toEqual([[grant, 'intact']])
})

test('a prepare keeps its bodies, and a rejected part does not', async () => {
  const { group, alice } = await transacting({ rulesVersion: 8 })
  await alice.prepare([alice.put('a')])
  expect(newest(group)).toEqual([[prepared, 'intact']])
  await alice.prepare([alice.put('a')])
  expect(newest(group)).toEqual([[verdicts.locked, 'zeros']])
})

test('a rejected proven put has the form that an erasure leaves, with or without its proof', async () => {
  const { driver, alice, put } = await ledgerWithRule(8)
  await driver.apply(alice.bundle([put('a', 'x', 'y'), put('b', undefined, 'y', { args: { indexes: 1 } })]))
  expect(newest(driver)).toEqual([
    [changed, 'zeros'],
    [indexes, 'zeros'],
  ])
})

test('a thousand rejections are no erasure, and make no snapshot due that applied writes would not', async () => {
  const due = async (nameOf: (count: number) => string) => {
    const { driver, alice, create } = await started(8)
    for (let count = 0; count < 1000; count += 100) {
      await driver.apply(alice.bundle(Array.from({ length: 100 }, (_, each) => create(nameOf(count + each)))))
      await driver.mark()
    }
    expect(driver.ledger.erasures.newest).toBeUndefined()
    return driver.closed.map(({ snapshotDue }) => snapshotDue)
  }
  expect(await due(() => '0000')).toEqual(await due((count) => String(count).padStart(4, '0')))
})
