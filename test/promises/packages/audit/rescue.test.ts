/** Rescues of logs that a real ledger has written and that end at chosen moments, and what verifiers accept afterwards. */
import { Readable } from 'node:stream'
import { rescueLogs, type RescueSource, type StoredBase } from '@cipherlog/recovery/rescued-logs'
import { memoryTables } from '@cipherlog/audit/store'
import { concatBytes, decode, emptyBytes, encode, toBase64, toHex, utf8, utf8ToString } from '@cipherlog/core'
import {
  commandArguments,
  entryKinds,
  leafKinds,
  policyChain as policyChainCodec,
  signedGenesis,
  suites,
  unsignedLeaf,
  wholePartition,
} from '@cipherlog/format'
import { baseStatement } from '@cipherlog/format/base'
import { settleLeaf } from '@cipherlog/format/rescue'
import {
  baseStream,
  decisionsProposal,
  digestOfStream,
  handOverProposal,
  Ledger,
  orderProposal,
  registryProposal,
  storedEnvelopes,
} from '@cipherlog/machine'
import { labels, sha256 } from '@cipherlog/crypto/hash'
import { publicKeyOf, signLabelled } from '@cipherlog/crypto/signature'
import { inclusionProof } from '@cipherlog/merkle/tree'
import { cosignatureKeyType, formatVkey } from '@cipherlog/merkle/verify'
import {
  encodeReceipt,
  formatSplitView,
  openPolicyChain,
  rescuedNote,
  routingKeyOf,
  verifyCheckpointOrEnd,
  verifyGroupCheckpoint,
  verifyReceipt,
  verifySplitView,
} from '@cipherlog/registry'
import {
  createMemoryDisk,
  installMemoryTrail,
  openMemoryTrail,
  packTableBytes,
  readSlot,
  trailEdge,
} from '@cipherlog/storage'
import { keyEvent, Writer, type FixtureCluster } from '@cipherlog/testkit/paper-cluster'
import { idOf, seedOf } from '@cipherlog/testkit/paper-keys'
import { describe, expect, test } from 'vitest'
import { RootLineage } from '../../../../packages/client/src/trust/lineage.ts'
import { locate } from '../../../../packages/client/src/trust/positions.ts'
import { checkNothingLost } from '../../../../packages/client/src/trust/restore-losses.ts'
import {
  noteOf,
  opening,
  record,
  split,
  tell,
  wordOf,
} from '../../../../packages/machine/src/fixtures/groups.fixture.ts'
import { ledgerOptions, type LedgerDriver } from '../../../../packages/machine/src/fixtures/ledger-driver.fixture.ts'
import { endOf } from '../../../../packages/machine/src/fixtures/restored.fixture.ts'
import { storedKeyOf, transacting } from '../../../../packages/machine/src/fixtures/transactions.fixture.ts'
import {
  verifier,
  policyOf,
  all,
  nodeKeysOf,
  copyOf,
  survivor,
  backup,
  rescue,
} from '../../../conformance/audit/rescued-logs.ts'

/** Two groups, each with a writer and a name in its range. */
async function twoGroups() {
  const parts = await transacting()
  const { cluster, root, group, alice } = parts
  const early = { root: await copyOf(root), group: await copyOf(group) }
  const names = ['a', 'b'].sort((x, y) => Buffer.compare(storedKeyOf(x), storedKeyOf(y)))
  const halves = await split(root, group, 1, routingKeyOf('orders', storedKeyOf(names[1]!).subarray(0, 16)))
  const sides = halves.map(async (log, i) => {
    const writer = new Writer(cluster, 'alice', log.ledger)
    await log.apply(opening(writer, log, 5))
    const head = { namespace: 'orders', keyset: idOf('records'), suite: suites.hpkeXwing, op: 'erase' }
    return {
      log,
      writer,
      name: names[i]!,
      put: (changes = {}) => log.apply(writer.bundle([writer.put(names[i]!, alice.envelope)], changes)),
      erase: () =>
        log.apply(
          writer.bundle([writer.command({ ...head, args: encode(commandArguments, { subject: utf8('ada') }) }, {})]),
        ),
    }
  })
  return { ...parts, early, left: await sides[0]!, right: await sides[1]! }
}

