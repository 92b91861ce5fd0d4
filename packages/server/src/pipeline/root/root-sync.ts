/**
 * Syncs a group with the root log, and answers its orders. The group's leader appends a `registry` entry at once when
 * there are new key events, and regularly while clients write, so that the group's view of the root log is less than a
 * minute old. Without the root log the group soon refuses commands, so that a revoked client cannot keep writing for
 * long.
 */
import {
  decode,
  equalBytes,
  errorCode,
  RefusedError,
  sleep,
  toHex,
  type Logger,
  type TimedClock,
} from '@cipherlog/core'
import { entryKinds, groupEntry } from '@cipherlog/format'
import {
  handOverProposal,
  membersProposal,
  registryProposal,
  type Ledger,
  type LogRole,
  type Proposal,
} from '@cipherlog/machine'
import { isRightOf } from '@cipherlog/registry'
import type { GroupMove } from '../membership/group-move.ts'
import { admit, isSecondLeaf, type Admitted } from '../propose/admission.ts'
import { jumpMsMin, steadyNow } from '../steady-clock.ts'
import type { RootLog } from './root-log.ts'

/** While clients write, an attestation of this age is renewed. The root log is signed again at the same interval. */
const renewMs = 20_000
/** If the root attestation is older than this, commands wait for a new one. At 60 s the ledger may refuse them. */
const staleMs = 45_000
/** The longest time that a command waits for an attestation. The ledger then decides about it. */
const staleWaitMsMax = 5_000
/** The size of a log that has applied nothing since its start. */
const firstBatchSize = 2
/** Entries that the group makes without a client. */
const ownKinds: readonly number[] = [entryKinds.registry, entryKinds.handOver, entryKinds.members, entryKinds.decisions]
/** Time until the next try after a failure, or while a key event is not published yet. */
const retryMs = 500
const pollMs = 50
/** Longest time for which a merge is postponed because the left group still copies values. */
const copyingMsMax = 10 * 60_000

export interface RootSyncOptions {
  readonly ledger: () => Ledger
  readonly root: RootLog
  readonly move: Pick<GroupMove, 'prepare' | 'isFinished' | 'finish'>
  readonly isLeader: () => boolean
  /** Resolves once the entry is applied. */
  readonly propose: (proposal: Proposal) => Promise<unknown>
  /** The checks of a leader before it appends. */
  readonly admit?: typeof admit | undefined
  readonly clock: TimedClock
  readonly logger: Logger
}

export class RootSync {
  readonly #options: RootSyncOptions
  #syncing: Promise<void> | undefined
  /** Whether clients have written since the last attestation. */
  #isWritten = false
  #retryAt = 0
  /** The newest log time, and the last moment at which this replica did not know it yet. */
  #newest = { logTime: 0, since: 0 }
  /** The time for which this object has existed, as of its last look at the log. */
  #elapsedMs = 0
  #lookedAt: { readonly monotonic: number; readonly steady: number }
  /** The newest order that this leader has synced. */
  #syncedOrder = 0
  /** The entry of the directory that this leader synced last. */
  #syncedEntry: Uint8Array = new Uint8Array(0)
  /** The newest merge that this leader has seen, and when it first saw it. */
  #merge = { order: 0, since: 0 }
  /** The newest order that this leader would have answered with a hand-over, if the group had had no locks. */
  #waitingOrder = 0

  constructor(options: RootSyncOptions) {
    this.#options = options
    this.#lookedAt = { monotonic: options.clock.monotonic(), steady: steadyNow(options.clock) }
  }

