/**
 * Brings a replica with an unreliable log back into the group. The replica takes no part until the others have sent the
 * entries and terms that it lacks. This module also answers other recovering replicas, and exchanges damaged payloads.
 * A recovery has one of three causes:
 * - Its disk lost records (log-recovery.ts).
 * - The payload of a change of membership is damaged.
 * - Another payload is damaged, and no peer can send it, because a snapshot has replaced the entry on all of them.
 *
 * Invariant: a replica gives no vote and acknowledges no entry while it may have forgotten earlier ones.
 */
import { errorCode, type Logger } from '@cipherlog/core'
import { type PeerHeader, splitPayloads } from '@cipherlog/format/peer-frame'
import type { Ledger } from '@cipherlog/machine'
import type { WalGroupContents } from '@cipherlog/storage'
import { answerRecovering } from './recovery-answers.ts'
import { LogRecovery, type RecoveringContents, type RecoveryQuestion, type LogRecoveryOptions } from './log-recovery.ts'
import { coreStart, type MemberStores, emptyRaftState } from '../snapshots/installation.ts'
import { LostEntries } from './lost-entries.ts'
import { payloadAnswer, type PayloadAnswer } from './payload-answer.ts'
import type { EntryName, PayloadRepair } from './payload-repair.ts'
import type { RaftReplicator } from '../consensus/raft-replicator.ts'
import { readRaftState } from '../consensus/raft-state.ts'

type RecoveryFrame = Extract<
  PeerHeader,
  { readonly type: 'doubtQuestion' | 'doubtAnswer' | 'payloadRequest' | 'payloads' }
>

export interface RecoveryOptions extends Pick<LogRecoveryOptions, 'selfId' | 'peers' | 'install' | 'random'> {
  readonly stores: MemberStores
  /** The current ledger. */
  readonly ledger: () => Ledger
  readonly replicator: RaftReplicator
  readonly repair: PayloadRepair
  readonly send: (to: string, header: RecoveryFrame, bodies: readonly Uint8Array[]) => void
  readonly logger: Logger
  readonly onFatal: (error: unknown) => void
}

/** Peers have compacted the entry that the recovery needs. */
class PayloadGone extends Error {
  readonly index: number
  constructor(index: number) {
    super(`entry ${index} is no longer available`)
    this.index = index
  }
}

export class Recovery {
  readonly #options: RecoveryOptions
  readonly #lostEntries: LostEntries
  #logRecovery: LogRecovery | undefined
  /** The payload that the recovery waits for. */
  #awaited: { readonly index: number; readonly gone: () => void } | undefined
  /** For each peer, the index up to which it claims to have no payloads to send. */
  readonly #without = new Map<string, number>()
  #stopped = false

  constructor(options: RecoveryOptions) {
    const { replicator, stores, ledger, logger } = options
    this.#options = options
    this.#lostEntries = new LostEntries({ replicator, holes: () => stores.wal.holes(ledger().group), logger })
  }

  start(): void {
    const { replicator, stores } = this.#options
    if (stores.readOnly === true) {
      this.#options.logger.error({}, 'the log is damaged, and nothing may be written: this replica takes no part')
    } else if (replicator.isRecovering) {
      this.#run(this.#rejoin(stores.contents))
    }
  }

  tick(): void {
    this.#logRecovery?.tick()
  }

  stop(): void {
    this.#stopped = true
    this.#logRecovery?.stop()
  }

  /** @throws CipherlogError `ERR_PEER_PAYLOAD`, `ERR_DECODE_*`: the peer is at fault. */
  receive(from: string, header: RecoveryFrame, bodies: Uint8Array): void {
    switch (header.type) {
      case 'doubtQuestion':
        return this.#run(this.#answer(from, header))
      case 'doubtAnswer':
        return this.#logRecovery?.receive(from, header, splitPayloads(header.log?.entries ?? [], bodies))
      case 'payloadRequest':
        return this.#run(this.#answerPayloads(from, header.entries))
      case 'payloads':
        return this.#receivePayloads(from, header, bodies)
    }
  }

