/**
 * Collects commands into bundles. A session has one bundle in flight. Commands that arrive in the same tick of the
 * event loop, or while that bundle is in flight, form the next one, up to 256 commands and the cluster's byte limits.
 *
 * Invariants: commands keep the order in which they were enqueued, except for the parts of large files. Those of one call
 * stay together. A command keeps
 * its sequence number until it is known not to have been applied. The next bundle is sent before any caller gets the
 * result of the previous one, unless it waits for the next round ({@link file://./rounds.ts}).
 */
import { CipherlogError, errorCode, ProposalOutcomeUnknownError, sleep } from '@cipherlog/core'
import { commandsPerBundleMax, entryKinds, splitBodies, verdicts, type Verdict } from '@cipherlog/format'
import type { TransactionDescriptor } from '@cipherlog/format/transaction'
import type { Deadline } from '../model/deadline.ts'
import { logEnded } from '../model/errors.ts'
import { copiedBodies, freeIfLarge } from '../model/large-buffers.ts'
import type { LogView } from '../trust/log-view.ts'
import { deliver, endsSession, outcomeUnknown, type Delivered } from './delivery.ts'
import { conflictPauseMs, notBehindHeld } from './locked-writes.ts'
import type { Rounds } from './rounds.ts'
import { sizeOf, type Command } from './seal-bundle.ts'
import { openSent, resolveRefusal } from './session-recovery.ts'
import { ClientSession, type SealedCommand, type SessionOptions, type SignedBundle } from './session.ts'
import { sendTraced, traced } from './traced-commands.ts'

/** Bytes of a bundle without its heads: ids, numbers, signature and CBOR around them. */
const bundleOverheadBytes = 512
/** The maximum number of sessions that are opened in a row without an answer to a bundle. */
const reopenedMax = 3

/** The log's answer for one command. */
export interface CommandOutcome {
  /** The log that answered. */
  readonly log: LogView
  readonly leaf: number
  readonly command: number
  readonly verdict: Verdict
  readonly duplicate: boolean
  /** The signed bundle. Together with a receipt it is evidence of the command. */
  readonly signed: Uint8Array
  /** CBOR [applied, signature]. */
  readonly signedAnswer: Uint8Array
}

/** The outcome of these commands is unknown. The error holds their bundle and the index of the first of them. */
export class BundleOutcomeUnknownError extends ProposalOutcomeUnknownError {
  readonly bundle: SignedBundle
  readonly firstCommand: number

  /** @param cause - why the caller no longer waits for the answer. */
  constructor(cause: CipherlogError, bundle: SignedBundle, firstCommand: number) {
    super(cause.message)
    this.cause = cause
    this.bundle = bundle
    this.firstCommand = firstCommand
  }
}

/** A bundle in flight, and the callers of its commands. */
interface Attempt {
  readonly units: readonly Unit[]
  readonly bundle: SignedBundle
  /** Number of commands. */
  readonly count: number
}

/** Commands that stay together. */
interface Unit
  extends Pick<QueuedCommands, 'reject'>, Pick<EnqueueOptions, 'isOfTransaction' | 'isBulk' | 'transaction'> {
  commands: readonly Command[]
  resolve: QueuedCommands['resolve']
  /** How often the commands have met a lock, and the monotonic time when they first did. */
  locked?: { readonly count: number; readonly since: number }
  readonly headBytes: number
  readonly bodyBytes: number
  /**
   * Whether the commands are already sealed and need a bundle of their own, which is applied as a whole or not at all.
   */
  readonly isAtomic: boolean
  readonly deadline: Deadline | undefined
  /** The trace context of the span that lasts until the caller has its answer, if it is recorded. */
  readonly traceparent?: string | undefined
  /**
   * Whether the caller was told that the outcome is unknown. The commands must then never be sent in a different
   * bundle.
   */
  isLeft: boolean
}

