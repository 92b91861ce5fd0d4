/**
 * Checks the consensus of a simulated cluster from outside: the replicas' messages, their writes, and the entries that
 * they hand over to be applied. It asks nothing of the code under test.
 *
 * Checked (Raft fig. 3.2, and further properties for asynchronous storage):
 * - Election Safety: one leader per term; one vote per voter and term, across restarts.
 * - Log Matching: an (index, term) has one digest, one stamp and one predecessor everywhere.
 * - Leader Completeness: a leader holds every entry that was handed out as committed.
 * - State Machine Safety: all replicas apply the same entry at an index.
 * - Durability: the disks of a majority have acknowledged a committed entry. A vote or an acknowledgement is on its
 *   sender's disk. A restart finds all acknowledged appends, and others as a whole or not at all.
 * - A replica that may have lost promises takes no part until it has asked the others.
 * - A linearizable read includes every entry that any replica had applied when it began (§6.4).
 * - Log time never decreases and stays near the correct clocks.
 */
import { invariant, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import type { EntryRef, HardState, Message } from '@cipherlog/raft'
import type { WalAppend, WalGroupContents } from '@cipherlog/storage'
import type { CommittedEntry, Configuration } from '@cipherlog/server/pipeline'

/** The parts of a log that the checks need: its base, and the terms of the entries after it. */
interface LogImage {
  base: number
  baseTerm: number
  terms: number[]
  hardState: HardState | undefined
}

interface WatchedPeer {
  /** The log that is certainly on its disk. */
  durable: LogImage
  /** The log with all writes that its disk was given. */
  appended: LogImage
  /** Appends that its disk has not acknowledged, oldest first. */
  unacknowledged: WalAppend[]
  /** Synced bits of its disk have changed. */
  damaged: boolean
  /** The replica may have lost promises. */
  inDoubt: boolean
  /** Contents of its disk at each loss. */
  readonly lost: LogImage[]
}

interface KnownEntry {
  readonly digest: string
  readonly time: number
  readonly prevTerm: number
}

interface AppliedEntry {
  readonly term: number
  readonly digest: string
  readonly time: number
}

/**
 * The leader that commits an entry may or may not know the changes of membership around it. So one of the newest
 * configurations must have agreed.
 */
const configurationsTried = 3

export interface RaftCheckerOptions {
  /** Hex ids of the first voters. */
  readonly voters: readonly string[]
  /** Highest log time in ms that the correct clocks allow now. */
  readonly logTimeMax: () => number
}

export class RaftChecker {
  readonly #options: RaftCheckerOptions
  readonly #peers = new Map<string, WatchedPeer>()
  readonly #leaderOfTerm = new Map<number, string>()
  readonly #votes = new Map<string, string>()
  readonly #entries = new Map<string, KnownEntry>()
  readonly #applied: (AppliedEntry | undefined)[] = []

  /** Sets of voters that must each agree, with the first entry for which they must. */
  readonly #configurations: { readonly index: number; readonly sets: readonly (readonly string[])[] }[]

  constructor(options: RaftCheckerOptions) {
    this.#options = options
    this.#configurations = [{ index: 0, sets: [options.voters.toSorted()] }]
  }

  /** Highest index that was applied anywhere. */
  get appliedIndex(): number {
    return this.#applied.length - 1
  }

  #peer(id: string): WatchedPeer {
    let peer = this.#peers.get(id)
    if (peer === undefined) {
      peer = { durable: emptyLog(), appended: emptyLog(), unacknowledged: [], damaged: false, inDoubt: false, lost: [] }
      this.#peers.set(id, peer)
    }
    return peer
  }

  // The writes of a replica

  /** The replica's log was opened with these contents. */
  opened(id: string, contents: WalGroupContents): void {
    const peer = this.#peer(id)
    const found: LogImage = {
      base: contents.baseIndex,
      baseTerm: contents.baseTerm,
      terms: contents.refs.map(({ term }) => term),
      hardState: contents.hardState,
    }
    const isExpected = (image: LogImage): boolean =>
      equalEntries(image, found) && (peer.damaged ? keepsPromises(id, image, found) : equalPromises(image, found))
    const image = copyOf(peer.durable)
    // A replica with a damaged log may be recovering, and then promises nothing. It must not look whole and lack an
    // entry.
    let same = (peer.damaged && contents.recovery !== undefined) || isExpected(image)
    for (const append of peer.unacknowledged) {
      if (same) break
      applyAppend(image, append)
      same = isExpected(image)
    }
    invariant(same, 'A restart found another log than its disk had acknowledged.', {
      peer: id,
      acknowledged: describeLog(peer.durable),
      unacknowledged: peer.unacknowledged.length,
      found: describeLog(found),
    })
    for (const [at, ref] of contents.refs.entries()) this.#learn(ref, contents.refs[at - 1]?.term ?? contents.baseTerm)
    peer.inDoubt = contents.recovery !== undefined
    if (peer.inDoubt) peer.lost.push(peer.durable)
    peer.durable = found
    peer.appended = copyOf(found)
    peer.unacknowledged = []
  }

  /** Bits of the replica's log were flipped without its knowledge. */
  damaged(id: string): void {
    this.#peer(id).damaged = true
  }

  appending(id: string, append: WalAppend): void {
    const peer = this.#peer(id)
    applyAppend(peer.appended, append)
    peer.unacknowledged.push(append)
    for (const [at, { ref }] of append.entries.entries()) {
      this.#learn(ref, append.entries[at - 1]?.ref.term ?? termAt(peer.appended, ref.index - 1) ?? 0)
    }
  }

  acknowledged(id: string, append: WalAppend): void {
    const peer = this.#peer(id)
    const at = peer.unacknowledged.indexOf(append)
    for (const done of peer.unacknowledged.splice(0, at + 1)) applyAppend(peer.durable, done)
  }

  /**
   * A recovering replica takes part again. If it had voted in later terms than it now knows, those votes elected no
   * leader, and it may vote there again.
   */
  settled(id: string, hardState: HardState): void {
    const peer = this.#peer(id)
    peer.inDoubt = false
    peer.durable.hardState = hardState
    peer.appended.hardState = hardState
    for (const name of [...this.#votes.keys()]) {
      const [voter, term] = name.split('@')
      if (voter !== id || Number(term) <= hardState.term) continue
      invariant(
        !this.#leaderOfTerm.has(Number(term)),
        'A replica forgot a term in which it helped to elect a leader.',
        {
          peer: id,
          term,
          settledIn: hardState.term,
        },
      )
      this.#votes.delete(name)
    }
  }

  #learn(ref: EntryRef, prevTerm: number): void {
    const name = `${ref.index}@${ref.term}`
    const entry: KnownEntry = { digest: toHex(ref.digest), time: ref.time, prevTerm }
    const known = this.#entries.get(name)
    if (known === undefined) {
      this.#entries.set(name, entry)
      const timeMax = this.#options.logTimeMax()
      invariant(ref.time <= timeMax, 'A leader stamped a log time that no right clock allows.', {
        index: ref.index,
        time: ref.time,
        timeMax,
      })
      return
    }
    invariant(
      known.digest === entry.digest && known.time === entry.time && known.prevTerm === prevTerm,
      'Two entries share an index and a term (Log Matching).',
      { index: ref.index, term: ref.term },
    )
  }

  // The messages of a replica

  sent(message: Message): void {
    const { from, to, term } = message
    invariant(!this.#peer(from).inDoubt, 'A replica in doubt takes part.', { peer: from, type: message.type })
    if (message.type === 'append' || message.type === 'heartbeat') this.#leads(from, term)
    else if (message.type === 'vote') this.#asksForVotes(message)
    else if (message.type === 'voteResp' && message.granted) this.#votesFor(from, term, to)
    else if (message.type === 'appendResp' && message.accepted) this.#vouchesFor(from, message.index)
  }

  #leads(id: string, term: number): void {
    const known = this.#leaderOfTerm.get(term)
    invariant(known === undefined || known === id, 'Two leaders in one term (Election Safety).', {
      term,
      leaders: `${known} ${id}`,
    })
    if (known !== undefined) return
    this.#leaderOfTerm.set(term, id)
    invariant((this.#votes.get(`${id}@${term}`) ?? id) === id, 'A leader voted for another in its term.', {
      term,
      leader: id,
    })
    const { appended } = this.#peer(id)
    for (const [index, entry] of this.#applied.entries()) {
      if (entry === undefined || index <= appended.base) continue
      invariant(
        termAt(appended, index) === entry.term || entry.term > term,
        'A leader lacks a committed entry (Leader Completeness).',
        { term, leader: id, index, committedIn: entry.term, has: termAt(appended, index) ?? 'nothing' },
      )
    }
  }

  /**
   * A vote request promises nothing about the term. A crash may remove the candidate's own vote, which nobody
   * counted. But the request promises the candidate's log: a grant may arrive after the candidate has lost unsynced
   * entries, and would then elect another log than the voters saw.
   */
  #asksForVotes({ from, term, lastLogIndex, lastLogTerm }: Extract<Message, { type: 'vote' }>): void {
    const { durable } = this.#peer(from)
    invariant(
      lastLogIndex <= durable.base || termAt(durable, lastLogIndex) === lastLogTerm,
      'A candidate vouches for a log that is not on its disk.',
      { candidate: from, term, lastLogIndex, durable: describeLog(durable) },
    )
  }

  #votesFor(id: string, term: number, candidate: string): void {
    const name = `${id}@${term}`
    const known = this.#votes.get(name) ?? candidate
    invariant(known === candidate, 'Two votes of one voter in one term.', {
      voter: id,
      term,
      candidates: `${known} ${candidate}`,
    })
    this.#votes.set(name, candidate)
    const { hardState } = this.#peer(id).durable
    invariant(
      hardState !== undefined &&
        (hardState.term > term || (hardState.term === term && hardState.votedFor === candidate)),
      'A vote left before it was durable.',
      { voter: id, term, durableTerm: hardState?.term ?? 0 },
    )
  }

  #vouchesFor(id: string, index: number): void {
    const { durable } = this.#peer(id)
    invariant(index <= durable.base + durable.terms.length, 'An acknowledgement left before its entry was durable.', {
      peer: id,
      index,
      durable: describeLog(durable),
    })
  }

  /** A change of membership took effect. It must be the same everywhere. */
  configured(index: number, { voters, votersOutgoing }: Configuration): void {
    const sets = [voters, votersOutgoing].filter((set) => set.length > 0).map((set) => set.toSorted())
    const known = this.#configurations.find((each) => each.index === index)
    invariant(
      known === undefined || JSON.stringify(known.sets) === JSON.stringify(sets),
      'Two configurations as of one entry.',
      { index },
    )
    if (known !== undefined) return
    this.#configurations.push({ index, sets })
    this.#configurations.sort((a, b) => a.index - b.index)
  }

  // The entries that a replica applies

  applying(id: string, entries: readonly CommittedEntry[]): void {
    for (const { index, time, payload } of entries) {
      const { appended } = this.#peer(id)
      const term = termAt(appended, index)
      const known = this.#applied[index]
      const entry: AppliedEntry = { term: term ?? known?.term ?? 0, digest: toHex(sha256(payload)), time }
      if (known !== undefined) {
        invariant(
          known.digest === entry.digest && known.time === entry.time && known.term === entry.term,
          'Replicas apply different entries at one index (State Machine Safety).',
          { index, peer: id, terms: `${known.term} ${entry.term}` },
        )
        continue
      }
      invariant(term !== undefined, 'A replica applies an entry that its log does not hold.', { index, peer: id })
      invariant(termAt(this.#peer(id).durable, index) === term, 'A replica applies what its own disk may not hold.', {
        index,
        peer: id,
      })
      const before = this.#applied[index - 1]
      invariant(before === undefined || before.time <= time, 'Log time goes back.', { index })
      // Damage may have removed the entry since. A paused or stopped replica applies an entry long after it was
      // committed.
      const holds = (voter: string): boolean => {
        const { durable, lost } = this.#peer(voter)
        return [durable, ...lost].some((log) => termAt(log, index) === term)
      }
      invariant(
        this.#configurations
          .slice(-configurationsTried)
          .some(({ sets }) => sets.every((set) => set.filter(holds).length > set.length / 2)),
        'Committed without a majority of disks.',
        { index, term, peer: id },
      )
      this.#applied[index] = entry
    }
  }

  /** Checks a linearizable read. @param least - {@link appliedIndex} when the read began. */
  read(id: string, appliedIndex: number, least: number): void {
    const details = { peer: id, appliedIndex, least }
    invariant(appliedIndex >= least, 'Not linearizable: a read lacks what was applied before it.', details)
  }
}

