import { once } from 'node:events'
import { connect, type ClientHttp2Stream } from 'node:http2'
import { create } from '@bufbuild/protobuf'
import {
  envelopeContentType,
  EnvelopeReader,
  ProposeRequestSchema,
  proposeStreamPath,
  readProposeResponse,
  writeProposeRequest,
} from '@cipherlog/api'
import { utf8 } from '@cipherlog/core'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { closeAll, start } from '../../../../packages/server/src/host/api/http.fixture.ts'

const closers: (() => void)[] = []
afterEach(async () => {
  for (const close of closers.splice(0)) close()
  await closeAll()
})

function call(port: number): ClientHttp2Stream {
  const session = connect(`https://127.0.0.1:${port}`, { rejectUnauthorized: false })
  session.on('error', () => undefined)
  closers.push(() => session.destroy())
  const stream = session.request({
    ':method': 'POST',
    ':path': proposeStreamPath,
    'content-type': envelopeContentType,
  })
  return stream.on('error', () => undefined)
}

const propose = (tag: number, signed: string) =>
  writeProposeRequest(create(ProposeRequestSchema, { kind: 3, tag: BigInt(tag), signed: utf8(signed) }))

/** All that comes until the stream ends: the tags in order, and how it ended. */
async function answers(stream: ClientHttp2Stream) {
  const reader = new EnvelopeReader(10_000)
  const tags: number[] = []
  let end: unknown
  for await (const piece of stream as AsyncIterable<Uint8Array>) {
    for (const { isEnd, bytes } of reader.read(piece)) {
      if (isEnd) end = JSON.parse(new TextDecoder().decode(bytes))
      else tags.push(Number(readProposeResponse(bytes).tag))
    }
  }
  return { tags, end }
}

describe('proposals directly on an HTTP/2 stream', () => {
  it('the stream ends once every proposal has been answered', async () => {
    const { address, node } = await start()
    const stream = call(address.port)
    for (const [tag, signed] of ['hang', 'x', 'gap'].entries()) stream.write(propose(tag, signed))
    stream.end()
    const all = answers(stream)
    await eventually(() => expect(node.hanging).toHaveLength(1))
    node.hanging[0]!({ applied: utf8('late'), duplicate: false })
    expect(await all).toEqual({ tags: [1, 2, 0], end: {} })
  })

  it('a message above the limit ends the stream with an error, after earlier messages are answered', async () => {
    const { address } = await start()
    const stream = call(address.port)
    stream.write(propose(7, 'x'))
    stream.write(new Uint8Array([0, 0x7f, 0, 0, 0]))
    const { tags, end } = await answers(stream)
    expect(tags).toEqual([7])
    expect(end).toMatchObject({ error: { code: 'invalid_argument' } })
  })

  it('a stopping replica answers the proposals in flight, and then reports that it is stopping', async () => {
    const { address, node, server } = await start({ closeMsMax: 5000 })
    const stream = call(address.port)
    stream.write(propose(1, 'hang'))
    await eventually(() => expect(node.hanging).toHaveLength(1))
    const closed = server.close()
    stream.write(propose(2, 'x'))
    node.hanging[0]!({ applied: utf8('late'), duplicate: false })
    expect(await answers(stream)).toMatchObject({ tags: [1], end: { error: { code: 'unavailable' } } })
    stream.session?.close()
    await closed
  })

  it('the server stops reading from a client that reads no answers', async () => {
    const { address, node } = await start()
    const proposing = vi.spyOn(node, 'propose')
    const stream = call(address.port)
    await once(stream, 'response')
    stream.pause()
    const refused = propose(1, 'gap')
    const sent = 200_000
    for (let i = 0; i < sent; i += 1000) stream.write(Buffer.concat(Array.from({ length: 1000 }, () => refused)))
    let before = -1
    await eventually(
      () => {
        const soFar = proposing.mock.calls.length
        const isStill = soFar > 0 && soFar === before
        before = soFar
        expect(isStill).toBe(true)
      },
      { intervalMs: 500 },
    )
    expect(before).toBeLessThan(sent / 2)
  })
})
