/**
 * Publishes the applied commands of a namespace to a stream, at least once. Each is proven, so no replica can leave one out.
 *
 * Invariant: the next entry is requested only after the broker has acknowledged the last one, so the stored offset never passes
 * an entry that the stream lacks.
 */
import type { Cipherlog } from '@cipherlog/client'
import { toJson } from '@cipherlog/common/printable-json'
import { utf8 } from '@cipherlog/core'

export interface Publisher {
  readonly subject: string
  /** The name of the stream, and when it was created. */
  readonly identity: string
  readonly dataBytesMax: number
  /** The stream's newest sequence number when this publisher connected. */
  readonly lastSequence: number
  /**
   * Resolves once the stream has stored the message under this subject, now or earlier.
   * @param since - messages up to this number are from before this feed. They count only if the stream still has the same data.
   */
  publish(id: string, data: Uint8Array, since: number): Promise<void>
}

export interface FeedOptions {
  readonly namespace: string
  /** The `kv` namespace that stores the offset. */
  readonly offsets: string
  /** As for `log.consume`. The message of such an entry has no value. */
  readonly acceptedLosses?: readonly string[] | undefined
  /** Publishes the entries whose key or grant the client lacks without their values, instead of stopping before them. */
  readonly skipUnreadable?: boolean | undefined
  readonly signal: AbortSignal
  /** @param problem - the error code, if the message has no value. */
  readonly onPublished: (position: string, problem: string | undefined) => void
  readonly onWarning: (message: string) => void
}

/** Runs until the signal aborts. @throws as the publisher and `log.consume`. */
export async function feedStream(log: Cipherlog, publisher: Publisher, options: FeedOptions): Promise<void> {
  const { namespace, offsets, acceptedLosses, skipUnreadable, signal, onPublished, onWarning } = options
  const consumer = `bridge ${namespace} ${publisher.subject}`
  const since = await noteStream(log, consumer, publisher, options)
  // A publication that is given up throws, so a stop need not repeat a finished one.
  const consuming = { namespace, offsets, acceptedLosses, signal, finishOnAbort: true, skipUnreadable }
  for await (const entry of log.consume(consumer, { ...consuming, onWarning: ({ message }) => onWarning(message) })) {
    if (entry.verdictName !== 'applied') continue
    const { position, logTime, client, op, partition, tags, name, value, transaction } = entry
    const head = { position, logTime, client, namespace, op, transaction }
    let { problem } = entry
    let data = utf8(toJson({ ...head, partition, tags, name, value, problem }))
    if (data.length > publisher.dataBytesMax) {
      // Nobody can remove an entry from the log, so stopping here would end the feed for good.
      problem = 'ERR_BRIDGE_MESSAGE'
      data = utf8(toJson({ ...head, problem }))
    }
    await publisher.publish(position, data, since)
    onPublished(position, problem)
  }
}

/**
 * The name of the offset does not contain the stream, so another stream would silently get only the newer entries.
 * @returns the stream's newest sequence number when this feed began; 0 if an earlier release has begun it.
 */
async function noteStream(
  log: Cipherlog,
  consumer: string,
  { identity, lastSequence }: Publisher,
  options: FeedOptions,
): Promise<number> {
  const { offsets, signal, onWarning } = options
  const [kv, name] = [log.kv<string>(offsets), `stream of ${consumer}`]
  const before = (await kv.get(name, { signal }))?.value
  const [starts, startName] = [log.kv<number>(offsets), `start of ${consumer}`]
  if (before === identity) return (await starts.get(startName, { signal }))?.value ?? 0
  if (before !== undefined) {
    onWarning(
      `Earlier entries went to stream ${before}, and this is ${identity}. It gets only the newer ones. To publish all entries again, name a new namespace with --offsets.`,
    )
  }
  await starts.put(startName, lastSequence, { signal })
  await kv.put(name, identity, { signal })
  return lastSequence
}
