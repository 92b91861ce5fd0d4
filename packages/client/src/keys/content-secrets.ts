/**
 * The secrets with which a client keys the content hashes of idempotent commands (docs/internals/design.md "Idempotency keys").
 * Each is derived from a signing key, so every process of a client has them, and the keyring needs no further entry.
 */
import { equalBytes, errorCode } from '@cipherlog/core'
import { contentSecretOf } from '@cipherlog/crypto/seal'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { Identity } from './identity.ts'
import type { Keyring } from './keyring.ts'

export class ContentSecrets {
  readonly #identity: Identity
  readonly #keyring: Keyring
  readonly #cluster: Uint8Array
  /** Every signing key that this handle has used. An identity without a keyring has no other record of them. */
  readonly #used = new Set<Uint8Array>()
  /** Secrets by signing key, because deriving one may take a call to a token. */
  readonly #derived = new WeakMap<Uint8Array, Uint8Array>()

  constructor(identity: Identity, keyring: Keyring, cluster: Uint8Array) {
    this.#identity = identity
    this.#keyring = keyring
    this.#cluster = cluster
  }

  /** The secret for new commands. */
  current(): Uint8Array {
    const { secretKey } = this.#identity
    this.#used.add(secretKey)
    return this.#secretOf(secretKey)
  }

  /** The secrets of all signing keys that are known here, because a command may be repeated after a change of key. */
  all(): Uint8Array[] {
    return this.#known().map(([, secret]) => secret)
  }

  /** The secret of the signing key with this public key, if that is known here. */
  of(publicKey: Uint8Array): Uint8Array | undefined {
    return this.#known().find(([key]) => equalBytes(publicKeyOf(key), publicKey))?.[1]
  }

  #known(): (readonly [signingKey: Uint8Array, secret: Uint8Array])[] {
    const keys = [...this.#used, ...this.#keyring.clientKeys(this.#cluster, this.#identity.client)]
    return [...new Set(keys)].flatMap((key) => {
      try {
        return [[key, this.#secretOf(key)] as const]
      } catch (error) {
        // A former key may have been deleted from its token. Repeating one of its commands is then an error.
        if (errorCode(error) === 'ERR_TOKEN') return []
        throw error
      }
    })
  }

  #secretOf(signingKey: Uint8Array): Uint8Array {
    const secret = this.#derived.get(signingKey) ?? contentSecretOf(signingKey, this.#cluster)
    this.#derived.set(signingKey, secret)
    return secret
  }
}
