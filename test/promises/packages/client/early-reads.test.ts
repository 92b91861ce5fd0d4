/** Early reads against replicas that lie with valid signatures, are silent, or are too old. */
import { CipherlogError, decode, encode, equalBytes } from '@cipherlog/core'
import { labels, type Label } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import {
  leafConfirmation,
  leafRecord,
  signedLeafConfirmation,
  verdicts,
  type LeafConfirmation,
} from '@cipherlog/format'
import { leafHash } from '@cipherlog/merkle/verify'
import { routingKeyOf } from '@cipherlog/registry'
import { eventually } from '@cipherlog/testkit/eventually'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Cipherlog } from '../../../../packages/client/src/cipherlog.ts'
import type { ConnectOptions } from '../../../../packages/client/src/connect-options.ts'
import { dialManyValues } from '../../../../packages/client/src/fixtures/many-values.fixture.ts'
import { testGenesis, type TestLog } from '../../../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../../../packages/client/src/fixtures/test-world.fixture.ts'
import type { Connection } from '../../../../packages/client/src/transport/connection.ts'
import { EarlyReads } from '../../../../packages/client/src/trust/early/early-reads.ts'

const early = { early: 'quorum' } as const
const fork = { code: 'ERR_VERIFY_SPLIT_VIEW' }

interface Conduct {
  /** It shows a rejected write as the newest value, and signs that leaf. */
  readonly lies?: true
  /** The number of the replica whose id and key it uses. */
  readonly signsAs?: number
  readonly label?: Label
  readonly edit?: Partial<LeafConfirmation>
  readonly calls?: Partial<Connection>
}

/** The name `a` has the unpublished value `right`, which is followed by the rejected write `wrong`. */
async function started(hasGroups = false) {
  const world = await testWorld(await testGenesis({ rulesVersion: 5, replicas: 3 }))
  const { testLog: root } = world
  if (hasGroups) await world.operator.enableGroups()
  const data = root.groups[0] ?? root
  const writer = await world.connect()
  onTestFinished(() => writer.close())
  await writer.kv('orders').put('a', 'old')
  data.closeAtOnce = false
  await writer.kv('orders').put('a', 'right')
  await expect(writer.kv('orders').put('a', 'wrong', { ifAbsent: true })).rejects.toThrow()
  const leaf = data.size - 1
  const { record, signed, body } = await data.dial(root.endpoints[0]!, () => undefined).leaf(leaf)
  const applied = encode(leafRecord, { ...decode(leafRecord, record), verdicts: [verdicts.applied] })
  const forged = { leaf, command: 0, record: applied, signed, ciphertext: body, tlogProof: '' }
  const asked: number[] = []

  const dial = (log: TestLog, endpoint: string, conducts: readonly Conduct[]): Connection => {
    const at = root.endpoints.indexOf(endpoint)
    const { lies, signsAs = at, label = labels.leafConfirmation, edit, calls } = conducts[at] ?? {}
    const connection = dialManyValues(log)(endpoint, () => undefined)
    const hashOf = async (each: number): Promise<[number, Uint8Array]> => [
      each,
      leafHash(lies && each === leaf ? applied : (await connection.leaf(each)).record),
    ]
    const own: Partial<Connection> = {
      inGroup: (id) =>
        dial(
          root.groups.find(({ ledger }) => equalBytes(ledger.group, id))!,
          endpoint,
          conducts,
        ),
      async confirmLeaves(numbers) {
        asked.push(at)
        const { peerId: replica, answer } = root.genesis.keys[signsAs]!
        const leaves = await Promise.all(numbers.map(hashOf))
        const bytes = encode(leafConfirmation, { version: 1, origin: log.ledger.origin, replica, leaves, ...edit })
        return encode(signedLeafConfirmation, [bytes, signLabelled(answer, label, bytes)])
      },
      ...(lies && { value: () => Promise.resolve({ value: forged, appliedLeafCount: log.size }) }),
    }
    return Object.assign(connection, own, calls)
  }
  const connect = async (conducts: readonly Conduct[] = [], options: Partial<ConnectOptions> = {}) => {
    const log = await world.connect({ dial: (endpoint) => dial(root, endpoint, conducts), ...options })
    onTestFinished(() => log.close().catch((error: unknown) => expect(error).toMatchObject(fork)))
    root.calls.length = 0
    return log
  }
  const receipts = () => root.calls.filter(({ method }) => method === 'receipt').length
  return { root, data, writer, connect, asked, receipts }
}

const get = (log: Cipherlog) => log.kv('orders').get('a', early)
const liar: Conduct = { lies: true }
const old: Conduct = { calls: { confirmLeaves: () => Promise.reject(new CipherlogError('ERR_UNIMPLEMENTED', 'old')) } }

describe.each([false, true])('with groups: %s', (hasGroups) => {
  test('early reads ask a quorum to sign a leaf only once, and a default get still waits for the checkpoint', async () => {
    const { connect, asked, receipts } = await started(hasGroups)
    const log = await connect()
    const reads = [await get(log), await get(log), ...(await log.kv('orders').page(early)).entries]
    expect(reads).toMatchObject(Array.from({ length: 3 }, () => ({ value: 'right', treeSize: 0 })))
    expect([asked.length, receipts()]).toEqual([2, 0])
    const { treeSize, leaf } = (await log.kv('orders').get('a'))!
    expect(treeSize).toBeGreaterThan(leaf)
    await log.close()
  })

  test('one replica cannot show a rejected write', async () => {
    const log = await (await started(hasGroups)).connect([liar])
    expect(await get(log)).toMatchObject({ value: 'right' })
    await log.close()
  })

  test('a lying majority is detected when the handle closes', async () => {
    const log = await (await started(hasGroups)).connect([liar, liar, liar])
    expect(await get(log)).toMatchObject({ value: 'wrong' })
    await expect(log.close()).rejects.toMatchObject({ ...fork, details: { confirmations: { length: 2 } } })
  })
})

