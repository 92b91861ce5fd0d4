/** One replica of three alters what it serves. Each call gives the true result, or fails without an effect. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ListedEnvelope, ListedEnvelopes, ProposalAnswer, PublishedCheckpoint } from '@cipherlog/api'
import { Cipherlog, type Dial } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { decode, encode, errorCode, RefusedError } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { applied, commandBundle, entryKinds, nodeKeys, signedApplied, signedCommandBundle } from '@cipherlog/format'
import { verdicts, wraps as wrapsCodec } from '@cipherlog/format'
import { connectToNewCluster, startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { openApplied } from '../../../packages/client/src/write/delivery.ts'
import { lies, lyingDial, type LieName } from '../../support/dishonest/replica.ts'
import { interceptedDial } from '../../support/intercept.ts'

let cluster: TestCluster
let log: Cipherlog
let operator: Operator
let count = 0

beforeAll(async () => {
  cluster = await startTestCluster({ nodes: 3 })
  log = await connectToNewCluster(cluster, { cars: 'kv', notes: 'kv', miles: 'counter' })
  operator = new Operator(log, { signers: [cluster.operator] })
  await operator.createIndex('cars', 'plate', { fields: ['plate'], unique: true })
  await operator.createIndex('cars', 'make', { fields: ['make'] })
  for (const plate of ['A', 'B', 'C']) await log.kv('cars').put(plate, { plate, make: 'Saab' }, { subject: plate })
})
afterAll(async () => {
  await log.close()
  await cluster.stop()
})

async function connect(dial: Dial): Promise<Cipherlog> {
  const { endpoints, trustPolicy } = cluster
  const other = await Cipherlog.connect({ endpoints, trustPolicy, keyring: log.keyring, dial })
  onTestFinished(() => other.close())
  return other
}

const beside = (lie: LieName) => connect(lyingDial(lies[lie]))
const operatorBeside = async (lie: LieName) => new Operator(await beside(lie), { signers: [cluster.operator] })
const outcomeOf = (call: Promise<unknown>) => call.then(() => 'done', errorCode)

describe.each<LieName>([
  'flips a bit of wraps',
  'addresses wraps to nobody',
  'calls envelopes erased',
  'sends malformed envelopes',
])('a replica that %s', (lie) => {
  test('hides no record from a read or a lookup', async () => {
    expect((await (await beside(lie)).kv('cars').get('A'))?.value).toMatchObject({ plate: 'A' })
    const { entries } = await (await beside(lie)).kv('cars').findPage('make', 'Saab', { confirmed: true })
    expect(entries.map(({ name }) => name).toSorted()).toEqual(['A', 'B', 'C'])
  })

  test('causes no duplicate, and no repair of sound entries', async () => {
    expect(await outcomeOf((await beside(lie)).kv('cars').put('D', { plate: 'B' }))).toBe('ERR_NOT_UNIQUE')
    const report = await (await operatorBeside(lie)).checkIndexes('cars', { repair: true })
    expect(report).toMatchObject({ records: 3, missing: 0, stale: 0 })
  })
})

test('a replica that answers with the error of a faulty writer makes calls fail, and no record count as absent', async () => {
  const lie = 'blames the writer'
  const calls = [
    (await beside(lie)).kv('cars').findOne('plate', 'C', { confirmed: true }),
    (await beside(lie)).kv('cars').put('D', { plate: 'C' }),
    (await operatorBeside(lie)).checkIndexes('cars', { repair: true }),
  ]
  expect(await Promise.all(calls.map(outcomeOf))).not.toContain('done')
  expect((await log.kv('cars').findOne('plate', 'C'))?.name).toBe('C')
})

describe.each<LieName>(['flips a bit of wraps', 'calls envelopes erased', 'omits what is stored'])(
  'a replica that %s',
  (lie) => {
    test('does not get a needed key destroyed, and keeps no envelope from a rewrap', async () => {
      const [name, readers] = [`files-${++count}`, [log.keyring]]
      const { keyset } = await operator.createKeyset({ suite: 1, readers })
      await operator.createNamespace({ name, machine: 'kv', suite: 1, keyset })
      for (const subject of ['ada', 'bob']) await log.kv(name).put(subject, 1, { subject })
      await operator.rotateKey({ keyset, readers, graceMs: 0 })
      const destroy = (await operatorBeside(lie)).destroyKeyVersion({ keyset, keyEpoch: 1, readers })
      expect(await outcomeOf(destroy)).toBe('ERR_KEY_NEEDED')
      expect(await (await beside(lie)).rewrap(keyset)).toEqual({
        keyEpoch: 2,
        done: 2,
        unconfirmed: 0,
        lacking: 0,
        faulty: [],
      })
      expect([...(await log.envelopesUnder(keyset))]).toEqual([[2, 2]])
    })
  },
)

describe('a replica that alters its list of envelopes', () => {
  async function rotated(): Promise<Uint8Array> {
    const [name, readers] = [`files-${++count}`, [log.keyring]]
    const { keyset } = await operator.createKeyset({ suite: 1, readers })
    await operator.createNamespace({ name, machine: 'kv', suite: 1, keyset })
    await operator.rotateKey({ keyset, readers, graceMs: 0 })
    await log.kv(name).put('a', 1, { subject: 'ada' })
    await operator.rotateKey({ keyset, readers, graceMs: 0 })
    return keyset
  }

  test('gets no content key of another keyset rewrapped', async () => {
    const query = { namespace: 'cars', after: new Uint8Array(0), max: 9, linearizable: true }
    const foreign = await log.replicas.read((connection) => connection.envelopes(query))
    const keyset = await rotated()
    const other = await connect(lyingDial({ envelopes: () => foreign }))
    expect(await other.rewrap(keyset)).toMatchObject({ done: 1, unconfirmed: 0 })
  })

  test('hides no version that is needed', async () => {
    const keyset = await rotated()
    const older = ({ wraps, ...listed }: ListedEnvelope) => ({
      ...listed,
      wraps: encode(wrapsCodec, [{ ...decode(wrapsCodec, wraps)[0]!, wrapEpoch: 1 }]),
    })
    const envelopes = (page: ListedEnvelopes) => ({ ...page, envelopes: page.envelopes.map(older) })
    expect((await (await connect(lyingDial({ envelopes }))).envelopesUnder(keyset)).get(2)).toBe(1)
  })
})

test.each([
  ['envelope', 'ERR_POLICY_READ'],
  ['envelope', 'ERR_ERASED'],
  ['confirm', 'ERR_ERASED'],
])('a replica that refuses the call %s with %s does not take the subject from a deletion', async (call, code) => {
  const name = `address of ${++count}`
  await log.kv('notes').put(name, 1, { subject: name })
  const other = await connect(lyingDial({ [call]: () => Promise.reject(new RefusedError(code, 'A lie.')) }))
  await outcomeOf(other.kv('notes').delete(name))
  expect((await log.kv('notes').history(name).next()).value).toHaveProperty('subjectId')
})

describe('a replica that omits what is stored', () => {
  const lie = 'omits what is stored'

  test('hides no sum that needs a key', async () => {
    await log.counter('miles').add(7n, { cell: 'north' })
    const { keyset } = log.view.current.registry.namespace('miles')!
    expect(await (await beside(lie)).sumsUnder(keyset, 1)).toMatchObject([{ cell: 'north' }])
  })

  test('does not take the subject from a deletion', async () => {
    await log.kv('notes').put('diagnosis of cy', 1, { subject: 'cy' })
    await (await beside(lie)).kv('notes').delete('diagnosis of cy')
    expect((await log.kv('notes').history('diagnosis of cy').next()).value).toHaveProperty('subjectId')
  })

  test('does not make a condition hold for a value under an earlier name key', async () => {
    await log.kv('notes').put('balance', 100)
    await operator.replaceNameKey()
    const other = await beside(lie)
    expect(await outcomeOf(other.kv('notes').put('balance', 0, { ifAbsent: true }))).toBe('ERR_REJECTED_CHANGED')
    expect((await log.kv('notes').get('balance'))?.value).toBe(100)
  })
})

test.each(['name', 'subject'])(
  'a replica that hides a new name key saves no value from the erasure of its %s',
  async (by) => {
    const name = `letter-${++count}`
    const old = new Map<string, PublishedCheckpoint>()
    let faulty: string | undefined
    const other = await connect(
      interceptedDial(({ address, method }, send) => {
        if (method !== 'checkpoint' || address !== (faulty ??= address)) return send()
        return (
          old.get(address) ?? (send() as Promise<PublishedCheckpoint>).then((each) => (old.set(address, each), each))
        )
      }),
    )
    await operator.replaceNameKey()
    await log.kv('notes').put(name, 1, { subject: name })
    await (by === 'name' ? other.kv('notes').erase(name) : other.eraseSubject(name))
    expect(await log.kv('notes').get(name)).toBeUndefined()
  },
)

describe('a leader that applies a write and signs a rejection', () => {
  function rejectingOnce(verdict: number): Dial {
    const { answer: answerKey } = decode(
      nodeKeys,
      readFileSync(join(cluster.replicas[0]!.dataDirectory, '../node.keys')),
    )
    let hasLied = false
    return interceptedDial(({ method, args }, send) => {
      const { kind, signed } = (args[0] ?? {}) as { kind?: number; signed: Uint8Array }
      if (method !== 'propose' || kind !== entryKinds.commandBundle || hasLied) return send()
      const { heads } = decode(commandBundle, decode(signedCommandBundle, signed)[0])
      return (send() as Promise<ProposalAnswer>).then((answer) => {
        hasLied = true
        const truth = openApplied(answer.applied, log.view)
        const lie = encode(applied, { ...truth, verdicts: heads.map(({ op }) => (op === 'envelope' ? 0 : verdict)) })
        return { ...answer, applied: encode(signedApplied, [lie, signLabelled(answerKey, labels.applied, lie)]) }
      })
    })
  }

  test.each(['envelope', 'indexes', 'changed'] as const)('(%s) does not get an update applied twice', async (name) => {
    await log.kv('notes').put(`visits-${name}`, 0)
    const notes = (await connect(rejectingOnce(verdicts[name]))).kv<number>('notes')
    expect(await outcomeOf(notes.update(`visits-${name}`, (visits) => visits! + 1))).toBe('ERR_VERIFY_ANSWER')
    expect((await log.kv('notes').get(`visits-${name}`))?.value).toBe(1)
  })

  test('does not get an amount added twice', async () => {
    const miles = (await connect(rejectingOnce(verdicts.overtaken))).counter('miles')
    expect(await outcomeOf(miles.add(5n, { cell: 'south' }))).toBe('ERR_VERIFY_ANSWER')
    expect((await log.counter('miles').read({ cell: 'south' }))?.value).toBe(5n)
  })
})

test('a replica that passes interim checkpoints off as published does not get a key event refused', async () => {
  const dial = interceptedDial(({ method }, send) =>
    method === 'newestReceipt' ? (send() as Promise<object>).then((answer) => ({ ...answer, interim: false })) : send(),
  )
  const other = await connect(dial)
  const events = new Operator(other, { signers: [cluster.operator] })
  for (const keepMs of [1e9, 2e9, 3e9, 4e9]) {
    await (await other.kv('notes').put('interim', keepMs)).receipt()
    expect(await outcomeOf(events.submit({ type: 'setRetention', namespace: 'notes', retention: { keepMs } }))).toBe(
      'done',
    )
  }
})