test.each([
  ['orders', 7],
  ['newer', 6],
] as const)('a later erasure of a partition in %s gives a rescue of rules 4 the rules %i', async (namespace, rules) => {
  const { cluster, root, group, alice } = await transacting()
  const writer = new Writer(cluster, 'alice', group.ledger)
  await group.apply(opening(writer, group, 5))
  await alice.write(alice.put('kept'))
  const time = Math.max(root.now, group.now)
  root.now = group.now = time + 5
  const events = [
    cluster.event({ type: 'setRules', rulesVersion: 7 }),
    cluster.event({ ...root.ledger.registry.namespace('orders')!, type: 'createNamespace', name: 'newer' }),
  ]
  for (const event of events) await root.apply(keyEvent(event))
  await root.mark()
  await group.apply(registryProposal(wordOf(root, group.ledger.group), events))
  const key = idOf('tenant')
  const head = { namespace, keyset: idOf('records'), suite: suites.hpkeXwing, op: 'erase', key }
  await group.apply(
    writer.bundle([writer.command({ ...head, args: encode(commandArguments, wholePartition(key)) }, {})]),
  )
  expect(group.ledger.erasures.newest).toBeDefined()
  await group.mark()
  const { ledger, has } = await rescue(cluster, [await backup(root, group)], time)
  expect([ledger.registry.rulesVersion, has('kept')]).toEqual([rules, true])
})

describe('the serving groups follow from the groups themselves', () => {
  test('if the root log has never heard of a split', async () => {
    const { cluster, early, group, left, right } = await twoGroups()
    await left.put()
    const { serving, has, plan } = await rescue(cluster, [await survivor(early.root, group, left.log, right.log)])
    expect([serving.length, has(left.name), plan.gaps]).toEqual([
      2,
      true,
      [expect.stringContaining('leaves of the root log')],
    ])
  })

  test('if the group ends before a split that the root log shows', async () => {
    const { cluster, early, root, left } = await twoGroups()
    const { serving, plan } = await rescue(cluster, [await survivor(root, early.group, left.log)])
    expect(serving).toHaveLength(1)
    expect(plan.gaps).toContainEqual(expect.stringContaining(`writes of group ${toHex(left.log.ledger.group)}`))
  })

  test('if one successor is missing everywhere, and the other keeps its writes', async () => {
    const { cluster, root, group, left, right } = await twoGroups()
    await left.put()
    const { serving, has, plan } = await rescue(cluster, [await survivor(root, group, left.log)])
    expect([serving.length, has(left.name), plan.rescue?.hasGaps]).toEqual([2, true, 1])
    expect(plan.gaps).toEqual([expect.stringContaining(`No source has group ${toHex(right.log.ledger.group)}`)])
  })

  test('if half of a merge is done, and the ended group lacks an erasure', async () => {
    const { cluster, root, group, left, right } = await twoGroups()
    await root.apply(
      orderProposal({
        version: 1,
        number: 2,
        group: left.log.ledger.group,
        change: { type: 'merge', with: right.log.ledger.group },
      }),
    )
    await root.mark()
    await tell(root, right.log)
    await right.log.apply(handOverProposal({ version: 1, order: 2, accepted: true }))
    await record(root, right.log)
    await left.erase()
    const { serving, plan } = await rescue(cluster, [await survivor(root, group, left.log, right.log)])
    expect([serving.length, plan.gaps, plan.added.erasures]).toEqual([2, [], 1])
  })
})

test('a key event that a group has followed replaces the uncommitted one of a deposed leader', async () => {
  const { cluster, root, group } = await transacting()
  const stale = await copyOf(root)
  const never = keyEvent(cluster.event(cluster.addClient('never', []), { keep: false }))
  stale.entries.push({ kind: entryKinds.keyEvent, proposal: never, logTime: root.now })
  const event = cluster.event(cluster.addClient('zoe', []))
  await root.apply(keyEvent(event))
  await root.mark()
  await group.apply(registryProposal(wordOf(root), [event]))
  const { ledger, plan } = await rescue(cluster, [await survivor(stale, group)])
  expect([
    plan.added.keyEvents,
    ...['zoe', 'never'].map((name) => ledger.registry.client(idOf(name)) !== undefined),
  ]).toEqual([1, true, false])
})

