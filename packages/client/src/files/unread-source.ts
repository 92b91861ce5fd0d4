/** A stream that has been read looks empty or short, so `put` would replace the file with a part of it. */
import { isDisturbed } from '#runtime'

interface NodeStream {
  readonly readableEnded?: boolean
  readonly readableDidRead?: boolean
  readonly readableFlowing?: boolean | null
  readonly readableLength: number
  readonly bytesRead?: number
  listenerCount(event: string): number
}

/** Nothing shows that a generator has been read, so `put` and `stream` note those that they know of. */
export const usedSources = new WeakSet<object>()

/** @throws TypeError */
export function requireUnread(source: unknown): void {
  const stream = Object(source) as NodeStream
  if (usedSources.has(stream) || stream.readableEnded || hasLostBytes(stream) || isUsedWebStream(source))
    throw new TypeError('the source of put() has been read before; open a new stream')
  if (['next', 'pipe', 'getReader'].some((method) => method in stream)) usedSources.add(stream)
}

/** A paused stream of Node.js may have got its bytes back through `unshift`. Only that of a file counts what it has produced. */
function hasLostBytes(stream: NodeStream): boolean {
  if (stream.readableDidRead !== true) return false
  if (stream.readableFlowing || stream.listenerCount('data') > 0 || stream.readableLength === 0) return true
  if ('fd' in stream && stream.bytesRead !== undefined) return stream.bytesRead > stream.readableLength
  throw new TypeError(
    'the source of put() has been read before; open a new stream, or return all bytes with unshift() and pass Readable.from(stream)',
  )
}

/**
 * `Response` refuses a web stream that has been read (Fetch, "extract a body"). Servers such as Hono's replace that class with
 * one that looks at its body later, so the runtime is asked first.
 */
function isUsedWebStream(source: unknown): boolean {
  if (!(source instanceof ReadableStream)) return false
  if (source.locked || isDisturbed(source)) return true
  try {
    void new Response(source).bodyUsed
    return false
  } catch {
    return true
  }
}
