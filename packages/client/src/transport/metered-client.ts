/** Reports the answers of an HTTP client to the {@link Line} of its replica. */
import type { UniversalClientFn } from '@connectrpc/connect/protocol'
import { envelopeContentType } from '@cipherlog/api'
import type { Line } from '@cipherlog/core'

export function metered(send: UniversalClientFn, line: Line): UniversalClientFn {
  return async (request) => {
    const response = await send(request)
    const endsInMessage = request.header.get('content-type') === envelopeContentType ? followMessages() : () => true
    return { ...response, body: meteredPieces(response.body, line, endsInMessage) }
  }
}

/** The time in which the reader does not ask for a piece is not the line's. */
async function* meteredPieces(
  pieces: AsyncIterable<Uint8Array>,
  line: Line,
  endsInMessage: (piece: Uint8Array) => boolean,
): AsyncGenerator<Uint8Array> {
  let endWait: (() => void) | undefined
  try {
    for await (const piece of pieces) {
      endWait?.()
      endWait = undefined
      line.received(piece.length)
      const isIncomplete = endsInMessage(piece)
      yield piece
      if (isIncomplete) endWait = line.awaitPiece()
    }
  } finally {
    endWait?.()
  }
}

/** Takes the pieces of a stream in order. A message has one byte of flags and four of length before its content. */
function followMessages(): (piece: Uint8Array) => boolean {
  let [headBytes, length, left] = [0, 0, 0]
  return (piece) => {
    for (; left < piece.length; left++) {
      length = headBytes === 0 ? 0 : length * 256 + piece[left]!
      headBytes = (headBytes + 1) % 5
      if (headBytes === 0) left += length
    }
    left -= piece.length
    return left > 0 || headBytes > 0
  }
}
