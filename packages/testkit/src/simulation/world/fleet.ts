/**
 * The replicas of a run, and the software that each one runs. A replica may stop by itself only for a fault of its
 * disk, because its software is too old, or at the entry at which every replica stops. It is then
 * restarted.
 */
import { errorCode, InvariantViolation, toHex } from '@cipherlog/core'
import { group0, type GroupEntry } from '@cipherlog/format'
import type { NodeStatus } from '@cipherlog/server'
import { Prng } from '../../prng.ts'
import { nodeKeysOf } from './blueprint.ts'
import { messageOf } from '../checkers/expectations.ts'
import { PoisonError } from '../actors/poison.ts'
import { SimulatedReplica, type ReplicaWorld } from './simulated-replica.ts'
import { presentSoftware, type Software } from './software.ts'

/** The root log's directory of groups. */
export interface KnownDirectory {
  readonly appliedIndex: number
  /** Empty while there is one log. */
  readonly entries: readonly GroupEntry[]
}

export class Fleet {
  /** Every replica that ever was, the newest last. */
  readonly replicas: SimulatedReplica[]
  seed: ReplicaWorld['seed'] = () => []
  readonly #byId: Map<string, SimulatedReplica>
  readonly #world: ReplicaWorld
  readonly #prng: Prng
  readonly #fail: (error: unknown) => void
  /** Replicas that were upgraded and got the older software again. */
  readonly #wentBack = new Set<SimulatedReplica>()
  /** Ids of replicas that another replica has replaced. */
  readonly #replaced = new Set<string>()
  #directory: KnownDirectory = { appliedIndex: 0, entries: [] }

  /** @param software - the software of every replica at the start. @param fail - ends the run. */
  constructor(
    world: Omit<ReplicaWorld, 'replicas' | 'seed' | 'onStopped' | 'onRecovery' | 'onTrailShort'>,
    software: Software,
    prng: Prng,
    fail: (error: unknown) => void,
  ) {
    this.#prng = prng
    this.#fail = fail
    this.#world = {
      ...world,
      replicas: () => this.#byId,
      seed: (origin) => this.seed(origin),
      onStopped: (replica, error) => this.#stopped(replica, error),
      onRecovery: (replica) => {
        world.counts.add('replica in doubt')
        if (!replica.damaged) fail(new InvariantViolation(`${replica.name} is in doubt for no damage of its disk.`))
      },
      onTrailShort: (replica) => {
        world.counts.add('trail made anew')
        if (replica.damaged || replica.rotted) return
        fail(new InvariantViolation(`${replica.name} lost part of its trail for no damage of its disk.`))
      },
    }
    const { names, nodeKeys } = world.blueprint
    this.replicas = names.map((name, at) => this.#make(name, nodeKeys[at]!, software, at % 2 === 0))
    this.#byId = new Map(this.replicas.map((replica) => [replica.id, replica]))
  }

  /**
   * Replicas that must agree in the end. A replica that is recovering may wait for all others, so it waits forever if
   * one of them is lost.
   */
  get living(): readonly SimulatedReplica[] {
    const here = this.replicas.filter(({ lost }) => !lost)
    return here.length === this.replicas.length ? here : here.filter(({ isRecovering }) => !isRecovering)
  }

  /** True if no disk is damaged, so that the cluster can do without one more voter. */
  get isWhole(): boolean {
    const { living } = this
    return living.length === this.#world.blueprint.names.length && !living.some(({ damaged }) => damaged)
  }

