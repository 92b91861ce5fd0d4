/**
 * Idle groups stop their heartbeats and timers, as in dragonboat and TiKV, so that one process can hold many groups.
 *
 * A leader with nothing to do, whose members all have every entry and know the commit index, announces that the group is
 * quiescent. A follower with the same last index then sleeps. Any input but a tick wakes a replica: a proposal, a read, a
 * message, a lost connection.
 *
 * Invariant: sleep only delays. A replica that slept never votes, leads or reads because of time that it did not count.
 */
import type { Core } from './core.ts'
import type { QuiesceMessage } from './messages.ts'
import type { Input } from './types.ts'

export interface QuiescenceDump {
  readonly asleep: boolean
  readonly idleTicks: number
}

export class Quiescence {
  readonly #core: Core
  #asleep = false
  #idleTicks = 0

  constructor(core: Core) {
    this.#core = core
  }

  get asleep(): boolean {
    return this.#asleep
  }

  /** Called for every input before it is taken. */
  notice(input: Input): void {
    if (this.#core.config.quiesceTicks === 0 || !disturbs(input)) return
    // A host may check with reads that it still follows an idle log, and those must not keep the group awake.
    if (this.#asleep || (input.type === 'message' ? input.message : input).type !== 'readIndex') this.#idleTicks = 0
    if (this.#asleep) this.#wake(input)
  }

  /** A tick of the leader. Puts the group to sleep if it is time. Returns whether it sleeps. */
  tick(): boolean {
    if (this.#asleep) return true
    const { config, role, replication, reads, transfer, reconfiguration } = this.#core
    if (config.quiesceTicks === 0 || role !== 'leader' || ++this.#idleTicks < config.quiesceTicks) return false
    if (!replication.allCaughtUp || !reads.idle || transfer.target !== undefined) return false
    if (reconfiguration.confState.votersOutgoing.length > 0) return false
    const { id, term, log, out } = this.#core
    for (const to of replication.peers.keys()) {
      out.send({ type: 'quiesce', from: id, to, term, index: log.lastIndex, wake: false })
    }
    this.#asleep = true
    return true
  }

  handle(message: QuiesceMessage): void {
    const { role, config, log, commit, writes, election } = this.#core
    if (role === 'leader' || message.wake) return
    election.follow(message.from)
    const { index } = message
    if (config.quiesceTicks === 0 || log.lastIndex !== index || commit !== index || writes.durableIndex !== index)
      return
    this.#asleep = true
  }

  dump(): QuiescenceDump {
    return { asleep: this.#asleep, idleTicks: this.#idleTicks }
  }

  load({ asleep, idleTicks }: QuiescenceDump): void {
    this.#asleep = asleep
    this.#idleTicks = idleTicks
  }

  #wake(input: Input): void {
    const { election, replication, role, leaderId, id, term, log, out } = this.#core
    this.#asleep = false
    election.elapsed = 0
    if (role === 'leader') {
      replication.forgiveSilence()
      replication.broadcastHeartbeat()
    } else if (leaderId !== undefined && input.type !== 'message') {
      // The leader sleeps too, and a message must wake it.
      out.send({ type: 'quiesce', from: id, to: leaderId, term, index: log.lastIndex, wake: true })
    }
  }
}

const undisturbing: ReadonlySet<string> = new Set<Input['type']>([
  ...(['tick', 'appended', 'applied', 'compact', 'snapshotAvailable', 'forgetLeader'] as const),
])

/**
 * Whether an input wakes the replica. The last answers to heartbeats, and the end of writes and of applying, do not.
 */
function disturbs(input: Input): boolean {
  if (input.type !== 'message') return !undisturbing.has(input.type)
  const { message } = input
  return message.type !== 'heartbeatResp' && (message.type !== 'quiesce' || message.wake === true)
}
