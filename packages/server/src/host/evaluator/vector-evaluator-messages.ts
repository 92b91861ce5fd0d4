/** The messages between a node and its evaluator thread. Each job gets one answer, in order. */
import { type Suite } from '@cipherlog/format'

export type EvaluatorJob =
  | {
      readonly type: 'add'
      readonly suite: Suite
      readonly sum: Uint8Array | undefined
      readonly contributions: Uint8Array[]
    }
  | {
      readonly type: 'switchKey'
      readonly suite: Suite
      readonly keySwitch: Uint8Array
      readonly sums: readonly Uint8Array[]
    }

export type EvaluatorAnswer =
  | { readonly type: 'sums'; readonly sums: readonly Uint8Array[] }
  | { readonly type: 'failed'; readonly message: string }
