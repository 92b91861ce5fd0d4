import { encode } from '@cipherlog/core'
import { commandArguments, verdicts, type CommandArguments, type Condition } from '@cipherlog/format'
import { routingKeyOf, rangeContains } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { seed } from '@cipherlog/testkit/seed'
import { describe, expect, test } from 'vitest'
import { keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { firstGroup, opening, split } from '../fixtures/groups.fixture.ts'
import { deleteExpired, firstDifference, LedgerDriver, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'

const { applied, changed, repeated, atomic, command: notTaken } = verdicts

const keyOf = (name: string) => opaque(`key ${name}`, 33)
const at = (leaf: number, command = 0, generation = 0): Condition => ({ position: { generation, leaf, command } })
const absent: Condition = {}

async function started(rulesVersion = 3) {
  const cluster = await FixtureCluster.build({ rulesVersion })
  const driver = await LedgerDriver.start(cluster)
  const alice = new Writer(cluster)
  await driver.apply(alice.open())
  const envelope = alice.envelope()
  await driver.apply(alice.bundle([envelope]))
  const write = (op: 'put' | 'delete', name: string, condition?: Condition, others: CommandArguments = {}) => {
    const args = condition === undefined ? {} : { args: encode(commandArguments, { ...others, condition }) }
    return alice.put(name, envelope.id, { op, ...args })
  }
  const put = (name: string, condition?: Condition, others?: CommandArguments) => write('put', name, condition, others)
  const remove = (name: string, condition?: Condition) => write('delete', name, condition)
  return { cluster, driver, alice, envelope, put, remove }
}

describe('a condition', () => {
  test('lets only one of two writers succeed if both have read the same value', async () => {
    const { driver, alice, put } = await started()
    const leaf = driver.ledger.treeSize
    expect(await driver.apply(alice.bundle([put('a', absent), put('a', absent)]))).toEqual([applied, changed])
    expect(await driver.apply(alice.bundle([put('a', at(leaf))]))).toEqual([applied])
    const value = driver.ledger.reads.value('orders', keyOf('a'))
    expect(await driver.apply(alice.bundle([put('a', at(leaf))]))).toEqual([changed])
    expect(driver.ledger.reads.value('orders', keyOf('a'))).toEqual(value)
  })

  test('is not evaluated again for a resent bundle, which gets its first answer', async () => {
    const { driver, alice, put } = await started()
    const bundle = alice.bundle([put('a', absent), put('a', absent)])
    expect(await driver.apply(bundle)).toEqual([applied, changed])
    expect(await driver.commit(bundle)).toMatchObject({
      outcome: 'duplicate',
      answer: { verdicts: [applied, changed] },
    })
  })

  test('matches only the exact command and generation, not neighbouring ones', async () => {
    const { driver, alice, put } = await started()
    const leaf = driver.ledger.treeSize
    await driver.apply(alice.bundle([put('x'), put('a'), put('y')]))
    const wrong = [at(leaf), at(leaf, 2), at(leaf + 1, 1), at(leaf - 1, 1), at(leaf, 1, 1), absent]
    expect(await driver.apply(alice.bundle(wrong.map((condition) => put('a', condition))))).toEqual(
      wrong.map(() => changed),
    )
    expect(await driver.apply(alice.bundle([put('a', at(leaf, 1))]))).toEqual([applied])
  })

  test('also applies to deletions, and treats a deleted name as absent', async () => {
    const { driver, alice, put, remove } = await started()
    const leaf = driver.ledger.treeSize
    await driver.apply(alice.bundle([put('a')]))
    expect(await driver.apply(alice.bundle([remove('a', at(leaf, 7)), remove('a', at(leaf))]))).toEqual([changed, 0])
    expect(driver.ledger.reads.value('orders', keyOf('a'))).toBeUndefined()
    expect(await driver.apply(alice.bundle([put('a', at(leaf)), put('a', absent)]))).toEqual([changed, applied])
  })

  test('considers the newest value under both keys of a name', async () => {
    const { driver, alice, put } = await started()
    const leaf = driver.ledger.treeSize
    await driver.apply(alice.bundle([put('older spelling')]))
    const other = { otherKey: keyOf('older spelling') }
    expect(await driver.apply(alice.bundle([put('a', other)]))).toEqual([changed])
    expect(await driver.apply(alice.bundle([put('a', { ...at(leaf), ...other })]))).toEqual([applied])
    expect(await driver.apply(alice.bundle([put('a', { ...at(leaf), ...other })]))).toEqual([changed])
    expect(await driver.apply(alice.bundle([put('a', { ...at(leaf + 2), ...other })]))).toEqual([applied])
  })

  test('does not depend on when a replica deletes values that have expired', async () => {
    const { driver, alice, put } = await started()
    const names = ['a', 'b']
    const expiry = { type: 'after', ms: 1000 } as const
    await driver.apply(alice.bundle(names.map((name) => put(name, absent, { expiry }))))
    driver.now += 1000
    await driver.apply(alice.bundle([put('later')]))
    const unwritten: Condition = { unwrittenUntil: driver.now + 1000 }
    const before = await driver.apply(alice.bundle([put('a', unwritten)]))
    expect(await deleteExpired(driver)).toBe(1)
    expect([before, await driver.apply(alice.bundle([put('b', unwritten)]))]).toEqual([[applied], [applied]])
  })

  test('does not depend on when a replica deletes the data of other groups', async () => {
    const { cluster, root, group, envelope } = await firstGroup()
    const halves = await split(root, group, 1, routingKeyOf('orders', Uint8Array.of(0x80)))
    const isIn = (half: LedgerDriver, name: string) =>
      rangeContains(half.ledger.range!, routingKeyOf('orders', keyOf(name)))
    const half = halves.find((each) => !isIn(each, 'a'))!
    const [first, second] = Array.from({ length: 99 }, (_, i) => `${i}`).filter((name) => isIn(half, name))
    const alice = new Writer(cluster, 'alice', half.ledger)
    await half.apply(opening(alice, half))
    const args = encode(commandArguments, { condition: { otherKey: keyOf('a') } })
    const put = (name: string) => half.apply(alice.bundle([alice.put(name, envelope, { args })]))
    const before = await put(first!)
    for await (const key of half.ledger.outOfRangeKeys()) half.state.delete(key)
    expect([before, await put(second!)]).toEqual([[applied], [applied]])
  })

  test('that fails rejects its whole atomic bundle, and may refer to an earlier write of the same bundle', async () => {
    const { driver, alice, put, remove } = await started()
    const leaf = driver.ledger.treeSize
    expect(await driver.apply(alice.bundle([put('a', absent), put('b', at(3))], { atomic: true }))).toEqual([
      atomic,
      changed,
    ])
    expect(driver.ledger.reads.value('orders', keyOf('a'))).toBeUndefined()
    const concatenated = [put('a', absent), remove('a', at(leaf + 1)), put('a', absent)]
    expect(await driver.apply(alice.bundle(concatenated, { atomic: true }))).toEqual([applied, applied, applied])
  })

  test('is checked after the idempotency key, so a rerun job counts as a repetition even if its condition fails', async () => {
    const { driver, alice, put } = await started()
    const idempotencyKey = { key: opaque('key', 32), content: opaque('content', 32) }
    const run = (condition: Condition) => driver.apply(alice.bundle([put('a', condition, { idempotencyKey })]))
    expect(await run(at(1))).toEqual([changed])
    expect(await run(absent)).toEqual([applied])
    expect(await run(absent)).toEqual([repeated])
  })

  test('still holds after a restore, for values written before it', async () => {
    const { cluster, driver, alice, put } = await started()
    const leaf = driver.ledger.treeSize
    await driver.apply(alice.bundle([put('a'), put('b')]))
    const { size: treeSize, rootHash } = (await driver.mark())!
    const end = { treeSize, rootHash }
    const next = await driver.restored(cluster.groupStart(driver.ledger, end, ['n1', 'n2', 'n3'], { generation: 1 }))
    const start = next.closed[0]!
    await next.apply(alice.open({ generation: 1, seen: { treeSize: start.size, rootHash: start.rootHash } }))
    const place = next.ledger.treeSize
    const bundle = [put('a', at(leaf, 0, 1)), put('a', at(leaf)), put('a', at(place, 1)), put('a', at(place, 1, 1))]
    expect(await next.apply(alice.bundle(bundle, { generation: 1 }))).toEqual([changed, applied, changed, applied])
  })

  test('is refused by older rules, by other machines and if it is not encoded as it must be', async () => {
    for (const rules of [1, 2]) {
      const { driver, alice, put } = await started(rules)
      expect(await driver.apply(alice.bundle([put('a', absent), put('a')]))).toEqual([notTaken, applied])
    }
    const { cluster, driver, alice, envelope, put } = await started(2)
    await driver.apply(keyEvent(cluster.event({ type: 'setRules', rulesVersion: 3 })))
    const args = encode(commandArguments, { condition: absent })
    const others = [alice.append(envelope.id, { args }), alice.put('a', envelope.id, { args: args.slice(0, -1) })]
    expect(await driver.apply(alice.bundle([...others, put('a', absent)]))).toEqual([notTaken, notTaken, applied])
  })
})

test(`random conditions match a plain map, on restarting replicas and for auditors (seed ${seed})`, async () => {
  const random = new Prng(seed)
  const { driver, alice, put, remove } = await started()
  let twin = new Map<string, string>()
  const counts = { applied: 0, changed: 0 }
  for (let i = 0; i < 400; i++) {
    const leaf = driver.ledger.treeSize
    const isAtomic = random.chance(0.3)
    const next = new Map(twin)
    const writes = Array.from({ length: random.between(1, 5) }, (_, command) => {
      const name = `${random.between(0, 3)}`
      const asks = random.pick(['nothing', 'absent', 'newest', 'newest', 'any'])
      const place = asks === 'any' ? `${random.between(2, leaf)}.${random.between(0, 4)}` : next.get(name)
      const [placeLeaf, placeCommand] = (place ?? '').split('.').map(Number)
      const wanted = asks === 'absent' || place === undefined ? undefined : place
      const holds = asks === 'nothing' || next.get(name) === wanted
      const condition = asks === 'nothing' ? undefined : wanted === undefined ? absent : at(placeLeaf!, placeCommand)
      const isPut = random.chance(0.7)
      if (holds && isPut) next.set(name, `${leaf}.${command}`)
      else if (holds) next.delete(name)
      return { command: (isPut ? put : remove)(name, condition), verdict: holds ? applied : changed }
    })
    const failed = isAtomic && writes.some(({ verdict }) => verdict === changed)
    const expected = writes.map(({ verdict }) => (failed && verdict === applied ? atomic : verdict))
    const bundle = alice.bundle(
      writes.map(({ command }) => command),
      isAtomic ? { atomic: true } : {},
    )
    expect(await driver.apply(bundle)).toEqual(expected)
    if (!failed) twin = next
    counts.applied += expected.filter((verdict) => verdict === applied).length
    counts.changed += expected.filter((verdict) => verdict === changed).length
    if (random.chance(0.2)) await driver.mark()
    if (random.chance(0.05) && driver.ledger.openLeaves === 0) await driver.reopen()
  }
  expect(Math.min(counts.applied, counts.changed)).toBeGreaterThan(50)
  await driver.mark()
  const records = driver.leaves.map(({ record }) => record)
  expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
})
