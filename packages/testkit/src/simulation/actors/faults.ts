/**
 * Faults of a run and their times. Every rate is drawn from the seed, so that some runs have many faults of one kind
 * and others a few of each. Network rates are those of TigerBeetle's VOPR. Faults of processes and disks, which come
 * every few million ticks there, come often enough here for a run of some seconds.
 */
import type { Prng } from '../../prng.ts'
import { namespaces } from '../world/blueprint.ts'
import type { Counts } from '../world/counts.ts'
import type { Scheduler } from '../world/scheduler.ts'
import type { NetworkFaults, SimulatedNetwork } from '../world/simulated-network.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'

/** Chances per fault tick and per replica. Those of the network are per tick only. */
export interface FaultProfile {
  readonly network: NetworkFaults
  readonly partition: number
  readonly heal: number
  readonly kill: number
  readonly losePower: number
  /** Power fails in the middle of a later change on disk. */
  readonly crashAtWrite: number
  readonly losePowerEverywhere: number
  readonly downMsMax: number
  readonly pause: number
  readonly pauseMsMax: number
  readonly hang: number
  readonly hangMsMax: number
  readonly slowDisk: number
  readonly fullDisk: number
  readonly flip: number
  readonly misdirect: number
  /** A power loss damages the last writes to the log's disk, synced or not. */
  readonly damageAtPowerLoss: number
  /** A replica signs wrong roots for a while. */
  readonly wrongRoots: number
  /** The leader transfers its leadership, steps down, or is forgotten. */
  readonly unseat: number
  /** A leader transfers its leadership and does not learn that it was deposed. */
  readonly coup: number
  readonly clockJump: number
  /** Every clock's error, in ms. */
  readonly skewMsMax: number
}

const ignore = (): void => {}
const faultTickMs = 100
/** A read of a missing key. Only its position matters. */
const anyValue = { namespace: namespaces.kv, key: new Uint8Array(33), linearizable: true }
/** A third of the runs lack a kind of fault, so that others can last longer. */
const absent = 1 / 3

export function drawFaults(prng: Prng): FaultProfile {
  const rate = (max: number): number => (prng.chance(absent) ? 0 : prng.float() ** 2 * max)
  return {
    network: {
      loss: rate(0.3),
      replay: rate(0.5),
      delayMsMean: 0.5 + prng.float() ** 2 * 40,
      clog: rate(0.02) * prng.float(),
      clogMsMax: 100 + prng.float() * 4900,
    },
    partition: rate(0.03),
    heal: 0.03 + prng.float() * 0.2,
    kill: rate(0.02),
    losePower: rate(0.02),
    crashAtWrite: rate(0.02),
    losePowerEverywhere: rate(0.01),
    downMsMax: 100 + prng.float() ** 2 * 5000,
    pause: rate(0.02),
    pauseMsMax: 100 + prng.float() ** 2 * 4000,
    hang: rate(0.02),
    hangMsMax: 100 + prng.float() ** 2 * 5000,
    slowDisk: rate(0.02),
    fullDisk: rate(0.01),
    flip: prng.chance(0.5) ? 0 : rate(0.15),
    misdirect: prng.chance(0.5) ? 0 : rate(0.08),
    unseat: rate(0.02),
    clockJump: rate(0.03),
    skewMsMax: prng.float() * 200,
    wrongRoots: rate(0.2),
    damageAtPowerLoss: prng.chance(0.5) ? 0 : 0.5,
    coup: rate(0.05),
  }
}

export interface FaultWorld {
  readonly scheduler: Scheduler
  readonly network: SimulatedNetwork
  readonly counts: Counts
  readonly replicas: readonly SimulatedReplica[]
  readonly clients: readonly string[]
  readonly onDamaged: (replica: SimulatedReplica) => void
}

export class FaultInjector {
  readonly #world: FaultWorld
  readonly #profile: FaultProfile
  readonly #prng: Prng
  /** A generator for faults that were added later, so that the older faults of a seed stay the same. */
  readonly #laterPrng: Prng
  /**
   * The fault atlas: fewer than half of the replicas. Only their synced bytes are damaged, and only their clocks may be
   * wrong by any amount. So a quorum keeps a good copy of all data and the right time, and every run can be survived.
   */
  readonly #unlucky: SimulatedReplica[]
  /**
   * The replicas of the fault atlas whose clocks may be wrong by any amount. Log time needs a right median in any
   * quorum.
   */
  readonly #untimely: ReadonlySet<SimulatedReplica>
  /** No disk is damaged at present: a voter is out, and the others could not lose one more. */
  sparesDisks = false
  #active = false