  async #answerPayloads(to: string, entries: readonly EntryName[]): Promise<void> {
    const { replicator, ledger, send } = this.#options
    const answer = await payloadAnswer(replicator, ledger().group, entries)
    if (answer !== undefined) send(to, answer.header, answer.bodies)
  }

  #receivePayloads(from: string, header: PayloadAnswer['header'], bodies: Uint8Array): void {
    const { repair, logger } = this.#options
    this.#missing(from, header)
    if (header.entries.length === 0) return
    repair
      .received(from, header.entries, splitPayloads(header.entries, bodies))
      .catch((error: unknown) => logger.warn({ err: error, from }, 'a peer sent a wrong payload'))
  }

  /** Handles the part of a peer's answer about payloads that it did not send. */
  #missing(from: string, { lacking, currentTerm, compacted }: PayloadAnswer['header']): void {
    if (lacking !== undefined && currentTerm !== undefined) this.#lostEntries.lacking(from, currentTerm, lacking)
    const { replicator, stores, ledger, peers, selfId, logger } = this.#options
    const awaited = this.#awaited
    if (compacted !== undefined) this.#without.set(from, compacted)
    // The others have replaced an uncommitted change of membership by another entry.
    else if (lacking?.some(({ index }) => index === awaited?.index) === true) this.#without.set(from, awaited!.index)
    const isGone = (index: number): boolean => peers().every((peer) => (this.#without.get(peer) ?? 0) >= index)
    if (replicator.isRecovering) {
      if (awaited !== undefined && isGone(awaited.index)) awaited.gone()
      return
    }
    const { group, appliedIndex } = ledger()
    const { commitIndex, configuration, leaderId } = replicator.status()
    const needed = stores.wal.holes(group).find(({ index }) => index > appliedIndex && index <= commitIndex)
    if (needed === undefined || !isGone(needed.index) || replicator.isInstalling) return
    // This replica has forgotten no vote, so it keeps taking part while the group may need its vote.
    const others = new Set(peers().filter((peer) => peer !== selfId))
    const isSpare = [configuration.voters, configuration.votersOutgoing].every(
      (voters) => voters.length === 0 || 2 * voters.filter((voter) => others.has(voter)).length > voters.length,
    )
    if (!isSpare || leaderId === undefined || leaderId === selfId) return
    logger.error({ index: needed.index }, 'an entry is damaged and nobody has it any more: a snapshot replaces it')
    replicator.suspend(emptyRaftState(ledger(), configuration))
    this.#run(stores.wal.distrust(group, needed.index).then((contents) => this.#rejoin(contents)))
  }

  /** Joins the group once the log is certain, and every membership entry in it is readable. */
  async #rejoin(found: WalGroupContents): Promise<void> {
    const { stores, ledger, replicator } = this.#options
    const { group } = ledger()
    let contents = found
    for (;;) {
      if (contents.recovery !== undefined)
        contents = await this.#recoverLog({ ...contents, recovery: contents.recovery })
      const { appliedIndex: applied } = ledger()
      const start = coreStart(stores, contents, ledger())
      const filled = (index: number): Promise<void> => this.#filled(index)
      try {
        const state = await readRaftState({ group, wal: stores.wal, contents, applied, ...start, filled })
        this.#without.clear()
        if (!this.#stopped) replicator.begin(state)
        return
      } catch (error) {
        if (!(error instanceof PayloadGone)) throw error
        contents = await stores.wal.distrust(group, error.index)
      }
    }
  }

  /** @throws {@link PayloadGone} */
  async #filled(index: number): Promise<void> {
    const gone = new Promise<never>((_resolve, reject) => {
      this.#awaited = { index, gone: () => reject(new PayloadGone(index)) }
    })
    await Promise.race([this.#options.repair.filled(index), gone])
    this.#awaited = undefined
  }

  async #recoverLog(contents: RecoveringContents): Promise<WalGroupContents> {
    const { selfId, stores, ledger, peers, send, install, random, logger } = this.#options
    const { reason, fromIndex, termUnknown } = contents.recovery
    logger.error(
      { reason, fromIndex, termUnknown },
      'the log is damaged where it may have been acknowledged: this replica takes no part until the others were asked',
    )
    this.#logRecovery = new LogRecovery({
      group: ledger().group,
      selfId,
      wal: stores.wal,
      contents,
      applied: ledger().appliedIndex,
      peers,
      ask: (to, question) => send(to, question, []),
      install,
      random,
      logger,
    })
    const settled = await this.#logRecovery.run()
    this.#logRecovery = undefined
    return settled
  }

  async #answer(to: string, question: RecoveryQuestion): Promise<void> {
    const { replicator, stores, send } = this.#options
    const reply = await answerRecovering(to, question, replicator, stores.snapshots)
    if (reply !== undefined && !this.#stopped) send(to, reply.header, reply.bodies)
  }

  #run(work: Promise<void>): void {
    work.catch((error: unknown) => {
      // The disk is being closed.
      if (errorCode(error) !== 'ERR_STORAGE_CLOSED') this.#options.onFatal(error)
    })
  }
}
