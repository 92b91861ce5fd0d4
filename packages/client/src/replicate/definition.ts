/** The arguments of `replicate`, and their checks. */
import { parsePosition } from '@cipherlog/format'
import { checkArgument, checkOptions, type OptionKinds } from '@cipherlog/value/arguments'
import { kindOf } from '@cipherlog/value/realm'
import { callOptionKinds, type CallOptions } from '../model/deadline.ts'

/** The facts about a command that are the same in every instance. */
export interface CommandFacts {
  /** The log time, in milliseconds since 1970. Use it instead of a clock. */
  readonly time: number
  /** The id of the client that proposed the command, 32 hex digits. */
  readonly client: string
  readonly position: string
  /**
   * The version of the machine that governed the command. It is below the running one when a new version applies older
   * commands again, so a changed rule must depend on it. The property is not enumerable.
   */
  readonly version: number
}

/** The body of `apply` sees the facts of any caller, and a direct call those of `test`. A test may pass no version. */
type FactsByCaller = Record<string, CommandFacts> & { test: Omit<CommandFacts, 'version'> & Partial<CommandFacts> }

/**
 * A state machine that runs in each instance of an application. Its functions must be deterministic and synchronous. State and
 * results can contain plain objects, arrays, `Map`, `Set`, `Date`, `Uint8Array` and all primitives but symbols. A snapshot keeps
 * the order of elements and shared references. The namespace must not declare a subject, because no erasure reaches the state.
 */
export interface ReplicatedMachine<State extends object, Command, Result> {
  /** A whole number from 1. Raise it whenever the same commands would give another state. Older instances then stop. */
  readonly version: number
  /**
   * Selects the hash by which instances compare their states. Hash 2 visits each object and each idempotency key once. The
   * default is 1. Change it only together with `version`.
   */
  readonly hashVersion?: 1 | 2 | undefined
  /** The time for which an idempotency key returns its first result. Default: eight days. Change it only together with `version`. */
  readonly keyLifeMs?: number | undefined
  /** Returns a new state, as it is before the first command. */
  initial(): State
  /**
   * Changes the state in place, and returns the result of `propose`. If it throws, every instance stops.
   * It gets {@link CommandFacts}. A unit test that calls it may leave out their `version`.
   */
  apply<Caller extends string = 'test'>(state: State, command: Command, facts: FactsByCaller[Caller]): Result
  /** The positions of records to leave out, after one has stopped the machine. Every instance needs the same list. */
  readonly skip?: readonly string[] | undefined
  /**
   * Turns a state with instances of classes, functions or cycles into plain data. Requires `load`. The machine stops if `load`
   * does not return what was saved, but that check cannot see private fields.
   */
  save?(state: State): unknown
  /**
   * Makes a state from the data of a snapshot.
   * @param version - that of the snapshot. For an older one, return undefined to replay all commands instead. Under a retention
   *   time, `load` then gets the snapshot before it.
   */
  load?(data: unknown, version: number): State | undefined
}

/** Options of `replicate`. `timeoutMs` and `signal` apply to the start only, which has no time limit by default. */
export interface ReplicateOptions extends CallOptions {
  /**
   * The `kv` namespace that stores encrypted snapshots as files. Without one, each start replays all commands.
   *
   * A log with a retention time needs snapshots, and gets one at least after each tenth of that time. Ten older ones are kept, in
   * case a single group is restored. After all instances were killed, or after a restore, start one before the retention drops
   * the commands since the last snapshot. A new version must then `load` an older snapshot, because it cannot replay.
   */
  readonly snapshots?: string | undefined
  /**
   * After this many commands, the instances compare their states and store a snapshot. By default they compare after 10,000,
   * and store a snapshot only if the commands since the last one are larger than it. They also compare at each start and close,
   * and about a minute after a command. The first hash on the log decides, so raise `version` if that hash was the faulty one.
   * Hashing blocks the event loop for a time that grows with the state.
   */
  readonly every?: number | undefined
  /**
   * If true, this version's `apply` is meant for the commands of older versions too, as after a correction. Otherwise the first
   * start of a version fails with `ERR_POLICY_OLDER_COMMANDS` if it replays such commands and `apply` takes no `facts`.
   */
  readonly appliesToOlderCommands?: boolean | undefined
}

export type AnyMachine = ReplicatedMachine<object, unknown, unknown>

const machineKinds: OptionKinds<AnyMachine> = {
  version: ['number'],
  hashVersion: ['number'],
  keyLifeMs: ['number'],
  initial: ['function'],
  apply: ['function'],
  skip: ['Array'],
  save: ['function'],
  load: ['function'],
}
const optionKinds: OptionKinds<ReplicateOptions> = {
  ...callOptionKinds,
  snapshots: ['string'],
  every: ['number'],
  appliesToOlderCommands: ['boolean'],
}

/** As long as the log remembers the key of a write. */
export const keyLifeMsDefault = 8 * 86_400_000

export const isCount = (value: unknown, min = 0): value is number => Number.isSafeInteger(value) && Number(value) >= min

/** @throws TypeError, RangeError. */
export function checkArguments(machine: AnyMachine, options: ReplicateOptions): void {
  checkOptions('replicate', options, optionKinds)
  checkArgument('the machine of replicate()', machine, 'object')
  checkOptions('replicate', machine, machineKinds)
  if (!isCount(machine.version, 1)) throw new RangeError('the version of a machine must be a whole number from 1')
  if (![1, 2].includes(machine.hashVersion ?? 1)) throw new RangeError('hashVersion must be 1 or 2')
  if (!isCount(machine.keyLifeMs ?? 1, 1))
    throw new RangeError('keyLifeMs must be a whole number of milliseconds from 1')
  if (!isCount(options.every ?? 1, 1)) throw new RangeError('every must be a whole number of commands from 1')
  for (const name of ['initial', 'apply', 'save', 'load'] as const) {
    const isNeeded = name === 'initial' || name === 'apply' || (name === 'load' && machine.save !== undefined)
    if (isNeeded) checkArgument(`${name} of the machine`, machine[name], 'function')
    if (kindOf(machine[name]) === 'AsyncFunction') throw new TypeError(`${name} of the machine cannot be async`)
  }
  for (const position of machine.skip ?? []) {
    checkArgument('a position in skip', position, 'string')
    parsePosition(position)
  }
}