test('a lying majority is detected in the background, and later reads fail', async () => {
  const log = await (await started()).connect([liar, liar])
  expect(await get(log)).toMatchObject({ value: 'wrong' })
  await eventually(() => expect(get(log)).rejects.toMatchObject(fork))
})

test('a lie is detected even if its group has split meanwhile', async () => {
  const { connect, data } = await started(true)
  const log = await connect([liar, liar, liar])
  await get(log)
  await data.split(routingKeyOf('orders', Uint8Array.of(0)))
  await data.record()
  await expect(log.close()).rejects.toMatchObject(fork)
})

test.each<[string, (root: TestLog) => Conduct]>([
  ['of the same member at another address', () => ({ signsAs: 0 })],
  ['in the name of another member', ({ genesis }) => ({ signsAs: 0, edit: { replica: genesis.keys[1]!.peerId } })],
  ['of a replica that is no member', () => ({ edit: { replica: new Uint8Array(16) } })],
  ['for another log', () => ({ edit: { origin: 'other.example' } })],
  ['under another label', () => ({ label: labels.confirmation })],
])('a second signature %s does not count', async (_, second) => {
  const { connect, root } = await started()
  expect(await get(await connect([liar, { ...liar, ...second(root) }]))).toMatchObject({ value: 'right' })
})

test.each<[string, Conduct]>([
  ['is too old', old],
  ['is silent', { calls: { confirmLeaves: () => new Promise(() => undefined) } }],
  ['sends bytes that are no confirmation', { calls: { confirmLeaves: () => Promise.resolve(Uint8Array.of(1)) } }],
  ['lacks the leaf', { edit: { leaves: [] } }],
])('if one replica %s, the others sign; if two do, the read waits for the checkpoint', async (_, conduct) => {
  const { connect } = await started()
  expect(await get(await connect([conduct]))).toMatchObject({ value: 'right', treeSize: 0 })
  expect((await get(await connect([conduct, conduct])))!.treeSize).toBeGreaterThan(0)
})

test('wrong tiles of one replica do not accuse an honest quorum', async () => {
  const { connect } = await started()
  const log = await connect()
  await get(log)
  await log.kv('orders').get('a')
  const tile = vi.spyOn(log.replicas.connection(), 'tile').mockResolvedValue(new Uint8Array(8192))
  await log.close()
  expect(tile).toHaveBeenCalled()
})

test('no further leaf is accepted while the checkpoint is withheld', async () => {
  const { connect, writer } = await started()
  const withholds = { calls: { receipt: () => Promise.reject(new CipherlogError('ERR_NOT_FOUND', 'no leaf')) } }
  const log = await connect([withholds, withholds, withholds])
  await expect(log.kv('orders').update('a', () => undefined)).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
  await writer.kv('orders').put('a', 'newer')
  await expect(get(log)).rejects.toMatchObject({ code: 'ERR_NOT_FOUND' })
})

test('the option of a call overrides that of the connection, and other values are refused', async () => {
  const { connect } = await started()
  const orders = (await connect([], early)).kv('orders')
  expect((await orders.get('a'))!.treeSize).toBe(0)
  expect((await orders.get('a', { early: false }))!.treeSize).toBeGreaterThan(0)
  await expect(orders.get('a', { early: true as never })).rejects.toThrow(RangeError)
  await expect(connect([], { early: 'writer' as never })).rejects.toThrow(RangeError)
})

test('no leaf is accepted early if the trust policy requires a witness', async () => {
  const { writer } = await started()
  const under = (witnessesRequired: number) =>
    new EarlyReads({ ...writer.trustPolicy, witnessesRequired }, 'quorum').of(writer)
  expect(under(0)).toBeDefined()
  expect(under(1)).toBeUndefined()
})

type Change = (value: unknown) => string | undefined
describe.each([
  ['an update', (log: Cipherlog, change: Change) => log.kv('orders').update('a', change)],
  [
    'a transaction',
    (log: Cipherlog, change: Change) =>
      log.transaction(async ({ get, put }) => {
        const value = change((await get(log.kv('orders'), 'a'))?.value)
        if (value !== undefined) put(log.kv('orders'), 'a', value)
      }),
  ],
])('%s', (_, run) => {
  test.each([
    ['needs no checkpoint', [], undefined, 0],
    ['waits for the checkpoint without an upgraded quorum', [old, old], undefined, 1],
    ['waits for the checkpoint with early: false', [], false, 1],
  ] as const)('that writes %s', async (_, conducts, early, count) => {
    const { connect, receipts, writer } = await started()
    await run(await connect(conducts, { early }), (value) => `${value as string}!`)
    expect(receipts()).toBe(count)
    expect(await writer.kv('orders').get('a')).toMatchObject({ value: 'right!' })
  })

  test.each<[string, Change]>([
    ['writes nothing', () => undefined],
    [
      'throws',
      () => {
        throw new Error('not allowed')
      },
    ],
  ])('that %s fails with a fork error under a lying majority', async (_, change) => {
    await expect(run(await (await started()).connect([liar, liar]), change)).rejects.toMatchObject(fork)
  })
})
