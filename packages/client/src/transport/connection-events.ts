/**
 * Notifies an application when the connection to the cluster is lost or restored, or the leader changes, for its logs
 * and health checks. The events come from the application's own calls, so an idle client notices nothing.
 */
import { CipherlogError } from '@cipherlog/core'
import { isLostRequest } from './faults.ts'

export type ConnectionEvent =
  /** A replica has answered, for the first time or after `disconnected`. */
  | { readonly kind: 'connected'; readonly endpoint: string }
  /** No replica answers. Calls keep retrying until they time out. */
  | { readonly kind: 'disconnected'; readonly error: CipherlogError }
  /** A different replica now applies writes. */
  | { readonly kind: 'leaderChanged'; readonly endpoint: string }

/** Errors of a replica that cannot be reached or cannot serve. Any other error counts as an answer. */
const noAnswer: ReadonlySet<string> = new Set([
  'ERR_UNAVAILABLE',
  'ERR_TIMEOUT',
  'ERR_CANCELED',
  'ERR_OUTCOME_UNKNOWN',
  'ERR_POLICY_GENERATION',
])

type OnFailed = (endpoint: string, error: CipherlogError) => void

export class ConnectionEvents {
  readonly #notify: (event: ConnectionEvent) => void
  /** Endpoints whose last call got no answer. */
  readonly #lost = new Set<string>()
  /** Endpoints that showed a key which is not listed, as after the replacement of a node. */
  readonly #unlisted = new Set<string>()
  readonly #onExhausted: (() => void) | undefined
  readonly #onFailed: OnFailed | undefined
  readonly #onAnswered: (() => void) | undefined
  #isConnected = false
  #leader: string | undefined

  /** @param onExhausted - called after each failure that leaves no endpoint which can serve. */
  constructor(
    onEvent: ((event: ConnectionEvent) => void) | undefined,
    onExhausted?: () => void,
    onFailed?: OnFailed,
    onAnswered?: () => void,
  ) {
    this.#onAnswered = onAnswered
    this.#onFailed = onFailed
    this.#onExhausted = onExhausted
    // The callback is deferred, so that an error in it cannot fail a call of the SDK.
    this.#notify = (event) => onEvent && queueMicrotask(() => onEvent(event))
  }

  /** Whether the last call to an endpoint got no answer. */
  isLost(endpoint: string): boolean {
    return this.#lost.has(endpoint)
  }

  answered(endpoint: string): void {
    this.#onAnswered?.()
    this.#lost.delete(endpoint)
    this.#unlisted.delete(endpoint)
    if (!this.#isConnected) this.#notify({ kind: 'connected', endpoint })
    this.#isConnected = true
  }

  /** @param endpoints - all known endpoints. */
  failed(endpoint: string, error: unknown, endpoints: readonly string[]): void {
    if (!(error instanceof CipherlogError) || error.code === 'ERR_CLOSED' || isLostRequest(error)) return
    if (error.code === 'ERR_POLICY_ENDPOINT') this.#unlisted.add(endpoint)
    else if (noAnswer.has(error.code)) this.#lost.add(endpoint)
    else this.answered(endpoint)
    this.#onFailed?.(endpoint, error)
    if (endpoints.every((each) => this.#lost.has(each) || this.#unlisted.has(each))) this.#onExhausted?.()
    if (!this.#isConnected || !endpoints.every((each) => this.#lost.has(each))) return
    this.#isConnected = false
    this.#notify({ kind: 'disconnected', error })
  }

  /** The endpoint that last applied a proposal. */
  get leader(): string | undefined {
    return this.#leader
  }

  /** The endpoint has applied a proposal. */
  led(endpoint: string): void {
    this.answered(endpoint)
    if (this.#leader !== undefined && this.#leader !== endpoint) this.#notify({ kind: 'leaderChanged', endpoint })
    this.#leader = endpoint
  }
}