function emptyLog(): LogImage {
  return { base: 0, baseTerm: 0, terms: [], hardState: undefined }
}

function copyOf(log: LogImage): LogImage {
  return { ...log, terms: [...log.terms] }
}

/** The term of an entry; undefined if the log does not hold it. */
function termAt({ base, baseTerm, terms }: LogImage, index: number): number | undefined {
  if (index === base) return baseTerm
  return terms[index - base - 1]
}

function applyAppend(log: LogImage, { hardState, snapshot, truncateFrom, entries }: WalAppend): void {
  if (snapshot !== undefined) Object.assign(log, { base: snapshot.index, baseTerm: snapshot.term, terms: [] })
  if (hardState !== undefined) log.hardState = hardState
  if (truncateFrom !== undefined) log.terms.length = Math.max(0, truncateFrom - log.base - 1)
  for (const { ref } of entries) log.terms[ref.index - log.base - 1] = ref.term
}

function equalPromises(a: LogImage, b: LogImage): boolean {
  return a.hardState?.term === b.hardState?.term && a.hardState?.votedFor === b.hardState?.votedFor
}

/** A replica that lost a vote by damage does not vote in that term again: it counts as having voted for itself. */
function keepsPromises(id: string, { hardState: before }: LogImage, { hardState: after }: LogImage): boolean {
  if (before === undefined || after === undefined) return before === undefined
  const keepsVote = after.votedFor === before.votedFor || after.votedFor === id
  return after.term > before.term || (after.term === before.term && keepsVote)
}

/** Compares two logs from the later of their bases on. */
function equalEntries(a: LogImage, b: LogImage): boolean {
  if (a.base + a.terms.length !== b.base + b.terms.length) return false
  for (let index = Math.max(a.base, b.base) + 1; index <= a.base + a.terms.length; index++) {
    if (termAt(a, index) !== termAt(b, index)) return false
  }
  return true
}

function describeLog({ base, terms, hardState }: LogImage): string {
  const vote = hardState === undefined ? 'no hard state' : `term ${hardState.term} voted ${hardState.votedFor}`
  return `${base} +${terms.length} (last of term ${terms.at(-1) ?? '-'}), ${vote}`
}
