/**
 * Maps names to stored keys (docs/reference/protocol.md "Name keys"). A name is blinded with the current name key. In
 * an ordered namespace, the stored key is the name itself.
 *
 * Invariant: entries under an earlier name key never change. So the value of a name is found under the newest key that
 * it was written with.
 */
import { CipherlogError, compareBytes, emptyBytes, equalBytes, utf8 } from '@cipherlog/core'
import { blindName, blindPartition, blindTag } from '@cipherlog/crypto/seal'
import { blindedTagsOf, keyBytesMax, type AppendSelection, type CommandHead } from '@cipherlog/format'
import { nameKeyVersionOf, type ReplaceNameKey } from '@cipherlog/format/name-key'
import type { NameKeyVersions } from '@cipherlog/registry'
import type { Content, Tags } from '@cipherlog/value/content'
import { keyMissing } from '../model/errors.ts'
import { checkNotRevoked } from './identity.ts'
import type { Entry, Keyring } from './keyring.ts'
import type { LogView } from '../trust/log-view.ts'
import { checkOfNameKey } from './name-keys.ts'

export interface NamesOptions {
  readonly cluster: Uint8Array
  readonly keyring: Keyring
  readonly view: Pick<LogView, 'current'>
  /** The client that writes under these names. If it is revoked, that explains why it lacks the newest name key. */
  readonly writer?: Uint8Array | undefined
}

/** A namespace, or one of its partitions. */
export interface NameScope {
  readonly namespace: string
  readonly partition?: string | undefined
}

/** A stored key of a name. */
export interface StoredName {
  /** The version of the name key. */
  readonly version: number
  readonly key: Uint8Array
}

/** The length of the prefix that all stored keys of a partition share. */
const partitionBytes = 16

export class Names {
  readonly #options: NamesOptions
  /** The verified name key for each event that introduces one, cached because every command needs it. */
  readonly #right = new WeakMap<ReplaceNameKey, Entry<'nameKey'>>()

  constructor(options: NamesOptions) {
    this.#options = options
  }

  /** Whether a namespace stores its names in plaintext, as far as this client knows. */
  isOrdered(namespace: string): boolean {
    return this.#options.view.current.registry.namespace(namespace)?.ordered === true
  }

  /** The versions of the name key that names in a namespace may be blinded with. */
  versionsOf(namespace: string): NameKeyVersions {
    const { keyring, cluster, view } = this.#options
    const known = view.current.registry.nameKeysOf(namespace)
    if (known !== undefined) return known
    // Another handle may have learned the next key already.
    const { version = 0 } = keyring.nameKeys(cluster).find(({ later }) => later !== true) ?? {}
    return { first: version, current: version }
  }

  /** Whether some names may be blinded with an earlier name key. */
  areSeveral(namespace: string): boolean {
    if (this.isOrdered(namespace)) return false
    const { first, current } = this.versionsOf(namespace)
    return first < current
  }

  /**
   * The stored key of a name in exactly this form: 33 bytes, or 49 in a partition; in an ordered namespace the name.
   * @param version - the version of the name key; default: the current one.
   * @throws CipherlogError `ERR_KEY_MISSING` without the name key.
   * @throws RangeError, TypeError if an ordered namespace cannot have the name.
   */
  keyOf(namespace: string, name: string, partition?: string, version?: number): Uint8Array {
    if (this.isOrdered(namespace)) return clearKey(namespace, name, partition)
    const { first, current } = this.versionsOf(namespace)
    const nameKey = this.nameKey(version ?? current)
    // All names of a partition share a prefix, so that they are in the same log.
    const partitionKey = partition === undefined ? undefined : this.nameKey(first).key
    const { cluster } = this.#options
    return blindName({
      nameKey: nameKey.key,
      nameKeyVersion: nameKey.version,
      partitionKey,
      cluster,
      namespace,
      name,
      partition,
    })
  }

  /** The stored keys that a name may have, the current one first. */
  keysOf({ namespace, partition }: NameScope, name: string): StoredName[] {
    const { first, current } = this.versionsOf(namespace)
    const oldest = this.isOrdered(namespace) ? current : first
    const keys: StoredName[] = []
    for (let version = current; version >= oldest; version--) {
      keys.push({ version, key: this.keyOf(namespace, name, partition, version) })
    }
    return keys
  }

