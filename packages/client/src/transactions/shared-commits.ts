/**
 * Lets concurrent transactions of one handle share a two-phase commit. Each prepare is a bundle of its own and a session has one
 * bundle in flight, so they would otherwise prepare one after another. To the logs, a shared commit is one transaction.
 *
 * Invariants: transactions share a commit only if they have the same groups and none writes a key that another one uses. A
 * transaction whose caller has left before the commit is sent does not commit.
 */
import { errorCode, toHex } from '@cipherlog/core'
import { commandsPerBundleMax, verdictName, verdicts } from '@cipherlog/format'
import { checkOperation } from '@cipherlog/registry'
import { cancellable, withDeadline, type Deadline } from '../model/deadline.ts'
import { noResult, RejectedError } from '../model/errors.ts'
import type { AtomicWrite } from '../values/atomic.ts'
import type { OpenLog } from '../trust/logs.ts'
import { ofOneCommand, type CommandOutcome } from '../write/bundler.ts'
import type { Writer } from '../write/writer.ts'
import { appliedWrites, awaitAppends, isAppend } from './applied-parts.ts'
import { Conflict, outcomeUnknown, type Committed, type Part } from './outcomes.ts'
import { TwoPhase } from './two-phase.ts'

/** A transaction across groups, ready to be sent. */
export interface Sealed {
  readonly parts: readonly Part[]
  readonly writeCount: number
  /** The size of all commands. */
  readonly bytes: number
  readonly deadline: Deadline | undefined
}

type Outcome = Committed | Conflict

interface Member extends Sealed {
  readonly outcome: PromiseWithResolvers<Outcome>
}

/** The transactions that wait for the prepares of the same groups. */
interface Queue {
  readonly logs: readonly OpenLog[]
  readonly members: Member[]
}

/** The conflict of a transaction that has failed because of another one in its commit. */
const sharedFailure = new Conflict(verdictName(verdicts.atomic))

export class SharedCommits {
  readonly #writer: Writer
  readonly #twoPhase: TwoPhase
  readonly #bytesMax: () => number
  readonly #queues = new Set<Queue>()
  /** One conflict fails all members. The limit halves with each failure and grows by one with each success. */
  #membersMax = commandsPerBundleMax

  /** @param bytesMax - the size limit of one transaction. */
  constructor(writer: Writer, bytesMax: () => number) {
    this.#writer = writer
    this.#twoPhase = new TwoPhase(writer)
    this.#bytesMax = bytesMax
  }

  /** @param mayShare - false for a repeated attempt, which is likely to fail again and must learn its own fault. */
  async commit(sealed: Sealed, mayShare: boolean): Promise<Outcome> {
    await this.#twoPhase.checkMayLock(sealed.parts, sealed.deadline)
    if (!mayShare) return this.#commitAlone(sealed)
    const member: Member = { ...sealed, outcome: Promise.withResolvers() }
    const logs = sealed.parts.map((part) => part.log)
    const isOwn = (queue: Queue) => queue.logs.length === logs.length && logs.every((log) => queue.logs.includes(log))
    const queue = [...this.#queues].find(isOwn)
    if (queue === undefined) void this.#run({ logs, members: [member] })
    else queue.members.push(member)
    return member.outcome.promise
  }

  async #run(queue: Queue): Promise<void> {
    this.#queues.add(queue)
    // Transactions of the same tick go together.
    await Promise.resolve()
    while (queue.members.length > 0) {
      const members = this.#take(queue.members)
      if (members.length === 0) continue
      const answered = Promise.withResolvers<void>()
      const outcomes =
        members.length === 1
          ? [this.#commitAlone(members[0]!, answered.resolve)]
          : this.#commitTogether(queue.logs, members, answered.resolve)
      members.forEach(({ outcome }, i) => outcome.resolve(outcomes[i]!))
      // An error goes to the members' callers.
      void outcomes[0]!.then((outcome) => this.#adapt(members.length, outcome), noResult).finally(answered.resolve)
      await answered.promise
    }
    this.#queues.delete(queue)
  }

  #adapt(members: number, outcome: Outcome): void {
    if (!(outcome instanceof Conflict)) this.#membersMax = Math.min(this.#membersMax + 1, commandsPerBundleMax)
    else if (members > 1) this.#membersMax = Math.floor(members / 2)
  }

  /** Takes the members of the next commit. One that would meet their locks gets its conflict at once. */
  #take(waiting: Member[]): Member[] {
    const members: Member[] = []
    const isWritten = new Map<string, boolean>()
    let [commands, bytes, seen] = [0, 0, 0]
    for (const member of waiting) {
      const own = member.parts.flatMap((part) => part.commands)
      const fits = commands + own.length <= commandsPerBundleMax && bytes + member.bytes <= this.#bytesMax()
      if (members.length === this.#membersMax || (members.length > 0 && !fits)) break
      seen++
      // Appends conflict with nothing.
      const keyed = own.filter(({ place }) => place.machine === 'kv')
      const locked = keyed.find(
        (write) => isWritten.has(keyOf(write)) && (isWrite(write) || isWritten.get(keyOf(write))),
      )
      if (hasLeft(member)) member.outcome.reject(member.deadline!.signal.reason)
      else if (locked !== undefined) member.outcome.resolve(new Conflict(verdictName(verdicts.locked), locked))
      else {
        members.push(member)
        for (const write of keyed) isWritten.set(keyOf(write), isWrite(write))
        commands += own.length
        bytes += member.bytes
      }
    }
    waiting.splice(0, seen)
    return members
  }

  async #commitAlone(sealed: Sealed, onAnswered?: () => void): Promise<Outcome> {
    const prepared = await this.#twoPhase.prepare(sealed.parts, sealed.deadline, onAnswered)
    if (prepared instanceof Conflict) return prepared
    const id = await this.#twoPhase.decide(prepared, sealed.deadline)
    return id instanceof Conflict ? id : this.#committed(id, sealed, prepared.outcomes)
  }

