/**
 * Signs read requests with the client's key where a replica requires it. The contents of a namespace that is not public
 * are served only to clients with a `read` grant (docs/reference/formats/read-request.md).
 *
 * Public data is requested without a signature, so that it can be read without a quorum and with a wrong clock.
 */
import { CipherlogError, encode, PolicyError, sleep, type TimedClock } from '@cipherlog/core'
import { labels } from '@cipherlog/crypto/hash'
import { signLabelled } from '@cipherlog/crypto/signature'
import { readPolicies, readRequest, type ReadRequest } from '@cipherlog/format'
import { logEnded } from '../model/errors.ts'
import type { SignRead } from '../transport/connection.ts'
import { BehindError } from '../transport/replicas.ts'
import type { RegistryView } from '../trust/registry-view.ts'
import { canSignAs, findPresentKey, findsKeyOf, type Identity } from './identity.ts'

/** The fields of a read request that depend on the call. */
export type ReadAsked = Omit<ReadRequest, 'version' | 'cluster' | 'client' | 'time' | 'replica'>

/** A change of the client's key is proven within about this time after replicas know it. */
const provenMs = 250
/** The maximum number of attempts if replicas refuse the signature. */
const attemptsMax = 5

export interface ReadSignerOptions {
  readonly identity: Identity
  readonly view: RegistryView
  readonly clock: TimedClock
}

export class ReadSigner {
  readonly #options: ReadSignerOptions

  constructor(options: ReadSignerOptions) {
    this.#options = options
  }

  /** Signs as late as possible, so that the signature names the actual replica and the time of sending. */
  sign(asked: ReadAsked): SignRead {
    const { identity, view, clock } = this.#options
    const { client, secretKey } = identity
    const { cluster } = view.current.registry
    return (replica) => {
      const time = clock.now()
      const bound = replica === undefined ? {} : { replica }
      const request = encode(readRequest, { version: 1, cluster, client, time, ...bound, ...asked })
      return { client, time, ...bound, signature: signLabelled(secretKey, labels.readRequest, request) }
    }
  }

  /**
   * A client that the log does not know, or knows under another key, reads anonymously. The registry is refreshed
   * first, because the client may have been added a moment ago. The keyring is reloaded too, because another process
   * may have changed the key.
   */
  async isRegistered(): Promise<boolean> {
    if (this.#isKnown()) return true
    const { identity, view } = this.#options
    const known = (await view.refresh()).registry.client(identity.client)
    return known !== undefined && (await findsKeyOf(identity, known))
  }

  #isKnown(): boolean {
    const { identity, view } = this.#options
    const known = view.current.registry.client(identity.client)
    return known !== undefined && canSignAs(identity, known)
  }

  /** The read policy of a namespace. Undefined if no namespace is given, or if this client does not know it. */
  policyOf(namespace: string | undefined): number | undefined {
    return namespace === undefined ? undefined : this.#options.view.current.registry.namespace(namespace)?.readPolicy
  }

  /** Signs the request if the known registry requires that, or if the replica refuses it unsigned. */
  async ask<T>(
    asked: ReadAsked,
    namespace: string | undefined,
    ask: (sign: SignRead | undefined) => Promise<T>,
  ): Promise<T> {
    let isSigned = this.policyOf(namespace) === readPolicies.granted && this.#isKnown()
    for (;;) {
      try {
        return await (isSigned ? this.#askSigned(asked, ask) : ask(undefined))
      } catch (error) {
        if (lacksNamespace(error) && this.policyOf(namespace) !== undefined) {
          const message = `The replica does not know the namespace ${namespace} yet.`
          // A group learns of a namespace a moment after the root log, and one that has ended never does. So the caller
          // must look its log up again.
          if (this.#options.view.logs.areMany) throw new CipherlogError(logEnded, message, { cause: error })
          throw new BehindError(message, { namespace })
        }
        if (isSigned || !isRefused(error, 'unsigned') || !(await this.isRegistered())) throw error
        isSigned = true
      }
    }
  }

  async #askSigned<T>(asked: ReadAsked, ask: (sign: SignRead) => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await ask(this.sign(asked))
      } catch (error) {
        await this.#beforeNextAttempt(error, attempt)
      }
    }
  }

  /** Opens a signed stream. A replica checks the signature before it sends anything. */
  async *follow<T>(asked: ReadAsked, open: (sign: SignRead) => AsyncIterable<T>): AsyncGenerator<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return yield* open(this.sign(asked))
      } catch (error) {
        await this.#beforeNextAttempt(error, attempt)
      }
    }
  }

  /** @throws `error`, unless the client may have changed its key a moment ago. */
  async #beforeNextAttempt(error: unknown, attempt: number): Promise<void> {
    const { identity, view, clock } = this.#options
    if (!isRefused(error, 'signature') || attempt === attemptsMax) throw error
    await sleep(clock, provenMs)
    await findPresentKey(identity, view)
  }
}

function isRefused(error: unknown, reason: string): boolean {
  return error instanceof PolicyError && error.details['reason'] === reason
}

function lacksNamespace(error: unknown): boolean {
  return error instanceof CipherlogError && error.code === 'ERR_NOT_FOUND' && 'namespace' in error.details
}
