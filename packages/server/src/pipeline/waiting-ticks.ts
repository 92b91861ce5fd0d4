/** Counts the time for which a request to a peer has waited. */

/** Whether a frame of the peer is arriving at the minimum rate. Default: never. */
export type IsReceiving = ((peerId: string) => boolean) | undefined

/**
 * A tick counts little while the peer is sending, because a repeated request would only share the line with the first one. It
 * still counts, so that a faulty peer cannot hold a request for ever.
 */
export function tickOfWaiting(peerId: string, isReceiving: IsReceiving): number {
  return isReceiving?.(peerId) === true ? 1 / 256 : 1
}
