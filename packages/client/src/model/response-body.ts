/**
 * Generators as bodies of responses. Node.js, Bun and Deno take an async iterable as a body, but the types of the library `dom`
 * describe browsers, which do not.
 */

/** A streamed body in the types of browsers, and in those of Node.js. */
type Streamed = { readonly getReader: unknown } | AsyncIterable<Uint8Array>

/**
 * An `AsyncGenerator<Chunk>`. Where the body of a `Response` is expected, it also passes for one. A method with this result has a
 * second, plain signature, so that an application's test can still replace it with a generator.
 */
export type ResponseBody<Chunk, Expected> = string extends Expected
  ? [Extract<Expected, Streamed>] extends [never]
    ? AsyncGenerator<Chunk>
    : AsyncGenerator<Chunk> & Extract<Expected, Streamed>
  : AsyncGenerator<Chunk>

/** In a browser, `new Response(chunks)` would silently hold the text "[object AsyncGenerator]". */
export function refuseAsText<Chunk>(call: string, chunks: AsyncGenerator<Chunk>): AsyncGenerator<Chunk> {
  const refuse = (): never => {
    throw new TypeError(`${call} returns an async iterable; pass new Blob(await Array.fromAsync(${call})) instead`)
  }
  return Object.defineProperty(chunks, 'toString', { value: refuse })
}