test('an erased subject leaves a group that lags, and stays in the group where it was written again', async () => {
  const { cluster, root, group, left, right, alice } = await twoGroups()
  await right.put()
  await left.erase()
  const bob = new Writer(cluster, 'bob', left.log.ledger)
  const again = bob.envelope({ subject: 'ada' })
  await left.log.apply(opening(bob, left.log))
  expect(await left.log.apply(bob.bundle([again]))).toEqual([0])
  const { wraps, files, report } = await rescue(cluster, [await survivor(root, group, left.log, right.log)])
  expect([wraps.has(toHex(alice.envelope)), wraps.has(toHex(again.id)), report.erased]).toEqual([false, true, 1])
  expect(
    Buffer.from(files.at(-1)!.get('tile/body/000')!).includes(Buffer.from(right.log.leaves.at(-1)!.trailBody)),
  ).toBe(false)
})

test.for([
  ['prepared only', survivor, false, 'none', [false, false], 0],
  ['committed', survivor, false, 'root', [true, true], 0],
  ['applied in one group', survivor, false, 'left', [true, true], 0],
  ['committed, with a part missing', survivor, true, 'root', [false, false], 1],
  ['applied in one group, with the other part missing', survivor, true, 'left', [true, false], 1],
  ['the same in a followed backup, which steps back', backup, true, 'left', [false, false], 0],
] as const)('a transaction is whole or named: %s', async ([, source, lags, knownTo, kept, gaps]) => {
  const { cluster, root, group, left, right, begin, decide, decisions } = await twoGroups()
  const transaction = begin({ groups: [left, right].map(({ log }) => log.ledger.group) })
  const before = await copyOf(right.log)
  for (const side of [left, right]) await side.put({ atomic: true, transaction })
  if (knownTo !== 'none') await decide(transaction)
  if (knownTo === 'left') {
    await left.log.apply(decisionsProposal(decisions()))
    await left.log.apply(left.log.ledger.locks.proposalOf(left.log.ledger.locks.all[0]!))
    await left.log.mark()
  }
  const { has, plan } = await rescue(cluster, [await source(root, group, left.log, lags ? before : right.log)])
  expect([[has(left.name), has(right.name)], plan.gaps.length]).toEqual([kept, gaps])
})

test('a writer that sends two groups other wraps for one envelope blocks neither the rescue nor the restore', async () => {
  const { cluster, root, group, left, right } = await twoGroups()
  for (const [i, { log, writer }] of [left, right].entries())
    await log.apply(writer.bundle([writer.envelope({ count: i + 1 })]))
  const { plan } = await rescue(cluster, [
    await backup(root, group, left.log, right.log),
    await survivor(root, left.log, right.log),
  ])
  expect(plan.gaps).toEqual([])
})

test('damage in the root log hides no later key event, and a damaged policy chain blocks nothing', async () => {
  const { cluster, root, group } = await transacting()
  const events = ['yan', 'zoe'].map((name) => cluster.event(cluster.addClient(name, [])))
  for (const event of events) await root.apply(keyEvent(event))
  await root.mark()
  const damaged = { ...(await copyOf(root)), entries: [] }
  const pack = damaged.files.get('tile/bundle/000')!
  pack[pack.length - events[1]!.length - 1]! ^= 1
  damaged.files.get('policy-chain')![40]! ^= 1
  const { plan } = await rescue(cluster, [await survivor(damaged, group)])
  expect([plan.gaps.length, plan.laterEvents]).toEqual([1, [events[1]]])
})

test('a followed backup names a group that it has lacked for more than ten seconds', async () => {
  const { cluster, root, group, rootBatchAt } = await transacting()
  const stale = await copyOf(group)
  const gaps = []
  for (const ms of [60_000, 10_001]) {
    await rootBatchAt(root.now + ms)
    gaps.push((await rescue(cluster, [await backup(root, stale)])).plan.gaps.length)
  }
  expect(gaps).toEqual([0, 1])
})

