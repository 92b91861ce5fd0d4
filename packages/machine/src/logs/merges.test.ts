import { compareBytes, decode, encode, fromHex, toHex } from '@cipherlog/core'
import { entryKinds, storedCell, successorStart } from '@cipherlog/format'
import { storedVersionUse } from '@cipherlog/format/state'
import { routingKeyOf, rangeContains, successorId, type KeyRange } from '@cipherlog/registry'
import { Prng } from '@cipherlog/testkit'
import { keyed, keyEvent, FixtureCluster, Writer } from '@cipherlog/testkit/paper-cluster'
import { idOf, opaque } from '@cipherlog/testkit/paper-keys'
import { seed } from '@cipherlog/testkit/seed'
import { describe, expect, test } from 'vitest'
import {
  contentsOf,
  firstGroup,
  groups,
  joinedLate,
  merge,
  opening,
  record,
  split,
  tell,
} from '../fixtures/groups.fixture.ts'
import {
  contentsOf as wholeOf,
  copyOf,
  deleteExpired,
  firstDifference,
  LedgerDriver,
  ledgerOptions,
} from '../fixtures/ledger-driver.fixture.ts'
import { Ledger } from '../ledger.ts'
import { handOverProposal } from '../plan/order-answer.ts'
import { orderProposal } from '../plan/order.ts'
import { driveRandomly } from '../fixtures/random-log.fixture.ts'
import { withoutExpired } from '../state/retention.ts'
import { stateKeys } from '../state/state-keys.ts'
import { valueKeys } from './successors.ts'

const refused = (code: string) => ({ outcome: 'refused', error: { code } })
const middle = routingKeyOf('orders', Uint8Array.of(0x80))

/** Two groups that were one, each with a value and a sum of its own. */
async function halves() {
  const parts = await firstGroup()
  const { cluster, root, group, envelope } = parts
  const [left, right] = await split(root, group, 1, middle)
  const writers = [new Writer(cluster, 'alice', left.ledger), new Writer(cluster, 'alice', right.ledger)] as const
  await left.apply(opening(writers[0], left))
  await right.apply(opening(writers[1], right))
  const nameIn = ({ ledger }: LedgerDriver): string => {
    for (let i = 0; ; i++)
      if (rangeContains(ledger.range!, routingKeyOf('orders', opaque(`key ${i}`, 33)))) return `${i}`
  }
  const names = [nameIn(left), nameIn(right)] as const
  const last = [
    writers[0].bundle([writers[0].put(names[0], envelope)]),
    writers[1].bundle([writers[1].put(names[1], envelope), writers[1].add('x')]),
  ] as const
  await left.apply(last[0])
  await right.apply(last[1])
  return { ...parts, left, right, names, last, ordered: (number = 2) => orderOf(left, right, number) }
}

const orderOf = (left: LedgerDriver, right: LedgerDriver, number: number) =>
  orderProposal({ version: 1, number, group: left.ledger.group, change: { type: 'merge', with: right.ledger.group } })
const answer = (accepted: boolean, order = 2) => handOverProposal({ version: 1, order, accepted })

