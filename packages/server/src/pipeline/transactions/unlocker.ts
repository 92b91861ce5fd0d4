/**
 * Ends the locks of a group, on its leader. It brings in the root log's decisions, and proposes each committed bundle a
 * second time (docs/internals/design.md "Transactions across groups").
 *
 * Every step follows from the group's state alone, because the client and the previous leader may both be gone.
 */
import { DecodeError, type Logger, type TimedClock } from '@cipherlog/core'
import type { DecisionsLeaf } from '@cipherlog/format/decisions'
import { transactionMsMax } from '@cipherlog/format/transaction'
import { decisionsProposal, isTooLate, type Ledger, type Lock, type Proposal } from '@cipherlog/machine'
import type { RootLog } from '../root/root-log.ts'
import type { RootTree } from './root-decisions.ts'

/** Without news from the root log, the locks are looked at again after this time. */
const pollMs = 250
/** Time until the next try after a failure. */
const retryMs = 250
/** The root log records a group's checkpoint on request at most once in this time. */
const nudgeMs = 1_000
/** Second leaves in flight. They share the leader's budget with the clients' bundles. */
const secondLeavesMax = 128

export interface UnlockerOptions {
  readonly ledger: () => Ledger
  readonly root: Pick<RootLog, 'decisions' | 'recordSoon'>
  readonly isLeader: () => boolean
  /** Resolves once the entry is applied. @param publish - its batch is closed soon. */
  readonly propose: (proposal: Proposal, publish: boolean) => Promise<unknown>
  readonly clock: TimedClock
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

export class Unlocker {
  readonly #options: UnlockerOptions
  #isWorking = false
  #retryAt = 0
  #nudgeAt = 0
  /** When the deadline of each lock passes, by its digest. The monotonic clock is used, because the wall clock may be wrong. */
  readonly #overdueAt = new WeakMap<Uint8Array, number>()

  constructor(options: UnlockerOptions) {
    this.#options = options
  }

  /** Starts the work if there is any. It then continues until the group has no locks, or the root log has no news. */
  tick(): void {
    const { clock, logger, onFatal } = this.#options
    if (this.#isWorking || !this.#hasWork || clock.monotonic() < this.#retryAt) return
    this.#isWorking = true
    void this.#work()
      .catch((error: unknown) => {
        if (error instanceof DecodeError) return onFatal(error)
        // The root log may not be published here yet or wait for a repair, or this replica may have lost its leadership.
        logger.debug({ err: error }, 'the group could not end its locks')
        this.#retryAt = clock.monotonic() + retryMs
      })
      .finally(() => (this.#isWorking = false))
  }

  get #hasWork(): boolean {
    return this.#options.ledger().locks.size > 0 && this.#options.isLeader()
  }

  async #work(): Promise<void> {
    const { ledger, root, propose } = this.#options
    // A tick may come while an entry is being applied.
    await Promise.resolve()
    while (this.#hasWork) {
      const { publishedSize } = root.decisions
      const { locks } = ledger()
      const committed = locks.all.filter((lock) => lock.committed).slice(0, secondLeavesMax)
      const applying = committed.map((lock) => propose(locks.proposalOf(lock), false))
      const [hasLearned] = await Promise.all([this.#learn(), ...applying])
      // The root log's replica waits for nothing once it has stopped, so only the next tick may look again.
      if (!hasLearned && committed.length === 0 && !(await root.decisions.grown(publishedSize, pollMs))) return
    }
  }

  /** Brings in what the root log says about the undecided locks. @returns false if it says nothing new. */
  async #learn(): Promise<boolean> {
    const { ledger, root, propose } = this.#options
    const { locks, registry, group } = ledger()
    const undecided = locks.all.filter((lock) => !lock.committed)
    if (undecided.length === 0) return false
    const known = registry.head.number
    const tree = await root.decisions.tree(known)
    // Locks that can no longer commit come first. A steady flow of new decisions would otherwise keep them waiting.
    const late = undecided.filter((lock) => isTooLate(lock, known, tree.record))
    const overdue = late.length === 0 ? this.#dueForNudge(undecided) : []
    // An idle root log's time stands still. Recording this group advances it, and the next `decisions` leaf gives it a new
    // checkpoint of the group to record.
    if (overdue.length > 0) root.recordSoon(group)
    const ids = undecided.map(({ id }) => id)
    const leaf =
      (await this.#searchAll([...late, ...overdue], known, tree)) ??
      (await root.decisions.prove(await root.decisions.recent(ids, tree), tree))
    if (leaf !== undefined) await propose(decisionsProposal(leaf), overdue.length > 0)
    return leaf !== undefined
  }

  /** The locks whose deadline has passed by this node's clock; none if the root log was asked to grow a moment ago. */
  #dueForNudge(undecided: readonly Lock[]): readonly Lock[] {
    const { ledger, clock } = this.#options
    const now = clock.monotonic()
    const overdue = undecided.filter(({ digest, deadline }) => {
      const at = this.#overdueAt.get(digest) ?? now + Math.min(deadline - ledger().logTime, transactionMsMax)
      this.#overdueAt.set(digest, at)
      return now > at
    })
    if (overdue.length === 0 || now < this.#nudgeAt) return []
    this.#nudgeAt = now + nudgeMs
    return overdue
  }

  /**
   * The next batches in which the root log could have decided about these locks. Together such leaves prove that it has not.
   * Undefined if the group has seen them all.
   */
  async #searchAll(locks: readonly Lock[], known: number, tree: RootTree): Promise<DecisionsLeaf | undefined> {
    const { decisions } = this.#options.root
    if (locks.length === 0) return undefined
    const starts = locks.flatMap(({ undecidedIn }) => undecidedIn ?? [])
    const deadlines = locks.flatMap(({ undecidedIn, deadline }) => (undecidedIn === undefined ? deadline : []))
    if (deadlines.length > 0) starts.push(await decisions.firstLeafAt(Math.min(...deadlines) - transactionMsMax, tree))
    const batches = decisions.batchesFrom(Math.min(...starts), tree)
    return decisions.prove(batches, tree, ({ record }) => locks.every((lock) => isTooLate(lock, known, record)))
  }
}
