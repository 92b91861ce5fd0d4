/**
 * The records of files in a `kv` namespace (docs/internals/design.md "Files"). Any writer of the namespace can write them, so
 * their shapes are checked when they are read.
 *
 * ID is 16 bytes that are new for each upload. FILE is SHA-256(SHA-256(partition) ‖ name), of the texts in NFC. Both are in hex, and a
 * missing partition is the empty text. Only the first three records have the file's subject.
 *
 * | record                | partition                                | name       | value                                  |
 * | --------------------- | ---------------------------------------- | ---------- | -------------------------------------- |
 * | manifest              | cipherlog/files/PARTITION                | the file's | { version: 1, id, size, sha256, meta } |
 * | part                  | cipherlog/parts/FILE/ID                  | 0, 1, …    | 523,776 bytes; the last may be shorter |
 * | lease                 | cipherlog/parts/FILE/ID                  | lease      | null, which expires after an hour      |
 * | loose upload          | cipherlog/loose                          | ID         | { file, id, parts }                    |
 * | upload of a name      | cipherlog/uploads/FILE                   | ID         | the same                               |
 * | upload of a partition | cipherlog/uploads/of/SHA-256(partition)  | ID         | the same, as it was at first           |
 *
 * Invariant: an upload has a lease only until it commits or is abandoned, and never gets one again. Parts and the manifest
 * are written only under that lease, or all in one transaction. So the parts of a loose upload without a lease can be deleted.
 */
import { toHex, utf8, type Random, type TimedClock } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { Attribution } from '@cipherlog/value/attribution'
import { checkedName } from '@cipherlog/value/content'
import { isCount, isHex, manifestsPartition, partsMax } from '@cipherlog/value/file-manifest'
import type { Identity } from '../keys/identity.ts'
import type { LowLevel } from '../low-level.ts'
import type { CallOptions } from '../model/deadline.ts'
import type { TransactionCallback, TransactionDone } from '../transactions/transactions.ts'
import type { Replicas } from '../transport/replicas.ts'
import type { RegistryView } from '../trust/registry-view.ts'
import type { KvOptions } from '../values/kv-options.ts'
import type { Kv } from '../values/kv.ts'

/** The parts of a connection that files use. */
export interface FileHost {
  readonly clock: TimedClock
  readonly random: Random
  readonly view: RegistryView
  readonly replicas: Replicas
  readonly identity: Identity | undefined
  readonly lowLevel: Pick<LowLevel, 'eraseBlinded'>
  kv(namespace: string, options?: KvOptions): Kv
  transaction<T>(callback: TransactionCallback<T>, options?: CallOptions & Attribution): Promise<TransactionDone<T>>
}

/** The name of an upload's lease. It lies beside the parts, so that one log orders both, and erases their subject at once. */
export const leaseName = 'lease'

/** The random beginning of an upload's id, in hex. The rest is a check of its partition. */
const randomDigits = 20

/** For deletions, which otherwise download each value to learn its subject. They contain nothing of the file. */
export const housekeeping = { subject: 'cipherlog/files' } as const

/** Locates the parts of one upload. */
export type Upload = {
  /** The result of {@link Layout.fileOf}. */
  readonly file: string
  readonly id: string
  /** No part has this index or a higher one. */
  readonly parts: number
}

export class Layout {
  readonly host: FileHost
  readonly namespace: string
  readonly #partition: string
  /** A {@link Manifest} under the name of each file. */
  readonly manifests: Kv
  /** An {@link Upload} under the id of each upload that has parts and no manifest. All partitions share it. */
  readonly loose: Kv

  constructor(host: FileHost, { namespace, partition = '' }: Pick<Kv, 'namespace' | 'partition'>) {
    this.host = host
    this.namespace = namespace
    this.#partition = partition
    this.manifests = host.kv(namespace, { partition: manifestsPartition(partition) })
    this.loose = this.#kv('loose')
  }

  /** Without a partition, uploads are not registered. */
  get hasPartition(): boolean {
    return this.#partition !== ''
  }

  /** An {@link Upload} under the id of each upload of this partition. Its `parts` is not kept up to date. */
  get registered(): Kv {
    return this.#kv(`uploads/of/${toHex(sha256(utf8(this.#partition)))}`)
  }

  newId(): string {
    return this.#idFrom(toHex(this.host.random.bytes(randomDigits / 2)))
  }

  /** Any writer can register an upload, and must not direct the erasure of one partition at the parts of another. */
  isOwnId(id: string): boolean {
    return id === this.#idFrom(id.slice(0, randomDigits))
  }

  #idFrom(random: string): string {
    return (random + toHex(sha256(utf8(random + this.#partition)))).slice(0, 32)
  }

  /** Stands for a name in the records that outlive its subject. Like a blinded name, it lets a reader only test guesses. */
  fileOf(name: string): string {
    return toHex(sha256(Uint8Array.of(...sha256(utf8(this.#partition)), ...utf8(checkedName(name)))))
  }

  /** An {@link Upload} under the id of each upload that a name ever had. Unlike a history, retention does not shorten it. */
  uploadsOf(file: string): Kv {
    return this.#kv(`uploads/${file}`)
  }

  /** The partition includes the file, so that no record can direct the erasure of one name at the parts of another. */
  partsOf({ file, id }: Pick<Upload, 'file' | 'id'>): Kv {
    return this.#kv(`parts/${file}/${id}`)
  }

  #kv(partition: string): Kv {
    return this.host.kv(this.namespace, { partition: `cipherlog/${partition}` })
  }
}

export function isUpload(value: unknown, name: string): value is Upload {
  const { file, id, parts } = (value ?? {}) as Partial<Upload>
  return id === name && isHex(id, 32) && isHex(file, 64) && isCount(parts, partsMax)
}
