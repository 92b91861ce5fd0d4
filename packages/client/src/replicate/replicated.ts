/** The handle that `AppendLog.replicate` returns (docs/coding/state-machines.md). */
import { CipherlogError } from '@cipherlog/core'
import { checkArgument, checkOptions } from '@cipherlog/value/arguments'
import type { Value } from '@cipherlog/value/content'
import { callOptionKinds, withDeadline, type CallOptions } from '../model/deadline.ts'
import { checkKeyText, writeOptionKinds } from '../write/idempotency-key.ts'
import type { Instance, InstanceContext } from './instance.ts'
import { selectFrom } from './read-only.ts'
import type { Upkeep } from './upkeep.ts'

interface ProposeOptions extends CallOptions {
  /**
   * A name for the command, 1 to 1,024 bytes of UTF-8. For the machine's `keyLifeMs`, a repetition by any instance changes
   * nothing and returns the first result.
   */
  readonly idempotencyKey?: string | undefined
}

interface StateReadOptions extends CallOptions {
  /** If false, the read asks no replica, and may miss the newest commands of other instances. Default: true. */
  readonly linearizable?: boolean | undefined
}

const readOptionKinds = { ...callOptionKinds, linearizable: ['boolean'] } as const

/** One running instance of an application's state machine. After it has stopped, `propose` and `read` throw the reason. */
export class Replicated<State, Command, Result> {
  /** Resolves with the error that has stopped this instance, which is `ERR_CLOSED` after a close. */
  readonly stopped: Promise<unknown>
  readonly #context: InstanceContext
  readonly #instance: Instance
  readonly #upkeep: Upkeep
  #closing: Promise<void> | undefined

  constructor(context: InstanceContext, instance: Instance, upkeep: Upkeep) {
    this.#context = context
    this.#instance = instance
    this.#upkeep = upkeep
    this.stopped = instance.follower.ended.then(() => instance.follower.error)
  }

  /**
   * Appends a command, and returns a copy of the result of `apply`. The command and all before it are proven by then.
   * @throws ProposalOutcomeUnknownError if the command may be on the log, also if the instance stops meanwhile;
   *   RejectedError `ERR_REJECTED_REPEATED` if the key belongs to another command; otherwise as `append`.
   */
  async propose(command: Command, options: ProposeOptions = {}): Promise<Result> {
    checkOptions('propose', options, writeOptionKinds)
    const { idempotencyKey: key } = options
    if (key !== undefined) checkKeyText(key)
    this.#instance.requireRunning()
    // The last snapshot must include every command that this instance has answered.
    if (this.#closing !== undefined)
      throw new CipherlogError('ERR_CLOSED', 'This instance is closing; use another one.')
    this.#context.writer.safeguards.check(this.#context.records, command as Value)
    const record = ['propose', this.#instance.newId(), command] as const
    return (await withDeadline(this.#context.log.clock, options, (deadline) =>
      this.#instance.send(key === undefined ? record : [...record, key], deadline),
    )) as Result
  }

  /**
   * Returns a copy of a part of the state, which includes every command that was acknowledged before the call. That no newer
   * command exists is a replica's claim.
   * @param select - must not change the state. Its result is copied by the rules of `structuredClone`.
   */
  async read<T>(select: (state: State) => T, options: StateReadOptions = {}): Promise<T> {
    checkArgument('the first argument of read()', select, 'function')
    checkOptions('read', options, readOptionKinds)
    const [{ clock, replicas }, instance] = [this.#context.log, this.#instance]
    const { linearizable = true, timeoutMs = linearizable ? replicas.readMsMax : undefined, signal } = options
    const timer = options.timeoutMs === undefined ? replicas.limitClock('readMsMax') : clock
    const waitsFor = () => 'the instance to apply the newest commands'
    await withDeadline(clock, { timeoutMs, signal, timer, waitsFor }, async () =>
      linearizable ? instance.follower.barrier() : undefined,
    )
    instance.requireRunning()
    return selectFrom(instance.replay.held.state as State, select)
  }

  /**
   * Waits for the proposals that are under way, compares the state a last time, stores a snapshot, and stops the instance. It
   * stops even if that work fails. Does nothing if the instance has stopped before. Closing the connection stores no snapshot.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions('close', options, callOptionKinds)
    const [{ log, writer }, { follower }] = [this.#context, this.#instance]
    if (follower.error !== undefined) return
    const { timeoutMs = writer.done.proposeMsMax, signal } = options
    const timer = options.timeoutMs === undefined ? log.replicas.limitClock('proposeMsMax') : log.clock
    const waitsFor = () => 'the last proposals and the snapshot of the instance'
    try {
      await withDeadline(
        log.clock,
        { timeoutMs, signal, timer, waitsFor },
        () => (this.#closing ??= this.#upkeep.close()),
      )
    } finally {
      follower.stop()
    }
  }
}
