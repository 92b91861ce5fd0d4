/**
 * Takes committed entries in order, verifies and applies each, and hands the leaves to the trail. It handles one entry
 * at a time, and nothing else changes the ledger. A plan is therefore still valid when its proofs have been checked.
 *
 * A fault of this machine (verifier, evaluator, disk) is no verdict: `run` rejects, and the node must stop. After three
 * stops at an entry the loop pauses before it, while the log continues, until operators have quarantined the entry. The
 * quarantine is a later entry, so the loop looks ahead for one before every entry.
 */
import { CipherlogError, errorCode, invariant, toHex, sleep, type Logger, type TimedClock } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { decodeMembershipChange, entryKinds, mark, markReasons, verdicts, type NamedAddress } from '@cipherlog/format'
import { type ClosedBatch, type EntryStamp, type Leaf, type Ledger } from '@cipherlog/machine'
import { type ProofVerifier } from '@cipherlog/proof'
import { snapshotsByBytesSince } from '@cipherlog/registry'
import { type CommittedEntry, type Replicator } from '../../replicator.ts'
import { ApplyGuard, type ApplyMarker } from './apply-guard.ts'
import { proposalIn, tryDecode } from './log-entries.ts'
import { type PendingProposals } from '../propose/proposals.ts'
import { PositionWaiters } from '../position-waiters.ts'
import { stopping } from '../unavailable.ts'

/** How often a paused loop looks for a quarantine. */
const pausedPollMs = 100
/** Errors that name their remedy. Trying the entry again does no harm. */
const expected: ReadonlySet<string> = new Set(['ERR_RULES_UNKNOWN', 'ERR_MACHINE_UNKNOWN', 'ERR_QUARANTINE_APPLIED'])
const proposalKinds: ReadonlySet<number> = new Set([
  entryKinds.keyEvent,
  entryKinds.sessionOpening,
  entryKinds.commandBundle,
  entryKinds.quarantine,
  entryKinds.handOver,
  entryKinds.checkpoints,
  entryKinds.order,
  entryKinds.members,
  entryKinds.registry,
])

/** The kinds of entries that operators can quarantine. */
const quarantinableKinds: ReadonlySet<number> = new Set([
  entryKinds.keyEvent,
  entryKinds.sessionOpening,
  entryKinds.commandBundle,
])

/** Entries are taken from the log in pieces of about this size. */
const piecesBytesMax = 4 * 1024 * 1024

export interface AppliedEntry {
  /** SHA-256 of the entry's signed bytes. */
  readonly digest: Uint8Array
  readonly verdicts: readonly number[]
  readonly durationMs: number
  /** The part of `durationMs` in which proofs were checked. */
  readonly verifyMs: number
}

export interface ApplyLoopOptions {
  readonly ledger: Ledger
  readonly replicator: Replicator
  readonly verifier: ProofVerifier
  readonly proposals: PendingProposals
  readonly logger: Logger
  /** Called with every leaf, in order, before its answer is given. */
  readonly onLeaf: (leaf: Leaf) => void
  /** Called with every closed batch, after its record's leaf and before the next entry is applied. */
  readonly onClosed: (closed: ClosedBatch) => void
  /**
   * Called when the log asks for a snapshot and there are no new leaves. The snapshot is of the newest batch record.
   */
  readonly onSnapshotWanted: () => void
  /** Called with the addresses in an entry, before the next entry is applied. */
  readonly onAddresses: (addresses: readonly NamedAddress[]) => void
  /** Awaited after every entry. It bounds how far the writes to disk may lag behind the answers. */
  readonly backpressure: () => Promise<void> | undefined
  readonly onApplied: (entry: AppliedEntry) => void
  readonly onRefused: (code: string) => void
  readonly clock: TimedClock
  readonly marker: ApplyMarker
  /** The version of this software. A different version retries an entry at which this one stopped. */
  readonly software: string
}

/** The entry before which a replica has paused. */
export interface PausedEntry {
  readonly index: number
  readonly kind: number
  /** SHA-256 of its signed array, as a quarantine names it; undefined if the entry cannot be quarantined. */
  readonly digest: Uint8Array | undefined
}

export class ApplyLoop {
  readonly #options: ApplyLoopOptions
  readonly #stopped = new AbortController()
  readonly #waiting: PositionWaiters
  /** Index up to which quarantines were read. */
  #lookedTo = 0
  #paused: PausedEntry | undefined
  /**
   * The index of the last entry that was reported to the replicator as applied. The ledger is ahead of it while an
   * entry is being applied.
   */
  #reached: number

