/** Collects key events for other people to sign, and writes them as a request (docs/reference/formats/signing-request.md). */
import { CipherlogError, decode, encode, toBase64 } from '@cipherlog/core'
import { keyEvent, type KeyEvent, type KeyOperation, type Seen } from '@cipherlog/format'
import { signingRequest, type SigningRequest } from '@cipherlog/format/signing-request'
import { buildKeyEvent, type Registry, type SigningRole } from '@cipherlog/registry'

export const requestPrefix = 'cipherlog-signing-request:'

/** Collects the events of one piece of work, each built on the one before. */
export class EventDraft {
  /** The registry once the events so far are applied. */
  readonly registry: Registry
  readonly #present: Registry
  readonly #parts: { readonly seen: Seen; readonly notAfter: number }
  readonly #events: Uint8Array[] = []

  constructor(present: Registry, parts: { readonly seen: Seen; readonly notAfter: number }) {
    this.registry = present.copy()
    this.#present = present
    this.#parts = parts
  }

  /** @throws RefusedError `ERR_REGISTRY_*` if the log would refuse the event. */
  add(operation: KeyOperation): KeyEvent {
    const bytes = buildKeyEvent({ after: this.registry, operation, ...this.#parts })
    this.registry.preview(bytes)
    this.#events.push(bytes)
    return decode(keyEvent, bytes)
  }

  /**
   * Returns the request to sign.
   * @throws CipherlogError `ERR_REQUEST_INVALID` if that is nothing, or if the cluster has no recovery set.
   */
  request(role: SigningRole): string {
    const { cluster, genesis, operatorSet } = this.#present
    const signers = role === 1 ? operatorSet.quorum : operatorSet.recovery?.keys
    if (signers === undefined) throw invalidRequest('The cluster has no recovery set')
    if (this.#events.length === 0) throw invalidRequest('There is nothing to sign: the cluster has it already')
    const events = this.#events.map((event) => ({ event, signatures: [] }))
    return formatRequest({ version: 1, cluster, name: genesis.name, role, signers, events })
  }
}

export const formatRequest = (request: SigningRequest): string =>
  `${requestPrefix}${toBase64(encode(signingRequest, request))}\n`

export const invalidRequest = (what: string): CipherlogError => new CipherlogError('ERR_REQUEST_INVALID', `${what}.`)
