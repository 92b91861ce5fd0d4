/**
 * The golden replay of rules 8. Their first released meaning is replayed for ever, so a change of these figures is a fault of the
 * change. Never record them again.
 */
import { concatBytes, decode, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { leafKinds, leafRecord, verdictName } from '@cipherlog/format'
import { FixtureCluster, keyEvent, Writer } from '@cipherlog/testkit/paper-cluster'
import { expect, test } from 'vitest'
import { rejectAndAbort } from './fixtures/discarded-bodies.fixture.ts'
import { contentsOf, LedgerDriver } from './fixtures/ledger-driver.fixture.ts'
import { driveOmissions } from './fixtures/omissions.fixture.ts'
import { drivePermanentLogs } from './fixtures/permanent-logs.fixture.ts'
import { driveSuccessors } from './fixtures/successors.fixture.ts'

/** The tree covers the records. The bodies of the trail and the state, which snapshots hold, are beside it. */
async function figuresOf({ leaves, closed, state }: LedgerDriver) {
  const records = leaves.flatMap(({ kind, record }) =>
    kind === leafKinds.batchRecord ? [] : decode(leafRecord, record),
  )
  const bundles = records.filter(({ kind }) => kind === leafKinds.commandBundle)
  return {
    verdicts: bundles.map(({ verdicts }) => verdicts!.map(verdictName).join(' ')),
    numbers: bundles.flatMap(({ numbers }) => numbers?.join(' ') ?? []),
    aborted: records.flatMap(({ aborted }) => aborted?.join(' ') ?? []),
    root: toHex(closed.at(-1)!.rootHash),
    bodies: toHex(sha256(concatBytes(...leaves.map(({ trailBody }) => trailBody)))),
    state: toHex(sha256(utf8(await contentsOf(state)))),
  }
}

test('a root log that is raised to rules 8 gives the recorded verdicts, numbers, root, bodies and state', async () => {
  const operations = ['envelope', 'put', 'append', 'erase']
  const cluster = await FixtureCluster.build({ rulesVersion: 7, operations })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 8 })))
  await driveOmissions(cluster, driver, alice)
  await driveSuccessors(cluster, driver)
  await drivePermanentLogs(cluster, driver, alice)
  expect(await figuresOf(driver)).toMatchInlineSnapshot(`
    {
      "aborted": [],
      "bodies": "170ceb16a224dd4ba49cbc5d21a8d4815e63e3f67f58f6480d1509ce0a8318f1",
      "numbers": [
        "0 1 2 2 2",
        "0 0 0 1 0",
        "0 0 1 2 2",
        "0 3",
      ],
      "root": "c4d3ef6541ef43854390df1ca13bda677b06c2d1e6a513878be76bb8efad5e33",
      "state": "cf57c6cec9c46202f284deb2563bf2d8f0a9ac2f358f5c4c1d483af86c88ad73",
      "verdicts": [
        "applied applied applied applied applied",
        "omitted applied omitted applied applied",
        "applied",
        "applied",
        "applied",
        "repeated applied",
        "repeated applied",
        "applied",
        "repeated repeated repeated applied",
        "applied",
        "applied applied",
        "applied applied applied applied applied",
        "applied permanent applied applied permanent",
        "applied permanent applied applied applied",
        "permanent",
        "applied applied",
      ],
    }
  `)
})

test('a group under rules 8 gives the recorded verdicts, aborted prepares, root, bodies and state', async () => {
  expect(await figuresOf((await rejectAndAbort()).group)).toMatchInlineSnapshot(`
    {
      "aborted": [
        "5 7",
      ],
      "bodies": "57f308554b0a3f2b680bfef82fdb165ae25f4dc92b35a790930ebfffa1da7e23",
      "numbers": [],
      "root": "3438d40b4a29d85b382faa9e89a910c87ac7c2ba70d80f1bfa11cae6a69fe189",
      "state": "626eafb7b8488f21a2d9b0a8216875bc74fefd12ecf8b7d281a3559e8f89274d",
      "verdicts": [
        "applied",
        "applied changed",
        "prepared",
        "prepared",
        "prepared",
        "applied",
      ],
    }
  `)
})
