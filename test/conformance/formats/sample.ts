/** Makes samples: a fixed value of an exported codec. */
import type { Codec } from '@cipherlog/core'
import { entryOf } from './catalog.ts'

/** A value of an exported codec; `id` is the catalogue's, with the case or variant after it where there are several. */
export interface Sample {
  readonly id: string
  readonly codec: Codec<unknown>
  readonly value: unknown
}

export function sample<T>(codec: Codec<T>, value: NoInfer<T>, variant?: string): Sample {
  const entry = entryOf(codec)
  if (entry === undefined) throw new TypeError(`a sample of a codec that packages/format does not export`)
  return { id: variant === undefined ? entry.id : `${entry.id}/${variant}`, codec: codec, value }
}

/** A sample of one case of a choice, named after it. */
export function caseOf<T extends { readonly type: string }>(codec: Codec<T>, value: NoInfer<T>): Sample {
  return sample(codec, value, value.type)
}
