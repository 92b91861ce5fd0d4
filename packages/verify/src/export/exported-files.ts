/** Joins the files in an export from their manifests and parts (docs/internals/design.md "Files"). */
import { toHex } from '@cipherlog/core'
import { sha256Stream } from '@cipherlog/crypto/hash'
import type { Value } from '@cipherlog/value/content'
import {
  isManifest,
  isPartitionOfFiles,
  manifestsPartition,
  partCountOf,
  type Manifest,
} from '@cipherlog/value/file-manifest'
import type { OpenedRecord } from './record-lines.ts'
import { partsPrefix } from './write-lines.ts'

/** One version of a file. */
export interface ExportedFile {
  readonly manifest: OpenedRecord
  readonly name: string
  readonly partition: string | undefined
  readonly size: number
  readonly meta: Value | undefined
  /** Empty if there is a problem. */
  readonly parts: readonly Uint8Array[]
  /** Why the export does not have the bytes of the file. */
  readonly problem?: string
}

const manifestsPrefix = manifestsPartition('')

export class ExportedFiles {
  readonly #manifests: OpenedRecord[] = []
  /** By namespace, upload and index. */
  readonly #parts = new Map<string, Uint8Array>()

  /** @returns false if the record is to be shown by itself, which includes the deletion of a file. */
  add(record: OpenedRecord): boolean {
    const { namespace, op, partition = '', name, value } = record
    if (op === 'append' || !isPartitionOfFiles(partition)) return false
    if (partition.startsWith(manifestsPrefix))
      return op === 'put' && isManifest(value) && this.#manifests.push(record) > 0
    if (!partition.startsWith(partsPrefix)) return false
    if (value instanceof Uint8Array) this.#parts.set(`${namespace} ${partition.split('/').at(-1)} ${name}`, value)
    // The others are leases, and the deletions of parts.
    return value instanceof Uint8Array || value === null
  }

  list(): ExportedFile[] {
    return this.#manifests.map((manifest) => {
      const { namespace, name = '', partition = '', value } = manifest
      const { id, size, sha256, meta } = value as Manifest
      const file = { manifest, name, partition: partition.slice(manifestsPrefix.length) || undefined, size, meta }
      const [parts, hash] = [new Array<Uint8Array>(), sha256Stream()]
      while (parts.length < partCountOf(size)) {
        const part = this.#parts.get(`${namespace} ${id} ${parts.length}`)
        if (part === undefined) return { ...file, parts: [], problem: 'The export lacks a part of this file.' }
        parts.push(part)
        hash.update(part)
      }
      const isRight = parts.reduce((sum, { length }) => sum + length, 0) === size && toHex(hash.digest()) === sha256
      return isRight
        ? { ...file, parts }
        : { ...file, parts: [], problem: 'The parts do not have the hash of this file.' }
    })
  }
}