describe('a backup', () => {
  test('without the checkpoint of a group supplies the leaves for which the root log or another source vouches', async () => {
    const { cluster, root, group, left, right } = await twoGroups()
    for (const side of [left, right]) await side.put().then(() => side.log.mark())
    const [ended, leaves, note] = [await copyOf(group), await copyOf(left.log), await copyOf(left.log)]
    for (const { files } of [ended, leaves]) files.delete('checkpoint')
    note.files.delete('tile/bundle/000')
    const damaged = await backup(root, ended, leaves, right.log)
    const alone = await rescue(cluster, [damaged])
    expect([alone.has(left.name), alone.has(right.name), alone.plan.gaps.length]).toEqual([false, true, 1])
    const both = await rescue(cluster, [damaged, await backup(root, note)])
    expect([both.has(left.name), both.plan.gaps]).toEqual([true, []])
  })

  async function written() {
    const parts = await transacting()
    const { group, alice } = parts
    await alice.write(alice.put('good'), alice.put('erased'))
    const time = group.now
    group.now += 5
    await alice.write(alice.put('bad'))
    await alice.write(alice.erase('erased'))
    await group.mark()
    return { ...parts, time }
  }

  test('is cut at a time within a batch, and keeps later erasures', async () => {
    const { cluster, root, group, time } = await written()
    const sources = [await backup(root, group)]
    expect(['good', 'bad', 'erased'].map((await rescue(cluster, sources, time)).has)).toEqual([true, false, false])
    for (const outside of [0, time + 6])
      await expect(rescue(cluster, sources, outside)).rejects.toMatchObject({ code: 'ERR_BACKUP_TIME' })
  })

  test('that fits together needs no new rules', async () => {
    const { cluster, root, group } = await written()
    expect((await rescue(cluster, [await backup(root, group)])).ledger.registry.rulesVersion).toBe(4)
  })

  test('is refused without the cosignatures of its end, also for an earlier time', async () => {
    const { cluster, root, group, time } = await written()
    const forged = await copyOf(group)
    forged.files.set('checkpoint', utf8(noteOf(group, { replicas: ['r1'] })))
    await expect(rescue(cluster, [await backup(root, forged)], time)).rejects.toMatchObject({
      code: 'ERR_BACKUP_TRAIL',
    })
  })

  /** Changes the bytes of the first leaf that has the name. */
  async function damagedIn(
    group: LedgerDriver,
    kind: 'body' | 'bundle',
    name: string,
    change: (bytes: Uint8Array) => void,
  ) {
    const copy = await copyOf(group)
    const leaf = group.leaves.find(({ signed }) => Buffer.from(signed).includes(Buffer.from(storedKeyOf(name))))!
    const pack = copy.files.get(`tile/${kind}/000`)!
    const { offset, length } = readSlot(pack, leaf.leafIndex)
    change(pack.subarray(offset, offset + length))
    return copy
  }
  function flipFirst(bytes: Uint8Array): void {
    bytes[0]! ^= 1
  }

  test.for([
    ['a flipped bit', flipFirst],
    ['a lost sector', (bytes: Uint8Array): unknown => bytes.fill(0)],
  ] as const)('with %s in a value loses only that name, and nothing beside another source', async ([, change]) => {
    const { cluster, root, group } = await written()
    const source = await backup(root, await damagedIn(group, 'body', 'good', change))
    const { plan, has } = await rescue(cluster, [source])
    expect(['good', 'bad', 'erased'].map(has)).toEqual([false, true, false])
    expect(plan.lostValues).toMatchObject([{ namespace: 'orders', name: toHex(storedKeyOf('good')) }])
    expect(plan.gaps).toEqual([expect.stringContaining(plan.lostValues[0]!.position)])
    const mended = await rescue(cluster, [source, await backup(root, group)])
    expect([mended.plan.gaps, mended.has('good')]).toEqual([[], true])
  })

  test.for([
    ['flipped bits', 'flipped bits'],
    ['zeros', 'flipped bits'],
    ['zeros', 'zeros'],
  ])('with %s in one value of a bundle, and another with %s in the next, lose nothing together', async (kinds) => {
    const { cluster, root, group, alice } = await transacting()
    const writer = new Writer(cluster, 'alice', group.ledger)
    await group.apply(opening(writer, group, 5))
    const leaf = group.ledger.treeSize
    await group.apply(writer.bundle(['one', 'two'].map((name) => writer.put(name, alice.envelope))))
    await group.mark()
    const sources = kinds.map(async (kind, half) => {
      const copy = await copyOf(group)
      const pack = copy.files.get('tile/body/000')!
      const { offset, length } = readSlot(pack, leaf)
      const value = pack.subarray(offset + (half * length) / 2, offset + ((half + 1) * length) / 2)
      if (kind === 'zeros') value.fill(0)
      else flipFirst(value)
      return backup(root, copy)
    })
    const { plan, has } = await rescue(cluster, await Promise.all(sources))
    expect([plan.gaps, has('one'), has('two')]).toEqual([[], true, true])
  })

  test('with a flipped bit in an erased value loses nothing', async () => {
    const { cluster, root, group } = await written()
    const damaged = await damagedIn(group, 'body', 'erased', (bytes) => void (bytes[bytes.length - 1]! ^= 1))
    const { plan, has } = await rescue(cluster, [await backup(root, damaged)])
    expect([plan.gaps, has('good'), has('bad')]).toEqual([[], true, true])
  })

  test('with a flipped bit in signed bytes ends before them, and the plan counts what is lost', async () => {
    const { cluster, root, group, time } = await written()
    const source = await backup(root, await damagedIn(group, 'bundle', 'bad', flipFirst))
    const { plan, has } = await rescue(cluster, [source])
    expect([plan.gaps, has('good'), has('bad')]).toEqual([[expect.stringContaining('damaged or missing')], true, false])
    expect(plan.logs[1]).toMatchObject({ lost: 3, time })
    expect((await rescue(cluster, [source, await backup(root, group)])).plan.gaps).toEqual([])
  })

  test('with a flipped bit in a tile of hashes loses nothing', async () => {
    const { cluster, root, group } = await written()
    const damaged = await copyOf(group)
    for (const [path, bytes] of damaged.files) if (path.startsWith('tile/0/')) bytes[70]! ^= 4
    expect((await rescue(cluster, [await backup(root, damaged)])).plan.gaps).toEqual([])
  })

  test('with a damaged checkpoint still supplies the leaves that another source vouches for', async () => {
    const { cluster, root, group } = await written()
    const unsigned = await copyOf(group)
    unsigned.files.set('checkpoint', utf8(noteOf(group, { replicas: ['r1'] })))
    const sources = [
      await backup(root, unsigned),
      await backup(root, await damagedIn(group, 'bundle', 'good', flipFirst)),
    ]
    const { plan, has } = await rescue(cluster, sources)
    expect([plan.gaps, plan.rescue, has('good')]).toEqual([[], undefined, true])
  })

  test('whose policy chain has another order of unsigned bytes than its leaves is restored with those of the leaves', async () => {
    const { cluster, root, group } = await written()
    const spoilt = await copyOf(root)
    const [signed, links] = decode(policyChainCodec, spoilt.files.get('policy-chain')!)
    const [genesis, proofs] = decode(signedGenesis, signed)
    spoilt.files.set(
      'policy-chain',
      encode(policyChainCodec, [encode(signedGenesis, [genesis, proofs.toReversed()]), links]),
    )
    const { plan, has } = await rescue(cluster, [await backup(spoilt, group), await survivor(root, group)])
    expect([plan.gaps, has('good')]).toEqual([[], true])
  })
})

