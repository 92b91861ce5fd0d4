import { encode } from '@cipherlog/core'
import { elgamalIdentity, verifyElgamalRekey } from '@cipherlog/crypto/evaluate/elgamal'
import { labelledHash, labels } from '@cipherlog/crypto/hash'
import { encryptElgamal, openElgamal, rekeyElgamal } from '@cipherlog/crypto/seal'
import { contextBytes, suites, verdicts, type CommandHead } from '@cipherlog/format'
import { movedSums } from '@cipherlog/format/rekey'
import { amount, freshElgamalKey, hourMs, keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque, seededRandom } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import type { NeededProof } from '../state/entry.ts'
import {
  byFirstByte,
  contentsOf,
  firstDifference,
  LedgerDriver,
  replayLeaves,
} from '../fixtures/ledger-driver.fixture.ts'

const { applied, atomic, changed, command, gate, grant, proof: badProof } = verdicts
const keyOfCell = (name: string) => opaque(`key ${name}`, 33)

/** Amounts are proven by their first byte, and rekeys really. */
const verified = (proofs: readonly NeededProof[]): boolean[] =>
  proofs.map((check) => {
    const { verificationKey: keys, statement, proof } = check
    if (keys.length !== 128) return byFirstByte([check])[0]!
    return verifyElgamalRekey({ keys, context: statement.subarray(0, 32), shifts: statement.subarray(32) }, proof)
  })

/** A counter whose key was replaced, with an hour of grace, and a reader who may rekey. */
async function rotated({ rulesVersion = 3 } = {}) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const operations = ['add', 'rekey']
  await driver.apply(keyEvent(cluster.event(cluster.addClient('ria', [{ namespaces: 'revenue', operations }]))))
  const [alice, ria] = [new Writer(cluster), new Writer(cluster, 'ria')]
  for (const writer of [alice, ria]) await driver.apply(writer.open())
  const newer = freshElgamalKey()
  const rotate = async (keyEpoch: number, keys = newer) => {
    const version = cluster.elgamalVersion('amounts', keyEpoch, keys)
    await driver.apply(keyEvent(cluster.event(cluster.addKeyVersion('amounts', keyEpoch, version))))
    await driver.apply(keyEvent(cluster.event(cluster.activate('amounts', keyEpoch, version, hourMs))))
  }
  const slices = (name: string) => driver.ledger.reads.cell('revenue', keyOfCell(name))!.cell.slices
  const shape = (name: string) => slices(name).map(({ keyEpoch, count }) => `${keyEpoch}: ${count}`)
  /** The command that moves these cells as a reader sees them now. */
  const rekey = (
    names: readonly string[],
    {
      from = 1,
      to = 2,
      secrets = [cluster.elgamal.secretKey, newer.secretKey],
      change = {} as Partial<CommandHead>,
    } = {},
  ) => {
    const sums = names.map((name) => slices(name).find(({ keyEpoch }) => keyEpoch === from)?.sum ?? elgamalIdentity)
    const head = {
      namespace: 'revenue',
      op: 'rekey',
      key: keyOfCell(names[0]!),
      keyset: idOf('amounts'),
      suite: suites.elgamalBjj,
      keyEpoch: to,
      ...change,
    }
    const made = ria.command(head, {})
    const context = labelledHash(labels.context, contextBytes(cluster.id, ria.id, made.head))
    const input = { from: secrets[0]!, to: secrets[1]!, sums, context, random: seededRandom('rekey') }
    const { shifts, proof } = rekeyElgamal(input)
    const moved = names.map((name, i) => ({
      key: keyOfCell(name),
      c1: shifts.slice(128 * i, 128 * i + 64),
      shift: shifts.slice(128 * i + 64, 128 * i + 128),
    }))
    const ciphertext = encode(movedSums, { from, sums: moved })
    const { head: withRefs, bodies } = ria.command(head, { ciphertext, proof })
    return { head: { ...withRefs, commandId: made.head.commandId }, bodies }
  }
  const open = (name: string, secretKey = newer.secretKey) =>
    openElgamal({ secretKey, ciphertext: slices(name)[0]!.sum, max: 1000n })
  /** Under the new key. */
  const add = (name: string, value: bigint) => {
    const { publicKey } = newer
    const { ciphertext } = encryptElgamal({ publicKey, amount: value, random: seededRandom(`${name} ${value}`) })
    return alice.add(name, ciphertext, undefined, { keyEpoch: 2 })
  }
  return { cluster, driver, alice, ria, newer, rotate, slices, shape, rekey, open, add }
}

