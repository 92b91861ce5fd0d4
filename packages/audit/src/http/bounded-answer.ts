/** Limits the size of an HTTP response while it is being read. */

/** A TypeError, like the error of `fetch` for a broken connection. */
export class AnswerTooLong extends TypeError {}

/**
 * @returns the answer, with a body that fails after `bytesMax` bytes, so that no server can exhaust the browser's memory.
 */
export function boundedAnswer(answer: Response, bytesMax: number): Response {
  const { body, status, statusText, headers, url } = answer
  if (body === null) return answer
  let bytes = 0
  const counted = new TransformStream<Uint8Array<ArrayBuffer>, Uint8Array<ArrayBuffer>>({
    transform(chunk, controller) {
      bytes += chunk.length
      // The rest is not fetched.
      if (bytes > bytesMax) controller.error(new AnswerTooLong(`${url} answers with more than ${bytesMax} bytes`))
      else controller.enqueue(chunk)
    },
  })
  return new Response(body.pipeThrough(counted), { status, statusText, headers })
}
