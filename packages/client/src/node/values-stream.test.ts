import { once } from 'node:events'
import {
  createSecureServer,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type IncomingHttpHeaders,
} from 'node:http2'
import type { AddressInfo } from 'node:net'
import { create, toBinary } from '@bufbuild/protobuf'
import {
  envelopeContentType,
  EnvelopeReader,
  GetValuesResponseSchema,
  GetValuesStreamResponseSchema,
  readValuesRequest,
  toErrorDetail,
  valuesInFlightMax,
  valuesStreamPath,
  writeEnd,
  writeValuesResponse,
  type GetValuesStreamRequest,
} from '@cipherlog/api'
import { NotLeaderError, systemClock } from '@cipherlog/core'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { cert, key } from '../fixtures/test-tls.fixture.ts'
import type { Connection } from '../transport/connection.ts'
import { nodeDial } from './node-connection.ts'
import { idleMs, retryMs } from './values-stream.ts'

/** The `appliedLeafCount` of an answer shows how it came. */
const [byCall, onStream] = [1, 2]

/** A replica without values. `streams` is the HTTP status for the stream, or says that a proxy holds it back. */
class Replica {
  streams: number | 'buffered' = 200
  /** Answers a read on the stream. */
  answer = (stream: ServerHttp2Stream, { tag }: GetValuesStreamRequest): void => {
    const value = { answered: 1, appliedLeafCount: BigInt(onStream) }
    stream.write(
      writeValuesResponse(create(GetValuesStreamResponseSchema, { tag, outcome: { case: 'answer', value } })),
    )
  }
  readonly opened: ServerHttp2Stream[] = []
  readonly sessions: ServerHttp2Session[] = []
  readonly server = createSecureServer({ cert, key })
    .on('session', (session) => this.sessions.push(session))
    .on('stream', (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => {
      stream.on('error', () => undefined)
      if (headers[':path'] === valuesStreamPath) return this.#serve(stream)
      stream.resume().respond({ ':status': 200, 'content-type': 'application/proto' })
      // Without `answered`, the answer is also an empty page.
      const answered = Number(headers[':path']!.endsWith('/GetValues'))
      const answer = create(GetValuesResponseSchema, { answered, appliedLeafCount: BigInt(byCall) })
      stream.end(toBinary(GetValuesResponseSchema, answer))
    })

  #serve(stream: ServerHttp2Stream): void {
    this.opened.push(stream)
    stream.respond({ ':status': this.streams === 'buffered' ? 200 : this.streams, 'content-type': envelopeContentType })
    if (this.streams === 'buffered') return
    if (this.streams !== 200) return void stream.end(this.streams === 404 ? 'not found\n' : undefined)
    const reader = new EnvelopeReader(10_000)
    stream.on('end', () => stream.writable && stream.end(writeEnd()))
    stream.on('data', (piece: Uint8Array) => {
      for (const { bytes } of reader.read(piece)) {
        const request = readValuesRequest(bytes)
        if (request.query !== undefined) this.answer(stream, request)
        else stream.write(writeValuesResponse(create(GetValuesStreamResponseSchema, { tag: request.tag })))
      }
    })
  }
}

let replica: Replica
let connection: Connection
beforeEach(async () => {
  replica = new Replica()
  await once(replica.server.listen(0, '127.0.0.1'), 'listening')
  const { port } = replica.server.address() as AddressInfo
  connection = nodeDial({ kind: 'any' })(`https://127.0.0.1:${port}`, () => undefined)
})
afterEach(() => {
  vi.restoreAllMocks()
  connection.close()
  for (const session of replica.sessions) session.destroy()
  replica.server.close()
})

const query = { namespace: 'orders', keys: [Uint8Array.of(1)], linearizable: true }
const read = async (from = connection) => (await from.values(query)).appliedLeafCount
const untilOnStream = () => eventually(async () => expect(await read()).toBe(onStream))

test('the first read uses a unary call, and later reads of all logs share one stream', async () => {
  expect(await read()).toBe(byCall)
  await untilOnStream()
  const answering = vi.spyOn(replica, 'answer')
  expect(await read(connection.inGroup(new Uint8Array(16).fill(7)))).toBe(onStream)
  expect(answering.mock.calls[0]![1].group).toBe('07'.repeat(16))
  expect(replica.opened).toHaveLength(1)
})

