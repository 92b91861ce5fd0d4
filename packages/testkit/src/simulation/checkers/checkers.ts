/** The checkers of every log of a run: each log has a consensus and a tree of its own. */
import { decode, InvariantViolation, toHex } from '@cipherlog/core'
import { group0, successorStart } from '@cipherlog/format'
import type { Successor } from '@cipherlog/machine'
import type { WalContents } from '@cipherlog/storage'
import { reportingErrors } from '../world/override.ts'
import { LedgerChecker } from './ledger-checker.ts'
import { RaftChecker, type RaftCheckerOptions } from './raft-checker.ts'

interface LogCheckers {
  readonly group: Uint8Array
  readonly raft: RaftChecker
  readonly ledger: LedgerChecker
}

export class Checkers {
  readonly #logs = new Map<string, LogCheckers>()
  readonly #logTimeMax: RaftCheckerOptions['logTimeMax']
  readonly #onViolation: (error: unknown) => void
  readonly #damaged = new Set<string>()
  /** Origins of logs whose successors have begun. */
  readonly #ended = new Set<string>()
  /** Pairs of a replica and a group that it has left at some time. */
  readonly #left = new Set<string>()

  /** @param options - the options of the root log's checker. */
  constructor(options: RaftCheckerOptions, onViolation: (error: unknown) => void) {
    this.#logTimeMax = options.logTimeMax
    this.#onViolation = onViolation
    this.#add(group0, options.voters)
  }

  get root(): LogCheckers {
    return this.of(group0)
  }

  get logs(): readonly LogCheckers[] {
    return [...this.#logs.values()]
  }

  /** The checkers of a log that some replica has begun. */
  of(group: Uint8Array): LogCheckers {
    return this.#logs.get(toHex(group))!
  }

  /** A replica has left a group. */
  left(replica: string, group: Uint8Array): void {
    this.#left.add(`${replica} ${toHex(group)}`)
  }

  /**
   * A replica is about to begin a group by itself. If enough replicas that had left it did so, they would form a second
   * group.
   */
  beginning(replica: string, group: Uint8Array): void {
    if (!this.#left.has(`${replica} ${toHex(group)}`)) return
    this.#onViolation(new InvariantViolation('A node begins a group again that it has left.', { replica, group }))
  }

  /** A replica begins a log with the data of its predecessors, which have ended. */
  begin({ group, start, members: { members } }: Successor): LogCheckers {
    for (const { origin } of decode(successorStart, start).predecessors) this.#ended.add(origin)
    const voters = members.map(({ peerId }) => toHex(peerId))
    return this.#logs.get(toHex(group)) ?? this.#add(group, voters)
  }

  /**
   * A replica has answered a linearizable read. In another log there may have been newer values by then.
   * @param hadEnded - {@link hasEnded} when the read began.
   */
  answered(replica: string, origin: string, hadEnded: boolean): void {
    if (!hadEnded) return
    this.#onViolation(
      new InvariantViolation('A log answered a read after its successors had begun.', { replica, origin }),
    )
  }

  /** Whether a log has begun with the data of this one. */
  hasEnded(origin: string): boolean {
    return this.#ended.has(origin)
  }

  #add(group: Uint8Array, voters: readonly string[]): LogCheckers {
    const raft = reportingErrors(new RaftChecker({ voters, logTimeMax: this.#logTimeMax }), this.#onViolation)
    const checkers = { group, raft, ledger: reportingErrors(new LedgerChecker(), this.#onViolation) }
    for (const id of this.#damaged) raft.damaged(id)
    this.#logs.set(toHex(group), checkers)
    return checkers
  }

  /** A replica has opened its disk. */
  opened(id: string, contents: WalContents): void {
    for (const { group, raft } of this.#logs.values()) raft.opened(id, contents.group(group))
  }

  /** Bits of a replica's disk have changed. */
  damaged(id: string): void {
    this.#damaged.add(id)
    for (const { raft } of this.#logs.values()) raft.damaged(id)
  }
}
