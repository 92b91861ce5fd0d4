/**
 * A file is stored as its parts, a manifest and often a lease (docs/internals/design.md "Files"). To withhold it means
 * to withhold them all.
 */
import { PolicyError } from '@cipherlog/core'
import { partsPrefix } from '@cipherlog/verify/export/write-lines'
import type { StoredEntry } from '../log-entry.ts'

export class WithheldFiles {
  /** By namespace and upload: the position of its first record, and whether the export shows any of its records. */
  readonly #uploads = new Map<string, { readonly first: string; isShown: boolean; isWithheld: boolean }>()

  /**
   * Whether a record is withheld, by its own decision or by that about an earlier record of its file.
   * @throws PolicyError `ERR_EXPORT_OWNER` if the decision comes after bytes of the file were written.
   */
  withholds({ namespace, op, partition = '', value, position }: StoredEntry, isChosen: boolean): boolean {
    const isPart = partition.startsWith(partsPrefix)
    const manifest = partition.startsWith('cipherlog/files/') ? (value as { id?: unknown } | null) : undefined
    const id = isPart ? partition.split('/').at(-1) : manifest?.id
    if (op !== 'put' || typeof id !== 'string') return isChosen
    const name = `${namespace} ${id}`
    const upload = this.#uploads.get(name) ?? { first: position, isShown: false, isWithheld: false }
    this.#uploads.set(name, upload)
    if (isChosen && upload.isShown) {
      const message = `The record at ${position} belongs to a file whose bytes are exported already, so discard these lines. To withhold the whole file, withhold its first record, which is at ${upload.first}.`
      throw new PolicyError('ERR_EXPORT_OWNER', message, { details: { namespace, position: upload.first } })
    }
    upload.isWithheld ||= isChosen
    upload.isShown ||= isPart && value instanceof Uint8Array && !upload.isWithheld
    return upload.isWithheld
  }
}
