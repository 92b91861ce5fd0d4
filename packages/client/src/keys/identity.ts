/**
 * The identity of a writer: a client's id on the log and its signing key.
 *
 * A client can change its key while it works (`Cipherlog.changeKey`). The log decides which key counts: an open log signs
 * with the one that the proven registry names.
 */
import { equalBytes, PolicyError, toHex } from '@cipherlog/core'
import { publicKeyOf } from '@cipherlog/crypto/signature'
import type { ClientEntry } from '@cipherlog/registry'
import { identityMissing } from '../model/errors.ts'
import type { LogView } from '../trust/log-view.ts'
import type { Keyring } from './keyring.ts'

/** A client that can sign: its id on the log and its signing key. */
export interface Identity {
  /** The client's id, 16 bytes, as an operator registered it. */
  readonly client: Uint8Array
  /** Ed25519 seed, 32 bytes. */
  readonly secretKey: Uint8Array
  /**
   * The key that may have replaced `secretKey` on the log. It is set while a key change has begun and is not yet
   * confirmed.
   */
  readonly nextSecretKey?: Uint8Array | undefined
}

/** @throws RangeError on wrong sizes. */
export function checkedIdentity(identity: Identity): Identity {
  if (identity.client.length !== 16) throw new RangeError(`a client id must be 16 bytes, not ${identity.client.length}`)
  for (const key of [identity.secretKey, identity.nextSecretKey ?? identity.secretKey]) {
    if (key.length !== 32) throw new RangeError(`a client's secret key must be 32 bytes, not ${key.length}`)
  }
  return identity
}

/**
 * The derived public key is kept, because it is compared before every write and deriving it costs as much as a
 * signature.
 */
const publicKeys = new WeakMap<Uint8Array, Uint8Array>()

function publicKeyFor(secretKey: Uint8Array): Uint8Array {
  let publicKey = publicKeys.get(secretKey)
  if (publicKey === undefined) {
    publicKey = publicKeyOf(secretKey)
    publicKeys.set(secretKey, publicKey)
  }
  return publicKey
}

/** The identity of an open log. Invariant: `secretKey` is the key that the registry named when it was last asked. */
export class LiveIdentity implements Identity {
  readonly client: Uint8Array
  readonly #keyring: Keyring
  readonly #cluster: Uint8Array
  /** Whether the keyring has this identity, and not another key of the client. */
  readonly #isOfKeyring: boolean
  #secretKey: Uint8Array
  #nextSecretKey: Uint8Array | undefined

  /** @param keyring - is updated when the next key takes effect. */
  constructor({ client, secretKey, nextSecretKey }: Identity, keyring: Keyring, cluster: Uint8Array) {
    this.client = client
    this.#secretKey = secretKey
    this.#nextSecretKey = nextSecretKey
    this.#keyring = keyring
    this.#cluster = cluster
    const known = keyring.identity(cluster, client)?.secretKey
    this.#isOfKeyring = known !== undefined && equalBytes(known, secretKey)
  }

  get secretKey(): Uint8Array {
    return this.#secretKey
  }

  get nextSecretKey(): Uint8Array | undefined {
    return this.#nextSecretKey
  }

  /** Signs with this key as soon as the registry names it. */
  expect(nextSecretKey: Uint8Array): void {
    this.#nextSecretKey = nextSecretKey
  }

  /** Switches to the next key if the registry names it. Returns whether this identity has the secret of `publicKey`. */
  follow(publicKey: Uint8Array): boolean {
    const next = this.#nextSecretKey
    if (next !== undefined && equalBytes(publicKey, publicKeyFor(next))) {
      this.#secretKey = next
      this.#nextSecretKey = undefined
      this.#keyring.replaceClientKey(this.#cluster, this.client)
    }
    return equalBytes(publicKey, publicKeyFor(this.#secretKey))
  }

  /**
   * Looks for the key that the registry names in the keyring's file, which another process may have changed. It is a
   * former key if the log was restored from a backup older than the key change.
   */
  async findKey(publicKey: Uint8Array): Promise<boolean> {
    if (!this.#isOfKeyring) return false
    await this.#keyring.reload()
    const found = this.#keyring
      .clientKeys(this.#cluster, this.client)
      .find((key) => equalBytes(publicKey, publicKeyFor(key)))
    if (found !== undefined) this.#secretKey = found
    return found !== undefined
  }
}

/** Whether the identity can sign as this client. */
export function canSignAs(identity: Identity, { publicKey }: Pick<ClientEntry, 'publicKey'>): boolean {
  return identity instanceof LiveIdentity
    ? identity.follow(publicKey)
    : equalBytes(publicKey, publicKeyFor(identity.secretKey))
}

/** As {@link canSignAs}, and looks into the keyring's file too. */
export async function findsKeyOf(identity: Identity, entry: Pick<ClientEntry, 'publicKey'>): Promise<boolean> {
  return canSignAs(identity, entry) || (identity instanceof LiveIdentity && (await identity.findKey(entry.publicKey)))
}

/**
 * Checks in the registry that the client may write, before it sends anything.
 * @throws PolicyError `ERR_POLICY_CLIENT` (not registered, or under another key), `ERR_POLICY_REVOKED`.
 */
export async function checkMayWrite(identity: Identity, view: LogView): Promise<void> {
  const { client, secretKey } = identity
  const id = toHex(client)
  const entry = await view.find(({ registry }) => registry.client(client))
  if (entry === undefined) {
    throw new PolicyError('ERR_POLICY_CLIENT', `The log has no client ${id}; ask an operator to add it.`)
  }
  const isHere = await findsKeyOf(identity, entry)
  if (!isHere) {
    const hadIt = entry.earlierKeys?.some((earlier) => equalBytes(earlier, publicKeyFor(secretKey))) === true
    throw new PolicyError(
      'ERR_POLICY_CLIENT',
      hadIt
        ? `The client ${id} has changed its key. Copy the keyring from the machine where that was done; if nobody on your side did it, the key was stolen: have an operator revoke the client.`
        : `The client ${id} is registered under another key; use that one.`,
      { details: { reason: hadIt ? 'changed' : 'other' } },
    )
  }
  checkNotRevoked(client, view.current)
}

/** @throws PolicyError `ERR_POLICY_REVOKED` */
export function checkNotRevoked(client: Uint8Array, { registry, laterEvents }: LogView['current']): void {
  const isRevoked =
    registry.client(client)?.revoked !== undefined ||
    laterEvents.revokedClients.some((revoked) => equalBytes(revoked, client))
  if (!isRevoked) return
  const message = `The client ${toHex(client)} is revoked permanently; have an operator add a new one.`
  throw new PolicyError('ERR_POLICY_REVOKED', message)
}

/**
 * Looks for the client's current key after a replica has refused a signature. The replica may know of a change that is
 * proven only a moment later, so the caller retries for a while.
 * @throws as {@link checkMayWrite}, if this client does not have the current key.
 */
export async function findPresentKey(identity: Identity, view: LogView): Promise<void> {
  await view.refresh()
  await checkMayWrite(identity, view)
}

/** @throws CipherlogError `ERR_IDENTITY_MISSING` if the log was opened without an identity. */
export function requireIdentity(identity: Identity | undefined): Identity {
  if (identity === undefined) throw identityMissing()
  return identity
}