  constructor(world: FaultWorld, profile: FaultProfile, prng: Prng, laterPrng: Prng) {
    this.#world = world
    this.#profile = profile
    this.#prng = prng
    this.#laterPrng = laterPrng
    const { replicas } = world
    this.#unlucky = prng.shuffle(replicas).slice(0, Math.floor((replicas.length - 1) / 2))
    const quorum = Math.floor(replicas.length / 2) + 1
    this.#untimely = new Set(this.#unlucky.slice(0, Math.floor(quorum / 2)))
    for (const replica of replicas) replica.clockErrorMs = (2 * prng.float() - 1) * profile.skewMsMax
  }

  /** A replica of the fault atlas in service. Its whole disk may be lost. */
  get replaceable(): SimulatedReplica | undefined {
    return this.#unlucky.find(({ lost }) => lost) ?? this.#unlucky[0]
  }

  /** Removes a replica from the fault atlas. Its successor must catch up first, and its disk is not damaged. */
  replaced(old: SimulatedReplica): void {
    const at = this.#unlucky.indexOf(old)
    if (at !== -1) this.#unlucky.splice(at, 1)
  }

  /** Whether the replica's disk may be damaged, so that it may never come back. */
  isUnlucky(replica: SimulatedReplica): boolean {
    return this.#unlucky.includes(replica)
  }

