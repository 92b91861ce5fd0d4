/**
 * Lets the replicas of a group record their part of a traced command: the leader sends them the trace context before it
 * appends the command, and each records a span when it has applied it. What a peer says here affects only traces.
 */
import { tracing } from '@cipherlog/api/tracing'
import { BoundedCache, toHex } from '@cipherlog/core'
import type { PeerHeader } from '@cipherlog/format/peer-frame'

type TraceHeader = Extract<PeerHeader, { readonly type: 'trace' }>

/** The limit on traced commands that are not applied yet. */
const tracesMax = 4096

export interface TracedPeers {
  /** The other replicas that are connected now. A few of them may have no part in the group of a command. */
  readonly peers: () => readonly string[]
  readonly send: (to: string, header: TraceHeader) => void
}

export class PeerTraces {
  #peers: TracedPeers | undefined
  /** `traceparent` by the digest of the signed bytes, oldest first. */
  readonly #traces = new BoundedCache<string, string>(tracesMax)

  connect(peers: TracedPeers): void {
    this.#peers = peers
  }

  /**
   * Sends the caller's trace context to the peers. Call it just before the signed bytes with this digest are appended.
   */
  admitted(digest: Uint8Array): void {
    const traceparent = tracing()?.traceparent
    if (traceparent === undefined) return
    const header = { type: 'trace' as const, digest, traceparent }
    for (const peer of this.#peers?.peers() ?? []) this.#peers!.send(peer, header)
    this.receive(header)
  }

  receive({ digest, traceparent }: Pick<TraceHeader, 'digest' | 'traceparent'>): void {
    if (tracing() === undefined) return
    this.#traces.set(toHex(digest), traceparent)
  }

  applied({ digest, durationMs }: { readonly digest: Uint8Array; readonly durationMs: number }): void {
    if (this.#traces.size === 0) return
    const name = toHex(digest)
    const traceparent = this.#traces.get(name)
    if (traceparent === undefined) return
    this.#traces.delete(name)
    tracing()?.ended('cipherlog.apply', durationMs, traceparent)
  }
}
