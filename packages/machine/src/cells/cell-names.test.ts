import { encode, toHex } from '@cipherlog/core'
import { commandArguments, sealedCellName, verdicts } from '@cipherlog/format'
import { describe, expect, test } from 'vitest'
import { amount, keyEvent, FixtureCluster, vector, Writer } from '@cipherlog/testkit/paper-cluster'
import { opaque } from '@cipherlog/testkit/paper-keys'
import { contentsOf, firstDifference, LedgerDriver, replayLeaves } from '../fixtures/ledger-driver.fixture.ts'

const sealed = (text: string) => ({ keyEpoch: 1, ephemeral: opaque('ephemeral', 64), name: opaque(`name ${text}`, 80) })
const named = (text: string) => ({ args: encode(commandArguments, { cellName: sealed(text) }) })
const everything = [{ namespaces: '*', operations: ['add', 'put', 'envelope'] }]

async function started(rulesVersion = 3, vectors = false) {
  const cluster = await FixtureCluster.build({ rulesVersion, vectors })
  const driver = await LedgerDriver.start(cluster)
  const writers: Writer[] = []
  for (const label of ['carol', 'dan', 'eve']) {
    await driver.apply(keyEvent(cluster.event(cluster.addClient(label, everything))))
    const writer = new Writer(cluster, label)
    await driver.apply(writer.open())
    writers.push(writer)
  }
  const [carol, dan, eve] = writers as [Writer, Writer, Writer]
  const add = (cell: string, args = {}, by = carol) => by.add(cell, amount(cluster, 5n), undefined, args)
  /** Names of the cells of `revenue`, by stored key. */
  const names = (from = driver.ledger, namespace = 'revenue') =>
    Object.fromEntries(
      from.reads.cellNames(namespace, new Uint8Array(0), 256).map(({ key, names }) => [toHex(key), names]),
    )
  return { cluster, driver, carol, dan, eve, add, names }
}
const keyOf = (cell: string) => toHex(opaque(`key ${cell}`, 33))
const nameOf = (text: string) => encode(sealedCellName, sealed(text))

describe('the name of a cell', () => {
  test('can be sent with any contribution, and survives a restart, an audit and a new generation', async () => {
    const { cluster, driver, carol, add, names } = await started()
    const commands = [add('a'), add('b', named('b')), add('b'), add('a', named('a'))]
    expect(await driver.apply(carol.bundle(commands))).toEqual([0, 0, 0, 0])
    const expected = { [keyOf('a')]: [nameOf('a')], [keyOf('b')]: [nameOf('b')] }
    expect(names()).toEqual(expected)
    const closed = (await driver.mark())!
    await driver.reopen()
    expect(names(driver.ledger)).toEqual(expected)
    const records = driver.leaves.map(({ record }) => record)
    expect(firstDifference(await replayLeaves(driver.leaves), records)).toBeUndefined()
    const end = { treeSize: closed.size, rootHash: closed.rootHash }
    const next = await driver.restored(cluster.groupStart(driver.ledger, end, ['n1', 'n2', 'n3'], { generation: 1 }))
    expect(names(next.ledger)).toEqual(expected)
  })

  test("is stored once per client, so a wrong name cannot replace another client's", async () => {
    const { driver, carol, dan, eve, add, names } = await started()
    await driver.apply(eve.bundle([add('a', named('wrong'), eve), add('a', named('wrong, too'), eve)]))
    await driver.apply(carol.bundle([add('a', named('a')), add('a', named('a'))]))
    await driver.apply(dan.bundle([add('a', named('a'), dan)]))
    expect(names()).toEqual({ [keyOf('a')]: [nameOf('wrong'), nameOf('a'), nameOf('a')] })
  })

  test('has no effect if its command or its atomic bundle is rejected', async () => {
    const { driver, carol, add, names } = await started()
    await driver.apply(carol.bundle([add('a')]))
    const failing = add('b', { ...named('b'), namespace: 'nowhere' })
    const commands = [add('a', named('a')), add('c', named('c')), failing]
    expect(await driver.apply(carol.bundle(commands, { atomic: true }))).toEqual([
      verdicts.atomic,
      verdicts.atomic,
      verdicts.grant,
    ])
    expect(names()).toEqual({ [keyOf('a')]: [] })
    expect(await contentsOf(driver.state)).not.toContain(toHex(nameOf('c')))
  })

  test('is allowed on vectors, but not on values or under older rules', async () => {
    const { driver, cluster, carol, names } = await started(3, true)
    const add = carol.addVector('v', await vector(cluster, [1, 2]), named('v'))
    expect(await driver.apply(carol.bundle([add]))).toEqual([verdicts.applied])
    expect(names(driver.ledger, 'latency')).toEqual({ [keyOf('v')]: [nameOf('v')] })
    const envelope = carol.envelope()
    const put = carol.put('x', envelope.id, named('x'))
    expect(await driver.apply(carol.bundle([envelope, put]))).toEqual([verdicts.applied, verdicts.command])
    const older = await started(2)
    const commands = [older.add('a', named('a')), older.add('a')]
    expect(await older.driver.apply(older.carol.bundle(commands))).toEqual([verdicts.command, verdicts.applied])
  })
})

test('keys() returns pages in stored-key order, whatever order the cells were created in', async () => {
  const { driver, carol, add } = await started()
  const cells = Array.from({ length: 70 }, (_, i) => `${i}`)
  await driver.apply(carol.bundle(cells.slice(0, 30).map((cell) => add(cell))))
  expect(driver.ledger.reads.cellNames('revenue', new Uint8Array(0), 256)).toHaveLength(30)
  // These come after a list, and one of them with a bundle that fails.
  await driver.apply(carol.bundle([add('none'), add('x', { namespace: 'nowhere' })], { atomic: true }))
  await driver.apply(carol.bundle(cells.slice(30).map((cell) => add(cell))))
  await driver.apply(carol.bundle([add('elsewhere', { namespace: 'votes' })]))
  const pages = (max: number): string[][] => {
    const found: string[][] = []
    for (let after = new Uint8Array(0); ;) {
      const page = driver.ledger.reads.cellNames('revenue', after, max)
      if (page.length === 0) return found
      found.push(page.map(({ key }) => toHex(key)))
      after = new Uint8Array(page.at(-1)!.key)
    }
  }
  for (const max of [1, 2, 7, 69, 70, 256]) {
    const found = pages(max)
    expect(found.flat()).toEqual(cells.map(keyOf).toSorted())
    expect(found.every(({ length }, i) => length === max || i === found.length - 1)).toBe(true)
  }
})
