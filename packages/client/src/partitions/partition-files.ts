/**
 * Erases the files of a partition, whose parts have partitions of their own (files/layout.ts). A confirmed list finds the uploads.
 *
 * 1. For each upload, the parts and the lease are erased, and then its other records.
 * 2. The partition of the manifests is erased. Until then, a repetition finds all names.
 * 3. The uploads are listed again, and those without a lease or a manifest are erased.
 *
 * Invariant: a record that leads to an upload is erased after its parts, so a repetition finds what is left.
 */
import { CipherlogError, utf8 } from '@cipherlog/core'
import type { Value } from '@cipherlog/value/content'
import { isManifest, mayHaveFiles } from '@cipherlog/value/file-manifest'
import { nameBytesMax } from '@cipherlog/value/unicode-forms'
import { isUpload, Layout, leaseName, type Upload } from '../files/layout.ts'
import { eraseInEachGroup } from '../files/removal.ts'
import type { NameScope } from '../keys/names.ts'
import type { Deadline } from '../model/deadline.ts'
import type { Listed } from '../read/listing.ts'
import { eraseKey, erasePartitionId, type LastErasures } from '../values/erasures.ts'
import type { Kv } from '../values/kv.ts'
import { readAllHistories, timeOfErasure } from '../watch/partition-history.ts'
import { hasEveryKey } from '../watch/unreadable.ts'
import { inBatches } from './batches.ts'
import type { PartitionContext } from './erase-partition.ts'

type UploadId = Pick<Upload, 'file' | 'id'>

export class PartitionFiles {
  readonly #context: PartitionContext
  readonly #layout: Layout
  readonly #deadline: Deadline | undefined
  /** By file and id. */
  readonly #uploads = new Map<string, UploadId>()
  /** The results of `fileOf` for all names that the partition has had. */
  readonly #files = new Set<string>()
  #isRepetition = false

  private constructor(context: PartitionContext, layout: Layout, deadline: Deadline | undefined) {
    this.#context = context
    this.#layout = layout
    this.#deadline = deadline
  }

  /**
   * Only reads. Undefined if the partition is too long to have files.
   * @throws CipherlogError `ERR_KEY_MISSING` if this client lacks a key for the records that lead to the files.
   */
  static async find(
    context: PartitionContext,
    scope: Pick<Kv, 'namespace'> & { readonly partition: string },
    deadline: Deadline | undefined,
  ): Promise<PartitionFiles | undefined> {
    if (!mayHaveFiles(scope.partition)) return undefined
    const files = new PartitionFiles(context, new Layout(context.host, scope), deadline)
    for (const upload of await files.#listRegistered()) files.#add(upload)
    await files.#findByNames()
    const { log } = context
    files.#isRepetition = log.view.logs.areMany && (await timeOfErasure(log, scope, deadline?.signal)) !== undefined
    return files
  }

  get count(): number {
    return this.#uploads.size
  }

  async erase(last: LastErasures): Promise<void> {
    const [layout, signal] = [this.#layout, this.#deadline?.signal]
    if (this.#isRepetition) await eraseInEachGroup(layout, last, { signal })
    await this.#eraseUploads([...this.#uploads.values()], last)
    last.note(await this.#eraseWhole(layout.manifests))
    // An upload may have begun and committed since the search, and its manifest is gone now. One that still has a lease is a later write.
    const ended: UploadId[] = []
    await inBatches(await this.#listRegistered(), signal, async (upload) => {
      const lease = await layout.partsOf(upload).get(leaseName, { signal, confirmed: true })
      if (lease === undefined) ended.push(upload)
    })
    if (ended.length === 0) return
    const later = new Set<string>()
    for await (const { value } of this.#list(layout.manifests)) if (isManifest(value)) later.add(value.id)
    await this.#eraseUploads(
      ended.filter(({ id }) => !later.has(id)),
      last,
    )
  }

  #eraseUploads(uploads: readonly UploadId[], last: LastErasures): Promise<void> {
    const [layout, deadline, { writer }] = [this.#layout, this.#deadline, this.#context]
    return inBatches(uploads, deadline?.signal, async (upload) => {
      // This takes the lease too, so the upload writes nothing more.
      last.note(await this.#eraseWhole(layout.partsOf(upload)))
      for (const scope of [layout.loose, layout.uploadsOf(upload.file), layout.registered]) {
        for (const { key } of writer.names.keysOf(scope, upload.id).toReversed())
          last.note(await eraseKey(writer, { namespace: scope.namespace, key }, deadline))
      }
    })
  }

  #eraseWhole(scope: NameScope) {
    const { writer } = this.#context
    const { partition } = writer.names.selectionOf(scope, undefined)
    return erasePartitionId(writer, { namespace: scope.namespace, partition }, this.#deadline)
  }

  async #listRegistered(): Promise<UploadId[]> {
    const found: UploadId[] = []
    for await (const { name, value } of this.#list(this.#layout.registered)) {
      if (isUpload(value, name) && this.#layout.isOwnId(name)) found.push(value)
    }
    return found
  }

  /** Releases up to 0.4.0 did not register their uploads. */
  async #findByNames(): Promise<void> {
    const [layout, { log, writer }, signal] = [this.#layout, this.#context, this.#deadline?.signal]
    const { manifests } = layout
    for await (const { name, value } of this.#list(manifests)) this.#addName(name, value)
    // Only the history has the deleted names.
    await readAllHistories(log, manifests, { signal }, async (entry) => {
      const { name, value, problem } = (await entry.open?.()) ?? entry
      if (problem === 'ERR_KEY_MISSING') await this.#requireKeys(entry.position, entry.stored.head.keyEpoch)
      if (name && writer.names.isKeyOf(manifests, name, entry.key!)) this.#addName(name, value)
    })
    await inBatches([...this.#files], signal, async (file) => {
      for await (const { name, value } of this.#list(layout.uploadsOf(file))) {
        if (isUpload(value, name)) this.#add({ file, id: name })
      }
    })
  }

  #addName(name: string, value: Value | undefined): void {
    // Only a faulty writer stores such a name, and no upload can have it.
    if (name === '' || utf8(name).length > nameBytesMax) return
    const file = this.#layout.fileOf(name)
    this.#files.add(file)
    if (isManifest(value)) this.#add({ file, id: value.id })
  }

  #add(upload: UploadId): void {
    this.#uploads.set(upload.file + upload.id, upload)
  }

  /** Skips the records that nobody can open, because a faulty writer must not prevent an erasure. */
  async *#list(records: Kv): AsyncGenerator<Listed> {
    let locked: string | undefined
    yield* records.list({
      signal: this.#deadline?.signal,
      confirmed: true,
      onProblem({ position, error }) {
        if (error.code === 'ERR_KEY_MISSING') locked = position
      },
    })
    if (locked !== undefined) await this.#requireKeys(locked, 1)
  }

  /** @param keyEpoch - the oldest key version that the record can need. */
  async #requireKeys(position: string, keyEpoch: number): Promise<void> {
    const [{ keyring, view }, { namespace }] = [this.#context.writer, this.#layout]
    const { registry } = view.current
    if (await hasEveryKey(keyring, registry, { keyset: registry.namespace(namespace)!.keyset, keyEpoch })) return
    throw new CipherlogError(
      'ERR_KEY_MISSING',
      `This client cannot open the record of a file at ${position}, so it cannot find the parts of that file. Erase the partition with a client that has all keys of ${namespace}.`,
      { details: { namespace, position } },
    )
  }
}