export interface EnqueueOptions {
  /** Whether the commands are applied together or not at all. */
  readonly isAtomic?: boolean | undefined
  /** The caller's deadline. */
  readonly deadline?: Deadline | undefined
  /**
   * Whether a transaction repeats the commands itself. They then neither wait for a lock nor move on to a successor, which
   * may serve only some of their keys.
   */
  readonly isOfTransaction?: boolean | undefined
  /** With `isOfTransaction`: the commands are a part of a large file, and need no order with other writes. */
  readonly isBulk?: boolean | undefined
  /** Makes an atomic bundle the prepare of this transaction. */
  readonly transaction?: TransactionDescriptor | undefined
}

/** Commands that stay together, and the callbacks of their caller. */
export interface QueuedCommands {
  readonly commands: readonly Command[]
  readonly resolve: (outcomes: CommandOutcome[]) => void
  readonly reject: (error: unknown) => void
  readonly options?: EnqueueOptions | undefined
}

export interface BundlerOptions extends SessionOptions {
  /** Shared by the bundlers of all logs. Default: no bundle waits for another log. */
  readonly rounds?: Rounds | undefined
  /** Takes the commands that an ended log has not applied. */
  readonly moveOn?: ((queued: readonly QueuedCommands[]) => void) | undefined
  /** Resolves once a receipt proves an outcome. Without it, a command that meets a lock is not sent again. */
  readonly prove?: ((outcome: CommandOutcome) => Promise<unknown>) | undefined
  /** Is asked before a session is opened. If it names a bundler, that one takes the queued commands instead. */
  readonly substitute?: (() => Promise<Bundler | undefined>) | undefined
}

export class Bundler {
  readonly #options: BundlerOptions
  #queue: Unit[] = []
  /** Units of the queue that have met a lock. Each promise resolves when its unit may be sent again. */
  readonly #held = new Map<Unit, Promise<void>>()
  #session: ClientSession | undefined
  /** Bundles that were sent under the session's next sequence. A refusal does not prove that one was not appended. */
  #attempts: Attempt[] = []
  #running = false
  /** Spares other bundlers a search of their queue. */
  #hasHadBulk = false
  /**
   * When the log first refused a session because it has ended. A successor may never appear, so the wait is bounded.
   */
  #endedAt: number | undefined
  #closed = false

  constructor(options: BundlerOptions) {
    this.#options = options
  }

  /** Whether commands are queued or in flight. */
  get hasCommands(): boolean {
    return this.#queue.length > 0 || this.#attempts.length > 0
  }

