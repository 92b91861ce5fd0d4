import { decode, encode } from '@cipherlog/core'
import { blindIdempotencyKey } from '@cipherlog/crypto/seal'
import { commandArguments, commandBundle, signedCommandBundle } from '@cipherlog/format'
import { encodeContent } from '@cipherlog/value/content'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { Cipherlog } from '../cipherlog.ts'
import { Keyring } from '../keys/keyring.ts'
import { testGenesis } from '../fixtures/test-log.fixture.ts'
import { everything, testWorld, type TestWorld } from '../fixtures/test-world.fixture.ts'

let world: TestWorld
let log: Cipherlog
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect()
})
afterEach(() => log.close())

describe('an idempotency key', () => {
  test('gives a second run, also in another process, the result and receipt of the first command', async () => {
    const readings = [
      { meter: 'A-7', kWh: 3.5, at: '2026-03-01T10:00:00Z' },
      { meter: 'A-7', kWh: 3.5, at: '2026-03-01T11:00:00Z' },
      { meter: 'B-2', kWh: 0, at: '2026-03-01T10:00:00Z' },
    ]
    const run = async (handle: Cipherlog, upTo: number) =>
      Promise.all(
        readings
          .slice(0, upTo)
          .map((reading) => handle.log('audit').append(reading, { idempotencyKey: `${reading.meter} ${reading.at}` })),
      )
    const first = await run(log, 2)
    const again = await world.connect()
    const second = await run(again, 3)
    expect(first.map(({ duplicate }) => duplicate)).toEqual([false, false])
    expect(second.map(({ duplicate }) => duplicate)).toEqual([true, true, false])
    expect(second.slice(0, 2).map(({ position }) => position)).toEqual(first.map(({ position }) => position))
    const receipt = await second[0]!.receipt()
    expect(receipt.position).toBe(first[0]!.position)
    // The repetition added nothing to the log.
    const { length } = world.testLog.proposals(3)
    await run(again, 3)
    expect(world.testLog.proposals(3).length).toBe(length)
    await again.close()
  })

  test('used by several processes at once applies one of their commands, and all of them get its result', async () => {
    const many = await Promise.all(Array.from({ length: 5 }, () => world.connect()))
    const done = await Promise.all(
      many.map((each) => each.log('audit').append('shift 4', { idempotencyKey: 'shift 4' })),
    )
    expect(new Set(done.map(({ position }) => position)).size).toBe(1)
    expect(done.filter(({ duplicate }) => !duplicate).length).toBe(1)
    const receipts = await Promise.all(done.map((each) => each.receipt()))
    expect(new Set(receipts.map(({ position }) => position))).toEqual(new Set([done[0]!.position]))
    await Promise.all(many.map((each) => each.close()))
  })

  test('leaves records in the order in which they were enqueued, however long the answers take', async () => {
    world.testLog.intercept = async (call, next) => {
      const answer = await next()
      if (call.method === 'findCommand') await new Promise((resolve) => setTimeout(resolve, 20 * Math.random()))
      return answer
    }
    const done = await Promise.all(
      Array.from({ length: 20 }, (_, i) => log.log('audit').append(i, { idempotencyKey: `row ${i}` })),
    )
    const places = done.map(({ leaf, command }) => leaf * 256 + command)
    expect(places).toEqual(places.toSorted((a, b) => a - b))
  })

  test('lets a repeated job read each bundle once, not once for each of its commands', async () => {
    const run = (handle: Cipherlog) =>
      Promise.all(Array.from({ length: 60 }, (_, i) => handle.log('audit').append(i, { idempotencyKey: `shift ${i}` })))
    const first = await run(log)
    const bundles = new Set(first.map(({ leaf }) => leaf)).size
    const again = await world.connect()
    world.testLog.calls.length = 0
    const second = await run(again)
    expect(second.map(({ position }) => position)).toEqual(first.map(({ position }) => position))
    expect(world.testLog.calls.filter(({ method }) => method === 'leaf').length).toBe(bundles)
    expect(world.testLog.calls.filter(({ method }) => method === 'receipt').length).toBe(bundles)
    await again.close()
  })

  test('is not looked up in advance after hundreds of new keys in a row, and a repetition is still applied once', async () => {
    const asked = () => world.testLog.calls.filter(({ method }) => method === 'findCommand').length
    const append = (from: number, to: number) =>
      Promise.all(
        Array.from({ length: to - from }, (_, i) =>
          log.log('audit').append(from + i, { idempotencyKey: `line ${from + i}` }),
        ),
      )
    const first = await append(0, 768)
    expect(asked()).toBe(768)
    await append(768, 1000)
    expect(asked()).toBe(768)
    expect(await append(0, 1)).toMatchObject([{ position: first[0]!.position, duplicate: true }])
    // It repeats after all: asking is cheaper than rejected commands on the log.
    const { length } = world.testLog.proposals(3)
    expect(await append(1, 3)).toMatchObject([{ duplicate: true }, { duplicate: true }])
    expect(world.testLog.proposals(3).length).toBe(length)
  })

  test('is needed for deduplication: equal records without one are all kept', async () => {
    const sales = await Promise.all([1, 2, 3].map(() => log.log('audit').append('espresso, 2.20')))
    expect(new Set(sales.map(({ position }) => position)).size).toBe(3)
  })

  test("that belongs to another command is refused with that command's position, and nothing changes", async () => {
    const first = await log.kv('orders').put('order-1', 'paid', { idempotencyKey: 'job 5' })
    for (const write of [
      () => log.kv('orders').put('order-1', 'cancelled', { idempotencyKey: 'job 5' }),
      () => log.kv('orders').put('order-2', 'paid', { idempotencyKey: 'job 5' }),
      () => log.kv('orders').delete('order-1', { idempotencyKey: 'job 5' }),
    ]) {
      await expect(write()).rejects.toMatchObject({
        code: 'ERR_REJECTED_REPEATED',
        details: { first: first.position },
      })
    }
    expect((await log.kv('orders').get('order-1'))?.value).toBe('paid')
    expect(await log.kv('orders').put('order-1', 'paid', { idempotencyKey: 'job 5' })).toMatchObject({
      position: first.position,
    })
    // Namespaces do not share keys.
    expect(await log.log('audit').append('paid', { idempotencyKey: 'job 5' })).toMatchObject({ duplicate: false })
  })

  test('treats objects as equal whatever the order of their fields', async () => {
    const first = await log.log('audit').append({ a: 1, b: [2] }, { idempotencyKey: 'x' })
    expect(await log.log('audit').append({ b: [2], a: 1 }, { idempotencyKey: 'x' })).toMatchObject({
      position: first.position,
      duplicate: true,
    })
  })

  test('is never sent to servers as plain text', async () => {
    const idempotencyKey = 'patient Ærøskøbing 4711'
    await log.log('audit').append('a', { idempotencyKey })
    const sent = world.testLog.proposals(3).map(({ signed }) => Buffer.from(signed))
    expect(sent.length).toBeGreaterThan(0)
    for (const bytes of sent) expect(bytes.includes(Buffer.from('4711'))).toBe(false)
  })

  test('is checked before anything is sent', async () => {
    const append = (idempotencyKey: unknown) => log.log('audit').append(1, { idempotencyKey: idempotencyKey as string })
    for (const wrong of ['', 'x'.repeat(1025), '\ud800', 7]) await expect(append(wrong)).rejects.toThrow(/idempotency/)
    expect(world.testLog.proposals(3)).toEqual([])
    expect(await append('é'.repeat(512))).toMatchObject({ verdict: 'applied' })
    expect(await append(undefined)).toMatchObject({ duplicate: false })
  })

  test("counts as used only if the command at the claimed position carries it under the client's signature", async () => {
    await log.log('audit').append('a', { idempotencyKey: 'k' })
    const other = await log.log('audit').append('b')
    world.testLog.intercept = async (call, next) =>
      call.method === 'findCommand' ? { generation: 0, leaf: other.leaf, command: other.command } : next()
    await expect(log.log('audit').append('a', { idempotencyKey: 'k' })).rejects.toMatchObject({
      code: 'ERR_VERIFY_BUNDLE',
    })
  })

  test('expires after eight days, whatever a replica claims about its earlier use', async () => {
    const { testLog } = world
    const first = await log.log('audit').append('report', { idempotencyKey: 'weekly' })
    testLog.clock.time += 8 * 24 * 3600_000
    await log.log('audit').append('of the ninth day')
    testLog.intercept = async (call, next) =>
      call.method === 'findCommand' ? { generation: 0, leaf: first.leaf, command: first.command } : next()
    const later = await world.connect()
    const second = await later.log('audit').append('report', { idempotencyKey: 'weekly' })
    expect(second.duplicate).toBe(false)
    expect(second.position).not.toBe(first.position)
    await later.close()
  })

  test('still deduplicates after a restore, and returns the receipt from before the restore', async () => {
    const first = await log.log('audit').append('17 EUR', { idempotencyKey: 'evt' })
    await first.receipt()
    const restored = await world.testLog.restored()
    const later = await restored.connect({ keyring: world.keyring })
    const done = await later.log('audit').append('17 EUR', { idempotencyKey: 'evt' })
    expect(done).toMatchObject({ position: first.position, duplicate: true })
    expect((await done.receipt()).position).toBe(first.position)
    await later.close()
  })
})

