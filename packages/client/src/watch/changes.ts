/** The arguments and results of `changes` of a `kv` or `log` handle. A page loads the stream itself at the first call. */
import { checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { checkedTags, type Tags, type UnreadableValue, type Value } from '@cipherlog/value/content'
import type { NameScope } from '../keys/names.ts'
import { interruptible } from '../model/deadline.ts'
import type { Kv } from '../values/kv.ts'
import { consumeOptionKinds, type ConsumeOptions, type Consumers } from './consume.ts'
import type { StoredOffset } from './consumer-offset.ts'
import type { ExportContext } from './export/log-stamps.ts'
import type { WatchEntry } from './log-entry.ts'

/** The facts that a change shares with the entry of a watch. */
type ChangeFacts = Pick<
  WatchEntry,
  | 'position'
  | 'resume'
  | 'client'
  | 'writer'
  | 'by'
  | 'reason'
  | 'logTime'
  | 'partition'
  | 'subjectId'
  | 'transaction'
  | 'receipt'
  | 'caughtUp'
>

/** A put or a deletion. `expiresAt` is a log time, in milliseconds since 1970, and may have passed. */
export type Change<T = Value> = ChangeFacts & { readonly name: string } & (
    | { readonly op: 'put'; readonly value: T; readonly expiresAt?: number }
    | { readonly op: 'delete'; readonly value: undefined; readonly expiresAt?: undefined }
  )

/** A record of a `log` namespace. */
export interface Appended<T = Value> extends ChangeFacts, Pick<WatchEntry, 'tags' | 'number'> {
  readonly op: 'append'
  readonly value: T
}

/**
 * Options of `changes`. `offsets`, `standby`, `takeoverMs` and `finishOnAbort` need `consumer`, which follows the rules of `ConsumeOptions`.
 * It continues the offset of a `consume` with the same name. If no replica has kept a log from before a restore, the stream fails with
 * `ERR_TRAIL_NOT_HERE`, and `from: 1` begins with the newest generation.
 */
export interface ChangeOptions extends Omit<
  ConsumeOptions,
  'namespace' | 'waitForNamespace' | 'proven' | 'skipUnreadable' | 'places'
> {
  /**
   * Stores the progress under this name in the namespace `offsets`, and continues from there at the next start, as `consume` does.
   * Each partition has an offset of its own.
   */
  readonly consumer?: string | undefined
  /** For a handle without a partition: also yields the changes of every partition, apart from the records that store files. */
  readonly allPartitions?: boolean | undefined
  /**
   * Called for a value that nobody can open, which the stream then passes. Default: one warning for each writer and cause. It is also
   * called for an event or a deletion that a retention has dropped before the stream read it. By default, the stream then stops with
   * `ERR_ERASED`.
   */
  readonly onProblem?: ((problem: UnreadableValue) => void) | undefined
}

export interface StreamContext extends ExportContext {
  readonly consumers: Consumers
  readonly offsetsIn: (namespace: string, partition: string | undefined) => Kv<StoredOffset>
}

/** One call of `changes`, with its tags as they are stored. */
export interface ChangeQuery extends NameScope {
  readonly machine: 'kv' | 'log'
  readonly tags: Tags | undefined
  readonly options: ChangeOptions & { readonly caughtUp?: boolean | undefined }
  /** Aborts with that of the options, and when the iteration is ended during a wait. */
  readonly signal: AbortSignal
}

const {
  namespace: _namespace,
  waitForNamespace: _wait,
  proven: _proven,
  skipUnreadable: _skip,
  ...sharedKinds
} = consumeOptionKinds
const optionKinds: OptionKinds<ChangeQuery['options']> = {
  ...sharedKinds,
  consumer: ['string'],
  allPartitions: ['boolean'],
  onProblem: ['function'],
  caughtUp: ['boolean'],
}

/** @throws TypeError, RangeError on invalid options. */
export function changesOf(
  context: StreamContext,
  machine: ChangeQuery['machine'],
  { namespace, partition }: NameScope,
  options: ChangeQuery['options'] & { readonly tags?: Tags | undefined },
): AsyncGenerator<unknown> {
  checkOptions('changes', options, machine === 'kv' ? optionKinds : { ...optionKinds, tags: ['object'] })
  const { consumer, offsets, allPartitions, caughtUp } = options
  const tags = checkedTags(options.tags)
  if (allPartitions === true && partition !== undefined)
    throw new TypeError('allPartitions follows a whole namespace; use a handle without a partition')
  if (allPartitions === true && tags !== undefined)
    throw new TypeError('tags select within one partition; leave out allPartitions or tags')
  if (consumer === undefined) {
    const idle = (['offsets', 'standby', 'takeoverMs', 'finishOnAbort'] as const).find(
      (name) => options[name] !== undefined,
    )
    if (idle !== undefined)
      throw new TypeError(`${idle} applies only to a consumer; name one, as in consumer: 'mailer'`)
  } else if (offsets === undefined || offsets === namespace) {
    throw new TypeError('a consumer stores its offset in another kv namespace; name that one in the option offsets')
  } else if (caughtUp === true) throw new TypeError('a consumer yields no marker; leave out caughtUp or consumer')
  return interruptible(async function* (interrupted) {
    const signal = options.signal ? AbortSignal.any([options.signal, interrupted]) : interrupted
    const { followChanges } = await import('./proven/change-stream.ts')
    yield* followChanges(context, { namespace, partition, machine, tags, options, signal })
  })
}
