/**
 * Tells an application when the cluster is lost, found again, or led by another replica, for its log and its health
 * checks. All of it comes from the calls that are made anyway: without calls nothing is noticed.
 */
import { CipherlogError } from '@cipherlog/core'

export type ConnectionEvent =
  /** A replica answers: the first time, or again after `disconnected`. */
  | { readonly kind: 'connected'; readonly endpoint: string }
  /** No replica answers. Calls go on asking until their time is over. */
  | { readonly kind: 'disconnected'; readonly error: CipherlogError }
  /** Another replica than before applies what is written. */
  | { readonly kind: 'leaderChanged'; readonly endpoint: string }

/** Errors of a replica that cannot be reached or cannot serve. Every other one is an answer. */
const noAnswer: ReadonlySet<string> = new Set([
  ...['ERR_UNAVAILABLE', 'ERR_TIMEOUT', 'ERR_CANCELED', 'ERR_OUTCOME_UNKNOWN'],
])

export class ConnectionEvents {
  readonly #notify: (event: ConnectionEvent) => void
  /** Endpoints without an answer since their last one. */
  readonly #lost = new Set<string>()
  #isConnected = false
  #leader: string | undefined

  constructor(onEvent: ((event: ConnectionEvent) => void) | undefined) {
    // Called later, so that an error of the application does not end a call of the SDK.
    this.#notify = (event) => onEvent && queueMicrotask(() => onEvent(event))
  }

  answered(endpoint: string): void {
    this.#lost.delete(endpoint)
    if (!this.#isConnected) this.#notify({ kind: 'connected', endpoint })
    this.#isConnected = true
  }

  /** @param endpoints - all that are known. */
  failed(endpoint: string, error: unknown, endpoints: readonly string[]): void {
    if (!(error instanceof CipherlogError)) return
    if (!noAnswer.has(error.code)) {
      if (error.code !== 'ERR_CLOSED' && error.code !== 'ERR_POLICY_ENDPOINT') this.answered(endpoint)
      return
    }
    this.#lost.add(endpoint)
    if (!this.#isConnected || !endpoints.every((each) => this.#lost.has(each))) return
    this.#isConnected = false
    this.#notify({ kind: 'disconnected', error })
  }

  /** The endpoint has applied a proposal. */
  led(endpoint: string): void {
    this.answered(endpoint)
    if (this.#leader !== undefined && this.#leader !== endpoint) this.#notify({ kind: 'leaderChanged', endpoint })
    this.#leader = endpoint
  }
}