  /** Whether a name may have this stored key. Name and partition may come from a faulty writer. */
  isKeyOf({ namespace, partition }: NameScope, name: string, key: Uint8Array): boolean {
    if (this.isOrdered(namespace)) return partition === undefined && equalBytes(utf8(name), key)
    const { first, current } = this.versionsOf(namespace)
    const version = nameKeyVersionOf(key)
    if (version === undefined || version < first || version > current) return false
    return equalBytes(this.keyOf(namespace, name, partition, version), key)
  }

  /**
   * The prefixes of the stored keys of a namespace or partition, in order. Keys of other partitions may have such a
   * prefix by chance.
   */
  prefixesOf({ namespace, partition }: NameScope): Uint8Array[] {
    if (this.isOrdered(namespace)) return [new Uint8Array(0)]
    if (partition !== undefined) return [this.keyOf(namespace, 'any', partition).subarray(0, partitionBytes)]
    const { first, current } = this.versionsOf(namespace)
    return Array.from({ length: current - first + 1 }, (_, i) => Uint8Array.of(first + i))
  }

  /**
   * The partition id and the blinded tags of an append. They use the namespace's first name key, so they stay the same
   * when the name key is replaced. The namespace must be known.
   * @throws CipherlogError `ERR_KEY_MISSING` without that key, unless there is nothing to blind.
   */
  selectionOf({ namespace, partition }: NameScope, tags: Tags | undefined): AppendSelection {
    if (partition === undefined && tags === undefined) return { partition: emptyBytes, tags: [] }
    const scope = {
      nameKey: this.nameKey(this.versionsOf(namespace).first).key,
      cluster: this.#options.cluster,
      namespace,
    }
    return {
      partition: partition === undefined ? emptyBytes : blindPartition(scope, partition),
      tags: Object.entries(tags ?? {})
        .map((tag) => blindTag(scope, partition ?? '', tag))
        .sort(compareBytes),
    }
  }

  /** Whether the head of an append has exactly the partition and the tags that were sealed. Its writer may be faulty. */
  isHeadOf(head: CommandHead, { partition, tags }: Content): boolean {
    const [sealed, shown] = [this.selectionOf({ namespace: head.namespace, partition }, tags), blindedTagsOf(head)]
    const hasTags = sealed.tags.length === shown.length && sealed.tags.every((tag, i) => equalBytes(tag, shown[i]!))
    return hasTags && equalBytes(sealed.partition, head.key ?? emptyBytes)
  }

  /** @throws CipherlogError `ERR_KEY_MISSING` */
  nameKey(version: number): Entry<'nameKey'> {
    const { keyring, cluster, view, writer } = this.#options
    const found = keyring.nameKeys(cluster).find((entry) => entry.version === version)
    if (found !== undefined && this.#isRight(found)) return found
    if (writer !== undefined) checkNotRevoked(writer, view.current)
    if (keyring.nameKey(cluster) === undefined) throw keyMissing('a name key of this cluster')
    throw new CipherlogError(
      'ERR_KEY_MISSING',
      `The keyring does not hold version ${version} of the name key, which others use now. If this client was revoked or replaced, use its new secret. Otherwise ask an operator for an invitation: \`cipherlog join ADDRESS\`.`,
      { details: { version } },
    )
  }

  /** Whether a key is the one that the log has named. A restore may have lost another one of the same version. */
  #isRight(entry: Entry<'nameKey'>): boolean {
    const event = this.#options.view.current.registry.nameKeys.find(({ version }) => version === entry.version)
    if (event === undefined || this.#right.get(event) === entry) return true
    if (!equalBytes(checkOfNameKey(entry), event.check)) return false
    this.#right.set(event, entry)
    return true
  }
}

function clearKey(namespace: string, name: string, partition: string | undefined): Uint8Array {
  if (partition !== undefined) {
    throw new TypeError(`${namespace} is ordered and has no partitions; begin the names with ${partition}/ instead`)
  }
  const key = utf8(name)
  if (key.length <= keyBytesMax) return key
  throw new RangeError(`a name in an ordered namespace has at most ${keyBytesMax} bytes, not ${key.length}`)
}
