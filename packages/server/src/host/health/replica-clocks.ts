/**
 * Compares the clocks of the other replicas with this one's. Clients refuse signatures whose time is far from their
 * own. A replica with a wrong clock therefore does not count for the quorum of a checkpoint, although it votes and
 * replicates. This module finds it.
 */
import { formatDuration, formatOffset, judgeClocks, majorityOf, middleOf } from '@cipherlog/core'
import { Gauge } from 'prom-client'
import { ClockQuestions, type ClockHeader, type ClockQuestionsOptions } from '../../pipeline/clock-questions.ts'
import { otherMembers } from '../../pipeline/membership/members.ts'
import { replicaName, subjectOfTwo, type Problem } from '../../problem.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import type { PeerReachOptions } from './peer-reach.ts'

/** A clock that is further off than this is reported as wrong. Clocks that NTP sets differ by milliseconds. */
const toleranceMs = 10_000
/**
 * Above this offset clients may refuse a replica's signatures: they accept those of the last 60 s, and a replica signs
 * again every 20 s.
 */
const refusedMs = 40_000

export interface ReplicaClocksOptions extends ClockQuestionsOptions, Pick<PeerReachOptions, 'apiOf'> {
  readonly metrics: Pick<Metrics, 'registry'>
}

export class ReplicaClocks {
  readonly #options: ReplicaClocksOptions
  readonly #questions: ClockQuestions
  readonly #offsets: Gauge<'peer'>
  readonly #ownOffset: Gauge

  constructor(options: ReplicaClocksOptions) {
    this.#options = options
    this.#questions = new ClockQuestions(options, () => this.#report())
    const registers = [options.metrics.registry]
    this.#offsets = new Gauge({
      name: 'cipherlog_peer_clock_offset_seconds',
      help: "How far a peer's clock is ahead of this replica's.",
      labelNames: ['peer'],
      registers,
    })
    this.#ownOffset = new Gauge({
      name: 'cipherlog_clock_offset_seconds',
      help: "How far this replica's clock is ahead of the median of all replicas' clocks, its own included.",
      registers,
    })
  }

  /** Call this often. */
  tick(): void {
    this.#questions.tick()
  }

  /** As {@link ClockQuestions.greet}. */
  greet(peerId: string): void {
    this.#questions.greet(peerId)
  }

  receive(from: string, header: ClockHeader): void {
    this.#questions.receive(from, header)
  }

  /** Returns one problem for each replica whose clock is wrong, with its offset. */
  problems(): readonly Problem[] {
    const { selfId, connected } = this.#options
    const judged = judgeClocks(this.#readings(), toleranceMs)
    if (judged.kind === 'agree') return this.#unsettled()
    const isUnready = this.#isWithoutQuorum
    const common = { severity: isUnready ? 'critical' : 'warning', isUnready } as const
    if (judged.kind === 'wrong') {
      return judged.clocks
        .filter(({ id }) => id === selfId || connected(id))
        .map(({ id, offsetMs }) => ({
          ...common,
          code: 'clock-wrong',
          subject: `replica ${id}`,
          says: `the clock of ${this.#replica(id)} is ${formatOffset(offsetMs, "the others'")}`,
          action: 'set it, and keep it synchronised with NTP',
        }))
    }
    return judged.clocks
      .filter(({ id, offsetMs }) => id !== selfId && connected(id) && Math.abs(offsetMs) > toleranceMs)
      .map(({ id, offsetMs }) => ({
        ...common,
        code: 'clocks-differ',
        subject: subjectOfTwo(selfId, id),
        says: `the clocks of this replica and of ${this.#replica(id)} are ${formatDuration(offsetMs)} apart`,
        action: 'set the wrong one, and keep both synchronised with NTP',
      }))
  }

  /** The clocks agree, but one has jumped too recently to count, and the others that run are too few to decide the time. */
  #unsettled(): readonly Problem[] {
    const { selfId, configuration, time } = this.#options
    const { voters } = configuration()
    const known = voters.filter((peerId) => peerId === selfId || time.offsetMs(peerId) !== undefined)
    if (known.length < majorityOf(voters.length) || time.isKnown()) return []
    const says = 'a clock was set forward and does not count yet, so this replica refuses commands'
    const action = 'wait five minutes, restart the node whose clock was set, or start the replicas that are down'
    return [{ code: 'clocks-differ', severity: 'critical', subject: `replica ${selfId}`, says, action }]
  }

  /**
   * Whether enough voters answer for a quorum, but too few of them have a clock that agrees with this one. Clients with
   * this replica's time then refuse every new checkpoint.
   */
  get #isWithoutQuorum(): boolean {
    const { selfId, configuration, connected } = this.#options
    const { voters, votersOutgoing } = configuration()
    return [voters, votersOutgoing].some((group) => {
      const answering = group.filter((peerId) => peerId === selfId || connected(peerId))
      const agreeing = answering.filter((peerId) => Math.abs(this.#options.time.offsetMs(peerId) ?? 0) <= refusedMs)
      return answering.length >= majorityOf(group.length) && agreeing.length < majorityOf(group.length)
    })
  }

  #others(): readonly string[] {
    return otherMembers(this.#options.configuration(), this.#options.selfId)
  }

  /** The offsets of all clocks: this replica's, which is 0, and those of the peers, including peers that are gone. */
  #readings(): { id: string; offsetMs: number }[] {
    return [
      { id: this.#options.selfId, offsetMs: 0 },
      ...this.#others().flatMap((id) => {
        const offsetMs = this.#options.time.offsetMs(id)
        return offsetMs === undefined ? [] : [{ id, offsetMs }]
      }),
    ]
  }

  #replica(peerId: string): string {
    if (peerId === this.#options.selfId) return 'this replica'
    return replicaName(peerId, this.#options.apiOf(peerId))
  }

  #report(): void {
    const readings = this.#readings()
    this.#offsets.reset()
    for (const { id, offsetMs } of readings.slice(1)) this.#offsets.set({ peer: id }, offsetMs / 1000)
    this.#ownOffset.set(-middleOf(readings.map(({ offsetMs }) => offsetMs)) / 1000 + 0)
  }
}
