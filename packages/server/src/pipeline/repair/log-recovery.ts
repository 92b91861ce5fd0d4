/**
 * Recovers a replica whose disk lost entries or votes. The replica copies the log of a confirmed leader, or the longest
 * log of all others, and a term above every vote that it may have given. docs/reference/formats/wal.md "Doubt"
 * describes the procedure and its reasons.
 *
 * Invariant: the replica gives no vote and acknowledges no entry until `run` resolves. After a crash the entries
 * written until then are still unconfirmed.
 */
import { CipherlogError, errorCode, invariant, type Logger } from '@cipherlog/core'
import { fromStoredConfState } from '@cipherlog/format'
import type { LogPart, PeerHeader, PeerSnapshotMeta } from '@cipherlog/format/peer-frame'
import type { Wal, WalRecovery, WalGroupContents } from '@cipherlog/storage'
import { checkPayload } from '../consensus/payload-cache.ts'

/** Ticks between two rounds of questions. */
const retryTicks = 10
/**
 * Number of rounds without a leader's answer after which the longest log is accepted. If a leader could be elected,
 * there would be one by then.
 */
const leaderlessQuestions = 5

export type RecoveryQuestion = Extract<PeerHeader, { readonly type: 'doubtQuestion' }>
export type RecoveryAnswer = Extract<PeerHeader, { readonly type: 'doubtAnswer' }>

/** The contents of the log as it was opened, with the data that it may have lost. */
export type RecoveringContents = WalGroupContents & { readonly recovery: WalRecovery }

export interface LogRecoveryOptions {
  readonly group: Uint8Array
  readonly selfId: string
  readonly wal: Pick<Wal, 'append' | 'finishRecovery'>
  readonly contents: RecoveringContents
  /** Entries up to here are in the machine's durable state. */
  readonly applied: number
  /** Members that can be asked now, as far as they are known. */
  readonly peers: () => readonly string[]
  readonly ask: (to: string, question: RecoveryQuestion) => void
  /** Fetches the snapshot, and installs it unless the state is ahead of it; false: it is not available now. */
  readonly install: (meta: PeerSnapshotMeta, from: string) => Promise<boolean>
  /** Uniform in [0, 1). */
  readonly random: () => number
  readonly logger: Logger
}

interface KnownPeer {
  readonly term: number
  /** The voters in its own configuration; two sets if that is joint. */
  readonly sets: readonly (readonly string[])[]
  readonly last: { readonly index: number; readonly term: number }
}

export class LogRecovery {
  readonly #options: LogRecoveryOptions
  readonly #nonce: number
  /** The entry before the beginning of the log. */
  #base: { readonly index: number; readonly term: number }
  #terms: number[]
  /** Entries up to here are certain to be committed, and are not requested. */
  #certainIndex: number
  /** The next entry to request. All entries before it equal the others'. */
  #nextIndex: number
  /** Newest term in which a record was written. */
  #fencingTerm: number
  /** Last entry of the repaired log, once it is complete. */
  #through: { readonly index: number; readonly term: number } | undefined
  /** The last answer of each peer; undefined if that peer is recovering too. */
  readonly #answers = new Map<string, KnownPeer | undefined>()
  /** Rounds of questions since a leader answered. */
  #questions = 0
  #busy = false
  #ticks = retryTicks
  readonly #done = Promise.withResolvers<WalGroupContents>()
  #stopped = false

  constructor(options: LogRecoveryOptions) {
    const { contents, applied, random } = options
    const { baseIndex, baseTerm, refs, recovery, hardState } = contents
    this.#options = options
    this.#nonce = Math.floor(random() * Number.MAX_SAFE_INTEGER)
    this.#base = { index: baseIndex, term: baseTerm }
    this.#terms = refs.map(({ term }) => term)
    const committed = Math.max(hardState?.commit ?? 0, applied)
    this.#certainIndex = Math.max(baseIndex, Math.min(committed, recovery.fromIndex - 1, this.#lastIndex))
    this.#nextIndex = this.#certainIndex + 1
    this.#fencingTerm = recovery.termAtLeast
  }