describe('the content hash of a command with an idempotency key', () => {
  /** The hash that older clients sent, which every holder of the name key can compute. */
  const underNameKey = (idempotencyKey: string, value: string) => {
    const { cluster } = log
    const [nameKey, content] = [world.keyring.nameKey(cluster)!.key, encodeContent('', value)]
    const command = { namespace: 'audit', op: 'append', key: undefined, content }
    return blindIdempotencyKey({ nameKey, cluster, idempotencyKey, ...command })
  }
  const shownBy = async (handle: Cipherlog) => {
    const { leaf, command } = await handle.log('audit').append('dismissed', { idempotencyKey: 'case 9' })
    const { signed } = await log.replicas.read((connection) => connection.leaf(leaf))
    const { args } = decode(commandBundle, decode(signedCommandBundle, signed)[0]).heads[command]!
    return decode(commandArguments, args!).idempotencyKey!
  }

  test('cannot be reproduced by another writer, even with the right key and content', async () => {
    const keyring = new Keyring(world.keyring.nameKeys(log.cluster))
    await world.operator.addClient({ grants: [everything], keyring })
    const other = await world.connect({ keyring })
    const [own, guessed, computed] = [await shownBy(log), await shownBy(other), underNameKey('case 9', 'dismissed')]
    expect([guessed.key, computed.key]).toEqual([own.key, own.key])
    expect([guessed.content, computed.content]).not.toContainEqual(own.content)
    await other.close()
  })

  test('is recognised in the form that older clients sent', async () => {
    const args = encode(commandArguments, { idempotencyKey: underNameKey('case 3', 'upheld') })
    const commands = await log.lowLevel.sealAppend('audit', 'upheld')
    const last = commands.at(-1)!
    const bundle = await log.lowLevel.sealBundle(commands.with(-1, { ...last, head: { ...last.head, args } }))
    const { leaf } = await log.lowLevel.proposeBundle(bundle)
    const append = (value: string) => log.log('audit').append(value, { idempotencyKey: 'case 3' })
    expect(await append('upheld')).toMatchObject({ duplicate: true, leaf })
    await expect(append('overturned')).rejects.toMatchObject({ code: 'ERR_REJECTED_REPEATED' })
  })

  test('is recognised by a new process after the client has changed its signing key', async () => {
    const { position } = await log.log('audit').append('filed', { idempotencyKey: 'case 4' })
    await log.changeKey()
    const later = await world.connect({ keyring: Keyring.fromBytes(world.keyring.toBytes()) })
    const append = (value: string) => later.log('audit').append(value, { idempotencyKey: 'case 4' })
    expect(await append('filed')).toMatchObject({ duplicate: true, position })
    await expect(append('lost')).rejects.toMatchObject({ code: 'ERR_REJECTED_REPEATED' })
    await later.close()
  })
})

test('with many logs, a value that is too large fails only its own call, and leaves its key unused', async () => {
  const { operator, connect } = await testWorld(await testGenesis({ rulesVersion: 5 }))
  await operator.enableGroups()
  const orders = (await connect()).kv('orders')
  await expect(orders.put('a', new Uint8Array(2 ** 23), { idempotencyKey: 'job' })).rejects.toThrow(RangeError)
  expect(await orders.put('a', 1, { idempotencyKey: 'job' })).toMatchObject({ duplicate: false })
})
