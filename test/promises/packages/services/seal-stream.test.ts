import type { Cipherlog } from '@cipherlog/client'
import { testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import {
  sealStream,
  type Message,
  type SealOptions,
  type Stream,
} from '../../../../packages/services/src/bridge/seal-stream.ts'

class MemoryStream implements Stream {
  readonly name = 'EVENTS'
  created = 'monday'
  lastSequence = 0
  messages: Message[] = []
  /** Runs before each batch is delivered. */
  onBatch = (): Promise<unknown> => Promise.resolve()
  #time = Date.UTC(2026, 0)

  add(count: number, fields: Partial<Message> = {}): void {
    for (let i = 0; i < count; i++) {
      const [sequence, time] = [++this.lastSequence, new Date((this.#time += 10))]
      this.messages.push({ sequence, time, subject: 'a.b', headers: {}, data: Uint8Array.of(0xff, i), ...fields })
    }
  }

  delete(...sequences: number[]): void {
    this.messages = this.messages.filter(({ sequence }) => !sequences.includes(sequence))
  }

  state = () =>
    Promise.resolve({
      created: this.created,
      firstSequence: this.messages[0]?.sequence ?? this.lastSequence + 1,
      lastSequence: this.lastSequence,
    })
  timeOf = (wanted: number) => Promise.resolve(this.messages.find(({ sequence }) => sequence === wanted)?.time)

  async *read(from: number | Date) {
    for (;;) {
      await this.onBatch()
      const left = this.messages.filter(({ sequence, time }) => (from instanceof Date ? time : sequence) >= from)
      const messages = left.slice(0, 4)
      from = (messages.at(-1)?.sequence ?? this.lastSequence) + 1
      yield { messages, pending: left.length - messages.length }
    }
  }
}

let world: TestWorld
let log: Cipherlog
let stream: MemoryStream
let gaps: unknown[]
beforeEach(async () => {
  world = await testWorld()
  log = await world.connect({ identity: world.identity })
  stream = new MemoryStream()
  gaps = []
})
afterEach(() => log.close())

function seal(options: Partial<SealOptions> = {}): Promise<void> {
  const { signal } = new AbortController()
  const events = {
    onSealed: () => {},
    onWarning: (message: string) => gaps.push(message),
    onGap: (gap: unknown) => gaps.push(gap),
  }
  return sealStream(log, stream, { namespace: 'orders', partition: 'p', once: true, signal, ...events, ...options })
}

/** The applied messages, in the order of the log. */
async function sealed(partition = 'p'): Promise<Message[]> {
  const { entries } = await log.read({ namespace: 'orders' })
  return entries
    .filter((entry) => entry.verdictName === 'applied' && entry.partition === partition && entry.name !== 'offset')
    .map(({ value }) => value as unknown as Message)
}
const sequences = async (): Promise<number[]> => (await sealed()).map(({ sequence }) => sequence)

test('each message is sealed once and in order, although the answer to a write is lost', async () => {
  stream.add(9, { headers: Object.fromEntries([['__proto__', ['a', 'b']]]) })
  const atomic = log.atomic.bind(log)
  vi.spyOn(log, 'atomic').mockImplementationOnce((...args) =>
    atomic(...args).then(() => Promise.reject(new Error('died'))),
  )
  await expect(seal()).rejects.toThrow('died')
  expect(await sequences()).toEqual([1, 2, 3, 4])
  await seal()
  await seal()
  expect(await sealed()).toEqual(stream.messages)
  expect((await log.kv('orders', { partition: 'p' }).get('7'))?.value).toEqual(stream.messages[6])
})

test.each([0, 2])('a bridge writes nothing once another bridge overtakes it after %i messages', async (before) => {
  stream.add(before)
  await seal()
  stream.add(5)
  stream.onBatch = () => {
    stream.onBatch = () => Promise.resolve()
    return seal()
  }
  await expect(seal()).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })
  expect(await sealed()).toEqual(stream.messages)
})

test('the bridge seals the messages before a gap and stops, or records the gap if told to skip it', async () => {
  stream.add(8)
  stream.delete(1, 4, 5, 8)
  await expect(seal()).rejects.toMatchObject({ code: 'ERR_BRIDGE_GAP', details: { first: 4, last: 5 } })
  expect(await sequences()).toEqual([2, 3])
  stream.delete(2, 3)
  await seal({ skipGaps: true })
  expect(gaps).toEqual([1, 4, 8].map((first) => ({ first, last: first === 4 ? 5 : first })))
  expect(await sealed()).toMatchObject([{ missedBefore: 1 }, { sequence: 3 }, { missedBefore: 2 }, { sequence: 7 }])
  await expect(seal()).rejects.toMatchObject({ code: 'ERR_BRIDGE_GAP', details: { first: 8, last: 8 } })
})

test.each([
  ['has lost its tail', 2, 0, 'monday', []],
  ['has lost its tail and grown again', 2, 4, 'monday', []],
  ['was recreated, and has deleted the number of the offset', 0, 6, 'tuesday', [1, 2, 3, 4]],
])('a stream that %s stops the bridge, which says how to continue', async (_, kept, added, created, deleted) => {
  stream.add(3)
  await seal()
  Object.assign(stream, { messages: stream.messages.slice(0, kept), lastSequence: kept, created })
  stream.add(added)
  stream.delete(...deleted)
  const since = '2026-01-01T00:00:00.031Z'
  await expect(seal({ skipGaps: true })).rejects.toMatchObject({ code: 'ERR_BRIDGE_DIVERGED', details: { since } })
  await seal({ partition: 'new', since: new Date(since) })
  expect([await sequences(), await sealed('new')]).toEqual([[1, 2, 3], stream.messages.slice(kept)])
})

test('messages that are lost from the end of the stream between two batches are detected', async () => {
  stream.add(6)
  const loseTail = (): void => {
    Object.assign(stream, { messages: stream.messages.slice(0, 3), lastSequence: 3 })
    stream.add(3)
  }
  await expect(seal({ onSealed: loseTail })).rejects.toMatchObject({ code: 'ERR_BRIDGE_DIVERGED' })
  expect(await sequences()).toEqual([1, 2, 3, 4])
})

test('a batch that is too large for one bundle is divided', async () => {
  stream.add(2, { data: new Uint8Array(4_500_000) })
  await seal()
  expect(await sequences()).toEqual([1, 2])
})

test.each([{ data: new Uint8Array(8_400_000) }, { headers: undefined }])(
  'a message that cannot be sealed is named, after those before it are sealed (%#)',
  async (fields) => {
    stream.add(1)
    stream.add(1, fields)
    stream.add(1)
    await expect(seal()).rejects.toMatchObject({ code: 'ERR_BRIDGE_MESSAGE', details: { sequence: 2 } })
    expect(await sequences()).toEqual([1])
  },
)

test('a deleted or overwritten offset causes no duplicates', async () => {
  stream.add(2)
  await seal()
  const kv = log.kv('orders', { partition: 'p' })
  await kv.delete('offset')
  await expect(seal()).rejects.toMatchObject({ code: 'ERR_BRIDGE_OFFSET', details: { name: '1' } })
  await kv.put('offset', 'something else')
  await expect(seal()).rejects.toMatchObject({ code: 'ERR_BRIDGE_OFFSET', details: { name: 'offset' } })
  expect(await sequences()).toEqual([1, 2])
})

test('the bridge continues with one warning if a recreated stream begins right after its offset', async () => {
  stream.add(2)
  await seal()
  stream.created = 'tuesday'
  stream.add(6)
  stream.delete(1, 2)
  await seal()
  expect([await sequences(), gaps]).toEqual([[1, 2, 3, 4, 5, 6, 7, 8], [expect.stringContaining('creation time')]])
})

test('a header that was not UTF-8 is reported', async () => {
  stream.add(1, { headers: { City: ['K\ufffdln'] } })
  await seal()
  expect(gaps).toEqual([expect.stringContaining('message 1 is not UTF-8')])
})

test('the messages of an erased partition are not sealed again', async () => {
  stream.add(2)
  await seal()
  const { key } = (await log.read({ namespace: 'orders' })).entries[0]!
  await log.lowLevel.eraseBlinded({
    names: [],
    subjects: [],
    partitions: [{ namespace: 'orders', partition: key!.slice(0, 16) }],
  })
  for (const since of [undefined, new Date(0)]) await expect(seal({ since })).rejects.toThrow(/was erased.*--since/)
  const { preferred } = log.replicas
  world.testLog.intercept = async ({ endpoint, method, args }, answer) => {
    // This replica leaves out all commands of the partition.
    if (endpoint === preferred && method === 'readLeaves') Object.assign(args[0]!, { namespace: 'audit' })
    return answer()
  }
  await expect(seal()).rejects.toThrow(/was erased.*--since/)
  const since = new Date(Date.now() + 60_000)
  stream.add(1, { time: since })
  await seal({ since })
  const kv = log.kv('orders', { partition: 'p' })
  expect([await kv.get('2'), (await kv.get('3'))?.value]).toEqual([undefined, stream.messages[2]])
})