  constructor(options: ApplyLoopOptions) {
    this.#options = options
    this.#waiting = new PositionWaiters(options.clock)
    this.#reached = options.ledger.appliedIndex
  }

  /** Runs until {@link stop} or until the replicator stops; rejects when the node must stop. */
  async run(): Promise<void> {
    const { ledger, replicator, backpressure, marker, software } = this.#options
    const logTo = replicator.status().lastIndex
    const guard = await ApplyGuard.begin(marker, { from: ledger.appliedIndex, logTo, software })
    while (!this.#ending) {
      const entries = await replicator.committed(ledger.appliedIndex + 1, piecesBytesMax, this.#stopped.signal)
      if (entries.length === 0) break
      for (const entry of entries) {
        if (this.#ending) break
        invariant(entry.index === ledger.appliedIndex + 1, 'Committed entries came with a gap.', { index: entry.index })
        const guarded = { index: entry.index, digest: entry.digest }
        await this.#lookAhead(entry.index)
        if (guard.refuses(guarded) && !(await this.#awaitQuarantine(entry))) break
        await guard.before(guarded)
        try {
          await this.#apply(entry)
        } catch (error) {
          // The error itself says whether to try again or to install other software, so the entry is not suspect.
          if (expected.has(errorCode(error) ?? '')) await guard.end()
          else await guard.failed(guarded)
          throw error
        }
        replicator.appliedUpTo(entry.index)
        this.#reached = entry.index
        this.#waiting.reached(entry.index)
        await backpressure()
      }
      await guard.passed()
    }
    await guard.end()
  }

  get #ending(): boolean {
    return this.#stopped.signal.aborted
  }

  /** The entry before which applying has paused; undefined if it has not paused. */
  get paused(): PausedEntry | undefined {
    return this.#paused
  }

  /**
   * The digest by which a quarantine names a committed entry; undefined if there is no such entry or it cannot be
   * quarantined.
   */
  async digestAt(index: number): Promise<Uint8Array | undefined> {
    const { replicator } = this.#options
    if (index > replicator.status().commitIndex) return undefined
    const [entry] = await replicator.committed(index, 1, this.#stopped.signal)
    return entry === undefined ? undefined : digestOf(entry)
  }

  /** Tells the ledger which later entries are quarantines, as far as the log is committed. */
  async #lookAhead(index: number): Promise<void> {
    const { replicator, ledger, logger } = this.#options
    for (const at of replicator.quarantines(Math.max(index, this.#lookedTo) + 1)) {
      const [entry] = await replicator.committed(at, 1, this.#stopped.signal)
      if (entry === undefined) return
      const proposal = proposalIn(entry)?.proposal
      const named = proposal && ledger.lookAhead(proposal.signed, at)
      if (named !== undefined) logger.warn({ logIndex: named.index, by: at }, 'operators have quarantined an entry')
      this.#lookedTo = at
    }
  }

  /** Waits until operators have quarantined this entry. Returns false if the loop was stopped first. */
  async #awaitQuarantine(entry: CommittedEntry): Promise<boolean> {
    const { ledger, clock, logger } = this.#options
    const digest = digestOf(entry)
    while (digest === undefined || !ledger.isQuarantined({ index: entry.index, digest })) {
      if (this.#ending) return false
      if (this.#paused === undefined) {
        this.#paused = { index: entry.index, kind: entry.kind, digest }
        this.#waiting.reached(Infinity)
        logger.error(
          { logIndex: entry.index, kind: entry.kind, digest: digest && toHex(digest) },
          'applying has paused: this replica stopped three times at this entry; install a version that can apply it, or have operators quarantine it',
        )
      }
      await sleep(clock, pausedPollMs)
      // A quarantine that names an earlier entry, applied in this run, throws here. The next run begins before that
      // entry.
      if (!this.#ending) await this.#lookAhead(entry.index)
    }
    this.#paused = undefined
    return true
  }

  stop(): void {
    this.#stopped.abort()
    this.#waiting.reached(Infinity)
  }

  /**
   * Resolves once everything up to `index` is applied.
   * @throws CipherlogError `ERR_UNAVAILABLE` if the replica stops or has paused.
   */
  async reached(index: number): Promise<void> {
    if (this.#reached >= index) return
    if (!this.#ending && this.#paused === undefined) await this.#waiting.wait(index)
    if (this.#ending) throw stopping()
    if (this.#paused === undefined || this.#reached >= index) return
    throw new CipherlogError('ERR_UNAVAILABLE', 'The replica has paused before an entry; ask another one.')
  }

  async #apply(entry: CommittedEntry): Promise<void> {
    const { ledger } = this.#options
    const stamp: EntryStamp = { logIndex: entry.index, logTime: entry.time }
    if (proposalKinds.has(entry.kind)) return this.#applyProposal(entry, stamp)
    switch (entry.kind) {
      case entryKinds.noOp:
        ledger.skip(stamp)
        return
      case entryKinds.membership:
        // The core has already applied the change of membership. Only the addresses remain to be kept.
        this.#options.onAddresses(decodeMembershipChange(entry.payload).addresses)
        ledger.skip(stamp)
        return
      case entryKinds.mark: {
        const reason = tryDecode(mark, entry.payload)?.reason
        const wantsSnapshot = reason === markReasons.snapshot
        // Under older rules this reason is invalid, because older software does not know it.
        if (reason === undefined || (wantsSnapshot && ledger.registry.rulesVersion < snapshotsByBytesSince)) {
          this.#undecodable(stamp)
        } else await this.#close(stamp, wantsSnapshot)
        return
      }
      default:
        throw new CipherlogError(
          'ERR_RULES_UNKNOWN',
          `The log holds an entry of kind ${entry.kind}, which this software does not know; install a newer version.`,
        )
    }
  }

  /** Only a faulty leader appends such an entry. It produces no leaf and no state, on every replica. */
  #undecodable(stamp: EntryStamp): void {
    const { ledger, logger, onRefused } = this.#options
    logger.warn({ logIndex: stamp.logIndex }, 'an undecodable entry has no effect')
    ledger.skip(stamp)
    onRefused('ERR_DECODE')
  }

  async #applyProposal(entry: CommittedEntry, stamp: EntryStamp): Promise<void> {
    const { ledger, verifier, proposals, onApplied, onRefused, onLeaf, clock } = this.#options
    const start = clock.monotonic()
    const found = proposalIn(entry)
    if (found === undefined) {
      this.#undecodable(stamp)
      return
    }
    const { proposal, opened } = found
    const plan = ledger.plan(proposal, stamp, opened)
    switch (plan.outcome) {
      case 'refused':
        ledger.skip(stamp)
        onRefused(plan.error.code)
        proposals.settle(sha256(proposal.signed), stamp.logIndex, { outcome: 'refused', error: plan.error })
        return
      case 'duplicate':
        ledger.skip(stamp)
        proposals.settle(plan.answer.digest, stamp.logIndex, { outcome: 'duplicate', answer: plan.answer })
        return
      case 'accepted': {
        const verifyStart = clock.monotonic()
        const proofsGood = await verifier.verify(plan.proofs)
        const verifyMs = clock.monotonic() - verifyStart
        const leaf = ledger.apply(entry.kind, plan, proofsGood, stamp)
        onLeaf(leaf)
        onApplied({
          digest: leaf.digest,
          verdicts: leaf.verdicts.length === 0 ? [verdicts.applied] : leaf.verdicts,
          durationMs: clock.monotonic() - start,
          verifyMs,
        })
        if (ledger.batchDue) await this.#close(stamp)
        const { leafIndex, digest } = leaf
        proposals.settle(digest, stamp.logIndex, {
          outcome: 'applied',
          answer: { leaf: leafIndex, digest, verdicts: leaf.verdicts },
        })
      }
    }
  }

  async #close(stamp: EntryStamp, wantsSnapshot = false): Promise<void> {
    const { ledger, onLeaf, onClosed, onSnapshotWanted } = this.#options
    const closed = await ledger.close(stamp)
    if (closed !== undefined) {
      onLeaf(closed.leaf)
      onClosed({ ...closed, snapshotDue: closed.snapshotDue || wantsSnapshot })
    } else if (wantsSnapshot) onSnapshotWanted()
  }
}

/** SHA-256 of the signed array inside an entry; undefined if operators cannot quarantine such an entry. */
function digestOf(entry: CommittedEntry): Uint8Array | undefined {
  const proposal = quarantinableKinds.has(entry.kind) ? proposalIn(entry)?.proposal : undefined
  return proposal && sha256(proposal.signed)
}
