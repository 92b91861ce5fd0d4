/**
 * The form of an operation, and the arguments that several operations take. The pools are small, so that steps often
 * touch the same data.
 */
import * as fc from 'fast-check'
import type { Cipherlog, Kv } from '@cipherlog/client'
import type { Target } from '../model.ts'
import type { Handle, Scene } from '../scene.ts'

/**
 * `read` and `write` are calls of an application. A `change` is an operator's and changes nothing in the model, so it may run
 * while the next call is made. Nothing runs beside an operation that is `alone`.
 */
export type Kind = 'read' | 'write' | 'change' | 'alone'

/** The result of a step that makes no sense yet, such as a vote without a poll. */
export const skipped: unique symbol = Symbol('skipped')
export type Taken = Promise<void | typeof skipped>

export interface Operation<Args = never> {
  readonly kind: Kind
  /** How often it is drawn, relative to the others. */
  readonly weight: number
  readonly args: fc.Arbitrary<object>
  /** Makes the call, compares its result with the model, and updates the model. */
  readonly run: (scene: Scene, args: Args) => Taken
}

/** Arguments that may be undefined can be left out. */
type Given<Args> = Partial<Args> & { [Name in keyof Args as undefined extends Args[Name] ? never : Name]: Args[Name] }

export function operation<Args extends object>(
  kind: Kind,
  weight: number,
  args: { readonly [Name in keyof Args]: fc.Arbitrary<Args[Name]> },
  run: (scene: Scene, args: Args) => Taken,
): Operation<Given<Args>> {
  return {
    kind,
    weight,
    args: fc.record(args).map(withoutPartitionIfOrdered),
    run: (scene, given) => run(scene, given as Args),
  }
}

/** An ordered namespace has no partitions. */
function withoutPartitionIfOrdered(args: object): object {
  return 'namespace' in args && args.namespace === 'sorted' ? { ...args, partition: undefined } : args
}

/** One of the values. Name a value several times to have it more often. */
export function oneOf<const T>(...values: readonly T[]): fc.Arbitrary<T> {
  return fc.noBias(fc.nat(values.length - 1)).map((i) => values[i]!)
}

export const kvNamespaces = ['people', 'sorted', 'prices'] as const
export const logNamespaces = ['events', 'recent'] as const
export const counters = ['revenue', 'usage'] as const
export const names = ['ada', 'ada/1', 'bob', 'søren'] as const
export const cells = ['acme', 'zenith'] as const
export const hourMs = 3_600_000

export const by = oneOf<Handle>('veteran', 'veteran', 'veteran', 'fresh', 'admin', 'guest')
export const kvNamespace = oneOf('people', 'people', 'people', 'sorted', 'sorted', 'prices')
export const name = oneOf('ada', 'ada', ...names)
export const partition = oneOf(undefined, undefined, undefined, 'bank')
export const target = { namespace: kvNamespace, partition, name }
export const subject = oneOf(undefined, 'ada', 'ada', 'bob')
/** Picks from what is there when the step runs, counted from the newest. */
export const pick = oneOf(0, 0, 1, 2, 3, 5, 8)

/** Few commands have more effects than the largest of these numbers. */
export const killedAfter = fc.oneof(
  { weight: 3, arbitrary: fc.constant(undefined) },
  { weight: 2, arbitrary: fc.noBias(fc.integer({ min: 1, max: 40 })) },
  { weight: 1, arbitrary: fc.noBias(fc.integer({ min: 41, max: 200 })) },
)

export function picked<T>(items: readonly T[], index: number): T | undefined {
  return items.at(-1 - (index % Math.max(1, items.length)))
}

export function kvOf(log: Cipherlog, { namespace, partition }: Omit<Target, 'name'>): Kv {
  return log.kv(namespace, { partition })
}

/** The options of a put that replaces the subject and the expiry on purpose, also by none. */
export function stated({
  subject,
  hours,
}: { readonly subject?: string | undefined; readonly hours?: number | undefined } = {}) {
  return { subject: subject ?? null, ...(hours === undefined ? { expiresAt: null } : { expiresIn: hours * hourMs }) }
}

export function codeOf(error: unknown): string | undefined {
  return (error as { readonly code?: string } | undefined)?.code
}
