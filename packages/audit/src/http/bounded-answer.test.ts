import { expect, test } from 'vitest'
import { boundedAnswer } from './bounded-answer.ts'

/** An answer that never ends, and what was read of it. */
function endless(chunkBytes: number) {
  const read = { bytes: 0, isCancelled: false }
  const body = new ReadableStream<Uint8Array>({
    pull(controller) {
      read.bytes += chunkBytes
      controller.enqueue(new Uint8Array(chunkBytes))
    },
    cancel: () => void (read.isCancelled = true),
  })
  return { read, answer: new Response(body) }
}

test('an endless response is not read to its end', async () => {
  const { read, answer } = endless(1000)
  await expect(boundedAnswer(answer, 10_000).arrayBuffer()).rejects.toThrow('more than 10000 bytes')
  expect(read.isCancelled).toBe(true)
  expect(read.bytes).toBeLessThan(20_000)
})

test('a response of exactly the maximum length is returned in full, with its status and headers', async () => {
  const headers = { 'content-type': 'text/plain' }
  const bounded = boundedAnswer(new Response('12345', { status: 203, headers }), 5)
  expect([bounded.status, bounded.headers.get('content-type'), await bounded.text()]).toEqual([
    203,
    'text/plain',
    '12345',
  ])
  await expect(boundedAnswer(new Response('123456'), 5).text()).rejects.toThrow()
  expect(boundedAnswer(new Response(null, { status: 204 }), 5).status).toBe(204)
})
