/**
 * The manifest of a file, and the partitions of its records (docs/internals/design.md "Files"). Any writer of the
 * namespace can write it.
 */
import { utf8 } from '@cipherlog/core'
import type { Value } from './content.ts'
import { nameBytesMax } from './unicode-forms.ts'

/** Small parts bound the wait of other writes. With its name, a part is padded to exactly 512 KiB. */
export const partBytes = 512 * 1024 - 512
/** Bounds the work that the record of a faulty writer can cause. */
export const partsMax = 2 ** 21
export const fileBytesMax = partsMax * partBytes

export type Manifest = {
  readonly version: 1
  readonly id: string
  readonly size: number
  readonly sha256: string
  readonly meta?: Value
}

/** The partition that has the manifests of a partition's files. */
export const manifestsPartition = (partition: string): string => `cipherlog/files/${partition}`

/** Whether a partition's name is short enough for that. */
export const mayHaveFiles = (partition: string): boolean => utf8(manifestsPartition(partition)).length <= nameBytesMax

/** Whether a partition holds the records of files, which are valid only together and only as `Files` writes them. */
export const isPartitionOfFiles = (partition: string): boolean =>
  /^cipherlog\/(?:loose$|files\/|uploads\/|parts\/)/.test(partition)

export function partCountOf(size: number): number {
  return Math.ceil(size / partBytes)
}

export function isManifest(value: unknown): value is Manifest {
  const { version, id, size, sha256: hash } = (value ?? {}) as Partial<Manifest>
  return version === 1 && isHex(id, 32) && isCount(size, fileBytesMax) && isHex(hash, 64)
}

export function isHex(value: unknown, digits: number): boolean {
  return typeof value === 'string' && value.length === digits && /^[0-9a-f]+$/.test(value)
}

export function isCount(value: unknown, max: number): boolean {
  return typeof value === 'number' && Number.isInteger(value) && value >= 0 && value <= max
}
