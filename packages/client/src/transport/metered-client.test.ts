import { envelopeContentType } from '@cipherlog/api'
import { concatBytes, writeU32, type Line } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { metered } from './metered-client.ts'

/** @returns the numbers of bytes after which the reader has waited within a message. */
async function waitsOf(contentType: string, pieces: readonly Uint8Array[]): Promise<number[]> {
  const waits: number[] = []
  let [bytes, waiting] = [0, 0]
  const line = {
    received: (count: number) => (bytes += count),
    awaitPiece: () => (waits.push(bytes), waiting++, () => waiting--),
  }
  async function* body() {
    yield* pieces
  }
  const response = { status: 200, header: new Headers(), trailer: new Headers(), body: body() }
  const send = metered(async () => response, line as unknown as Line)
  const answer = await send({ url: '', method: 'POST', header: new Headers({ 'content-type': contentType }) })
  for await (const _ of answer.body) expect(waiting).toBe(0)
  expect(waiting).toBe(0)
  return waits
}

test.each([1, 2, 5, 7, 300, 1000])('finds the ends of messages in a stream with pieces of %i bytes', async (size) => {
  const messages = [0, 9, 295, 0, 700, 1].map((length) => {
    const message = new Uint8Array(5 + length).fill(255)
    writeU32(message, 1, length)
    return message
  })
  const ends = messages.map((_, i) => concatBytes(...messages.slice(0, i + 1)).length)
  const all = concatBytes(...messages)
  const cuts = Array.from({ length: Math.ceil(all.length / size) }, (_, i) => Math.min(all.length, (i + 1) * size))
  const pieces = cuts.map((end, i) => all.subarray(i * size, end))
  expect(await waitsOf(envelopeContentType, pieces)).toEqual(cuts.filter((cut) => !ends.includes(cut)))
})

test('takes the answer to a call for one message', async () => {
  expect(await waitsOf('application/proto', [new Uint8Array(5), new Uint8Array(5)])).toEqual([5, 10])
})