describe('a merge', () => {
  test('joins two neighbours into one group, with the data and stored answers of both', async () => {
    const { cluster, root, left, right, names, last, envelope } = await halves()
    const merged = await merge(root, left, right)
    const group = successorId(cluster.id, 2, 0)
    const { ledger } = merged
    expect(ledger).toMatchObject({ group, range: { from: new Uint8Array(0) }, generation: 4 })
    expect(root.ledger.directory!.entries.slice(2)).toMatchObject([
      { group: left.ledger.group, successors: [group] },
      { group: right.ledger.group, successors: [group] },
      { group, generation: 4, height: 3, from: new Uint8Array(0) },
    ])
    const start = decode(successorStart, left.ledger.successors[0]!.start)
    expect(start.predecessors).toEqual(
      [left, right].map(({ ledger: { origin }, closed }) => {
        const { size: treeSize, rootHash } = closed.at(-1)!
        return { origin, end: { treeSize, rootHash } }
      }),
    )
    for (const name of names) expect(ledger.reads.value('orders', opaque(`key ${name}`, 33))).toBeDefined()
    expect(ledger.reads.cell('revenue', opaque('key x', 33))?.cell.slices[0]?.count).toBe(2)
    for (const [i, { ledger: ended }] of [left, right].entries()) {
      expect(ledger.reads.lastAnswer(idOf('alice'), 1, ended.group)?.digest).toBeDefined()
      expect(await [left, right][i]!.commit(last[i]!)).toMatchObject(refused('ERR_GROUP_ENDED'))
    }
    const alice = new Writer(cluster, 'alice', ledger)
    await merged.apply(opening(alice, merged))
    expect(await merged.apply(alice.bundle([alice.put(names[1], envelope)]))).toEqual([0])
  })

  test('keeps the idempotency keys of both groups; if both used a key, the later use wins', async () => {
    const { cluster, root, left, right, names, envelope } = await halves()
    const use = async (half: LedgerDriver, name: string, keys: readonly string[]) => {
      const writer = new Writer(cluster, 'bob', half.ledger)
      await half.apply(opening(writer, half))
      await half.apply(writer.bundle([writer.envelope()]))
      const own = writer.envelope()
      return half.apply(writer.bundle([own, ...keys.map((key) => writer.put(name, own.id, { args: keyed(key) }))]))
    }
    await use(left, names[0], ['both', 'left'])
    right.now = left.now + 1000
    await use(right, names[1], ['both', 'right'])
    expect(envelope).toBeDefined()
    const merged = await merge(root, left, right)
    const usedAt = (key: string) =>
      merged.ledger.reads.firstUse(idOf('bob'), 'orders', opaque(`idempotency key ${key}`, 32))
    expect(usedAt('both')?.generation).toBe(right.ledger.generation)
    expect(usedAt('left')?.generation).toBe(left.ledger.generation)
    expect(usedAt('right')?.generation).toBe(right.ledger.generation)
    expect(usedAt('other')).toBeUndefined()
  })

  test('ends the right group first, and the left one only after the directory records that end', async () => {
    const { root, left, right, ordered } = await halves()
    await root.apply(ordered())
    expect(await root.commit(ordered(3))).toMatchObject(refused('ERR_GROUP_ORDER'))
    await root.mark()
    await tell(root, left, right)
    expect(left.ledger.role.waitsForNeighbour).toBe(true)
    for (const accepted of [true, false]) {
      expect(await left.commit(answer(accepted))).toMatchObject(refused('ERR_GROUP_ORDER'))
    }
    await tell(root, right)
    await right.apply(answer(true))
    expect(right.ledger).toMatchObject({ hasEnded: true, successors: [], range: undefined })
    await right.reopen()
    expect(right.ledger).toMatchObject({ hasEnded: true, successors: [], range: undefined })
    await record(root, right)
    await root.mark()
    const { size: treeSize, rootHash } = right.closed.at(-1)!
    const recorded = { endedAt: right.now, recorded: { treeSize, rootHash } }
    expect(root.ledger.directory!.entries[3]).toMatchObject(recorded)
    expect(root.ledger.directory!.entries[3]!.successors).toBeUndefined()

    // The left group serves until it knows.
    expect(left.ledger.range).toBeDefined()
    expect(await left.commit(answer(true))).toMatchObject(refused('ERR_GROUP_ORDER'))
    await tell(root, left, right)
    await left.mark()
    await left.reopen()
    expect(left.ledger.role.waitsForNeighbour).toBe(false)
    expect(await left.commit(answer(false))).toMatchObject(refused('ERR_GROUP_ORDER'))
    await left.apply(answer(true))
    await record(root, left)
    await root.mark()
    expect(root.ledger.directory!.entries).toHaveLength(5)
    await expect(left.successor(0)).rejects.toThrow('lacks the state')
    await expect(left.successor(0, left)).rejects.toThrow('another log')
  })

  test('does not happen if the right group declines: both groups continue, and can get other orders', async () => {
    const { cluster, root, left, right, ordered } = await halves()
    await root.apply(ordered())
    await root.mark()
    await tell(root, left, right)
    await tell(root, right)
    await right.apply(answer(false))
    await right.mark()
    await record(root, right)
    await root.mark()
    expect(root.ledger.directory!.entries.slice(2).map(({ order, endedAt }) => order ?? endedAt)).toEqual([
      undefined,
      undefined,
    ])
    await tell(root, left)
    expect([left, right].map(({ ledger }) => ledger.role.openOrder)).toEqual([undefined, undefined])
    const merged = await merge(root, left, right)
    // The order before it has taken no generation.
    expect(merged.ledger).toMatchObject({ group: successorId(cluster.id, 3, 0), generation: 4 })
  })
})

/** The records of both groups, each by itself: slow and obvious. */
function joined([left, right]: readonly (readonly [pairs: ReadonlyMap<string, string>, range: KeyRange])[]): Map<
  string,
  string