  /**
   * Whether a log keeps its data and the right time on these replicas, regardless of what happens to the fault atlas.
   */
  suffice(members: readonly SimulatedReplica[]): boolean {
    const quorum = Math.floor(members.length / 2) + 1
    const [unlucky, untimely] = [members.filter((each) => this.#unlucky.includes(each)), this.#untimely]
    return (
      members.length - unlucky.length >= quorum &&
      members.filter((each) => untimely.has(each)).length <= Math.floor(quorum / 2)
    )
  }

  begin(): void {
    this.#active = true
    this.#world.network.faults = this.#profile.network
    this.#tick()
  }

  /** Ends all faults permanently. Stopped replicas start again. */
  calm(): void {
    this.#active = false
    const { network, replicas, scheduler } = this.#world
    network.calm()
    this.#reconnect()
    for (const replica of replicas) {
      const { disk, process } = replica
      disk.full = false
      disk.slowness = 1
      disk.countdown = undefined
      disk.unhang()
      replica.signsWrongRoots = false
      if (process?.paused === true) scheduler.resume(process)
      if (!replica.isUp && !replica.lost) replica.startAfter(0)
    }
  }

  /** After lost messages a connection is reopened, and the peers repeat their first messages. */
  #reconnect(): void {
    const { replicas, scheduler } = this.#world
    for (const { running } of replicas) {
      if (running === undefined) continue
      for (const peer of replicas) {
        if (!peer.isUp || peer.running === running) continue
        scheduler.after(1, running.process, 'connected', () => running.router.peerStateChanged(peer.id, true))
      }
    }
  }

  #tick(): void {
    if (!this.#active) return
    this.#networkFaults()
    for (const replica of this.#world.replicas) if (replica.isUp) this.#replicaFaults(replica)
    this.#read()
    for (const replica of this.#unlucky) {
      if (replica.lost) continue
      if (!this.sparesDisks) this.#damage(replica)
      if (this.#laterPrng.chance(this.#profile.wrongRoots)) this.#confuse(replica)
    }
    this.#world.scheduler.after(faultTickMs, undefined, 'faults', () => this.#tick())
  }

  #networkFaults(): void {
    const { network, counts, replicas } = this.#world
    const { partition, heal, coup, losePowerEverywhere } = this.#profile
    if (network.isCut && this.#prng.chance(heal)) {
      counts.add('partition healed')
      network.heal()
      this.#reconnect()
    }
    if (!network.isCut && this.#prng.chance(partition)) this.#partition()
    if (!network.isCut && this.#laterPrng.chance(coup)) this.#coup()
    if (this.#prng.chance(losePowerEverywhere)) {
      counts.add('power lost everywhere')
      for (const replica of replicas) if (replica.isUp) this.#crash(replica, 'power')
    }
  }

  /**
   * Divides the replicas by a size drawn first, by a coin for each, or with one alone. Clients reach all or one side.
   */
  #partition(): void {
    const { network, counts, replicas, clients } = this.#world
    const prng = this.#prng
    const names = prng.shuffle(replicas.map(({ name }) => name))
    const kind = prng.pick(['size', 'split', 'one'] as const)
    const size = kind === 'size' ? prng.between(1, names.length - 1) : kind === 'one' ? 1 : -1
    const a = names.filter((_, at) => (size === -1 ? prng.chance(0.5) : at < size))
    const b = names.filter((name) => !a.includes(name))
    if (prng.chance(0.3)) b.push(...clients)
    network.cut(a, b)
    const oneWay = prng.chance(0.4)
    if (!oneWay) network.cut(b, a)
    counts.add(`partition (${kind === 'one' ? 'one isolated' : kind}${oneWay ? ', one-way' : ''})`)
    for (const replica of replicas) {
      for (const name of names) {
        const peer = replicas.find((other) => other.name === name)!
        // The transport notices some lost connections.
        if (peer !== replica && prng.chance(0.2)) replica.running?.router.peerStateChanged(peer.id, false)
      }
    }
  }

  /** For a while, two replicas consider themselves leaders. */
  #coup(): void {
    const { replicas, network, scheduler, counts } = this.#world
    const leader = this.#leaders.find(({ process }) => process?.paused === false)
    if (leader === undefined) return
    const successor = this.#laterPrng.pick(replicas.filter((replica) => replica !== leader))
    scheduler.as(leader.process!, () => {
      leader.running!.member.replicator.transferLeadership(successor.id).then(ignore, ignore)
    })
    network.cut(
      replicas.map(({ name }) => name),
      [leader.name],
    )
    counts.add('leader deaf to its successor')
  }

  /** Replicas that consider themselves leaders. */
  get #leaders(): SimulatedReplica[] {
    return this.#world.replicas.filter(({ running }) => running?.member.replicator.status().role === 'leader')
  }

  #replicaFaults(replica: SimulatedReplica): void {
    const { counts, scheduler } = this.#world
    const { kill, losePower, crashAtWrite, pause, hang, slowDisk, fullDisk, clockJump } = this.#profile
    const { disk, process } = replica
    const prng = this.#prng
    if (prng.chance(this.#profile.unseat)) this.#unseat(replica)
    if (prng.chance(kill)) return this.#crash(replica, 'kill')
    if (prng.chance(losePower)) return this.#crash(replica, 'power')
    if (prng.chance(crashAtWrite) && disk.countdown === undefined) {
      // In the middle of the change that is under way at that moment.
      const crash = (): void => {
        scheduler.after(prng.float() * 0.05, undefined, 'crash at a write', () => {
          if (!replica.isUp || replica.process !== process) return
          counts.add('crash at a write')
          this.#crash(replica, prng.chance(0.8) ? 'power' : 'kill')
        })
      }
      disk.countdown = { changes: prng.between(1, 30), done: crash }
    }
    if (prng.chance(pause) && process?.paused === false) {
      counts.add('pause')
      process.paused = true
      scheduler.after(prng.float() * this.#profile.pauseMsMax, undefined, 'resume', () => scheduler.resume(process))
    }
    if (prng.chance(hang) && !disk.hung) {
      counts.add('disk hung')
      disk.hung = true
      scheduler.after(prng.float() * this.#profile.hangMsMax, undefined, 'unhang', () => disk.unhang())
    }
    if (prng.chance(slowDisk)) {
      counts.add('disk slow')
      disk.slowness = 1 + prng.float() * 50
      scheduler.after(prng.float() * 2000, undefined, 'disk fast', () => (disk.slowness = 1))
    }
    if (prng.chance(fullDisk) && !disk.full) {
      counts.add('disk full')
      disk.full = true
      scheduler.after(prng.float() * 2000, undefined, 'disk has space', () => (disk.full = false))
    }
    if (prng.chance(clockJump) && this.#untimely.has(replica)) {
      counts.add('clock jump')
      replica.clockErrorMs = (2 * prng.float() - 1) * 10 ** prng.between(3, 8)
    }
  }

  /** Requests of an operator that may go to any replica at any time. */
  #unseat({ running, process }: SimulatedReplica): void {
    if (running === undefined || process?.paused === true) return
    const { counts, scheduler, replicas } = this.#world
    const { replicator } = running.member
    scheduler.as(running.process, () => {
      const roll = this.#prng.float()
      if (roll < 0.6) {
        const { id } = this.#prng.pick(replicas)
        replicator.transferLeadership(id).then(
          () => counts.add('leadership transferred'),
          () => counts.add('leadership not transferred'),
        )
      } else if (roll < 0.8) {
        if (replicator.status().role === 'leader') counts.add('leader stepped down')
        replicator.stepDown()
      } else {
        counts.add('leader forgotten')
        replicator.forgetLeader()
      }
    })
  }

  /** Reads where the answer may be stale: at two replicas that consider themselves leaders, or sometimes at any. */
  #read(): void {
    const { replicas, scheduler, counts } = this.#world
    const leaders = this.#leaders
    if (leaders.length > 1) counts.add('two leaders asked to read')
    const anybody = this.#laterPrng.chance(0.2) ? [this.#laterPrng.pick(replicas)] : []
    for (const replica of leaders.length > 1 ? leaders : anybody) {
      if (replica.running === undefined) continue
      // A paused replica reads when it wakes. It may fail to answer, but a stale answer ends the run.
      scheduler.after(0, replica.process, 'read', () => {
        // One group of many may have ended.
        for (const member of replica.running?.groups.members ?? [])
          replica.read(anyValue, member, () => member.replica.value(anyValue)).then(ignore, ignore)
      })
    }
  }

  /** Damages a disk, whether its process runs or not. */
  #damage(replica: SimulatedReplica): void {
    const { counts, onDamaged } = this.#world
    const store = this.#prng.chance(0.9) ? 'wal' : 'trail'
    if (this.#prng.chance(this.#profile.flip) && replica.disk.flipBit(store)) {
      counts.add(`bit flipped (${store})`)
      onDamaged(replica)
    }
    if (this.#prng.chance(this.#profile.misdirect) && replica.disk.misdirectWrite(store)) {
      counts.add(`write misdirected (${store})`)
      onDamaged(replica)
    }
  }

  /** For a while the replica signs wrong roots. Fewer than a quorum do so, so it must have no effect. */
  #confuse(replica: SimulatedReplica): void {
    replica.signsWrongRoots = true
    const msMax = 2000
    this.#world.scheduler.after(this.#laterPrng.float() * msMax, undefined, 'signs its own roots', () => {
      replica.signsWrongRoots = false
    })
  }

  #loseFolders(replica: SimulatedReplica): void {
    const { counts, onDamaged } = this.#world
    onDamaged(replica)
    counts.add('trail removed')
    replica.disk.removeTrail()
    if (!this.#laterPrng.chance(0.5)) return
    counts.add('state removed')
    replica.disk.removeState()
  }

  #crash(replica: SimulatedReplica, how: 'kill' | 'power'): void {
    const { counts, onDamaged } = this.#world
    counts.add(how === 'kill' ? 'process killed' : 'power lost')
    if (how === 'kill') {
      replica.kill()
    } else {
      replica.losePower()
      const damages =
        !this.sparesDisks && this.#unlucky.includes(replica) && this.#laterPrng.chance(this.#profile.damageAtPowerLoss)
      if (damages && replica.disk.flipLastWritten()) {
        counts.add('last record damaged by a power loss')
        onDamaged(replica)
      }
      if (damages && this.#laterPrng.chance(0.5) && replica.disk.loseLastWritten()) {
        counts.add('last records lost in a power loss')
        onDamaged(replica)
      }
      if (damages && this.#laterPrng.chance(0.2)) this.#loseFolders(replica)
    }
    replica.startAfter(this.#prng.float() * this.#profile.downMsMax)
  }
}