test('lists fall back to unary calls if the replica cannot serve them on the stream, and values stay on the stream', async () => {
  await untilOnStream()
  const list = { namespace: 'orders', prefix: new Uint8Array(0), after: new Uint8Array(0), max: 1, linearizable: true }
  for (let i = 0; i < 3; i++) expect((await connection.list(list)).appliedLeafCount).toBe(byCall)
  expect(await read()).toBe(onStream)
})

test.each([404, 405])(
  'reads use unary calls while the replica answers the stream with %i, and the stream after its upgrade',
  async (status) => {
    replica.streams = status
    for (let i = 0; i < 5; i++) expect(await read()).toBe(byCall)
    expect(replica.opened).toHaveLength(1)
    replica.streams = 200
    vi.spyOn(systemClock, 'monotonic').mockImplementation(() => performance.now() + retryMs)
    await untilOnStream()
  },
)

test('reads are not delayed by a proxy that forwards the headers of the stream but no messages', async () => {
  replica.streams = 'buffered'
  for (let i = 0; i < 5; i++) expect(await read()).toBe(byCall)
  expect(replica.opened).toHaveLength(1)
})

test.each([
  ['ends the stream', (stream: ServerHttp2Stream) => stream.end(writeEnd())],
  ['resets the stream', (stream: ServerHttp2Stream) => stream.destroy(new Error('reset'))],
  ['loses the connection', (stream: ServerHttp2Stream) => stream.session!.destroy()],
  ['sends bytes that are no message', (stream: ServerHttp2Stream) => stream.write(Uint8Array.of(0, 0, 0, 0, 1, 0))],
])('a read is retried as a unary call if the replica %s and is downgraded', async (_what, fail) => {
  await untilOnStream()
  replica.streams = 404
  replica.answer = (stream) => void fail(stream)
  for (let i = 0; i < 5; i++) expect(await read()).toBe(byCall)
  expect(replica.opened).toHaveLength(2)
})

test('an error response on the stream fails the read, and the stream stays open', async () => {
  await untilOnStream()
  const outcome = { case: 'error', value: toErrorDetail(new NotLeaderError('00ff')) } as const
  vi.spyOn(replica, 'answer').mockImplementationOnce((stream, { tag }) => {
    stream.write(writeValuesResponse(create(GetValuesStreamResponseSchema, { tag, outcome })))
  })
  await expect(read()).rejects.toMatchObject({ code: 'ERR_NOT_LEADER', details: { leaderId: '00ff' } })
  expect(await read()).toBe(onStream)
})

test('an unanswered read times out, and reads use unary calls while the stream is full', async () => {
  await untilOnStream()
  replica.answer = () => undefined
  const timers = vi.spyOn(systemClock, 'after')
  const [first, ...others] = Array.from({ length: valuesInFlightMax }, () => read())
  expect(await read()).toBe(byCall)
  const [ms, expire] = timers.mock.calls[0]!
  expect(ms).toBe(20_000)
  expire()
  await expect(first).rejects.toMatchObject({ code: 'ERR_TIMEOUT' })
  expect(new Set(await Promise.all(others))).toEqual(new Set([byCall]))
})

test('an idle stream is closed, and opened again for later reads', async () => {
  const timers = vi.spyOn(globalThis, 'setInterval')
  await untilOnStream()
  const [check] = timers.mock.calls.find(([, ms]) => ms === idleMs)!
  check()
  expect(await read()).toBe(onStream)
  check()
  check()
  await eventually(() => expect(replica.opened[0]!.closed).toBe(true))
  await untilOnStream()
  expect(replica.opened).toHaveLength(2)
})

test('the stream moves to a new connection when the replica closes the old one gracefully', async () => {
  await untilOnStream()
  replica.sessions[0]!.close()
  await eventually(async () => {
    await read()
    expect(replica.sessions[0]!.destroyed).toBe(true)
  })
  await untilOnStream()
})

test('closing the connection fails the reads on its stream', async () => {
  await untilOnStream()
  replica.answer = () => undefined
  const waiting = read()
  connection.close()
  await expect(waiting).rejects.toMatchObject({ code: expect.stringMatching(/^ERR_(CANCELED|UNAVAILABLE)$/) })
})
