/**
 * The secrets with which a client keys the content hashes of idempotent commands (docs/internals/design.md "Idempotency keys").
 * Each is derived from a signing key, so every process of a client has them, and the keyring needs no further entry.
 */
import { errorCode, toHex } from '@cipherlog/core'
import { contentSecretOf, privateContentHash } from '@cipherlog/crypto/seal'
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
    const keys = [...this.#used, ...this.#keyring.clientKeys(this.#cluster, this.#identity.client)]
    return [...new Set(keys)].flatMap((key) => {
      try {
        return [this.#secretOf(key)]
      } catch (error) {
        // A former key may have been deleted from its token. Repeating one of its commands is then an error.
        if (errorCode(error) === 'ERR_TOKEN') return []
        throw error
      }
    })
  }

  /**
   * The idempotency keys of a file, which other writers cannot guess. The first is for new commands, and the others are from former keys.
   * @param digest - the hash of its bytes.
   * @param target - where it goes within its namespace.
   */
  keysOfFile(digest: Uint8Array, target: string): [string, ...string[]] {
    const keyOf = (secret: Uint8Array): string => toHex(privateContentHash(secret, target, digest))
    const key = keyOf(this.current())
    return [
      key,
      ...this.all()
        .map(keyOf)
        .filter((each) => each !== key),
    ]
  }

  #secretOf(signingKey: Uint8Array): Uint8Array {
    const secret = this.#derived.get(signingKey) ?? contentSecretOf(signingKey, this.#cluster)
    this.#derived.set(signingKey, secret)
    return secret
  }
}
