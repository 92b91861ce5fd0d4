/** Audits and rescues accept zeros for rejected and aborted commands, and for no others. */
import { auditTrail, trailFiles } from '@cipherlog/audit'
import { suites, verdicts, verifyLeaf } from '@cipherlog/format'
import { createInlineVerifier } from '@cipherlog/proof'
import { withoutBodies } from '@cipherlog/storage'
import { FixtureCluster, keyEvent, namespace, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import { rejectAndAbort } from '../../../packages/machine/src/fixtures/discarded-bodies.fixture.ts'
import { LedgerDriver, ledgerOptions } from '../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { ledgerWithRule } from '../../../packages/machine/src/fixtures/rules.fixture.ts'
import { absent, transacting } from '../../../packages/machine/src/fixtures/transactions.fixture.ts'
import { machineOf } from '../../../packages/machine/src/machines/defined.ts'
import { backup, policyOf, rescue, survivor } from './rescued-logs.ts'
import { published } from './rich-trail.ts'

/** Overwrites a body of a log, as a node or a failing disk does. */
function zero({ leaves }: LedgerDriver, leaf: number, command = 0): void {
  const { record: entry, signed, trailBody } = leaves[leaf]!
  const { bundle, decided } = verifyLeaf({ entry, signed }, 'proven')
  leaves[leaf] = { ...leaves[leaf]!, trailBody: withoutBodies({ bundle: bundle!, decided }, trailBody, [command]) }
}

const leafWith = ({ leaves }: LedgerDriver, verdict: number): number =>
  leaves.findLastIndex((leaf) => leaf.verdicts.includes(verdict))

interface Logs {
  readonly cluster: FixtureCluster
  readonly root: LedgerDriver
  readonly group?: LedgerDriver
}

/** The codes of all problems and findings. */
async function audit({ cluster, root, group }: Logs, { isLive = false, replay = true } = {}): Promise<string[]> {
  const sourceOf = async (log: LedgerDriver) => (await log.mark(), { ...trailFiles(await published(log)), isLive })
  const { problems, findings } = await auditTrail(await sourceOf(root), {
    trustPolicy: policyOf(cluster),
    verifier: createInlineVerifier(),
    groups: group === undefined ? [] : [await sourceOf(group)],
    replay,
  })
  return [...problems, ...findings].map(({ code }) => code)
}

describe('an audit', () => {
  test('says nothing of rejected and aborted bodies, whether the aborted ones are overwritten yet or not', async () => {
    const logs = await rejectAndAbort()
    expect(await audit(logs)).toEqual([])
    for (const at of [0, 2]) zero(logs.group, logs.prepares[at]!)
    expect(await audit(logs)).toEqual([])
  })

  test.for([false, true])('refuses zeros in an applied body and in a committed prepare (live: %s)', async (isLive) => {
    const logs = await rejectAndAbort()
    zero(logs.group, leafWith(logs.group, verdicts.changed))
    zero(logs.group, logs.prepares[1]!)
    expect(await audit(logs, { isLive })).toEqual(['ERR_AUDIT_BODY', 'ERR_AUDIT_BODY'])
  })

  test('refuses zeros in an open prepare, unless the log may have aborted it while it was read', async () => {
    const logs = await transacting({ rulesVersion: 8 })
    await logs.alice.prepare([logs.alice.put('a')])
    zero(logs.group, leafWith(logs.group, verdicts.prepared))
    expect([await audit(logs), await audit(logs, { isLive: true })]).toEqual([['ERR_AUDIT_BODY'], ['erased']])
  })

  test('accepts the zeros of an older rejection only after the raise, and never those of an older abort', async () => {
    const logs = await rejectAndAbort(7)
    const { cluster, root, group, prepares } = logs
    zero(group, leafWith(group, verdicts.changed), 1)
    zero(group, prepares[0]!)
    expect(await audit(logs, { isLive: true })).toEqual(['ERR_AUDIT_BODY', 'ERR_AUDIT_BODY'])
    await root.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 8 })))
    expect(await audit(logs)).toEqual(['ERR_AUDIT_BODY'])
  })

  test("refuses zeros in a rejected command of an application's machine, even without a replay", async () => {
    const operations = { step: { apply: () => ({ state: 1 }) } }
    const machine = machineOf({ name: 'steps', version: 1, refusals: [], operations }, opaque('code', 32))
    const cluster = await FixtureCluster.build({ rulesVersion: 8 })
    const root = await LedgerDriver.fromGenesis(cluster, { ...ledgerOptions, machines: [machine] })
    const application = { version: 1, code: machine.code }
    const own = cluster.event({ ...namespace('own', 'steps', suites.hpkeXwing, 'records'), application })
    for (const signed of [...cluster.setup, own]) await root.apply(keyEvent(signed))
    const alice = new Writer(cluster)
    await root.apply(alice.open())
    const [verdict] = await root.apply(alice.bundle([alice.put('a', alice.envelope().id, { namespace: 'own' })]))
    expect(verdict).not.toBe(verdicts.applied)
    expect(await audit({ cluster, root }, { replay: false })).toEqual(['not replayed'])
    zero(root, root.ledger.treeSize - 2)
    expect(await audit({ cluster, root }, { replay: false })).toEqual(['ERR_AUDIT_BODY', 'not replayed'])
  })

  test('replays a proven put whose rejection has removed its proof, and the proofs after it', async () => {
    const { cluster, driver: root, alice, put } = await ledgerWithRule(8)
    const puts = [put('a', undefined, 'x', { args: { indexes: 1 } }), put('a', 'y', 'z'), put('a', undefined, 'x')]
    expect(await root.apply(alice.bundle(puts))).toEqual([verdicts.indexes, verdicts.changed, verdicts.applied])
    expect(await audit({ cluster, root })).toEqual([])
  })
})

