import { connect } from 'node:http2'
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire'
import {
  envelopeContentType,
  EnvelopeReader,
  fromConnectError,
  fromErrorDetail,
  readValuesResponse,
  valuesInFlightMax,
  valuesStreamPath,
  witnessedHeader,
  writeValuesRequest,
  type FoundValues,
  type GetValuesStreamResponse,
  type StreamedValuesQuery,
} from '@cipherlog/api'
import { NotLeaderError, silentLogger, type CipherlogError } from '@cipherlog/core'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, describe, expect, it, vi } from 'vitest'
import type { NodeApi } from '../../node-api.ts'
import { closeAll, PlainNode, start } from './http.fixture.ts'
import { valuesRequestBytesMax } from './values-stream.ts'

const closers: (() => void)[] = []
afterEach(async () => {
  for (const close of closers.splice(0)) close()
  await closeAll()
})

const query = { namespace: 'orders', keys: [Uint8Array.of(1), Uint8Array.of(2), Uint8Array.of(1)], linearizable: true }
const nothing: FoundValues = { values: [undefined], appliedLeafCount: 1 }

/** A stream on a connection of its own. It is not read before `listen` is called. */
function open(port: number, headers: Readonly<Record<string, string>>) {
  const session = connect(`https://127.0.0.1:${port}`, { rejectUnauthorized: false }).on('error', () => undefined)
  closers.push(() => session.destroy())
  const stream = session
    .request({ ':method': 'POST', ':path': valuesStreamPath, 'content-type': envelopeContentType, ...headers })
    .on('error', () => undefined)
  const answers: GetValuesStreamResponse[] = []
  let tag = 0n
  const send = (...requests: StreamedValuesQuery[]) =>
    stream.write(Buffer.concat(requests.map((request) => writeValuesRequest(++tag, request))))
  /** Resolves to the last message once the stream has ended. */
  async function listen(): Promise<unknown> {
    const reader = new EnvelopeReader(10_000_000)
    const end = Promise.withResolvers<unknown>()
    stream.on('data', (piece: Uint8Array) => {
      for (const { isEnd, bytes } of reader.read(piece)) {
        if (isEnd) end.resolve(JSON.parse(new TextDecoder().decode(bytes)))
        else answers.push(readValuesResponse(bytes))
      }
    })
    return end.promise
  }
  /** Ends the stream, and returns all its answers by tag. */
  async function finish() {
    stream.end()
    expect(await listen()).toEqual({})
    return answers.toSorted((a, b) => Number(a.tag - b.tag))
  }
  return { session, stream, answers, send, listen, finish }
}

/** Keeps the reads of a node waiting until the test answers them. */
function holdReads(node: NodeApi): (() => void)[] {
  const held: (() => void)[] = []
  node.values = () => new Promise((resolve) => held.push(() => resolve(nothing)))
  return held
}

function answerWithBytes(node: NodeApi, bytes: number) {
  const ciphertext = new Uint8Array(bytes)
  const leaf = { generation: 0, leaf: 1, record: new Uint8Array(0), signed: new Uint8Array(0), proof: undefined }
  return vi.spyOn(node, 'values').mockResolvedValue({ values: [{ leaf, command: 0, ciphertext }], appliedLeafCount: 2 })
}

/** Appends a field that no version knows to a message in its envelope. */
function padded(message: Uint8Array, bytes: number): Uint8Array {
  const field = new BinaryWriter().tag(99, WireType.LengthDelimited).bytes(new Uint8Array(bytes)).finish()
  const longer = Buffer.concat([message, field])
  longer.writeUInt32BE(longer.length - 5, 1)
  return longer
}

const kindOf = ({ outcome }: GetValuesStreamResponse) => (outcome.case === 'error' ? outcome.value.code : outcome.case)
const factsOf = ({ name, code, message, details }: CipherlogError) => ({ name, code, message, details })

