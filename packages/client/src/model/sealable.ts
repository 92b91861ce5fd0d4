/** Types of an application's own, as far as they can be sealed. */
import type { Value } from './content.ts'

/**
 * `T` itself if all of it can be sealed: an `interface` as well as a `type`, with fields that may be `undefined`. A field
 * that cannot be sealed, such as a `Map` or a method, becomes `never`, so that the compiler names it.
 */
export type Sealable<T> = T extends Value
  ? T
  : T extends (...args: never) => unknown
    ? never
    : T extends readonly unknown[]
      ? { [K in keyof T]: Sealable<T[K]> }
      : T extends object
        ? { [K in keyof T]: SealableField<T[K]> }
        : never

/** An `undefined` field is left out. */
type SealableField<T> = T extends undefined ? T : Sealable<T>
