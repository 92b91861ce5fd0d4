/**
 * The secrets of a person or an application: signing keys, name keys, decryption keys (docs/reference/formats/keyring.md).
 *
 * A keyring lives in memory, or in a file through {@link file://../node/keyring-file.ts}.
 *
 * Invariant: only {@link Keyring.removeKeyVersion} removes the last copy of a key version's secret. An epoch can have
 * several secrets, because abandoned signing requests and restores use its number again.
 */
import {
  decode,
  encode,
  equalBytes,
  refuseUnknownOptions,
  Semaphore,
  systemRandom,
  toHex,
  type Random,
} from '@cipherlog/core'
import { generateSigningKey } from '@cipherlog/crypto/signature'
import { keyringContent, type KeyringEntry } from '@cipherlog/format'
import type { OperatorSigner } from '@cipherlog/registry'
import type { Identity } from './identity.ts'
import { epochOf, fingerprintOf, fromStored, isTombstone, tombstoneOf, toStored } from './stored-entries.ts'

/** One kind of entry. */
export type Entry<T extends KeyringEntry['type']> = Extract<KeyringEntry, { type: T }>

export const keyringEntriesMax = 4096
/** The number of slots for the operator keys of a cluster. */
const operatorKeysMax = 16
/** Bytes of an encoded keyring. */
export const keyringBytesMax = 60 * 1024 * 1024

/** The encoded keyring as it is stored now; undefined if it has not changed since it was last loaded or saved. */
export type LoadKeyring = () => Promise<Uint8Array | undefined>

/** Saves an encoded keyring. Resolves when it is durable. */
export type SaveKeyring = (content: Uint8Array) => Promise<void>

/** Hardware or a key service that keeps signing keys. */
export interface KeyToken {
  readonly hasEd25519: boolean
  newSigningKey(): Uint8Array
}

export interface KeyringOptions {
  readonly label?: string
  /** {@link Keyring.save} calls it. Without it, the keyring stays in memory. */
  readonly save?: SaveKeyring
  /** {@link Keyring.reload} calls it. */
  readonly load?: LoadKeyring
  /** The token in which new signing keys are created. */
  readonly token?: KeyToken
  /** {@link Keyring.exclusively} calls it. Without it, no other process shares the stored keyring. */
  readonly lock?: LockKeyring
}

type LockKeyring = <T>(purpose: 'save' | 'rotate', work: () => Promise<T>) => Promise<T>

/** The secrets of a person or an application: signing keys, name keys and decryption keys. */
export class Keyring {
  readonly label: string
  readonly #save: SaveKeyring | undefined
  readonly #load: LoadKeyring | undefined
  readonly #token: KeyToken | undefined
  readonly #lock: LockKeyring | undefined
  /** Entries by their purpose, oldest first. */
  readonly #entries = new Map<string, KeyringEntry>()
  /** Records of destroyed secrets, by the purpose of the secret. They keep other processes from saving it again. */
  readonly #tombstones = new Map<string, Entry<'contentKey'>>()
  /** Purposes of the secrets that the log has as shares for this keyring. */
  readonly #shared = new Set<string>()
  /** Stored content that was loaded but could not be merged. A save must not overwrite it. */
  #unmerged: Uint8Array | undefined
  /** The cached result of {@link Keyring.nameKeys}, because every command needs it. */
  #nameKeys: { readonly cluster: Uint8Array; readonly keys: readonly Entry<'nameKey'>[] } | undefined
  /** Number of changes to the entries, and number of saved ones. */
  #changes = 0
  #saved = 0
  /** A load that finds no change must not return before an earlier one has added what it found. */
  readonly #reloads = new Semaphore(1)