  /**
   * Enqueues commands that go into one bundle, in this order. `resolve` gets one outcome each, whatever the verdict.
   * `reject` gets a RangeError if they cannot fit a bundle, and what {@link deliver} and {@link ClientSession.open}
   * throw.
   */
  enqueue(
    commands: readonly Command[],
    resolve: Unit['resolve'],
    reject: Unit['reject'],
    { isAtomic = false, deadline, isOfTransaction, isBulk, transaction }: EnqueueOptions = {},
  ): void {
    if (this.#closed) {
      reject(closed())
      return
    }
    if (deadline?.signal.aborted === true) {
      reject(deadline.signal.reason)
      return
    }
    let [headBytes, bodyBytes] = [0, 0]
    for (const command of commands) {
      const size = sizeOf(command)
      headBytes += size.headBytes
      bodyBytes += size.bodyBytes
    }
    const { bundleBytes, bodiesBytes } = this.#limits()
    if (commands.length > commandsPerBundleMax || headBytes > bundleBytes || bodyBytes > bodiesBytes) {
      reject(
        new RangeError(
          `a bundle takes at most ${commandsPerBundleMax} commands and ${bodiesBytes} bytes of bodies; send less`,
        ),
      )
      return
    }
    const unit: Unit = traced({
      commands,
      headBytes,
      bodyBytes,
      isAtomic,
      deadline,
      isOfTransaction,
      isBulk,
      transaction,
      resolve,
      reject,
      isLeft: false,
    })
    if (isBulk === true) this.#hasHadBulk = true
    this.#queue.push(deadline === undefined ? unit : this.#limited(unit, deadline))
    if (!this.#running) void this.#run()
  }

  /**
   * Ties a unit to its caller's deadline. An unsent unit is dropped, and a sent one fails with the bytes that were
   * sent.
   */
  #limited(unit: Unit, deadline: Deadline): Unit {
    const { signal } = deadline
    const leave = (): void => {
      const reason = signal.reason as CipherlogError
      const at = this.#queue.indexOf(limited)
      if (at !== -1) {
        this.#queue.splice(at, 1)
        limited.reject(reason)
        return
      }
      const attempt = this.#attempts.findLast(({ units }) => units.includes(limited))
      // Its answer is already there.
      if (attempt === undefined) return
      limited.isLeft = true
      const before = attempt.units.slice(0, attempt.units.indexOf(limited))
      const firstCommand = before.reduce((sum, { commands }) => sum + commands.length, 0)
      limited.reject(new BundleOutcomeUnknownError(reason, attempt.bundle, firstCommand))
    }
    const over = (): void => {
      deadline.selfCancelling.delete(limited)
      signal.removeEventListener('abort', leave)
    }
    const limited: Unit = {
      ...unit,
      resolve: (outcomes) => {
        over()
        unit.resolve(outcomes)
      },
      reject: (error) => {
        over()
        unit.reject(error)
      },
    }
    deadline.selfCancelling.add(limited)
    signal.addEventListener('abort', leave)
    return limited
  }

