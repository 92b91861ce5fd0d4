import { Writable } from 'node:stream'
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { longPieceBytes, PieceWriter } from './direct-stream.ts'
import { pieceBytes } from './exchange.ts'

/** A stream whose client takes a piece only when `take` is called. */
function streamOf(session: object) {
  const pieces: Buffer[] = []
  let pending: (() => void) | undefined
  const write = (piece: Buffer, _: unknown, taken: () => void) => void (pieces.push(piece), (pending = taken))
  const stream = Object.assign(new Writable({ write }), { session })
  const take = async () => {
    const taken = pending
    pending = undefined
    taken?.()
    await setImmediate()
  }
  return { stream, pieces, take, writer: new PieceWriter(stream) }
}

const message = (bytes: number) => Buffer.alloc(bytes, `a message of ${bytes} bytes`)

test('streams that nobody reads hold one long piece for each connection', () => {
  for (const session of [{}, {}]) {
    const streams = Array.from({ length: 50 }, () => streamOf(session))
    for (const { writer } of streams) writer.write([message(2 * longPieceBytes)], () => undefined)
    expect(streams.map(({ stream }) => stream.writableLength)).toEqual([longPieceBytes, ...Array(49).fill(pieceBytes)])
  }
})

test('a stream that closes with an unsent long piece lets another stream write one', async () => {
  const session = {}
  const [first, second] = [streamOf(session), streamOf(session)]
  first.writer.write([message(longPieceBytes)], () => undefined)
  first.stream.destroy()
  await setImmediate()
  second.writer.write([message(longPieceBytes)], () => undefined)
  expect(second.stream.writableLength).toBe(longPieceBytes)
})

test.each([[[1]], [[5, 70_000, 9]], [[pieceBytes + 1, 3, longPieceBytes, 2 * longPieceBytes + 1]]])(
  'messages of %j bytes arrive whole and in order on two streams at once',
  async (lengths) => {
    const session = {}
    const streams = [streamOf(session), streamOf(session)]
    let done = 0
    for (const { writer } of streams) writer.write(lengths.map(message), () => done++)
    while (done < 2) for (const { take } of streams) await take()
    for (const { pieces } of streams)
      expect(Buffer.concat(pieces).equals(Buffer.concat(lengths.map(message)))).toBe(true)
  },
)