describe('a base', () => {
  /** Two groups with values before and after their bases. */
  async function withBases() {
    const parts = await twoGroups()
    const { root, left, right } = parts
    await left.put()
    await left.log.mark()
    const early = await baseOf(left.log)
    await right.put()
    await right.log.mark()
    await left.put()
    await left.log.mark()
    const bases = [await baseOf(root), await baseOf(left.log), await baseOf(right.log)]
    await right.put()
    await right.log.mark()
    return { ...parts, early, bases, logs: [root, parts.group, left.log, right.log] }
  }

  async function baseOf(
    { ledger, state }: LedgerDriver,
    signers = ['r1', 'r2'],
    change = (bytes: Uint8Array) => bytes,
    time = ledger.logTime,
  ): Promise<StoredBase> {
    const bytes = change(concatBytes(...(await all(baseStream({ ledger, state }, time)))))
    const { origin, treeSize, registry } = ledger
    const tree = { treeSize, rootHash: ledger.presentTree().rootHash }
    const statement = encode(baseStatement, {
      version: 1,
      cluster: registry.cluster,
      origin,
      ...tree,
      time,
      digest: sha256(bytes),
    })
    const signatures = signers.map((name) => ({
      peerId: nodeKeysOf(name).peerId,
      signature: signLabelled(nodeKeysOf(name).answer, labels.base, statement),
    }))
    return { name: `base ${treeSize}`, statement, signatures, stream: () => Readable.from([bytes]) }
  }

  async function fast(cluster: FixtureCluster, source: RescueSource, stored: StoredBase[], until?: number) {
    const rejected: string[] = []
    const plan = await rescueLogs({
      sources: [source],
      trustPolicy: policyOf(cluster),
      until,
      tables: memoryTables,
      tools: { machines: [], verifier },
      bases: { stored, onRejected: (sentence) => rejected.push(sentence) },
      async createTrail(_, end) {
        const disk = createMemoryDisk()
        if (end === undefined) return openMemoryTrail(0, disk)
        const { treeSize, rootHash } = end
        await installMemoryTrail(
          disk,
          { treeSize, rootHash, batchRecord: await end.readEntry(treeSize - 1) },
          trailEdge(end, treeSize),
        )
        return openMemoryTrail(treeSize, disk)
      },
      onWraps: async () => {},
    })
    return { plan, rejected, used: plan.logs.flatMap(({ base }) => base?.name ?? []) }
  }

  test('spares the replay of its log and of the groups before it, and gives the same states', async () => {
    const { cluster, logs, bases, early, group } = await withBases()
    const source = await backup(...logs)
    const { plan, used, rejected } = await fast(cluster, source, [early, ...bases])
    expect([used, rejected]).toEqual([bases.map(({ name }) => name), []])
    expect(plan.logs.find((log) => log.origin === group.ledger.origin)).toMatchObject({
      isOlder: true,
      source: undefined,
    })
    for (const [i, { state }] of plan.rebuilt!.groups.entries()) {
      const [ledger, live] = [(await Ledger.open(state, ledgerOptions))!, logs[2 + i]!]
      expect(await digestOfStream(baseStream({ ledger, state }, 0))).toEqual(await digestOfStream(baseStream(live, 0)))
      expect(await all(storedEnvelopes(state))).toEqual(await all(storedEnvelopes(live.state)))
    }
  })

  test('gives way to an older one if it is altered, or lacks a quorum of the last members', async () => {
    const { cluster, logs, bases, early, left } = await withBases()
    const [ofRoot, good, ofRight] = bases as [StoredBase, StoredBase, StoredBase]
    const forged = await baseOf(left.log, ['r1'], (bytes) => bytes.with(bytes.length - 1, bytes.at(-1)! ^ 1))
    const altered: [StoredBase, string][] = [
      [{ ...good, stream: forged.stream }, 'digest'],
      [{ ...good, stream: () => Readable.from([]) }, 'digest'],
      [{ ...good, stream: () => Readable.from([new Uint8Array(8).fill(255)]) }, 'digest'],
      [{ ...forged, signatures: good.signatures }, 'no quorum'],
      [forged, 'no quorum'],
      [{ ...forged, signatures: [...forged.signatures, ...forged.signatures] }, 'no quorum'],
      [await baseOf(left.log, ['r1', 'former']), 'no quorum'],
      [await baseOf(left.log, undefined, undefined, left.log.now + 86_400_000), 'its time'],
      [{ ...good, statement: emptyBytes }, 'damaged'],
    ]
    for (const [base, reason] of altered) {
      const { used, rejected } = await fast(cluster, await backup(...logs), [ofRoot, early, base, ofRight])
      expect([used, rejected]).toEqual([[ofRoot.name, early.name, ofRight.name], [expect.stringContaining(reason)]])
    }
  })

  test('is not used if one of the last leaves before it is damaged', async () => {
    const { cluster, logs, bases, left } = await withBases()
    const damaged = await copyOf(left.log)
    const pack = damaged.files.get('tile/body/000')!
    pack[pack.length - 1]! ^= 1
    const source = await backup(logs[0]!, logs[1]!, damaged, logs[3]!)
    const { rejected, plan } = await fast(cluster, source, bases)
    expect([rejected[0], plan.lostValues.length]).toEqual([expect.stringContaining('no source has the value'), 1])
  })

  test('is not used if a group has applied a later transaction that the root log has never committed', async () => {
    const [{ cluster, group, left, right, bases, begin, decide, decisions }, other] = [
      await withBases(),
      await withBases(),
    ]
    const transaction = begin({ groups: [left, right].map(({ log }) => log.ledger.group) })
    for (const side of [left, right]) await side.put({ atomic: true, transaction })
    await decide(transaction)
    for (const { log } of [left, right]) {
      await log.apply(decisionsProposal(decisions()))
      await log.apply(log.ledger.locks.proposalOf(log.ledger.locks.all[0]!))
      await log.mark()
    }
    other.root.now = transaction.deadline + 1
    await other.root.apply(keyEvent(other.cluster.event(other.cluster.addClient('zoe', []))))
    await other.root.mark()
    const { rejected } = await fast(cluster, await backup(other.root, group, left.log, right.log), bases)
    expect(rejected).toEqual([expect.stringContaining('disagree about a transaction')])
  })

  test('is used if the first copy of its trail has lost all bodies, and the second has them', async () => {
    const { cluster, logs, bases, left } = await withBases()
    const damaged = await copyOf(left.log)
    damaged.files.delete('tile/body/000')
    const { used, plan } = await fast(cluster, await backup(logs[0]!, damaged, ...logs.slice(1)), bases)
    expect([used.length, plan.gaps]).toEqual([3, []])
  })

  test('is not used if a live value before it is gone', async () => {
    const { cluster, logs, bases, left } = await withBases()
    const damaged = await copyOf(left.log)
    damaged.files.get('tile/body/000')!.fill(0, packTableBytes)
    const { plan, used } = await fast(cluster, await backup(logs[0]!, logs[1]!, damaged, logs[3]!), bases)
    expect([used, plan.lostValues.length]).toEqual([[], 2])
  })

  test('is not used if its time is later than that of the next leaf', async () => {
    const { cluster, logs, bases, left } = await withBases()
    const ahead = await baseOf(left.log, undefined, undefined, left.log.now + 86_400_000)
    await left.put()
    await left.log.mark()
    const { rejected } = await fast(cluster, await backup(...logs), [ahead, ...bases])
    expect(rejected).toEqual([expect.stringContaining('its time')])
  })

  test('explains a later ciphertext of zeros only by an erasure', async () => {
    const { cluster, root, group, bases, left, right } = await withBases()
    const { treeSize: leaf } = left.log.ledger
    for (let i = 0; i < 2; i++) await left.put()
    await left.log.mark()
    async function withZeros() {
      const copy = await copyOf(left.log)
      const { offset, length } = readSlot(copy.files.get('tile/body/000')!, leaf)
      copy.files.get('tile/body/000')!.fill(0, offset, offset + length)
      const { used, plan } = await fast(cluster, await backup(root, group, copy, right.log), bases)
      return [used.length, plan.holes.length]
    }
    expect(await withZeros()).toEqual([0, 1])
    await left.erase()
    await left.log.mark()
    expect(await withZeros()).toEqual([3, 0])
  })

  test('does not hide an erasure before it from a group that lags', async () => {
    const { cluster, root, group, left, right } = await withBases()
    const lagging = await copyOf(right.log)
    const ofRight = await baseOf(right.log)
    left.log.now = right.log.now + 5_000
    await left.erase()
    await left.log.mark()
    const source = await backup(root, group, left.log, lagging)
    const { plan, used } = await fast(cluster, source, [await baseOf(root), await baseOf(left.log), ofRight])
    expect([used.length, plan.added.erasures]).toEqual([3, 1])
    expect(plan.rescue).toEqual((await rescue(cluster, [source])).plan.rescue)
  })
})