  /** Puts commands that were not applied back at the front of the queue. */
  #sendAgain(units: readonly Unit[]): void {
    this.#queue.unshift(...units.filter(({ isLeft }) => !isLeft))
  }

  /** Commands that were not sent reject with `ERR_CLOSED`. */
  close(): void {
    this.#closed = true
    for (const unit of this.#queue.splice(0)) unit.reject(closed())
  }

  #limits(): { readonly bundleBytes: number; readonly bodiesBytes: number } {
    const { bundleBytesMax, bodiesBytesMax } = this.#options.view.current.registry.genesis.limits
    return { bundleBytes: bundleBytesMax - bundleOverheadBytes, bodiesBytes: bodiesBytesMax }
  }

  async #run(): Promise<void> {
    this.#running = true
    // Commands of the same tick share a bundle. The callers of one bundle make their next calls at the same time.
    // Without this wait, bundles with one command alternate with bundles of all the others, which is a fifth slower.
    await Promise.resolve()
    let tell = (): void => undefined
    let reopened = 0
    while (this.#queue.length > 0) {
      const nextRound = this.#queue.length < commandsPerBundleMax ? this.#options.rounds?.next : undefined
      if (nextRound !== undefined) {
        tell()
        tell = () => undefined
        await nextRound
        if (this.#queue.length === 0) break
      }
      let session: ClientSession
      try {
        if (this.#session === undefined && this.#options.substitute !== undefined && (await this.#handOver())) continue
        session = this.#session ??= await ClientSession.open(this.#options)
        await this.#options.view.catchUp()
      } catch (error) {
        tell()
        tell = () => undefined
        if (errorCode(error) === logEnded) {
          const { view, replicas, clock, deadlineMs } = this.#options
          this.#endedAt ??= clock.monotonic()
          // Only a newer directory names the next log, and the root log records the end a moment later.
          const isReplaced = await view.logs.hasEnded(view)
          if (!isReplaced) await sleep(clock, replicas.backoff(1))
          if ((isReplaced || clock.monotonic() - this.#endedAt < deadlineMs) && (await this.#moveOn([], error)))
            continue
          this.#endedAt = undefined
        }
        const reason =
          error instanceof ProposalOutcomeUnknownError ? notSent(error) : isEnded(error) ? notReplaced(error) : error
        for (const unit of this.#queue.splice(0)) unit.reject(reason)
        break
      }
      const units = this.#take()
      // All callers gave up while the session was being opened, or all commands wait for locks.
      if (units.length === 0) break
      let attempt: Attempt | undefined
      try {
        const commands: Command[] = []
        for (const unit of units) for (const command of unit.commands) commands.push(command)
        const bundle = units[0]!.isAtomic
          ? session.seal(commands as SealedCommand[], { atomic: true, transaction: units[0]!.transaction })
          : session.sealTogether(commands)
        attempt = { units, bundle, count: commands.length }
        this.#attempts.push(attempt)
        const sent = this.#deliver(attempt)
        tell()
        tell = () => undefined
        const { answered, delivered } = await sent
        reopened = 0
        if (answered === attempt) {
          session.nextSequence += attempt.count
          // The error of a caller that has left holds the body.
          if (copiedBodies.has(bundle.body) && units.every(({ isBulk, isLeft }) => isBulk === true && !isLeft))
            freeIfLarge(bundle.body)
        } else {
          // A replica had refused an earlier bundle and yet appended it. The later one was not appended.
          this.#session = undefined
          keepSealed(attempt)
          this.#sendAgain(units.filter((unit) => !answered.units.includes(unit)))
        }
        this.#attempts = []
        const held = delivered.verdicts.includes(verdicts.locked) ? this.#holdLocked(answered, delivered) : undefined
        tell = () => resolveAll(this.#options.view, answered, delivered, held)
      } catch (error) {
        if (attempt !== undefined) keepSealed(attempt)
        const code = errorCode(error)
        if (code === logEnded && (await this.#moveOn(units, error))) continue
        if (code !== undefined && endsSession.has(code) && reopened < reopenedMax) {
          // The bundle was refused and never applied, so its commands count as unsent.
          reopened++
          this.#end()
          this.#sendAgain(units)
        } else {
          this.#refused(units, attempt, error)
        }
      }
    }
    tell()
    this.#running = false
  }

  /** A refusal that names a command concerns this command alone. The others continue under the same sequence. */
  #refused(units: readonly Unit[], attempt: Attempt | undefined, error: unknown): void {
    const named = error instanceof CipherlogError ? error.details['command'] : undefined
    const command = typeof named === 'string' && /^\d{1,3}$/.test(named) ? Number(named) : named
    if (typeof command === 'number' && error instanceof CipherlogError && ofOneCommand.has(error.code)) {
      let first = 0
      const guilty = units.find(({ commands }) => (first += commands.length) > command)
      if (guilty !== undefined) {
        guilty.reject(error)
        this.#sendAgain(units.filter((unit) => unit !== guilty))
        // No caller waits for the rest of the bundle.
        if (units.length === 1) this.#attempts.pop()
        return
      }
    }
    // A full disk takes removals, and only a few new sessions.
    if (errorCode(error) === 'ERR_DISK_FULL') {
      const removals = units.every(isRemoval) ? [] : units.filter(isRemoval)
      for (const unit of units) if (!removals.includes(unit)) unit.reject(error)
      if (removals.length === 0) this.#attempts.pop()
      return this.#sendAgain(removals)
    }
    // The sequence may be used up, or the session may be gone. The next bundle starts a new session.
    this.#end()
    let first = 0
    for (const unit of units) {
      const isUnknown = attempt !== undefined && error instanceof ProposalOutcomeUnknownError
      unit.reject(isUnknown ? new BundleOutcomeUnknownError(error, attempt.bundle, first) : error)
      first += unit.commands.length
    }
  }

  /**
   * Puts the units that have met a lock back at the front of the queue. Each waits there for a pause, and for the proof of
   * its rejection: a leader could apply a write and report a lock, and the write would then be applied twice.
   * @returns these units.
   */
  #holdLocked(attempt: Attempt, delivered: Delivered): ReadonlySet<Unit> {
    const { view, clock, random, deadlineMs, prove } = this.#options
    const held = new Set<Unit>()
    if (prove === undefined || this.#closed) return held
    forEachUnit(view, attempt, delivered, (unit, outcomes) => {
      const rejected = outcomes.find(({ verdict }) => verdict === verdicts.locked)
      if (rejected === undefined || unit.isOfTransaction === true || unit.isLeft) return
      const { count, since } = unit.locked ?? { count: 0, since: clock.monotonic() }
      if (clock.monotonic() - since > deadlineMs) return
      unit.locked = { count: count + 1, since }
      const { resolve } = unit
      // An envelope before the write has been applied, and will be rejected when it comes again.
      unit.resolve = (later) =>
        resolve(outcomes.map((each, i) => (each.verdict === verdicts.applied ? each : later[i]!)))
      const fail = (error: unknown): void => {
        this.#queue = this.#queue.filter((queued) => queued !== unit)
        const isUnknown = error instanceof CipherlogError && error.code !== 'ERR_VERIFY_ANSWER'
        unit.reject(isUnknown ? new BundleOutcomeUnknownError(error, attempt.bundle, outcomes[0]!.command) : error)
      }
      const release = (): void => {
        this.#held.delete(unit)
        if (!this.#running) void this.#run()
      }
      const pause = sleep(clock, conflictPauseMs(count + 1, random))
      this.#held.set(unit, Promise.all([prove(rejected).catch(fail), pause]).then(release))
      held.add(unit)
    })
    this.#queue.unshift(...held)
    return held
  }

  /** Passes these commands and all queued ones to the successors of this log. */
  async #moveOn(units: readonly Unit[], ended: unknown): Promise<boolean> {
    const { moveOn } = this.#options
    if (moveOn === undefined) return false
    this.#end()
    this.#sendAgain(units)
    if (this.#held.size > 0) await Promise.all(this.#held.values())
    const left = this.#queue.splice(0)
    for (const { isOfTransaction, reject } of left) if (isOfTransaction === true) reject(ended)
    moveOn(
      left
        .filter(({ isOfTransaction }) => isOfTransaction !== true)
        .map(({ commands, resolve, reject, isAtomic, deadline }) => {
          return { commands, resolve, reject, options: { isAtomic, deadline } }
        }),
    )
    return true
  }

  /** @returns whether a substitute has taken the queue. */
  async #handOver(): Promise<boolean> {
    const other = await this.#options.substitute!()
    if (other === undefined) return false
    for (const unit of this.#queue.splice(0)) other.enqueue(unit.commands, unit.resolve, unit.reject, unit)
    return true
  }

  #end(): void {
    this.#session = undefined
    this.#attempts = []
  }

  #take(): Unit[] {
    const { bundleBytes, bodiesBytes } = this.#limits()
    let [commands, heads, bodies, count] = [0, 0, 0, 0]
    let free = this.#held.size === 0 ? this.#queue : notBehindHeld(this.#queue, this.#held)
    if (this.#hasHadBulk) free = withOnePartBesideOthers(free)
    for (const unit of free) {
      if (unit.isAtomic && count > 0) break
      commands += unit.commands.length
      heads += unit.headBytes
      bodies += unit.bodyBytes
      if (commands > commandsPerBundleMax || heads > bundleBytes || bodies > bodiesBytes) break
      count++
      if (unit.isAtomic) break
    }
    const taken = free.splice(0, Math.max(1, count))
    if (free !== this.#queue) this.#queue = this.#queue.filter((unit) => !taken.includes(unit))
    return taken
  }

  /**
   * The answer to this bundle, or to an earlier one under the same sequence that a replica had refused and yet
   * appended.
   */
  async #deliver(attempt: Attempt): Promise<{ readonly answered: Attempt; readonly delivered: Delivered }> {
    const { signed, body } = attempt.bundle
    // A commit waits for the receipts of its prepares, so the leader can close the batch before it is asked.
    const receipt = attempt.units[0]!.transaction !== undefined
    let answered = attempt
    const send = (traceparent?: string): Promise<Delivered> =>
      deliver(
        { kind: entryKinds.commandBundle, signed, body, receipt, traceparent, sharedSignature: true },
        attempt.count,
        this.#options,
        {
          recover: async (refusal) => {
            const earlier = this.#attempts.filter((other) => other !== attempt).map(({ bundle }) => bundle.signed)
            const resolved = await resolveRefusal([signed, ...earlier], refusal, this.#options)
            if (resolved.outcome === 'unused') throw refusal.error
            if (resolved.outcome === 'unknown') throw outcomeUnknown(refusal.error)
            answered = this.#attempts.find(({ bundle }) => bundle.signed === resolved.signed)!
            // The replica that denied this bundle would deny the next one too.
            this.#session = undefined
            return resolved.delivered
          },
        },
      )
    const leaveRound = this.#options.rounds?.sent(attempt.count)
    try {
      const delivered = await sendTraced(attempt.units, send)
      return { answered, delivered }
    } finally {
      leaveRound?.()
    }
  }
}

/** Refusals that one command of a bundle causes. */
export const ofOneCommand: ReadonlySet<string> = new Set(['ERR_PROOF', 'ERR_GATE', 'ERR_BODY_DIGEST'])

/** Other writes overtake all parts of files but one. They then wait for no long bundle, and the upload still advances. */
function withOnePartBesideOthers(units: Unit[]): Unit[] {
  const first = units.find(({ isBulk }) => isBulk === true)
  if (first === undefined || units.every(({ isBulk }) => isBulk === true)) return units
  return units.filter((unit) => unit === first || unit.isBulk !== true)
}

const isRemoval = ({ commands }: Unit): boolean =>
  commands.some((command) => 'head' in command && ['delete', 'erase'].includes(command.head.op))

/** Keeps the commands sealed as they were sent, so that another bundle contains the same commands. */
function keepSealed({ units, bundle: { signed, body } }: Attempt): void {
  const { heads } = openSent(signed)
  const bodies = splitBodies(heads, body)
  let first = 0
  for (const unit of units) {
    const end = first + unit.commands.length
    unit.commands = heads.slice(first, end).map((head, i) => ({ head, bodies: bodies[first + i]! }))
    first = end
  }
}

function resolveAll(log: LogView, attempt: Attempt, delivered: Delivered, except: ReadonlySet<Unit> | undefined): void {
  forEachUnit(log, attempt, delivered, (unit, outcomes) => {
    if (except?.has(unit) !== true) unit.resolve(outcomes)
  })
}

function forEachUnit(
  log: LogView,
  { units, bundle: { signed } }: Attempt,
  { leaf, verdicts: decided, duplicate, signedAnswer }: Delivered,
  visit: (unit: Unit, outcomes: CommandOutcome[]) => void,
): void {
  let command = 0
  for (const unit of units) {
    visit(
      unit,
      unit.commands.map(() => {
        const outcome = { log, leaf, command, verdict: decided[command]!, duplicate, signed, signedAnswer }
        command++
        return outcome
      }),
    )
  }
}

/** The outcome of the session's opening is unknown. The commands are sent only after its answer. */
function notSent(cause: ProposalOutcomeUnknownError): CipherlogError {
  const last = cause.cause instanceof Error ? ` The last error was: ${cause.cause.message}` : ''
  return new CipherlogError(
    'ERR_UNAVAILABLE',
    `No replica answered in time to the opening of a session; the command was not sent. Try again.${last}`,
    { cause },
  )
}

const isEnded = (error: unknown): error is CipherlogError => errorCode(error) === logEnded

function notReplaced(cause: CipherlogError): CipherlogError {
  return new CipherlogError(
    'ERR_UNAVAILABLE',
    'The log has ended, and the root log does not name its successor yet; the command was not sent. Try again.',
    { cause },
  )
}

function closed(): CipherlogError {
  return new CipherlogError('ERR_CLOSED', 'This log handle is closed; nothing was sent. Connect again.')
}
