/**
 * Reads a stream of leaves ahead while they need new envelopes, so that the envelopes of many leaves share a request.
 *
 * Invariant: leaves and errors keep their order, and no leaf waits for a later one. A leaf is not verified here: it only
 * decides which envelopes are fetched.
 */
import type { WatchedLeaf } from '@cipherlog/api'
import { decode, DecodeError } from '@cipherlog/core'
import {
  commandBundle,
  leafKinds,
  leafRecord,
  leafRecordBytesMax,
  signedCommandBundle,
  type CommandHead,
} from '@cipherlog/format'
import { signedBundleBytesMax } from '../trust/stored-command.ts'
import { headsToOpen, type SelectingContext } from './log-entry.ts'

/** Reading ahead stops at either limit. The bytes also bound the envelopes, because each head takes about 180. */
const leavesMax = 256
const bytesMax = 262_144

/** @param open - starts the stream, which must end when its signal aborts. */
export async function* withEnvelopesAhead(
  context: SelectingContext,
  namespace: string | undefined,
  signal: AbortSignal,
  open: (signal: AbortSignal) => AsyncIterable<WatchedLeaf>,
): AsyncGenerator<WatchedLeaf> {
  const { reader } = context
  const left = new AbortController()
  const buffer = new LeafBuffer(open(AbortSignal.any([signal, left.signal]))[Symbol.asyncIterator]())
  try {
    for (let ahead = 0; ;) {
      const leaves = await buffer.take()
      if (leaves.length === 0) return
      const { unwrapCount } = reader.envelopes
      if (leaves.length > 1) reader.prefetchEnvelopes(leaves.flatMap((leaf) => claimedHeads(context, leaf, namespace)))
      buffer.fill(ahead)
      for (const leaf of leaves) {
        if (signal.aborted) return
        yield leaf
      }
      // The distance grows slowly, because the caller may want only a short page.
      ahead = reader.envelopes.unwrapCount > unwrapCount ? Math.min(leavesMax, 2 * ahead + 4) : ahead >> 1
    }
  } finally {
    left.abort()
    buffer.close()
  }
}

export class LeafBuffer {
  readonly #source: AsyncIterator<WatchedLeaf>
  readonly #leaves: WatchedLeaf[] = []
  #bytes = 0
  #wanted = 0
  /** The read in flight. It never rejects. */
  #reading: Promise<void> | undefined
  #end: { readonly error?: unknown } | undefined

  constructor(source: AsyncIterator<WatchedLeaf>) {
    this.#source = source
  }

  /** The leaves that have arrived, or else the next one. Empty at the end of the stream. */
  async take(): Promise<WatchedLeaf[]> {
    this.fill(1)
    if (this.#leaves.length === 0) await this.#reading
    if (this.#leaves.length === 0 && this.#end?.error !== undefined) throw this.#end.error as Error
    this.#bytes = 0
    return this.#leaves.splice(0)
  }

  /** Reads in the background until the buffer has this many leaves. */
  fill(wanted: number): void {
    this.#wanted = wanted
    if (this.#end !== undefined || this.#leaves.length >= wanted || this.#bytes >= bytesMax) return
    this.#reading ??= this.#source.next().then(
      (next) => {
        this.#reading = undefined
        if (next.done === true) return void (this.#end = {})
        this.#leaves.push(next.value)
        this.#bytes += next.value.signed.length + next.value.body.length
        this.fill(this.#wanted)
      },
      (error: unknown) => void (this.#end = { error }),
    )
  }

  close(): void {
    this.#end = {}
    // The reader has left, so it needs neither the read in flight nor its error.
    this.#source.return?.().catch(() => undefined)
  }
}

function claimedHeads(context: SelectingContext, leaf: WatchedLeaf, namespace: string | undefined): CommandHead[] {
  if (leaf.signed.length === 0) return []
  try {
    const record = decode(leafRecord, leaf.record, leafRecordBytesMax)
    if (record.kind !== leafKinds.commandBundle) return []
    const bundle = decode(commandBundle, decode(signedCommandBundle, leaf.signed, signedBundleBytesMax)[0])
    const { registry } = context.view.current
    return headsToOpen(context, { record, bundle }, leaf, namespace).filter(
      (head) => registry.namespace(head.namespace) !== undefined,
    )
  } catch (error) {
    // The reader meets the same error when it verifies this leaf.
    if (error instanceof DecodeError) return []
    throw error
  }
}
