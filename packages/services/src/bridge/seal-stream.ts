/**
 * Seals the messages of a stream into one partition of a `kv` namespace, each under its sequence number.
 *
 * Invariant: a batch of messages and the new offset are one atomic write, on the condition that the offset has not changed. So
 * the offset always names the last sealed message, whichever process dies, and however many bridges run.
 */
import { Cipherlog, RejectedError, type Kv } from '@cipherlog/client'
import { timeOfErasure } from '@cipherlog/client/watch/partition-history'
import { CipherlogError } from '@cipherlog/core'
import { commandsPerBundleMax } from '@cipherlog/format'
import { z } from 'zod'

/** One command of each bundle is the offset. */
export const batchMessagesMax: number = commandsPerBundleMax - 1
const offsetName = 'offset'

export interface Message {
  readonly sequence: number
  /** When the broker stored it. */
  readonly time: Date
  readonly subject: string
  /** Undefined if they are malformed. */
  readonly headers: Readonly<Record<string, readonly string[]>> | undefined
  readonly data: Uint8Array
}

export interface Stream {
  readonly name: string
  state(): Promise<{ readonly created: string; readonly firstSequence: number; readonly lastSequence: number }>
  /** Undefined if the stream does not have this message. */
  timeOf(sequence: number): Promise<Date | undefined>
  /**
   * All messages from a sequence number or a time on, in order, in batches of at most {@link batchMessagesMax}. A batch is empty
   * whenever no message has come for a moment. `pending` counts the messages behind it.
   */
  read(from: number | Date): AsyncIterable<{ readonly messages: readonly Message[]; readonly pending: number }>
}

export interface SealOptions {
  readonly namespace: string
  readonly partition: string
  /** Applies only while there is no offset. */
  readonly since?: Date | undefined
  readonly expiresIn?: number | undefined
  readonly skipGaps?: boolean | undefined
  /** Ends as soon as no message is pending. */
  readonly once?: boolean | undefined
  readonly signal: AbortSignal
  readonly onSealed: (sealed: { readonly count: number; readonly sequence: number; readonly pending: number }) => void
  /** The stream has deleted these messages, and the bridge continues without them. */
  readonly onGap: (gap: { readonly first: number; readonly last: number }) => void
  readonly onWarning: (message: string) => void
}

/** The last sealed message, and the creation time of its stream. */
const offsetShape = z.object({ sequence: z.int().positive(), time: z.date(), created: z.string() })
type Offset = z.infer<typeof offsetShape>

/**
 * @throws RejectedError `ERR_REJECTED_CHANGED` if another process has moved the offset: call again.
 * @throws CipherlogError `ERR_BRIDGE_GAP`, `ERR_BRIDGE_DIVERGED`, `ERR_BRIDGE_MESSAGE`, `ERR_BRIDGE_OFFSET`; as the stream and
 *   `log.atomic`.
 */
export function sealStream(log: Cipherlog, stream: Stream, options: SealOptions): Promise<void> {
  return new Sealer(log, stream, options).run()
}

class Sealer {
  readonly #log: Cipherlog
  readonly #kv: Kv<Message | Offset>
  readonly #stream: Stream
  readonly #options: SealOptions
  #offset: (Offset & { readonly position: string }) | undefined
  #created = ''

  constructor(log: Cipherlog, stream: Stream, options: SealOptions) {
    this.#log = log
    this.#kv = log.kv(options.namespace, { partition: options.partition })
    this.#stream = stream
    this.#options = options
  }

  async run(): Promise<void> {
    const { signal, since, once } = this.#options
    const stored = await this.#kv.get(offsetName, { signal })
    if (stored !== undefined) {
      const { data } = offsetShape.safeParse(stored.value)
      if (data === undefined) throw this.#foreignValue(offsetName)
      this.#offset = { ...data, position: stored.position }
    } else await this.#checkNotErased()
    const { created, lastSequence } = await this.#stream.state()
    this.#created = created
    await this.#checkSameStream()
    const from = this.#offset === undefined ? (since ?? 1) : this.#offset.sequence + 1
    for await (const { messages, pending } of this.#stream.read(from)) {
      if (signal.aborted) return
      if (messages.length > 0) {
        // A failover of the broker can lose messages without ending this connection.
        await this.#checkSameStream()
        await this.#seal(messages, pending)
      }
      if (once === true && pending === 0) return this.#checkEnd(lastSequence)
    }
  }