  /** As `admit`, but a command first waits for a new attestation if the current one is stale. */
  readonly admit: typeof admit = async (ledger, verifier, proposal, reserve, context) => {
    const { clock } = this.#options
    const isOwnStep = ownKinds.includes(proposal.kind) || isSecondLeaf(ledger, proposal)
    // A paused group applies no attestation, so its quarantine cannot wait for one.
    if (!isOwnStep && proposal.kind !== entryKinds.quarantine) {
      this.#isWritten = true
      const deadline = clock.monotonic() + staleWaitMsMax
      // An ended group gets no more attestations, and refuses at once.
      while (this.#age > staleMs && !this.#options.ledger().hasEnded && clock.monotonic() < deadline) {
        // After a pause, the first attestation may still have the signatures from before it. Then another one is due.
        this.#isWritten = true
        this.tick()
        await (this.#syncing ?? sleep(clock, pollMs))
      }
      // A group that is restored from a backup begins with the key events of that time, and lacks later revocations.
      if (this.#options.ledger().treeSize <= firstBatchSize) await this.#followFirst()
      const { announcedBackup } = this.#options.ledger().registry
      if (announcedBackup !== undefined) await this.#followBackup(announcedBackup)
    }
    const decide = this.#options.admit ?? admit
    let admitted: Admitted
    try {
      admitted = await decide(ledger, verifier, proposal, reserve, context)
    } catch (error) {
      if (!(error instanceof RefusedError) || !(await this.#awaitEvent(error))) throw error
      admitted = await decide(ledger, verifier, proposal, reserve, context)
    }
    const isPart = admitted.outcome === 'admitted' && admitted.admitted?.opened?.bundle.transaction !== undefined
    if (isPart && !isOwnStep) await this.#holdPart(proposal)
    return admitted
  }

  /** Whether a key event or the group's hand-over is due. Both need a moment without locks. */
  get #needsNoLocks(): boolean {
    const { ledger, root } = this.#options
    const { registry, role, range } = ledger()
    if (range === undefined) return false
    return registry.head.number < root.registryNumber || role.openOrder?.number === this.#waitingOrder
  }

  /**
   * Keeps a transaction's part out of the log while the group waits for its locks to end. Transactions that overlap would
   * otherwise keep it waiting forever.
   * @throws RefusedError `ERR_BUSY`; `ERR_GROUP_ENDED` after the hand-over.
   */
  async #holdPart(proposal: Proposal): Promise<void> {
    const { ledger, clock, isLeader } = this.#options
    if (!this.#needsNoLocks) return
    const deadline = clock.monotonic() + staleWaitMsMax
    while (this.#needsNoLocks && isLeader()) {
      if (clock.monotonic() > deadline) {
        throw new RefusedError(
          'ERR_BUSY',
          'The group accepts no new locks until a key event or its hand-over is complete; try again.',
        )
      }
      this.tick()
      await (this.#syncing ?? sleep(clock, pollMs))
    }
    const plan = ledger().plan(proposal)
    if (plan.outcome === 'refused') throw plan.error
  }

  /**
   * A client may have read from a group that has synced a newer key event, such as a backup. Its bundle names that
   * event, and waits here until this group has synced it too. If the root log on this node has no such event, the
   * bundle does not wait: the client retries soon, or has named a wrong event.
   * @returns whether that was the reason for the refusal, and the event is now synced.
   */
  async #awaitEvent({ code, details }: RefusedError): Promise<boolean> {
    const { registry: named } = details
    return code === 'ERR_REGISTRY_AHEAD' && typeof named === 'number' && (await this.#follow(named))
  }

  /**
   * Another group may have passed its backup point already, and this bundle may be the effect of a write there. The
   * bundle must then come after the backup point here too.
   * @throws RefusedError `ERR_GROUP_STALE`.
   */
  async #followBackup(announcement: number): Promise<void> {
    const { root, ledger } = this.#options
    if (ledger().hasEnded) return
    const backup = await root.newestBackup(announcement).catch((cause: unknown) => {
      throw errorCode(cause) === undefined ? cause : backupUnknown(cause)
    })
    if (!(await this.#follow(backup))) throw backupUnknown()
  }

  /** @throws RefusedError `ERR_GROUP_STALE` */
  async #followFirst(): Promise<void> {
    if (await this.#follow(this.#options.root.registryNumber)) return
    throw new RefusedError('ERR_GROUP_STALE', 'The group has just begun, and lacks the newest key events; try again.')
  }

  /** @returns whether the group has synced a key event, after a wait of a few seconds at most. */
  async #follow(event: number): Promise<boolean> {
    const { clock, root, ledger } = this.#options
    const deadline = clock.monotonic() + staleWaitMsMax
    const isSynced = (): boolean => ledger().registry.head.number >= event
    while (!isSynced() && event <= root.registryNumber && clock.monotonic() < deadline) {
      this.tick()
      await (this.#syncing ?? sleep(clock, pollMs))
    }
    return isSynced()
  }

  /**
   * Age of the newest attestation that the group has, in log time as the ledger counts it. The clock of this host may be wrong by
   * any amount. Each term begins with an entry, so a leader knows the log time.
   */
  get #age(): number {
    const { ledger, clock } = this.#options
    const { logTime, role } = ledger()
    if (logTime !== this.#newest.logTime) this.#newest = { logTime, since: this.#elapsedMs }
    const now = { monotonic: clock.monotonic(), steady: steadyNow(clock) }
    const [ranMs, passedMs] = [now.monotonic - this.#lookedAt.monotonic, now.steady - this.#lookedAt.steady]
    // The monotonic clock stops while the host sleeps, and log time does not.
    this.#elapsedMs += passedMs > ranMs + jumpMsMin ? passedMs : ranMs
    this.#lookedAt = now
    return logTime + this.#elapsedMs - this.#newest.since - (role.attestedAt ?? 0)
  }

  tick(): void {
    const { isLeader, ledger, root, clock, logger } = this.#options
    const age = this.#age
    if (this.#syncing !== undefined || clock.monotonic() < this.#retryAt || !isLeader()) return
    this.#syncing = this.#next(age)
      ?.catch((error: unknown) => {
        // The root log may not have published it yet, or this replica may no longer lead.
        logger.debug({ err: error }, 'the group could not sync with the root log')
        this.#retryAt = clock.monotonic() + retryMs
        // A backup's attestation has no entry, and only a newer one can follow it. Until that ends the move, clients
        // refuse the answers of a leader that leaves. So the root log must grow now.
        // It must also grow after an attestation from the future, which no later signature of the same size can follow.
        if (errorCode(error) === 'ERR_GROUP_WORD' && (ledger().role.isMoving || age < -staleMs))
          root.recordSoon(ledger().group)
      })
      .finally(() => {
        this.#syncing = undefined
      })
  }

  /** Starts the step that is due now. @param age - the age of the newest attestation. */
  #next(age: number): Promise<void> | undefined {
    const { ledger, root, move } = this.#options
    const { registry, group, hasEnded, signers, role, locks } = ledger()
    const { openOrder, answeredOrder, isMoving, waitsForNeighbour } = role
    // Nothing follows the answer that ends a group.
    if (hasEnded) return undefined
    const lacksEvents = registry.head.number < root.registryNumber
    if (lacksEvents && locks.size > 0) return undefined
    const isDue = lacksEvents || (this.#isWritten && age >= renewMs)
    const members = signers.sets.at(-1)!.set.members.map(({ peerId }) => toHex(peerId))
    if (openOrder !== undefined) {
      if (isDue || age > staleMs) return this.#sync()
      if (waitsForNeighbour) return root.hasNeighbourAnswered(group) ? this.#sync() : undefined
      if (this.#isTooEarly(openOrder)) return undefined
      // An ended group cannot leave a joint configuration, and the removed node would wait for that forever.
      const mustFinish = openOrder.change.type !== 'move' && !move.isFinished(members)
      if (mustFinish) return move.finish(members)
      if (openOrder.change.type === 'move' || locks.size === 0) return this.#answer(openOrder)
      this.#waitingOrder = openOrder.number
      return undefined
    }
    const ordered = root.orderOf(group) ?? 0
    // The directory has the new members once the order is not open there any more.
    const hasMoved = isMoving && ordered !== answeredOrder?.order
    if (isDue || hasMoved || ordered > this.#syncedOrder) return this.#sync()
    return isMoving || move.isFinished(members) ? undefined : move.finish(members)
  }

  /**
   * The successor of a merge would first have to finish the left group's copying, and no group would serve meanwhile.
   * So the right group, which ends first, keeps serving until the copying is done.
   */
  #isTooEarly({ number, change }: NonNullable<LogRole['openOrder']>): boolean {
    const { ledger, root, clock } = this.#options
    if (!isRightOf({ change }, ledger().group)) return false
    if (this.#merge.order !== number) this.#merge = { order: number, since: clock.monotonic() }
    return root.isLeftCopying(ledger().group) && clock.monotonic() < this.#merge.since + copyingMsMax
  }

  /** A group answers only while it is in sync with the root log, which must record the answer. */
  async #answer({ number: order, change }: NonNullable<LogRole['openOrder']>): Promise<void> {
    const { propose, move, clock } = this.#options
    const accepted = change.type === 'move' ? await move.prepare({ number: order, change }) : true
    if (accepted === undefined) {
      this.#retryAt = clock.monotonic() + retryMs
      return
    }
    const proposal = change.type === 'move' ? membersProposal : handOverProposal
    await propose(proposal({ version: 1, order, accepted }))
  }

  async #sync(): Promise<void> {
    const { ledger, root, propose, clock } = this.#options
    const { group, registry } = ledger()
    const known = registry.head.number
    const attestation = (await root.backupAttestation(known)) ?? (await root.attestation(group))
    const { entry, neighbour } = attestation
    const isNewEntry = entry !== undefined && !equalBytes(entry.entry, this.#syncedEntry)
    const entries =
      entry === undefined || (!isNewEntry && neighbour === undefined) ? [] : [entry, neighbour ?? []].flat()
    const leaf = {
      version: 1 as const,
      rootBatchRecord: attestation.batchRecord,
      tlogProof: attestation.tlogProof,
      ...(attestation.cosignersNumber > known ? { policyChain: attestation.policyChain } : {}),
      ...(entries.length > 0 ? { entries } : {}),
    }
    await propose(registryProposal(leaf, await root.keyEvents(known + 1, attestation.registryNumber - known)))
    if (entry !== undefined)
      this.#syncedOrder = Math.max(this.#syncedOrder, decode(groupEntry, entry.entry).order?.number ?? 0)
    if (isNewEntry) this.#syncedEntry = entry.entry
    // The newest directory is not published yet.
    if (entry === undefined) this.#retryAt = clock.monotonic() + retryMs
    this.#isWritten = false
  }
}

function backupUnknown(cause?: unknown): RefusedError {
  const message = 'A backup is announced, and the group cannot sync with the root log; try again when it can.'
  return new RefusedError('ERR_GROUP_STALE', message, { cause })
}