describe('a rescue', () => {
  async function prepared() {
    const logs = await transacting({ rulesVersion: 8 })
    const [descriptor, leaf] = [logs.begin(), logs.group.ledger.treeSize]
    const part = logs.alice.part([logs.alice.put('a')], descriptor)
    await logs.group.apply(part)
    await logs.group.mark()
    const copiesIn = (trails: readonly Map<string, Uint8Array>[]): number =>
      trails
        .flatMap((files) => [...files.values()])
        .reduce(
          (sum, file) =>
            sum + Buffer.from(file).toString('hex').split(Buffer.from(part.body).toString('hex')).length - 1,
          0,
        )
    return { ...logs, descriptor, leaf, copiesIn }
  }

  test('between a commit and its second leaf finishes the transaction with its value', async () => {
    const { cluster, root, group, descriptor, decide, copiesIn } = await prepared()
    await decide(descriptor)
    const { has, files } = await rescue(cluster, [await backup(root, group)])
    expect([has('a'), copiesIn(files)]).toEqual([true, 2])
  })

  test('just before an abort overwrites the prepare', async () => {
    const { cluster, root, group, descriptor, decide, copiesIn } = await prepared()
    await decide(descriptor, false)
    const { has, files, ledger } = await rescue(cluster, [await survivor(root, group)])
    expect([has('a'), copiesIn(files), ledger.registry.rulesVersion]).toEqual([false, 0, 8])
  })

  test('to a time before the raise names the zeros of an older rejection as a gap, and keeps the value that won', async () => {
    const { cluster, root, group, alice } = await transacting({ rulesVersion: 7 })
    await alice.write(alice.put('taken', absent), alice.put('taken', absent))
    for (const log of [group, root]) await log.mark()
    const [leaf, time] = [leafWith(group, verdicts.changed), Math.max(root.now, group.now)]
    root.now = group.now = time + 5
    await root.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 8 })))
    await root.mark()
    zero(group, leaf, 1)
    const [sources, position] = [[await backup(root, group)], `${group.ledger.origin}#${leaf}.1`]
    expect((await rescue(cluster, sources)).plan.gaps).toEqual([])

    // Nodes and auditors of rules 7 require that body, and nothing in the restored logs shows the raise.
    const { plan, has, ledger, audit: auditNext } = await rescue(cluster, sources, time, undefined, [position])
    expect(plan).toMatchObject({ holes: [{ position }], lostValues: [] })
    expect([has('taken'), ledger.registry.rulesVersion]).toEqual([true, 7])
    expect((await auditNext()).problems.map(({ code }) => code)).toEqual(['ERR_AUDIT_BODY'])
  })

  test('to a time before an abort loses nothing by the zeros that the abort has left', async () => {
    const { cluster, root, group, descriptor, leaf, decide, learn } = await prepared()
    const time = Math.max(root.now, group.now)
    root.now = group.now = time + 5
    await decide(descriptor, false)
    await learn()
    await group.mark()
    zero(group, leaf)
    const { plan } = await rescue(cluster, [await backup(root, group)], time)
    expect(plan).toMatchObject({ gaps: [], holes: [], lostValues: [] })
  })
})
