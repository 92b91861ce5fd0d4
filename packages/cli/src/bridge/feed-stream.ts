/**
 * Publishes the applied commands of a namespace to a stream, at least once.
 *
 * Invariant: the next entry is requested only after the broker has acknowledged the last one, so the stored offset never passes
 * an entry that the stream lacks.
 */
import type { Cipherlog } from '@cipherlog/client'
import { utf8 } from '@cipherlog/core'
import { toJson } from '../terminal/output.ts'

export interface Publisher {
  readonly subject: string
  readonly dataBytesMax: number
  /** Resolves once the stream has stored the message, or has recognised its id. */
  publish(id: string, data: Uint8Array): Promise<void>
}

export interface FeedOptions {
  readonly namespace: string
  /** The `kv` namespace that stores the offset. */
  readonly offsets: string
  readonly signal: AbortSignal
  /** @param problem - the error code, if the message has no value. */
  readonly onPublished: (position: string, problem: string | undefined) => void
}

/** Runs until the signal aborts. @throws as the publisher and `log.consume`. */
export async function feedStream(log: Cipherlog, publisher: Publisher, options: FeedOptions): Promise<void> {
  const { namespace, offsets, signal, onPublished } = options
  for await (const entry of log.consume(`bridge ${namespace} ${publisher.subject}`, { namespace, offsets, signal })) {
    if (entry.verdictName !== 'applied') continue
    const { position, logTime, client, op, partition, name, value, transaction } = entry
    const head = { position, logTime, client, namespace, op, transaction }
    let { problem } = entry
    let data = utf8(toJson({ ...head, partition, name, value, problem }))
    if (data.length > publisher.dataBytesMax) {
      // Nobody can remove an entry from the log, so stopping here would end the feed for good.
      problem = 'ERR_BRIDGE_MESSAGE'
      data = utf8(toJson({ ...head, problem }))
    }
    await publisher.publish(position, data)
    onPublished(position, problem)
  }
}