> {
  const both = new Map<string, string>()
  let cells = 0
  for (const [pairs, range] of [left!, right!]) {
    for (const [key, value] of pairs) {
      const letter = String.fromCharCode(parseInt(key.slice(0, 2), 16))
      if (letter === 'c') {
        const cell = decode(storedCell, fromHex(value))
        if (!rangeContains(range, routingKeyOf(cell.namespace, cell.key))) continue
        const number = cells++
        both.set(toHex(stateKeys.cell(number)), toHex(encode(storedCell, { ...cell, number })))
      } else if (letter === 'v') {
        const [own, other] = [value, both.get(key)].map((each) =>
          each === undefined ? undefined : decode(storedVersionUse, fromHex(each)),
        )
        const sum = { entries: own!.entries + (other?.entries ?? 0), bytes: own!.bytes + (other?.bytes ?? 0) }
        both.set(key, toHex(encode(storedVersionUse, sum)))
      } else if (!'LMEatuqdI'.includes(letter) && !both.has(key)) {
        both.set(key, value)
      }
    }
  }
  return both
}

/** The successor, if the store gives it the right group's values without a copy. */
async function startedWithValues(left: LedgerDriver, right: LedgerDriver): Promise<LedgerDriver> {
  const state = await copyOf(left.state)
  const everything = new Uint8Array(0)
  for (const { from, to } of valueKeys(right.state, left.state)) {
    const isThere = ([key]: readonly [Uint8Array, Uint8Array]) =>
      compareBytes(from, key) <= 0 && compareBytes(key, to) < 0
    for await (const pair of state.iterate(everything)) if (isThere(pair)) state.delete(pair[0])
    for await (const pair of right.state.iterate(everything)) if (isThere(pair)) state.put(...pair)
  }
  const successor = left.ledger.successors[0]!
  const begun = await Ledger.startSuccessor(state, successor, ledgerOptions, { state: right.state, isJoined: true })
  return { ledger: begun.ledger, closed: [begun.closed] } as unknown as LedgerDriver
}

/** The half whose time was behind has values that the merged group counts as expired. */
async function stillCounting(contents: ReadonlyMap<string, string>, logTime: number): Promise<Map<string, string>> {
  const pairs = [...contents].map(([key, value]) => [fromHex(key), fromHex(value)] as const)
  const kept = new Map<string, string>()
  for await (const [key, value] of withoutExpired(pairs, logTime)) kept.set(toHex(key), toHex(value))
  return kept
}

test(`a merged group matches a reference model, and continues like a replica restored from a snapshot (seed ${seed})`, async () => {
  const random = new Prng(seed)
  const cluster = await FixtureCluster.build({ rulesVersion: 3 })
  const root = await LedgerDriver.start(cluster)
  const run = (drivers: readonly LedgerDriver[], entries: number) => driveRandomly(cluster, random, drivers, entries)
  await run([root], 80)
  await root.apply(
    keyEvent(cluster.event({ ...groups, registryAgeMsMax: 86_400_000 }, { after: root.ledger.registry })),
  )
  await root.mark()
  let group = await root.successor()
  await run([group], 60)
  for (let round = 0; round < 3; round++) {
    root.now = group.now
    const at = routingKeyOf(random.pick(['orders', 'revenue']), Uint8Array.of(random.between(1, 255)))
    const [left, right] = await split(root, group, root.ledger.role.lastOrder! + 1, at)
    await run([left], 60)
    await run([right], 60)
    root.now = Math.max(left.now, right.now)
    const before = await Promise.all(
      [left, right].map(async (half) => [await contentsOf(half), half.ledger.range!] as const),
    )
    // A replica deletes what lies outside the range at any time, or never.
    for (const half of [left, right]) {
      if (random.chance(0.5)) for await (const key of half.ledger.outOfRangeKeys()) half.state.delete(key)
      if (random.chance(0.5)) await deleteExpired(half)
    }
    group = await merge(root, left, right)
    const after = await contentsOf(group)
    expect(await contentsOf(await startedWithValues(left, right))).toEqual(after)
    const whole = { from: new Uint8Array(0) }
    expect(
      joined([
        [after, whole],
        [new Map(), whole],
      ]),
    ).toEqual(await stillCounting(joined(before), group.ledger.logTime))

    const late = await joinedLate(group)
    await run([group, late], 60)
    const records = [group, late].map(({ leaves }) => leaves.map(({ record: leaf }) => leaf))
    expect(firstDifference(records[0]!, records[1]!)).toBeUndefined()
    expect(await contentsOf(late)).toEqual(await contentsOf(group))
    await late.reopen()
    for (const each of [late, group]) await deleteExpired(each)
    expect(await wholeOf(late.state)).toBe(await wholeOf(group.state))
  }
  const decided = group.leaves.flatMap(({ kind, verdicts }) => (kind === entryKinds.commandBundle ? verdicts : []))
  // Otherwise the comparison says little.
  expect(decided.filter((verdict) => verdict === 0).length).toBeGreaterThan(0)
})
