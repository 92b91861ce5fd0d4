/**
 * Transfers leadership (Raft §3.10). The leader brings the target up to date and asks it to campaign at once. Meanwhile
 * it takes no proposals. It gives up after an election timeout.
 *
 * Invariant: once a leader has asked a replica to campaign, it reads by lease no more in its term, because voters grant
 * those votes while the lease still runs.
 */
import type { Core } from './core.ts'
import type { PeerId } from './membership.ts'
import type { TransferFailure } from './types.ts'

export interface TransferDump {
  readonly target: PeerId | null
  readonly awaited: PeerId | null
  readonly told: boolean
}

export class Transfer {
  readonly #core: Core
  /** On a leader: the target. */
  #target: PeerId | undefined
  /** The target after this leader stepped down for it. */
  #awaited: PeerId | undefined
  /** This leader has asked a replica to campaign. */
  #told = false

  constructor(core: Core) {
    this.#core = core
  }

  get target(): PeerId | undefined {
    return this.#target
  }

  /** Whether the lease cannot be used any more. */
  get told(): boolean {
    return this.#told
  }

  begin(to: PeerId): void {
    const { role, id, replication, log, election } = this.#core
    if (role !== 'leader') return this.#failed(to, 'not-leader')
    const progress = replication.peers.get(to)
    if (to === id || progress === undefined || progress.isLearner) return this.#failed(to, 'not-a-voter')
    if (this.#target === to) return
    this.#abort('superseded')
    this.#target = to
    // The target has one election timeout.
    election.elapsed = 0
    if (progress.match === log.lastIndex) this.#tell()
    else replication.sendAppendTo(to)
  }

  /** Called when `peer` holds the log up to `match`. */
  caughtUp(peer: PeerId, match: number): void {
    if (peer === this.#target && match === this.#core.log.lastIndex) this.#tell()
  }

  timeout(): void {
    this.#abort('timeout')
  }

  /** Called when membership has changed. Only a voter can become leader. */
  checkTarget(): void {
    if (this.#target === undefined) return
    const { confState } = this.#core.reconfiguration
    if (!confState.voters.includes(this.#target) && !confState.votersOutgoing.includes(this.#target)) {
      this.#abort('not-a-voter')
    }
  }

  /** This replica no longer leads. The next leader shows whether the transfer worked. */
  ledNoMore(): void {
    this.#awaited = this.#target
    this.#target = undefined
    this.#told = false
  }

  /** A leader is known; it may be this replica again. */
  leaderKnown(leaderId: PeerId): void {
    if (this.#awaited === undefined) return
    if (leaderId === this.#awaited) this.#core.out.effects.push({ type: 'transferred', to: leaderId })
    else this.#failed(this.#awaited, 'lost-leadership')
    this.#awaited = undefined
  }

  dump(): TransferDump {
    return { target: this.#target ?? null, awaited: this.#awaited ?? null, told: this.#told }
  }

  load({ target, awaited, told }: TransferDump): void {
    this.#target = target ?? undefined
    this.#awaited = awaited ?? undefined
    this.#told = told
  }

  #tell(): void {
    const { id, term, out } = this.#core
    this.#told = true
    out.send({ type: 'timeoutNow', from: id, to: this.#target!, term })
  }

  #abort(reason: TransferFailure): void {
    if (this.#target === undefined) return
    this.#failed(this.#target, reason)
    this.#target = undefined
  }

  #failed(to: PeerId, reason: TransferFailure): void {
    this.#core.out.effects.push({ type: 'transferFailed', to, reason })
  }
}