  /** An erasure takes the offset too, and the stream may still have the erased messages. */
  async #checkNotErased(): Promise<void> {
    const { namespace, partition, since, signal } = this.#options
    const erasedAt = await timeOfErasure(Cipherlog.contextOf(this.#log), this.#kv, signal)
    if (erasedAt === undefined || (since?.getTime() ?? 0) >= erasedAt) return
    const time = new Date(erasedAt).toISOString()
    throw new CipherlogError(
      'ERR_BRIDGE_OFFSET',
      `Partition ${partition} of ${namespace} was erased, and the bridge would seal its old messages again. To seal only the newer ones, add --since ${time}.`,
      { details: { since: time } },
    )
  }

  /** No later message shows that a stream has deleted its newest ones. */
  #checkEnd(last: number): void {
    if (this.#offset === undefined || this.#offset.sequence >= last) return
    const first = this.#offset.sequence + 1
    this.#requireSkip(first, last)
    this.#options.onGap({ first, last })
  }

  /** A stream that was recreated or has lost its tail gives the same numbers to other messages. */
  async #checkSameStream(): Promise<void> {
    if (this.#offset === undefined) return
    const { sequence, time, created } = this.#offset
    const found = await this.#stream.timeOf(sequence)
    if (found?.getTime() === time.getTime()) return
    if (found === undefined) {
      const now = await this.#stream.state()
      if (now.created === created && now.lastSequence >= sequence) return
      // NATS can change this time when a stream is edited (https://github.com/nats-io/nats-server/issues/8470).
      if (now.firstSequence === sequence + 1) {
        this.#options.onWarning(
          `Stream ${this.#stream.name} has another creation time, but begins right after message ${sequence}, so the bridge continues. If it was recreated, its messages up to that number are not sealed.`,
        )
        this.#offset = { ...this.#offset, created: (this.#created = now.created) }
        return
      }
    }
    const since = new Date(time.getTime() + 1).toISOString()
    throw new CipherlogError(
      'ERR_BRIDGE_DIVERGED',
      `Stream ${this.#stream.name} does not continue after message ${sequence}, which is sealed: it was recreated, or the broker has lost messages. To seal its newer messages, name a new --partition and add --since ${since}.`,
      { details: { sequence, since } },
    )
  }

  /** Seals every message before the first one that stops the bridge. */
  async #seal(messages: readonly Message[], pending: number): Promise<void> {
    const cut = messages.findIndex(
      ({ sequence, headers }, i) => i > 0 && (headers === undefined || sequence !== messages[i - 1]!.sequence + 1),
    )
    if (cut !== -1) return this.#sealInTwo(messages, cut, pending)
    const [first] = messages as [Message]
    if (first.headers === undefined) throw this.#unsealable(first, 'its headers are malformed')
    const expected = this.#offset === undefined ? (this.#options.since ? first.sequence : 1) : this.#offset.sequence + 1
    // A first run begins with the oldest message that is left.
    if (first.sequence > expected && this.#offset !== undefined) this.#requireSkip(expected, first.sequence - 1)
    try {
      await this.#write(messages, first.sequence - expected)
    } catch (error) {
      if (!(error instanceof RangeError)) throw error
      if (messages.length === 1)
        throw this.#unsealable(first, `its ${first.data.length} bytes do not fit into a bundle`)
      return this.#sealInTwo(messages, messages.length >> 1, pending)
    }
    if (first.sequence > expected) this.#options.onGap({ first: expected, last: first.sequence - 1 })
    for (const { sequence, headers } of messages) {
      if (JSON.stringify(headers).includes('\ufffd'))
        this.#options.onWarning(
          `A header of message ${sequence} is not UTF-8, and is sealed with U+FFFD for those bytes.`,
        )
    }
    this.#options.onSealed({ count: messages.length, sequence: messages.at(-1)!.sequence, pending })
  }

  async #sealInTwo(messages: readonly Message[], cut: number, pending: number): Promise<void> {
    await this.#seal(messages.slice(0, cut), pending + messages.length - cut)
    await this.#seal(messages.slice(cut), pending)
  }

  /** @param missedBefore - the number of deleted messages before the first one. */
  async #write(messages: readonly Message[], missedBefore: number): Promise<void> {
    const { expiresIn, signal } = this.#options
    const { sequence, time } = messages.at(-1)!
    const offset = { sequence, time, created: this.#created }
    const condition = this.#offset === undefined ? { ifAbsent: true } : { ifPosition: this.#offset.position }
    // The offset comes first, so that a lost race names it as the cause.
    const writes = [
      this.#kv.toPut(offsetName, offset, condition),
      ...messages.map((message, i) => {
        const value = i === 0 && missedBefore > 0 ? { ...message, missedBefore } : message
        return this.#kv.toPut(String(message.sequence), value, { ifAbsent: true, expiresIn })
      }),
    ]
    try {
      const [done] = await this.#log.atomic(writes, { signal })
      this.#offset = { ...offset, position: done!.position }
    } catch (error) {
      if (!(error instanceof RejectedError) || error.code !== 'ERR_REJECTED_CHANGED') throw error
      const { name } = error.details['write'] as { readonly name: string }
      throw name === offsetName ? error : this.#foreignValue(name)
    }
  }

  #requireSkip(first: number, last: number): void {
    if (this.#options.skipGaps === true) return
    throw new CipherlogError(
      'ERR_BRIDGE_GAP',
      `Stream ${this.#stream.name} has deleted messages ${first} to ${last} before they were sealed. To continue without them, add --skip-gaps.`,
      { details: { first, last } },
    )
  }

  #unsealable({ sequence }: Message, why: string): CipherlogError {
    return new CipherlogError(
      'ERR_BRIDGE_MESSAGE',
      `Message ${sequence} of stream ${this.#stream.name} cannot be sealed: ${why}. To continue without it, delete it from the stream and add --skip-gaps.`,
      { details: { sequence } },
    )
  }

  #foreignValue(name: string): CipherlogError {
    const { namespace, partition } = this.#options
    return new CipherlogError(
      'ERR_BRIDGE_OFFSET',
      `The name ${name} in partition ${partition} of ${namespace} has a value that the bridge does not expect: the offset was deleted, or another program writes there. Put the last offset back, or name a new --partition.`,
      { details: { name } },
    )
  }
}