describe('a checkpoint without cosignatures', async () => {
  const { cluster, root, group, alice, begin, request } = await transacting()
  const seenBefore = endOf(root)
  await alice.prepare([alice.put('a')])
  await root.apply(request(begin()))
  const sources = [await survivor(root, group)]
  const { plan, ledger, policyChain, files, disks, audit } = await rescue(cluster, sources)
  // The lost quorum closes the same batch a moment later, so its tree has the size of the rescued one.
  root.now++
  await root.mark()
  const trustPolicy = policyOf(cluster)
  const policy = openPolicyChain(policyChain, trustPolicy)
  const [ofRoot, ofGroup] = files.map((each) => utf8ToString(each.get('checkpoint')!)) as [string, string]
  const tail = plan.rescue!.logs[0]!
  const [, ended, next] = ledger.directory!.entries
  const code = (expected: string) => expect.objectContaining({ code: expected })

  test('counts as the end that operators have signed, and as nothing else', () => {
    expect([policy.verifyEnd(ofRoot).rescued, verifyCheckpointOrEnd(policy, ended!, ofGroup).rescued]).toEqual([
      true,
      true,
    ])
    const refused = [
      () => policy.verifyCheckpoint(ofRoot),
      () => policy.verifyEnd(ofGroup),
      () => policy.verifyEnd(rescuedNote({ origin: tail.origin, end: seenBefore })),
      () => policy.verifyEnd(rescuedNote({ origin: tail.origin, end: endOf(root) })),
      () => policy.verifyEnd(`${ofRoot}— other ${toBase64(new Uint8Array(68))}\n`),
      () => openPolicyChain(files[0]!.get('policy-chain')!, trustPolicy).verifyEnd(ofRoot),
      () => verifyGroupCheckpoint(policy, ended!, ofGroup),
      () => verifyCheckpointOrEnd(policy, next!, ofGroup),
      () => verifyCheckpointOrEnd(policy, { ...ended!, successors: undefined }, ofGroup),
      () => verifyCheckpointOrEnd(policy, { ...ended!, recorded: seenBefore }, ofGroup),
    ]
    for (const verify of refused) expect(verify, String(verify)).toThrow(/checkpoint|note|sign/i)
  })

  test('proves a receipt, unless the policy demands witnesses', async () => {
    const trail = await openMemoryTrail(tail.end.treeSize, disks.get(tail.origin))
    const leafIndex = tail.held - 1
    const proof = await inclusionProof(leafIndex, trail.size, (...tile) => trail.readTile(...tile))
    const receipt = encodeReceipt({
      leafRecord: await trail.readEntry(leafIndex),
      leafIndex,
      inclusionProof: proof,
      checkpoint: ofRoot,
      policyChain,
    })
    expect(verifyReceipt({ receipt, trustPolicy })).toMatchObject({
      lostInRestore: false,
      checkpoint: { rescued: true },
    })
    const witnesses = [
      formatVkey({ name: 'witness', type: cosignatureKeyType, publicKey: publicKeyOf(seedOf('witness')) }),
    ]
    expect(() => verifyReceipt({ receipt, trustPolicy: { ...trustPolicy, witnesses, witnessesRequired: 1 } })).toThrow(
      'in a rescue',
    )
  })

  test('makes a lost checkpoint of the same size a loss, and no fork', async () => {
    expect(() => policy.verifyEnd(noteOf(root))).toThrow(code('ERR_POLICY_RESTORED'))
    const views = [
      { checkpoint: ofRoot, policyChain },
      { checkpoint: noteOf(root), policyChain: files[0]!.get('policy-chain')! },
    ] as const
    expect(() => verifySplitView(formatSplitView({ views }), { trustPolicy })).toThrow(/sign/)
    expect((await audit({ earlier: [{ origin: tail.origin, ...endOf(root) }] })).problems).toEqual([
      code('ERR_AUDIT_ROLLED_BACK'),
    ])
    const client = (head: object) => () =>
      checkNothingLost({ origin: tail.origin, newest: { number: 0, ...head } } as never, policy.groupStarts[0]!)
    expect(client(seenBefore)).not.toThrow()
    expect(client(endOf(root))).toThrow(code('ERR_POLICY_RESTORED'))
    const cursor = (leaf: number) => locate(new RootLineage(policy, 1), `${tail.origin}#${leaf}.0`)
    await expect(cursor(tail.held - 1)).resolves.toMatchObject({ generation: 0 })
    await expect(cursor(tail.held)).rejects.toEqual(code('ERR_POLICY_RESTORED'))
  })

  test('fails the audit unless the group start names it, with the leaves that the rescue has added', async () => {
    const changed = (change: (log: typeof tail) => typeof tail | []) =>
      rescue(cluster, sources, undefined, (own) => ({ ...own!, logs: own!.logs.flatMap(change) }))
    expect((await rescue(cluster, sources, undefined, () => undefined)).report.valid).toBe(false)
    expect((await changed((log) => (log.origin === tail.origin ? log : []))).report.valid).toBe(false)
    expect((await changed((log) => ({ ...log, held: log.end.treeSize }))).report.problems).toContainEqual(
      code('ERR_AUDIT_REPLAY'),
    )
    await expect(changed((log) => ({ ...log, end: endOf(root) }))).rejects.toEqual(code('ERR_VERIFY_GROUP_START'))
  })

  test('gives no replica the right to settle, also under rules 6', () => {
    for (const log of [group.ledger, ledger]) {
      const signed = encode(unsignedLeaf, [encode(settleLeaf, { generation: log.generation, committed: [] })])
      expect(log.plan({ kind: leafKinds.settle, signed, body: emptyBytes })).toMatchObject({
        error: { code: 'ERR_KIND' },
      })
    }
    expect(ledger.registry.rulesVersion).toBe(6)
  })
})