  /** The steps run without a deadline, so that the timeout of one member leaves no other one with an unknown outcome. */
  #commitTogether(logs: readonly OpenLog[], members: readonly Sealed[], onAnswered: () => void): Promise<Outcome>[] {
    const partsIn = (log: OpenLog) => members.map(({ parts }) => parts.find((part) => part.log === log)!)
    const joined = logs.map((log) => this.#join(partsIn(log)))
    const prepared = this.#twoPhase.prepare(joined, undefined, onAnswered).catch(asSharedFailure)
    // All members learn in one step that the commit is sent, so none can leave between the check and the commit.
    const outcomes = prepared.then((all): (Promise<Outcome> | Outcome)[] => {
      if (all instanceof Conflict) return members.map(() => sharedFailure)
      if (members.some(hasLeft)) {
        this.#twoPhase.abort(all)
        return members.map(() => sharedFailure)
      }
      const decided = this.#twoPhase.decide(all, undefined)
      const rest = all.outcomes.map((each) => [...each])
      return members.map(async (member) => {
        const own = member.parts.map(({ log, commands }) => rest[logs.indexOf(log)]!.splice(0, commands.length))
        const id = await this.#unlessLeft(member, decided)
        return id instanceof Conflict ? id : this.#committed(id, member, own)
      })
    })
    return members.map(async (_, i) => (await outcomes)[i]!)
  }

  #join(parts: readonly Part[]): Part {
    return {
      log: parts[0]!.log,
      sealed: parts.flatMap(({ sealed }) => sealed),
      commands: parts.flatMap(({ commands }) => commands),
      indexes: parts.flatMap(({ indexes }) => indexes),
    }
  }

  /** Waits for a commit that was sent. */
  async #unlessLeft<T>(member: Sealed, decided: Promise<T>): Promise<T> {
    try {
      return await cancellable(member.deadline, (signal) => withDeadline(this.#writer.clock, { signal }, () => decided))
    } catch (error) {
      throw hasLeft(member) ? outcomeUnknown(error) : error
    }
  }

  #committed(id: string, { parts, writeCount }: Sealed, prepared: readonly (readonly CommandOutcome[])[]): Committed {
    const [{ done }, all] = [this.#writer, { parts, prepared, writeCount }]
    const hasAppends = parts.some(({ commands }) => commands.some(isAppend))
    return {
      id,
      writes: (options) => appliedWrites(done, all, options),
      ...(hasAppends && { awaitAppends: (options) => awaitAppends(done, all, options) }),
    }
  }
}

const hasLeft = ({ deadline }: Sealed): boolean => deadline?.signal.aborted === true
const isWrite = ({ place }: AtomicWrite): boolean => place.op !== checkOperation
const keyOf = ({ namespace, place }: AtomicWrite): string => `${toHex(place.key!)} ${namespace}`

/** An error that one command can cause must reach only its own transaction, which gets it when it is repeated alone. */
function asSharedFailure(error: unknown): Conflict {
  const isOfOne =
    error instanceof RejectedError || error instanceof RangeError || ofOneCommand.has(errorCode(error) ?? '')
  if (!isOfOne) throw error
  return sharedFailure
}