// A deadline makes the server use the Connect library.
describe.each([
  ['directly', {}],
  ['by the Connect library', { 'connect-timeout-ms': '600000' }],
])('GetValuesStream, served %s,', (_how, headers) => {
  it('answers like GetValues, and answers a request without a query with only its tag', async () => {
    const { address, client } = await start()
    const { send, finish } = open(address.port, headers)
    send({}, { query })
    const [probed, read] = await finish()
    expect(probed).toMatchObject({ tag: 1n, outcome: { case: undefined } })
    expect(read!.outcome).toEqual({ case: 'answer', value: await client.getValues(query) })
  })

  it('answers and refuses as ListValues and ConfirmLeaves do', async () => {
    const { address, client, node } = await start()
    Object.assign(node, { confirmLeaves: (leaves: number[]) => Promise.resolve(Uint8Array.from(leaves)) })
    const list = { namespace: 'orders', prefix: Uint8Array.of(1), after: new Uint8Array(0), max: 2, linearizable: true }
    const { send, finish } = open(address.port, headers)
    send({ list }, { leaves: [7, 9] }, { list: { ...list, namespace: '' } }, { leaves: [] })
    const [page, confirmed, ...refused] = await finish()
    expect(page!.outcome.value).toEqual(await client.listValues(list))
    expect(confirmed!.outcome.value).toEqual(await client.confirmLeaves({ leaves: [7n, 9n] }))
    expect(refused.map(kindOf)).toEqual(['ERR_REQUEST_INVALID', 'ERR_REQUEST_INVALID'])
  })

  it('fails as GetValues does, and logs an internal error', async () => {
    const logger = { ...silentLogger, error: vi.fn() }
    const { address, client, node } = await start({ logger })
    vi.spyOn(node as NodeApi, 'values').mockImplementation(({ namespace }) =>
      Promise.reject(namespace === 'bug' ? new TypeError('secret of /var/lib') : new NotLeaderError('00ff')),
    )
    const queries = [query, { ...query, namespace: 'bug' }, { ...query, keys: [] }, { ...query, namespace: '' }]
    const { send, finish } = open(address.port, headers)
    send(...queries.map((each) => ({ query: each })))
    const answers = await finish()
    expect(answers.map(kindOf)).toEqual([
      'ERR_NOT_LEADER',
      'ERR_INTERNAL',
      'ERR_REQUEST_INVALID',
      'ERR_REQUEST_INVALID',
    ])
    expect(logger.error).toHaveBeenCalledOnce()
    for (const [i, { outcome }] of answers.entries()) {
      const ofCall = await client.getValues(queries[i]!).catch((error: unknown) => factsOf(fromConnectError(error)))
      expect(outcome.case === 'error' && factsOf(fromErrorDetail(outcome.value))).toEqual(ofCall)
    }
  })

  it('routes each request to the group that it or the header names, and reports the key event that the group has synced', async () => {
    const [a, b, absent] = ['0a'.repeat(16), '0b'.repeat(16), '0c'.repeat(16)]
    const nodes = new Map([a, b].map((id, followed) => [id, Object.assign(new PlainNode(), { followed })]))
    const { address } = await start({ nodeOfGroup: (group) => nodes.get(group) })
    const { send, finish } = open(address.port, { ...headers, 'cipherlog-group': a })
    send({ query }, { query, group: b }, { query, group: absent }, { query, group: 'x' })
    expect((await finish()).map((answer) => answer.followed ?? kindOf(answer))).toEqual([
      0n,
      1n,
      'ERR_UNAVAILABLE',
      'ERR_REQUEST_INVALID',
    ])
  })

  it('gives witnessed answers if the header asks for them', async () => {
    const { address, node } = await start()
    Object.assign(node, { witnessed: () => ({ values: () => Promise.resolve({ ...nothing, appliedLeafCount: 99 }) }) })
    const { send, finish } = open(address.port, { ...headers, [witnessedHeader]: '1' })
    send({ query })
    expect(await finish()).toMatchObject([{ outcome: { value: { appliedLeafCount: 99n } } }])
  })

  it('works on a limited number of requests, even if more arrive in one chunk', async () => {
    const { address, node } = await start()
    const held = holdReads(node)
    const { send, finish } = open(address.port, headers)
    send(...Array.from({ length: valuesInFlightMax + 2 }, () => ({ query })))
    const finished = finish()
    await eventually(() => expect(held).toHaveLength(valuesInFlightMax))
    held[0]!()
    await eventually(() => expect(held).toHaveLength(valuesInFlightMax + 1))
    for (const answer of held) answer()
    await eventually(() => expect(held).toHaveLength(valuesInFlightMax + 2))
    held.at(-1)!()
    expect(await finished).toHaveLength(valuesInFlightMax + 2)
  })

  it('refuses reads above the budget of requests until others are answered', async () => {
    const { address, node } = await start({ requestBytesMax: 70_000 })
    const held = holdReads(node)
    const { send, listen, answers } = open(address.port, headers)
    void listen()
    send({ query }, { query }, { query })
    await eventually(() => expect(answers.map(kindOf)).toEqual(['ERR_BUSY']))
    for (const answer of held) answer()
    await eventually(() => expect(answers).toHaveLength(3))
    send({ query }, { query })
    await eventually(() => expect(held).toHaveLength(4))
  })

  it.each([
    ['a long trace context', writeValuesRequest(1n, { query, traceparent: 'x'.repeat(100_000) })],
    ['an unknown field', padded(writeValuesRequest(1n, { query }), 100_000)],
  ])('counts %s against the budget', async (_what, message) => {
    const { address, node } = await start({ requestBytesMax: 250_000 })
    holdReads(node)
    const { stream, listen, answers } = open(address.port, headers)
    void listen()
    stream.write(Buffer.concat([message, message]))
    await eventually(() => expect(answers.map(kindOf)).toContain('ERR_BUSY'))
  })

  it('ends at a message above the limit', async () => {
    const { address } = await start()
    const { send, listen, answers } = open(address.port, headers)
    send({ query, traceparent: 'x'.repeat(valuesRequestBytesMax) })
    expect(await listen()).toHaveProperty('error')
    expect(answers).toEqual([])
  })

  it('waiting reads do not use the budget of proposals', async () => {
    const { address, node, client } = await start({ requestBytesMax: 70_000 })
    holdReads(node)
    const proposing = vi.spyOn(node as NodeApi, 'propose')
    const { send, listen, answers } = open(address.port, headers)
    void listen()
    send({ query }, { query }, { query })
    await eventually(() => expect(answers.map(kindOf)).toEqual(['ERR_BUSY']))
    await client.propose({ kind: 3, signed: new Uint8Array(30_000) })
    expect(proposing).toHaveBeenCalledOnce()
  })

  it('refuses answers above the share of a connection until the client has read the others', async () => {
    const { address, node } = await start({ answerLimits: { bytesMax: 9_000_000, connectionBytesMax: 700_000 } })
    const reading = answerWithBytes(node, 300_000)
    const { send, listen, answers } = open(address.port, headers)
    send({ query }, { query }, { query })
    await eventually(() => expect(reading).toHaveBeenCalledTimes(3))
    void listen()
    await eventually(() => expect(answers.map(kindOf)).toEqual(['answer', 'answer', 'ERR_BUSY']))
    for (let count = 4; count < 8; count++) {
      send({ query })
      await eventually(() => expect(answers).toHaveLength(count))
      expect(kindOf(answers.at(-1)!)).toBe('answer')
    }
  })

  it('is closed if its client reads nothing while the node buffers too many answers', async () => {
    const { address, node } = await start({ answerLimits: { bytesMax: 1_000_000, connectionBytesMax: 700_000 } })
    const reading = answerWithBytes(node, 600_000)
    const [deaf, other] = [open(address.port, headers), open(address.port, headers)]
    deaf.send({ query })
    await eventually(() => expect(reading).toHaveBeenCalledOnce())
    other.send({ query })
    expect((await other.finish()).map(kindOf)).toEqual(['answer'])
    void deaf.listen()
    await eventually(() => expect(deaf.stream.closed).toBe(true))
    expect(deaf.answers).toEqual([])
  })

  it('answers reads in flight when the replica stops, and then reports that it is stopping', async () => {
    const { address, node, server } = await start({ closeMsMax: 5000 })
    const held = holdReads(node)
    const { send, listen, answers, session } = open(address.port, headers)
    send({ query })
    await eventually(() => expect(held).toHaveLength(1))
    const closed = server.close()
    held[0]!()
    expect(await listen()).toMatchObject({ error: { code: 'unavailable' } })
    expect(answers.map(kindOf)).toEqual(['answer'])
    session.destroy()
    await closed
  })
})

it('a stream takes the largest valid request, and ends at a message above the limit', async () => {
  const { address } = await start()
  const { send, listen, answers } = open(address.port, {})
  const keys = Array.from({ length: 256 }, () => new Uint8Array(512))
  send({ query: { ...query, keys, knownLeaves: new Array<number>(16_384).fill(0xffff_ffff) } })
  send({ query: { ...query, keys: [new Uint8Array(valuesRequestBytesMax)] } })
  expect(await listen()).toMatchObject({ error: { code: 'invalid_argument' } })
  expect(answers.map(kindOf)).toEqual(['answer'])
})