describe('a rekey', () => {
  test('merges the old slice of each cell into the new one, with the same result after a replay and a restart', async () => {
    const { cluster, driver, alice, ria, rotate, shape, rekey, open, add } = await rotated()
    await driver.apply(alice.bundle([alice.add('x', amount(cluster, 5n)), alice.add('y', amount(cluster, 7n))]))
    await rotate(2)
    await driver.apply(alice.bundle([add('x', 20n)]))
    await driver.mark()
    expect(shape('x')).toEqual(['1: 1', '2: 1'])
    expect(await driver.apply(ria.bundle([rekey(['x', 'y'])]), verified)).toEqual([applied])
    await driver.apply(alice.bundle([add('y', 1n)]))
    await driver.mark()
    expect([shape('x'), shape('y')]).toEqual([['2: 2'], ['2: 2']])
    expect([await open('x'), await open('y')]).toEqual([25n, 8n])
    const records = driver.leaves.map(({ record }) => record)
    expect(firstDifference(records, await replayLeaves(driver.leaves, verified))).toBeUndefined()
    const before = await contentsOf(driver.state)
    await driver.reopen()
    expect(await contentsOf(driver.state)).toBe(before)
    expect(shape('x')).toEqual(['2: 2'])
  })

  test('skips a slice that has been added to in the meantime, and moves the others', async () => {
    const { cluster, driver, alice, ria, rotate, shape, rekey, open } = await rotated()
    await driver.apply(alice.bundle(['x', 'y', 'z'].map((name) => alice.add(name, amount(cluster, 5n)))))
    await rotate(2)
    await driver.mark()
    const late = (name: string) => alice.bundle([alice.add(name, amount(cluster, 30n))])
    const first = rekey(['x', 'y', 'z'])
    await driver.apply(late('x'))
    await driver.mark()
    await driver.apply(late('y'))
    expect(await driver.apply(ria.bundle([first]), verified)).toEqual([applied])
    // Behind the rekey: the next one moves it.
    await driver.apply(late('z'))
    await driver.mark()
    expect(['x', 'y', 'z'].map(shape)).toEqual([['1: 2'], ['1: 2'], ['1: 1', '2: 1']])
    expect(await driver.apply(ria.bundle([rekey(['x', 'y', 'z'])]), verified)).toEqual([applied])
    await driver.mark()
    expect(['x', 'y', 'z'].map(shape)).toEqual([['2: 2'], ['2: 2'], ['2: 2']])
    for (const name of ['x', 'y', 'z']) expect(await open(name)).toBe(35n)
    expect(await driver.apply(ria.bundle([first]), verified)).toEqual([changed])
  })

  test('may skip key versions, but never goes back to an older one', async () => {
    const { cluster, driver, alice, ria, newer, rotate, slices, rekey } = await rotated()
    await driver.apply(alice.bundle([alice.add('x', amount(cluster, 5n))]))
    const third = freshElgamalKey()
    await rotate(2)
    await rotate(3, third)
    await driver.mark()
    const { secretKey } = cluster.elgamal
    expect(
      await driver.apply(ria.bundle([rekey(['x'], { to: 3, secrets: [secretKey, third.secretKey] })]), verified),
    ).toEqual([applied])
    await driver.mark()
    expect(slices('x')).toMatchObject([{ keyEpoch: 3, count: 1 }])
    const back = rekey(['x'], { from: 3, to: 2, secrets: [third.secretKey, newer.secretKey] })
    expect(await driver.apply(ria.bundle([back]), verified)).toEqual([gate])
  })

  test('is undone with its atomic bundle', async () => {
    const { cluster, driver, alice, ria, rotate, shape, rekey } = await rotated()
    await driver.apply(alice.bundle([alice.add('x', amount(cluster, 5n))]))
    await rotate(2)
    await driver.mark()
    const { stateRoot } = driver.batchRecord
    const forbidden = ria.add('x', amount(cluster, 1n), undefined, { namespace: 'votes' })
    const together = ria.bundle([rekey(['x']), forbidden], { atomic: true })
    expect(await driver.apply(together, verified)).toEqual([atomic, grant])
    await driver.mark()
    expect(shape('x')).toEqual(['1: 1'])
    expect(driver.batchRecord.stateRoot).toEqual(stateRoot)
  })

  test('is rejected without a grant, with another key, and under rules 2', async () => {
    const { cluster, driver, alice, ria, rotate, shape, rekey } = await rotated()
    await driver.apply(alice.bundle([alice.add('x', amount(cluster, 5n))]))
    await rotate(2)
    await driver.mark()
    const wrongKey = rekey(['x'], { secrets: [cluster.elgamal.secretKey, freshElgamalKey().secretKey] })
    expect(await driver.apply(ria.bundle([wrongKey]), verified)).toEqual([badProof])
    // Proven for another client's command.
    expect(await driver.apply(alice.bundle([rekey(['x'])]), verified)).toEqual([badProof])
    const bob = new Writer(cluster, 'bob')
    await driver.apply(bob.open())
    expect(await driver.apply(bob.bundle([rekey(['x'])]), verified)).toEqual([grant])
    const unproven = rekey(['x'])
    const { proof: _proof, ...head } = unproven.head
    const bare = { head, bodies: { ciphertext: unproven.bodies.ciphertext } }
    expect(await driver.apply(ria.bundle([bare]), verified)).toEqual([command])
    await driver.mark()
    expect(shape('x')).toEqual(['1: 1'])

    const older = await rotated({ rulesVersion: 2 })
    await older.driver.apply(older.alice.bundle([older.alice.add('x', amount(older.cluster, 5n))]))
    await older.rotate(2)
    await older.driver.mark()
    expect(await older.driver.apply(older.ria.bundle([older.rekey(['x'])]), verified)).toEqual([command])
  })
})
