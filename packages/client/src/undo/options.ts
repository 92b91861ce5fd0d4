/** The options and the results of `log.undo` (docs/operating/restore.md "Undo a bad import"). */
import { CipherlogError, counted } from '@cipherlog/core'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { attributionKinds, type Attribution } from '@cipherlog/value/attribution'
import { checkedPartition } from '@cipherlog/value/content'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'
import { millisecondsOf, type Moment } from '../watch/log-time.ts'

/** Options of `undo`. `timeoutMs` limits the whole call. Its writes get its own `by` and `reason`, and not those of the earlier values. */
export interface UndoOptions extends CallOptions, Attribution {
  /** The first log time whose writes are undone. */
  readonly since: Moment
  /** The first log time whose writes count as later ones. */
  readonly until: Moment
  /** Undoes only the writes to this partition. Default: those to all partitions, and to none. */
  readonly partition?: string | undefined
  /** Undoes only the writes of these clients, by their ids in hex. It is required if several clients have written in the period. */
  readonly clients?: readonly string[] | undefined
  /** Decides about the names that were written again after the undone writes. Without it, such a name refuses the undo. */
  readonly later?: 'keep' | 'overwrite' | undefined
  /** If true, a name stays as it is if its earlier value is no longer kept, or if one of its values cannot be opened. */
  readonly skipMissing?: boolean | undefined
  /** If true, the files that were written or deleted in the period stay as they are. Otherwise they refuse the undo. */
  readonly skipFiles?: boolean | undefined
  /** If true, the call makes every check and returns its plan, but writes nothing. */
  readonly dryRun?: boolean | undefined
  /** Is called and awaited after all checks, and before the first write. If it throws, nothing is written. */
  readonly onPlan?: ((plan: UndoPlan) => unknown) | undefined
  readonly onProgress?: ((progress: UndoProgress) => void) | undefined
}

export interface UndoProgress {
  /** The call reads the `writes` since the start of the period and the `values` before it. It then checks and writes names. */
  readonly step: 'writes' | 'values' | 'check' | 'write'
  readonly done: number
  /** Undefined while the call reads. */
  readonly total: number | undefined
}

/** A name that gets its earlier value back, or is deleted because it would have none. */
export interface UndoneName {
  readonly name: string
  readonly partition?: string
  readonly action: 'restore' | 'delete'
}

/** A name that an undo leaves as it is, or that refuses the undo. */
export interface NameNotUndone {
  /** A name is sealed with its value, so it is unknown if none of its values opens. */
  readonly name?: string
  readonly partition?: string
  /** The position of its last write in the period. */
  readonly position: string
  /**
   * It has a `later` write, its newest value is `erased`, or a value that the undo needs is `missing`. It cannot be written because of
   * an `index`, because the namespace has `no-delete`, or because it is a `file`.
   */
  readonly reason: 'later' | 'erased' | 'missing' | 'index' | 'no-delete' | 'file'
  /** The reason as a part of a sentence. */
  readonly message: string
}

/**
 * The work of an undo. A restored value keeps its earlier subject and expiry, also `subject: null`. If it merely lacked a subject, it gets the
 * present one. A name is deleted if its earlier value is erased or has expired by now.
 */
export interface UndoPlan {
  readonly changes: readonly UndoneName[]
  /** The number of names that are as they were already, for example through an undo that was interrupted. */
  readonly unchanged: number
  /** The names that stay as they are. */
  readonly left: readonly NameNotUndone[]
}

export interface CheckedUndo extends Omit<UndoOptions, 'since' | 'until' | keyof CallOptions> {
  readonly namespace: string
  readonly since: number
  readonly until: number
}

const optionKinds: OptionKinds<UndoOptions> = {
  ...callOptionKinds,
  ...attributionKinds,
  since: ['Date', 'number'],
  until: ['Date', 'number'],
  partition: ['string'],
  clients: ['Array'],
  later: ['string'],
  skipMissing: ['boolean'],
  skipFiles: ['boolean'],
  dryRun: ['boolean'],
  onPlan: ['function'],
  onProgress: ['function'],
}

/** @throws TypeError, RangeError */
export function checkedUndo(namespace: string, options: UndoOptions): CheckedUndo {
  checkArgument('the namespace', namespace, 'string')
  checkOptions('undo', options, optionKinds)
  const [since, until] = [millisecondsOf('since', options.since), millisecondsOf('until', options.until)]
  if (since >= until) throw new RangeError('the period of an undo must end after it begins')
  if (![undefined, 'keep', 'overwrite'].includes(options.later))
    throw new RangeError("later must be 'keep' or 'overwrite'")
  if (options.clients?.every((id) => typeof id === 'string' && /^[0-9a-f]{32}$/.test(id)) === false)
    throw new RangeError('clients must be a list of client ids, each in hex')
  const partition = options.partition === undefined ? undefined : checkedPartition(options.partition)
  const { clients, later, skipMissing, skipFiles, dryRun, onPlan, onProgress, by, reason } = options
  const choices = { clients, later, skipMissing, skipFiles, dryRun }
  return { namespace, partition, since, until, ...choices, onPlan, onProgress, by, reason }
}

export function describeName({
  name,
  partition,
  position,
}: Pick<NameNotUndone, 'name' | 'partition' | 'position'>): string {
  if (name === undefined) return `the name that was written at ${position}`
  return `${JSON.stringify(name)}${partition === undefined ? '' : ` in ${JSON.stringify(partition)}`}`
}

/** The message of a refusal names this many names. */
const namedMax = 10

const remedies: Partial<Record<NameNotUndone['reason'], string>> = {
  later: 'Decide about later writes with --later keep or --later overwrite (`later`).',
  missing: 'To undo the other names, add --skip-missing (`skipMissing`).',
  file: 'An undo cannot revert files, so copy them from a restored backup. To undo the other names, and to list all these files, add --skip-files (`skipFiles`).',
  index: 'Change the records that are in the way, or drop the index, undo, and create the index again.',
}

export function undoRefused(obstacles: readonly NameNotUndone[]): CipherlogError {
  const named = obstacles.slice(0, namedMax).map((each) => `${describeName(each)} ${each.message}`)
  const rest = obstacles.length > namedMax ? `; and ${obstacles.length - namedMax} more` : ''
  const advice = [...new Set(obstacles.flatMap(({ reason }) => remedies[reason] ?? []))]
  const message = `Nothing was changed, because ${counted(obstacles.length, 'name')} cannot be undone: ${named.join('; ')}${rest}.`
  return new CipherlogError('ERR_UNDO_REFUSED', [message, ...advice].join(' '), { details: { names: obstacles } })
}