  constructor(entries: readonly KeyringEntry[] = [], options: KeyringOptions = {}) {
    refuseUnknownOptions('new Keyring', options, { label: true, save: true, load: true, token: true, lock: true })
    this.label = options.label ?? ''
    this.#save = options.save
    this.#load = options.load
    this.#token = options.token
    this.#lock = options.lock
    for (const entry of entries) {
      if (isTombstone(entry)) this.#destroy(entry)
      else this.#put(entry)
    }
    if (this.#entries.size > keyringEntriesMax) this.#fitting()
    this.#saved = this.#changes
  }

  /** @throws DecodeError if the bytes are not an encoded keyring. */
  static fromBytes(
    content: Uint8Array,
    save?: SaveKeyring,
    load?: LoadKeyring,
    token?: KeyToken,
    lock?: LockKeyring,
  ): Keyring {
    const { entries, label } = decode(keyringContent, content, keyringBytesMax)
    return new Keyring(fromStored(entries), { label, save, load, token, lock })
  }

  /** Creates an Ed25519 key for an entry: in this keyring's token if there is one, and otherwise as a seed. */
  newSigningKey(random: Random = systemRandom): Uint8Array {
    return this.#token?.hasEd25519 === true ? this.#token.newSigningKey() : generateSigningKey(random).secretKey
  }

  /** Encodes the keyring as CBOR with every secret in plaintext. Seal the result before you store it. */
  toBytes(): Uint8Array {
    return encode(keyringContent, { version: 1, entries: toStored(this.#fitting()), label: this.label })
  }

  /**
   * The entries to store. If not all fit, it leaves out content keys, then secrets that the log has, and then tombstones,
   * the oldest first.
   * @throws RangeError if the others do not fit.
   */
  #fitting(): KeyringEntry[] {
    const tombstones = [...this.#tombstones].flatMap(([purpose, entry]) => (this.#entries.has(purpose) ? [] : [entry]))
    const kept = new Set([...this.#entries.values(), ...tombstones])
    let bytes = [...kept].reduce((sum, entry) => sum + bytesOf(entry), 0)
    const fits = () => kept.size <= keyringEntriesMax && bytes <= largeBytesMax
    if (fits()) return [...kept]
    const contentKeys = this.entries.filter(({ type }) => type === 'contentKey')
    const shared = [...this.#shared].flatMap((purpose) => this.#entries.get(purpose) ?? [])
    for (const entry of [...contentKeys, ...shared, ...tombstones]) {
      kept.delete(entry)
      bytes -= bytesOf(entry)
      if (fits()) return [...kept]
    }
    throw new RangeError(
      `the keyring is full (${keyringEntriesMax} entries, or 60 MiB); make room with \`cipherlog keys destroy\`, or run \`cipherlog keys rotate --recoverable\`, after which new key versions need no room`,
    )
  }

  /** How full the keyring is, from 0 to 1. Content keys do not count, because they give way to other entries. */
  get fullness(): number {
    const kept = this.entries.filter(({ type }) => type !== 'contentKey')
    const bytes = kept.reduce((sum, entry) => sum + bytesOf(entry), 0)
    return Math.min(1, Math.max(kept.length / keyringEntriesMax, bytes / largeBytesMax))
  }

  /** Saves the keyring, merged with what other processes have saved meanwhile. Does nothing for a keyring in memory. */
  save(): Promise<void> {
    return this.exclusively('save', async () => {
      if (this.#load !== undefined) await this.reload()
      const changes = this.#changes
      await this.#save?.(this.toBytes())
      this.#saved = Math.max(this.#saved, changes)
    })
  }

  /**
   * Runs `work` while no other process that shares the stored keyring works for the same purpose. The SDK calls it.
   * @throws CipherlogError `ERR_LOCKED` if another process holds the lock for a minute.
   */
  exclusively<T>(purpose: 'save' | 'rotate', work: () => Promise<T>): Promise<T> {
    return this.#lock === undefined ? work() : this.#lock(purpose, work)
  }

  /**
   * Loads the entries that other processes have added to the stored keyring, and the client keys that they have
   * replaced, and forgets the secrets that they have destroyed. Content keys are skipped, because one that was removed here may not be on any log. The stored record of an
   * opened poll replaces one that could not be saved here, because shares are sent only for a saved one.
   */
  reload(): Promise<void> {
    return this.#reloads.take(async () => {
      this.#unmerged = (await this.#load?.()) ?? this.#unmerged
      if (this.#unmerged === undefined) return
      for (const entry of fromStored(decode(keyringContent, this.#unmerged, keyringBytesMax).entries))
        this.#merge(entry)
      this.#unmerged = undefined
    })
  }

  #merge(stored: KeyringEntry): void {
    if (isTombstone(stored) && !this.#tombstones.has(destroyedPurpose(stored))) this.#destroy(stored)
    const purpose = purposeOf(stored)
    if (stored.type === 'contentKey' || this.#tombstones.has(purpose)) return
    const own = this.#entries.get(purpose)
    if (stored.type === 'operator') return this.#mergeOperator(stored)
    // Readers keep their stored order, because the first one gets new keys, and the others may be stolen.
    if (stored.type === 'reader' && own !== undefined && this.#entries.delete(purpose)) this.#entries.set(purpose, own)
    if (own === undefined || stored.type === 'client' || stored.type === 'openedPoll') this.#put(stored)
    // If two processes have changed a client's key at once, only the log knows which key counts.
    for (const entry of [own, stored]) {
      if (entry?.type !== 'client' && entry?.type !== 'nextClient') continue
      const isKept = this.clientKeys(entry.cluster, entry.client).some((key) => equalBytes(key, entry.secretKey))
      if (!isKept) this.#put({ ...entry, type: 'formerClient' })
    }
  }

  /** Two processes may have put different keys into the same free slot. */
  #mergeOperator(stored: Entry<'operator'>): void {
    const own = this.operators(stored.cluster)
    if (own.some(({ secretKey }) => equalBytes(secretKey, stored.secretKey))) return
    const isTaken = own.some(({ index }) => index === stored.index)
    this.#put(isTaken ? { ...stored, index: freeOperatorIndex(own) } : stored)
  }

  /** Whether entries have changed since the keyring was opened or last saved. */
  get unsaved(): boolean {
    return this.#saved < this.#changes
  }

  get entries(): readonly KeyringEntry[] {
    return [...this.#entries.values()]
  }

  /**
   * Adds a secret, replacing any entry with the same purpose. The secret of a key version replaces none: it becomes the
   * preferred one of its epoch.
   * @throws RangeError if the keyring is full: it stores 4,096 entries and 60 MiB. Never for a content key.
   */
  add(entry: KeyringEntry): void {
    const purpose = purposeOf(entry)
    const isNew = !this.#entries.has(purpose)
    this.#put(entry)
    if (!isNew) return
    if (this.#entries.size > keyringEntriesMax) {
      // Without a content key, the client makes a new envelope.
      const oldest = this.entries.find(({ type }) => type === 'contentKey')
      if (oldest !== undefined) this.#entries.delete(purposeOf(oldest))
    }
    const mayNotFit = this.#entries.size > keyringEntriesMax || bytesOf(entry) > 0
    if (!mayNotFit || entry.type === 'contentKey' || this.#shared.has(purpose)) return
    try {
      this.#fitting()
    } catch (error) {
      this.#entries.delete(purpose)
      throw error
    }
  }

  /** Adds a secret that the log has as a share for this keyring. A full keyring holds it in memory only. The SDK calls it. */
  addShared(entry: Entry<'keyVersion'>): void {
    this.#shared.add(purposeOf(entry))
    const preferred = this.keyVersion(entry.cluster, entry.keyset, entry.keyEpoch)
    if (preferred === undefined || !equalBytes(preferred, entry.secret)) this.add(entry)
  }

  /** Whether this keyring knows that the log has a secret as a share. If not, the keyring may hold its only copy. */
  isShared(entry: Entry<'keyVersion'>): boolean {
    return this.#shared.has(purposeOf(entry))
  }

  #put(entry: KeyringEntry): void {
    const purpose = purposeOf(entry)
    if (entry.type === 'keyVersion') this.#entries.delete(purpose)
    this.#entries.set(purpose, entry)
    this.#nameKeys = undefined
    this.#changes++
  }

  of<T extends KeyringEntry['type']>(type: T, cluster: Uint8Array): Entry<T>[] {
    return this.entries.filter((entry): entry is Entry<T> => entry.type === type && equalBytes(entry.cluster, cluster))
  }

  /** The identity of a writer, if the keyring has exactly one for this cluster (or the named one). */
  identity(cluster: Uint8Array, client?: Uint8Array): Identity | undefined {
    const found = this.of('client', cluster).filter((entry) => client === undefined || equalBytes(entry.client, client))
    if (found.length !== 1) return undefined
    const { client: id, secretKey } = found[0]!
    const next = this.nextClientKey(cluster, id)
    return { client: id, secretKey, ...(next === undefined ? {} : { nextSecretKey: next }) }
  }

  /** The new key of a client whose key change has begun. */
  nextClientKey(cluster: Uint8Array, client: Uint8Array): Uint8Array | undefined {
    return this.of('nextClient', cluster).find((entry) => equalBytes(entry.client, client))?.secretKey
  }

  /** All signing keys that a writer has or had. */
  clientKeys(cluster: Uint8Array, client: Uint8Array): Uint8Array[] {
    return (['client', 'nextClient', 'formerClient'] as const)
      .flatMap((type) => this.of(type, cluster))
      .filter((entry) => equalBytes(entry.client, client))
      .map(({ secretKey }) => secretKey)
  }

  /**
   * Makes the next key of a client its current one, once the log has accepted it. The old key is kept as a former key.
   */
  replaceClientKey(cluster: Uint8Array, client: Uint8Array): void {
    const secretKey = this.nextClientKey(cluster, client)
    if (secretKey === undefined) return
    const present = this.of('client', cluster).find((entry) => equalBytes(entry.client, client))
    if (present !== undefined) this.add({ ...present, type: 'formerClient' })
    this.add({ type: 'client', cluster, client, secretKey })
    this.#entries.delete(nextClientPurpose(cluster, client))
  }

  /**
   * After a theft: replaces the client, and adds a reader that comes first. The other secrets stay, for older values and backups.
   * @internal
   */
  renew(cluster: Uint8Array, random: Random = systemRandom): void {
    const readers = this.of('reader', cluster)
    const types = ['client', 'nextClient', 'formerClient', 'contentKey', 'reader'] as const
    for (const entry of types.flatMap((type) => this.of(type, cluster))) this.#entries.delete(purposeOf(entry))
    this.add({ type: 'client', cluster, client: random.bytes(16), secretKey: this.newSigningKey(random) })
    this.add({ type: 'reader', cluster, signingKey: random.bytes(32), kemKey: random.bytes(32) })
    for (const reader of readers) this.add(reader)
  }

  /** Operator keys, by index. */
  operators(cluster: Uint8Array): OperatorSigner[] {
    return this.of('operator', cluster).sort((a, b) => a.index - b.index)
  }

  /** All name keys, the newest first. */
  nameKeys(cluster: Uint8Array): readonly Entry<'nameKey'>[] {
    if (this.#nameKeys === undefined || !equalBytes(this.#nameKeys.cluster, cluster)) {
      this.#nameKeys = { cluster, keys: this.of('nameKey', cluster).sort((a, b) => b.version - a.version) }
    }
    return this.#nameKeys.keys
  }

  /** The name keys in use, newest first: the original one, and those that key events have introduced. */
  usedNameKeys(cluster: Uint8Array): readonly Entry<'nameKey'>[] {
    const keys = this.nameKeys(cluster)
    const first = keys.find(({ later }) => later !== true)
    return keys.filter((key) => key.later === true || key === first)
  }

  /** The newest name key. */
  nameKey(cluster: Uint8Array): Entry<'nameKey'> | undefined {
    return this.nameKeys(cluster)[0]
  }

  /**
   * Adds a name key, one version above the last. Every writer and reader of the cluster needs it. Once a cluster is in
   * use, call `Operator.replaceNameKey` instead.
   */
  addNameKey(cluster: Uint8Array, random: Random = systemRandom): Entry<'nameKey'> {
    const version = (this.nameKey(cluster)?.version ?? 0) + 1
    const entry: Entry<'nameKey'> = { type: 'nameKey', cluster, version, key: random.bytes(32) }
    this.add(entry)
    return entry
  }

  /** The preferred secret of an epoch: the one that was added or used last. `secretOfVersion` checks it against the log. */
  keyVersion(cluster: Uint8Array, keyset: Uint8Array, keyEpoch: number): Uint8Array | undefined {
    return this.keyVersions(cluster, keyset, keyEpoch)[0]?.secret
  }

  /** All secrets of an epoch, the preferred one first. */
  keyVersions(cluster: Uint8Array, keyset: Uint8Array, keyEpoch: number): Entry<'keyVersion'>[] {
    return this.of('keyVersion', cluster)
      .filter((entry) => entry.keyEpoch === keyEpoch && equalBytes(entry.keyset, keyset))
      .reverse()
  }

  /**
   * Removes the secrets of an epoch, and the content keys that were sealed under it. Once the keyring is saved, other
   * processes that share it drop them too.
   * @param secret - removes only this secret.
   */
  removeKeyVersion(cluster: Uint8Array, keyset: Uint8Array, keyEpoch: number, secret?: Uint8Array): void {
    for (const entry of this.keyVersions(cluster, keyset, keyEpoch)) {
      if (secret === undefined || equalBytes(entry.secret, secret)) this.#destroy(tombstoneOf(entry))
    }
    if (secret === undefined) this.#removeContentKeys({ cluster, keyset, keyEpoch })
  }

  #destroy(tombstone: Entry<'contentKey'>): void {
    const purpose = destroyedPurpose(tombstone)
    this.#tombstones.set(purpose, tombstone)
    if (this.#entries.delete(purpose)) this.#removeContentKeys(tombstone)
    this.#changes++
  }

  #removeContentKeys({
    cluster,
    keyset,
    keyEpoch,
  }: Pick<Entry<'contentKey'>, 'cluster' | 'keyset' | 'keyEpoch'>): void {
    for (const entry of this.of('contentKey', cluster)) {
      if (entry.keyEpoch === keyEpoch && equalBytes(entry.keyset, keyset))
        this.removeContentKey(cluster, entry.envelope)
    }
  }

  /** The content key of an envelope. */
  contentKey(cluster: Uint8Array, envelope: Uint8Array): Uint8Array | undefined {
    for (const entry of this.#entries.values()) {
      if (entry.type === 'contentKey' && equalBytes(entry.envelope, envelope) && equalBytes(entry.cluster, cluster)) {
        return entry.key
      }
    }
    return undefined
  }

  /** Removes the content key of an envelope that is not on the log. */
  removeContentKey(cluster: Uint8Array, envelope: Uint8Array): void {
    if (this.#entries.delete(contentKeyPurpose(cluster, envelope))) this.#changes++
  }
}

/** @throws RangeError if all slots are taken. */
export function freeOperatorIndex(operators: readonly OperatorSigner[]): number {
  const used = new Set(operators.map(({ index }) => index))
  const index = Array.from({ length: operatorKeysMax }, (_, i) => i).find((i) => !used.has(i))
  if (index === undefined) throw new RangeError(`a keyring has at most ${operatorKeysMax} operator keys of a cluster`)
  return index
}

/** The room for BFV secrets. Apart from these, no entry takes more than 256 bytes. */
const largeBytesMax = keyringBytesMax - 256 * keyringEntriesMax
const bytesOf = (entry: KeyringEntry): number =>
  entry.type === 'keyVersion' && entry.secret.length > 32 ? entry.secret.length : 0

/** The purpose of an entry, as a key of the map. */
function purposeOf(entry: KeyringEntry): string {
  const cluster = toHex(entry.cluster)
  switch (entry.type) {
    case 'client':
      return `client ${cluster} ${toHex(entry.client)}`
    case 'nextClient':
      return nextClientPurpose(entry.cluster, entry.client)
    case 'formerClient':
      return `formerClient ${cluster} ${toHex(entry.client)} ${toHex(entry.secretKey)}`
    case 'operator':
      return `operator ${cluster} ${entry.index}`
    case 'reader':
      return `reader ${cluster} ${toHex(entry.signingKey)}`
    case 'nameKey':
      return `nameKey ${cluster} ${entry.version}`
    case 'keyVersion':
      return `keyVersion ${epochOf(entry)} ${toHex(fingerprintOf(entry.secret))}`
    case 'contentKey':
      return contentKeyPurpose(entry.cluster, entry.envelope)
    case 'trusteeShare':
      return `trusteeShare ${cluster} ${toHex(entry.version)}`
    case 'openedPoll':
      return `openedPoll ${cluster} ${entry.poll}`
  }
}

/** The purpose of the secret that a tombstone stands for. */
function destroyedPurpose(tombstone: Entry<'contentKey'>): string {
  return `keyVersion ${epochOf(tombstone)} ${toHex(tombstone.envelope)}`
}

function nextClientPurpose(cluster: Uint8Array, client: Uint8Array): string {
  return `nextClient ${toHex(cluster)} ${toHex(client)}`
}

function contentKeyPurpose(cluster: Uint8Array, envelope: Uint8Array): string {
  return `contentKey ${toHex(cluster)} ${toHex(envelope)}`
}

/** The reader of a keyring. Adds an entry if there is none. */
export function readerOf(keyring: Keyring, cluster: Uint8Array, random: Random): Entry<'reader'> {
  const known = keyring.of('reader', cluster)[0]
  if (known !== undefined) return known
  const reader: Entry<'reader'> = { type: 'reader', cluster, signingKey: random.bytes(32), kemKey: random.bytes(32) }
  keyring.add(reader)
  return reader
}
