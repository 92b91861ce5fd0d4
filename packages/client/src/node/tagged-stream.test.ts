import { Duplex } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import { Line, systemClock } from '@cipherlog/core'
import { expect, onTestFinished, test } from 'vitest'
import type { Http2Session } from './http2-session.ts'
import { TaggedStream } from './tagged-stream.ts'

/** An open stream whose requests consist of their tag. `writes` has the tags of each write to the connection. */
async function openStream() {
  const writes: number[][] = []
  const connection = new Duplex({
    read: () => undefined,
    writev(chunks, done) {
      writes.push(chunks.map(({ chunk }) => chunk[0]))
      done()
    },
  })
  const session = { request: () => Promise.resolve(connection), line: new Line(systemClock) } as unknown as Http2Session
  const options = { path: '/', headers: {}, decode: () => ({ tag: 0n }), answerBytesMax: 100, answerMsMax: 60_000 }
  const stream = new TaggedStream(session, options)
  onTestFinished(() => stream.abort())
  await setImmediate()
  const send = () =>
    stream.send(
      (tag) => Uint8Array.of(Number(tag)),
      () => undefined,
    )
  return { stream, send, writes }
}

test('the requests of one tick are sent in one write', async () => {
  const { send, writes } = await openStream()
  for (const requests of [3, 1]) {
    for (let i = 0; i < requests; i++) send()
    await setImmediate()
  }
  expect(writes).toEqual([[1, 2, 3], [4]])
})

test('a request is sent even if the stream is closed in the same tick', async () => {
  const { stream, send, writes } = await openStream()
  send()
  stream.close()
  await setImmediate()
  expect(writes).toEqual([[1]])
})