  /** Resolves with the contents of the log once it is certain. Never resolves if it is stopped before. */
  run(): Promise<WalGroupContents> {
    return this.#done.promise
  }

  stop(): void {
    this.#stopped = true
  }

  /** Must be called at a steady rate. */
  tick(): void {
    if (this.#stopped || ++this.#ticks < retryTicks) return
    this.#ticks = 0
    this.#ask()
  }

  /** @throws CipherlogError `ERR_PEER_PAYLOAD`: the answer is faulty, and no state has changed. */
  receive(from: string, answer: RecoveryAnswer, payloads: readonly Uint8Array[]): void {
    const { nonce, currentTerm: term, lastIndex, lastTerm, leads, inDoubt, log } = answer
    if (this.#stopped || nonce !== this.#nonce) return
    for (const [at, ref] of (log?.entries ?? []).entries()) {
      checkPayload(ref, payloads[at]!)
      if (ref.index !== log!.fromIndex + at) {
        throw new CipherlogError('ERR_PEER_PAYLOAD', 'The entries of a log do not follow each other.')
      }
    }
    const { voters, votersOutgoing } = fromStoredConfState(answer.confState)
    const sets = votersOutgoing.length === 0 ? [voters] : [voters, votersOutgoing]
    this.#answers.set(from, inDoubt ? undefined : { term, sets, last: { index: lastIndex, term: lastTerm } })
    if (leads) this.#questions = 0
    // Answers to an earlier question are ignored, and so are those that arrive during a write. They are requested
    // again.
    if (this.#busy || this.#stopped) return
    this.#busy = true
    this.#proceed(from, answer, payloads)
      .then((more) => {
        this.#busy = false
        if (more) this.#ask()
      })
      .catch((error: unknown) => {
        // The disk is being closed.
        if (!this.#stopped || errorCode(error) !== 'ERR_STORAGE_CLOSED') this.#done.reject(error)
      })
  }

  #ask(): void {
    const { group, ask, peers, selfId } = this.#options
    this.#questions++
    const best = this.#best()
    const question = { type: 'doubtQuestion', group, nonce: this.#nonce, fromIndex: this.#nextIndex } as const
    for (const to of new Set([...peers(), ...this.#voterSets.flat()])) {
      if (to !== selfId) ask(to, to === best ? { ...question, anyLog: true } : question)
    }
  }

  /**
   * If there is no leader: the peer with the longest log by Raft's measure (§3.6.1), provided that all other voters are
   * certain of theirs. Undefined: wait for a leader.
   */
  #best(): string | undefined {
    if (this.#questions <= leaderlessQuestions) return undefined
    const voters = new Set(this.#voterSets.flat())
    voters.delete(this.#options.selfId)
    let best: { readonly peer: string; readonly last: KnownPeer['last'] } | undefined
    for (const peer of voters) {
      const last = this.#answers.get(peer)?.last
      if (last === undefined) return undefined
      const isLonger =
        best === undefined ||
        last.term > best.last.term ||
        (last.term === best.last.term && last.index > best.last.index)
      if (isLonger) best = { peer, last }
    }
    return best?.peer
  }

  /** Copies a part of another log, and settles if no entry is missing. True: the next entries can be requested. */
  async #proceed(from: string, answer: RecoveryAnswer, payloads: readonly Uint8Array[]): Promise<boolean> {
    const { currentTerm, leads, log } = answer
    let more = false
    if (this.#through === undefined && log?.fromIndex === this.#nextIndex && (leads || from === this.#best())) {
      this.#fencingTerm = Math.max(this.#fencingTerm, currentTerm)
      more =
        log.snapshot === undefined ? await this.#follow(answer, log, payloads) : await this.#skipTo(log.snapshot, from)
    }
    if (this.#through !== undefined && !this.#stopped && this.#isTermKnown()) await this.#finish(this.#through)
    return more
  }

  /**
   * Makes this log equal to the sender's, as far as `log` reaches. Equal entries stay, and entries after the sender's
   * end are removed.
   */
  async #follow(
    { lastIndex, lastTerm }: RecoveryAnswer,
    log: LogPart,
    payloads: readonly Uint8Array[],
  ): Promise<boolean> {
    const { group, wal } = this.#options
    const { previousTerm, entries } = log
    if (previousTerm !== this.#termOf(this.#nextIndex - 1)) {
      invariant(this.#nextIndex > this.#certainIndex + 1, 'The others lack an entry that was committed here', {
        index: this.#certainIndex,
        previousTerm,
      })
      // The sender's log was overwritten since its last answer.
      this.#nextIndex = this.#certainIndex + 1
      return true
    }
    const equal = entries.findIndex(({ index, term }) => this.#termOf(index) !== term)
    const kept = equal === -1 ? entries.length : equal
    const added = entries.slice(kept)
    const firstNew = this.#nextIndex + kept
    const isWhole = this.#nextIndex + entries.length > lastIndex
    const drops = firstNew <= this.#lastIndex && (added.length > 0 || isWhole)
    if (drops || added.length > 0) {
      await wal.append({
        group,
        truncateFrom: drops ? firstNew : undefined,
        entries: added.map((ref, at) => ({ ref, payload: payloads[kept + at]! })),
        fencingTerm: this.#fencingTerm,
      })
      this.#terms.splice(firstNew - this.#base.index - 1, Infinity, ...added.map(({ term }) => term))
    }
    this.#nextIndex += entries.length
    if (isWhole) this.#through = { index: lastIndex, term: lastTerm }
    return !isWhole && entries.length > 0
  }

  /** The sender's log begins later, after a snapshot. This log begins there too, once the snapshot is installed. */
  async #skipTo(meta: PeerSnapshotMeta, from: string): Promise<boolean> {
    const { group, wal, install } = this.#options
    if (!(await install(meta, from)) || this.#stopped) return false
    const { index, term, time } = meta
    await wal.append({ group, snapshot: { index, term, time }, entries: [], fencingTerm: this.#fencingTerm })
    this.#base = { index, term }
    this.#terms = []
    this.#certainIndex = index
    this.#nextIndex = index + 1
    return true
  }

  /**
   * Whether the highest term with a vote that may count is known. That is so if each voter has answered, and the
   * recovering voters, including this one, are not a majority.
   */
  #isTermKnown(): boolean {
    const { contents, selfId } = this.#options
    if (!contents.recovery.termUnknown) return true
    const sets = this.#voterSets
    return (
      sets.length > 0 &&
      sets.every((voters) => {
        const others = voters.filter((voter) => voter !== selfId)
        const certain = others.filter((voter) => this.#answers.get(voter) !== undefined)
        return others.every((voter) => this.#answers.has(voter)) && 2 * certain.length >= voters.length
      })
    )
  }

  /** The voters in the configurations of the peers that are certain. */
  get #voterSets(): readonly (readonly string[])[] {
    return [...this.#answers.values()].flatMap((answer) => answer?.sets ?? [])
  }

  async #finish(through: { readonly index: number; readonly term: number }): Promise<void> {
    const { group, wal, contents, applied, selfId, logger } = this.#options
    const { recovery, hardState: known } = contents
    const term = Math.max(this.#fencingTerm, ...[...this.#answers.values()].map((answer) => answer?.term ?? 0))
    // If the vote of that term is unknown, it may have been for this replica itself. It then votes for no other.
    const votedFor = known?.term === term ? (known.votedFor ?? selfId) : selfId
    const commit = Math.max(known?.commit ?? 0, applied, this.#certainIndex)
    const settled = await wal.finishRecovery(group, { hardState: { term, votedFor, commit }, through })
    this.#stopped = true
    logger.warn(
      { reason: recovery.reason, term, lastIndex: through.index },
      'the log is recovered: this replica takes part again',
    )
    this.#done.resolve(settled)
  }

  get #lastIndex(): number {
    return this.#base.index + this.#terms.length
  }

  #termOf(index: number): number | undefined {
    return index === this.#base.index ? this.#base.term : this.#terms[index - this.#base.index - 1]
  }
}
