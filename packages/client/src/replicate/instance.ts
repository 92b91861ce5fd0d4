/** Joins a replay to the log: it follows the partition, and gives the sender of each record its result. */
import { CipherlogError, equalBytes, ProposalOutcomeUnknownError, toHex } from '@cipherlog/core'
import type { Tags } from '@cipherlog/value/content'
import type { Deadline } from '../model/deadline.ts'
import type { AppendLog } from '../values/append-log.ts'
import type { LogContext } from '../watch/log-entry.ts'
import { timeOfListedErasure } from '../watch/partition-history.ts'
import { AcceptedLosses } from '../watch/proven/accepted-losses.ts'
import { Follower, type FollowedScope } from '../watch/proven/follower.ts'
import type { Writer } from '../write/writer.ts'
import type { AnyMachine } from './definition.ts'
import type { MachineState } from './machine-state.ts'
import {
  packProposal,
  partitionOfSnapshots,
  tagsOfKind,
  type Proposal,
  type Report,
  type Request,
  withKeyLife,
} from './records.ts'
import { partitionErased, Replay } from './replay.ts'
import type { Bookmark, Snapshots } from './snapshots.ts'

export interface InstanceContext {
  readonly log: LogContext
  readonly writer: Writer
  readonly records: AppendLog<unknown>
  readonly machine: AnyMachine
  /** The partition of the records. */
  readonly scope: FollowedScope
  readonly snapshots: Snapshots | undefined
  readonly every: number | undefined
}

/** The state from which an instance begins. */
export interface Beginning {
  readonly held: MachineState
  /** The cursor after which the state lacks commands. Default: the beginning of the log. */
  readonly after: string | undefined
  /** The size of its snapshot in bytes, or 0. */
  readonly size: number
  readonly bookmark?: Bookmark | undefined
}

type Sender = PromiseWithResolvers<unknown>

export class Instance {
  readonly replay: Replay
  readonly follower: Follower
  /** A proven cursor. The state includes every command up to it, and no other. */
  cursor: string | undefined
  /** Called after each leaf, while the state is still that of the leaf. */
  onLeaf = (): void => undefined
  readonly #context: InstanceContext
  /** By the ids of their records. */
  readonly #senders = new Map<string, Sender>()
  readonly #idPrefix: string
  #ids = 0
  /** The erasure by a restore that came before all commands of the state, and the number of key events that were searched for it. */
  #listed: { readonly at: number | undefined; readonly events: number }

  /** @param comparesFrom - as {@link Replay.comparesFrom}. */
  constructor(context: InstanceContext, { held, after }: Beginning, comparesFrom: number) {
    const { log, writer, records, machine, scope } = context
    const selectionOf = (tags: Tags) => writer.names.selectionOf(records, tags)
    const { client: self } = writer
    this.#context = context
    this.#idPrefix = toHex(writer.random.bytes(12))
    this.replay = new Replay(held, {
      machine,
      comparisons: Object.values(tagsOfKind).map((tags) => selectionOf(tags)),
      onRecord: (id, client, result) => {
        const sender = this.#senders.get(id)
        // Another reader can guess the next id.
        if (sender === undefined || !equalBytes(client, self)) return
        try {
          sender.resolve(result())
        } catch (rejection) {
          sender.reject(rejection)
        }
      },
    })
    this.replay.comparesFrom = comparesFrom
    this.cursor = after
    this.#listed = { at: timeOfListedErasure(log, records), events: log.view.logs.root.view.events.length }
    // All instances must leave out the same records, so only the machine's own list can accept a loss.
    const losses = new AcceptedLosses(machine.skip)
    this.follower = new Follower({ ...log, losses }, scope, after, (leaves, cursor) => {
      for (const leaf of leaves) {
        this.#checkRestores(leaf.position)
        this.replay.apply(leaf)
        this.onLeaf()
      }
      this.#checkRestores(cursor)
      this.cursor = cursor
    })
    void this.follower.ended.then(() => {
      for (const { reject } of this.#senders.values()) reject(outcomeUnknown(this.follower.error))
    })
  }

  /** The restore of a group can repeat an erasure that this instance had not read yet. The log then has no command for it. */
  #checkRestores(position: string): void {
    const { log, records, scope } = this.#context
    const events = log.view.logs.root.view.events.length
    if (events === this.#listed.events) return
    const at = timeOfListedErasure(log, records)
    if (at !== this.#listed.at && this.replay.held.count > 0)
      throw partitionErased(position, partitionOfSnapshots(records.namespace, scope.selection!.partition))
    this.#listed = { at, events }
  }

  newId(): string {
    return `${this.#idPrefix}${(this.#ids++).toString(36)}`
  }

  /** Asks all instances to compare their states. */
  async request(): Promise<void> {
    const { version, keyLifeMs } = this.#context.machine
    await this.send(['compare', withKeyLife(this.newId(), keyLifeMs), version, this.replay.held.count])
  }

  /** @returns whether this report was the first, and so has decided. */
  async report(count: number, hash: string): Promise<boolean> {
    const { version, keyLifeMs } = this.#context.machine
    return (await this.send(['report', withKeyLife(this.newId(), keyLifeMs), version, count, hash])) === true
  }

  /** Waits until each record that is under way has its result or its error. */
  async drain(): Promise<void> {
    await Promise.allSettled(Array.from(this.#senders.values(), ({ promise }) => promise))
  }

  /** @throws the error with which the machine has stopped. */
  requireRunning(): void {
    if (this.follower.error !== undefined) throw this.follower.error as Error
  }

  /** Appends a record, and waits until this instance has applied it. Without a deadline, it waits for `proposeMsMax` more. */
  async send(record: Proposal | Request | Report, deadline?: Deadline): Promise<unknown> {
    this.requireRunning()
    const { log, records, writer } = this.#context
    const [value, tags] = record[0] === 'propose' ? [packProposal(record)] : [record, tagsOfKind[record[0]]]
    const [id, sender, signal] = [record[1], Promise.withResolvers<unknown>(), deadline?.signal]
    const giveUp = (): void => sender.reject(outcomeUnknown(signal?.reason ?? notApplied()))
    let cancelTimer: (() => void) | undefined
    const onAppended = (): void => {
      if (!this.#senders.has(id)) return
      if (signal === undefined)
        cancelTimer = log.replicas.limitClock('proposeMsMax').after(writer.done.proposeMsMax, giveUp)
      else if (signal.aborted) giveUp()
      else signal.addEventListener('abort', giveUp)
    }
    // Only the append knows whether the record was sent before the deadline.
    deadline?.selfCancelling.add(sender)
    const onFailure = (error: unknown): void => {
      const cause: unknown = signal?.reason ?? error
      sender.reject(error instanceof ProposalOutcomeUnknownError ? outcomeUnknown(cause) : cause)
    }
    this.#senders.set(id, sender)
    records.append(value, { tags, signal }).then(onAppended, onFailure)
    try {
      return await sender.promise
    } finally {
      this.#senders.delete(id)
      cancelTimer?.()
    }
  }
}

function notApplied(): CipherlogError {
  return new CipherlogError('ERR_TIMEOUT', 'The log has accepted the command, but has not proven it in time.')
}

function outcomeUnknown(cause: unknown): ProposalOutcomeUnknownError {
  const advice = 'The command may have been appended; repeat it with the same idempotency key to learn its result.'
  const hasReason = cause instanceof Error && !(cause instanceof ProposalOutcomeUnknownError)
  return Object.assign(new ProposalOutcomeUnknownError(hasReason ? `${advice} ${cause.message}` : advice), { cause })
}
