/** Messages between the pool and its threads. Bytes are copies, never views into a larger buffer. */
import type { Batch } from '../check-batch.ts'

export interface ThreadJob extends Batch {
  readonly stopAtFirstFailure: boolean
}

export type ThreadAnswer =
  | { readonly type: 'ready' }
  | { readonly type: 'answers'; readonly answers: readonly boolean[] }
  | {
      readonly type: 'error'
      readonly kind: ErrorKind
      readonly code: string
      readonly message: string
      readonly details: Readonly<Record<string, unknown>>
    }

/** The class of error that the pool throws again. An error loses its class between threads. */
export type ErrorKind = 'decode' | 'invariant' | 'other'
