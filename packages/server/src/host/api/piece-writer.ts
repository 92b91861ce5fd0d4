/**
 * Writes the answers of an HTTP/2 stream, one piece at a time. Each piece takes a turn of the event loop, so long answers
 * are faster in long pieces. But Node counts an unsent piece against the memory of its connection.
 *
 * Invariant: a connection has at most one unsent piece above {@link pieceBytes}, however many streams it has.
 */
import type { Writable } from 'node:stream'
import { pieceBytes } from './exchange.ts'

export const longPieceBytes = 16 * pieceBytes

/** The writer that has the long piece of each connection. */
const holders = new WeakMap<object, PieceWriter>()

export class PieceWriter {
  readonly #stream: Writable
  readonly #connection: object
  readonly #onProgress: (() => void) | undefined

  /** @param onProgress - is called when the client has taken a piece. */
  constructor(stream: Writable & { readonly session?: object | undefined }, onProgress?: () => void) {
    this.#stream = stream
    this.#connection = stream.session ?? stream
    this.#onProgress = onProgress
    stream.on('close', () => this.#release())
  }

  /** @param done - is called once all is written, unless the stream has ended. Only then may the next call follow. */
  write(messages: readonly Uint8Array[], done: () => void): void {
    const bytes = messages.reduce((sum, { length }) => sum + length, 0)
    const areShort = messages.length > 1 && bytes < messages.length * pieceBytes
    this.#writeNext(areShort ? [Buffer.concat(messages, bytes)] : [...messages], done)
  }

  #writeNext(rest: Uint8Array[], done: () => void): void {
    const bytes = rest.shift()!
    const isLong = bytes.length > pieceBytes && !holders.has(this.#connection)
    if (isLong) holders.set(this.#connection, this)
    const length = isLong ? longPieceBytes : pieceBytes
    if (bytes.length > length) rest.unshift(bytes.subarray(length))
    this.#stream.write(bytes.length > length ? bytes.subarray(0, length) : bytes, () => {
      if (isLong) this.#release()
      if (!this.#stream.writable) return
      this.#onProgress?.()
      if (rest.length > 0) this.#writeNext(rest, done)
      else done()
    })
  }

  #release(): void {
    if (holders.get(this.#connection) === this) holders.delete(this.#connection)
  }
}