  /** The directory as of the latest entry that any replica has applied. */
  get directory(): KnownDirectory {
    for (const { running } of this.replicas) {
      if (running === undefined) continue
      const { appliedIndex, directory } = running.member.ledger
      if (directory === undefined || appliedIndex < this.#directory.appliedIndex) continue
      this.#directory = { appliedIndex, entries: [...directory.entries] }
    }
    return this.#directory
  }

  /** Whether several groups serve. The root log's entry has a successor. */
  get isSplit(): boolean {
    return this.directory.entries.filter(({ successors }) => successors === undefined).length > 1
  }

  /** The replicas that must have a group, as the directory says. */
  membersOf({ members: { members } }: Pick<GroupEntry, 'members'>): readonly SimulatedReplica[] {
    const ids = members.map(({ peerId }) => toHex(peerId))
    return this.living.filter(({ id }) => ids.includes(id))
  }

  /** Tells every running replica that its connections to the lost ones have ended. */
  reportLost(): void {
    const lost = this.replicas.filter((replica) => replica.lost)
    for (const { process, router } of this.living.flatMap(({ running }) => running ?? [])) {
      for (const { id } of lost) this.#world.scheduler.as(process, () => router.peerStateChanged(id, false))
    }
  }

  /** Whether another replica has replaced this one. */
  isReplaced(peerId: Uint8Array | undefined): boolean {
    return peerId !== undefined && this.#replaced.has(toHex(peerId))
  }

  /** True if no group that serves has a replaced member, or waits for a replaced node to come. */
  get isRepaired(): boolean {
    const awaited = ({ order }: GroupEntry) => (order?.change.type === 'move' ? order.change.comes : undefined)
    return this.directory.entries.every(
      (entry) => entry.successors !== undefined || (!this.replacedIn(entry) && !this.isReplaced(awaited(entry))),
    )
  }

  /** The peer id of a member of a group that was replaced. The group has to move off it. */
  replacedIn({ members: { members } }: Pick<GroupEntry, 'members'>): Uint8Array | undefined {
    return members.find(({ peerId }) => this.isReplaced(peerId))?.peerId
  }

  /** A group's tree, as its running members report it. */
  sizesOf(entry: GroupEntry, what: 'treeSize' | 'publishedSize'): readonly number[] {
    const members = this.membersOf(entry).map(({ running }) => running?.groups.find(toHex(entry.group)))
    return members.flatMap((member) => member?.replica.status()[what] ?? [])
  }

  /** Stops a replica until {@link bringBack}. */
  takeAway(replica: SimulatedReplica): void {
    this.#world.counts.add('replica away')
    replica.kill()
    replica.lost = true
  }

  bringBack(replica: SimulatedReplica): void {
    replica.lost = false
    replica.startAfter(0)
  }

  /** Whether a running replica knows of a lock. */
  get hasLocks(): boolean {
    return this.living.some(({ running }) => running?.groups.members.some(({ ledger }) => ledger.locks.size > 0))
  }

  /** True if all replicas agree on every log, and have published it. */
  get isPublished(): boolean {
    const members = this.living.flatMap(({ running }) => running?.groups.members ?? [])
    return (
      this.agrees &&
      members.map(({ replica }) => replica.status()).every((each) => each.publishedSize === each.treeSize)
    )
  }

  /**
   * True if in each log all members know the same leader and have applied the same entries, with none left to apply,
   * and no other replica runs it.
   */
  get agrees(): boolean {
    if (!this.#agreesOn(toHex(group0), this.living)) return false
    return this.directory.entries.slice(1).every((entry) => {
      const [group, members] = [toHex(entry.group), this.membersOf(entry)]
      const has = ({ running }: SimulatedReplica): boolean => running?.groups.find(group) !== undefined
      // Replicas of ended groups leave their nodes, at different times.
      // One that stays for a backup has no leader once most of the others were replaced.
      const isLeaving = entry.successors !== undefined && (!members.every(has) || members.length < entry.members.quorum)
      return (
        !this.living.some((replica) => !members.includes(replica) && has(replica)) &&
        (isLeaving || this.#agreesOn(group, members))
      )
    })
  }

  #agreesOn(group: string, members: readonly SimulatedReplica[]): boolean {
    const statuses = members.map(({ running }) => running?.groups.find(group)?.replica.status())
    const [first] = statuses
    return (
      first !== undefined &&
      statuses.filter((status) => status?.role === 'leader').length === 1 &&
      statuses.every(
        (status) =>
          status !== undefined &&
          status.leaderId === first.leaderId &&
          status.term === first.term &&
          status.commitIndex === status.appliedIndex &&
          status.appliedIndex === first.appliedIndex &&
          status.treeSize === first.treeSize,
      )
    )
  }

  /** Takes a replica out of service forever. Another one starts in its place with an empty disk and new keys. */
  replace(old: SimulatedReplica): SimulatedReplica {
    if (old.isUp) old.kill()
    old.lost = true
    this.#replaced.add(old.id)
    const name = `${old.name}x`
    return this.add(name, nodeKeysOf(name, 1), old.cached)
  }

  /** Starts a replica with an empty disk, which waits until it is made a member. */
  add(name: string, keys = nodeKeysOf(name), cached = true): SimulatedReplica {
    const replica = this.#make(name, keys, presentSoftware, cached)
    this.replicas.push(replica)
    this.#byId.set(replica.id, replica)
    replica.start()
    return replica
  }

  /** Restarts a replica with other software, unless it runs that already. */
  install(replica: SimulatedReplica, software: Software): void {
    if (replica.software === software || replica.lost) return
    replica.software = software
    if (software === presentSoftware) this.#world.counts.add('replica upgraded')
    else this.#wentBack.add(replica)
    replica.kill()
    replica.startAfter(this.#prng.float() * 500)
  }

  /** One line on the state of each replica, for people. */
  describe(): string[] {
    return this.replicas.map((replica) => describeReplica(replica))
  }

  #make(name: string, keys: SimulatedReplica['keys'], software: Software, cached: boolean): SimulatedReplica {
    return new SimulatedReplica(this.#world, software, { name, keys, prng: new Prng(this.#prng.uint32()), cached })
  }

  #stopped(replica: SimulatedReplica, error: unknown): void {
    const { counts } = this.#world
    const { disk, damaged, name } = replica
    if (errorCode(error) === 'ERR_RULES_UNKNOWN' && this.#wentBack.delete(replica)) {
      counts.add('older software stopped')
      return this.install(replica, presentSoftware)
    }
    if (error instanceof PoisonError) {
      counts.add('stopped at a poison entry')
      return replica.startAfter(100)
    }
    counts.add('replica stopped by itself')
    if (!disk.failed && !damaged) {
      return this.#fail(new InvariantViolation(`${name} stopped for no fault of its disk: ${messageOf(error)}`))
    }
    if (errorCode(error)?.startsWith('ERR_WAL_') === true) {
      counts.add('replica lost to damage')
      replica.lost = true
      return
    }
    if (!disk.failed)
      return this.#fail(new InvariantViolation(`${name} stopped for damage that it can repair: ${messageOf(error)}`))
    replica.startAfter(500)
  }
}

function describeReplica(replica: SimulatedReplica): string {
  const { name, running, disk, clockErrorMs } = replica
  if (running === undefined) {
    return `${name}: ${replica.isUp ? 'starting' : 'down'}${replica.fault === undefined ? '' : `, ${messageOf(replica.fault)}`}`
  }
  const logs = running.groups.members.map(({ replica }) => describeLog(replica.status()))
  const disturbed = [
    ...(running.process.paused ? ['paused'] : []),
    ...(disk.hung ? ['disk hangs'] : []),
    ...(disk.full ? ['disk full'] : []),
  ]
  return (
    `${name}: ${logs.join('; then ')}, clock ${clockErrorMs.toFixed(0)} ms` +
    (disturbed.length === 0 ? '' : `, ${disturbed.join(', ')}`)
  )
}

function describeLog(status: NodeStatus): string {
  const { role, term, leaderId, commitIndex, appliedIndex, treeSize, publishedSize, configuration, membership } = status
  return (
    `${role} of term ${term}, leader ${leaderId?.slice(0, 8) ?? '-'}, commit ${commitIndex}, ` +
    `applied ${appliedIndex}, tree ${treeSize}, published ${publishedSize}, ${membership} of ` +
    `[${configuration.voters.map((id) => id.slice(0, 8)).join(' ')}]`
  )
}
