/**
 * One run of the whole system on virtual time, from one seed: a cluster of real replicas, real clients and a real
 * auditor, with many faults. The cluster is first set up without faults. Then faults occur under load. At the end all
 * faults stop, and the cluster must converge: one leader, equal replicas, a new command published, and a valid trail on
 * every disk.
 */
import { CipherlogError, sleep, toHex } from '@cipherlog/core'
import type { WatchEntry } from '@cipherlog/client'
import type { NodeStatus } from '@cipherlog/server'
import { textCanary } from '../canaries.ts'
import { Prng } from '../prng.ts'
import { Administrator } from './actors/administrator.ts'
import { RescueCheck } from './checkers/rescue-check.ts'
import { checkBackup } from './checkers/backup-check.ts'
import { blueprintOf, namespaces, permanentLog, type Blueprint } from './world/blueprint.ts'
import { Checkers } from './checkers/checkers.ts'
import { ClientHistory, additionsMax } from './checkers/client-history.ts'
import { simulatedDial } from './world/client-link.ts'
import { Counts } from './world/counts.ts'
import { Expectations, messageOf } from './checkers/expectations.ts'
import { Clerk } from './actors/clerk.ts'
import { drawFaults, FaultInjector } from './actors/faults.ts'
import { checkDiscardedOn, overwriteMs } from './checkers/discarded-check.ts'
import { auditDisk, checkNothingWithdrawn, checkTrails, searchDisk, stateOf } from './checkers/final-checks.ts'
import { Fleet } from './world/fleet.ts'
import { FormerMember } from './actors/former-member.ts'
import { Laptop } from './actors/laptop.ts'
import { ManyLogs } from './actors/many-logs.ts'
import { Poison } from './actors/poison.ts'
import { epochMs, Scheduler, SimulatedProcess } from './world/scheduler.ts'
import { useEachGroup } from './checkers/service-check.ts'
import { checkStreams } from './checkers/stream-check.ts'
import { SimulatedNetwork } from './world/simulated-network.ts'
import { addressOf } from './world/simulated-replica.ts'
import { olderSoftware, presentSoftware, type Software } from './world/software.ts'
import { Successors } from './actors/successors.ts'
import { Tellers, type Mishap } from './actors/tellers.ts'
import type { AppliedWrite } from './checkers/transaction-history.ts'
import { Upgrade } from './actors/upgrade.ts'
import { Wear } from './actors/wear.ts'
import { Zeros } from './zeros/zeros.ts'
import { awaitHealing, hasUnusableTrail } from './checkers/healing-check.ts'
import { WireCheck } from './checkers/wire-check.ts'
import { canaryText, SimulatedClient, type WorkloadWorld, type OperatorWorld } from './actors/workload.ts'
import { RecordKeeper } from './actors/record-keeper.ts'

export interface SimulationResult {
  readonly seed: number
  readonly replicas: number
  /** Virtual milliseconds and events. */
  readonly virtualMs: number
  readonly events: number
  /** Digest of all events, in order. */
  readonly digest: string
  readonly counts: Readonly<Record<string, number>>
  /** Undefined if the run passed. */
  readonly failure?: { readonly message: string; readonly trace: readonly string[] }
}

/** Virtual time that the set-up may take at most. */
const setUpMsMax = 60_000

/** Time after the faults in which each group serves again and has receipts for all of its leaves. */
const serviceMsMax = 60_000

/** Time in which a lock ends without its client. The root log records a group unasked only once a minute. */
const unlockMsMax = 20_000

/** A group waits ten minutes for a node that was wiped while it was joining. */
const repairMsMax = 12 * 60_000

export interface SimulationOptions {
  /** The operator gives the cluster many logs, and clients run transactions. */
  readonly manyLogs?: boolean
  /** The faults last longer, so that they hit more work. */
  readonly long?: boolean
  /** The cluster gets a long history, and then wears: see actors/wear.ts. Four seeds of nine have many logs. */
  readonly wear?: boolean
  /** The cluster gets a long history, and then loses bodies: see zeros/zeros.ts. Two seeds of three have many logs. */
  readonly zeros?: boolean
}

/** Longer than every time limit after which a replica or client forgets something. */
const sleepMs = 11 * 60_000

/** The time for which clients work before the faults begin, if groups serve by then. */
const headStartMs = 400

/** Conditions on many logs are too costly to check after every event. */
const pollMs = 20

/** The mishap of the last teller, by the seed modulo 8. Random draws seldom hit a decision. */
const lastMishaps: readonly (Mishap | undefined)[] = [
  ...(['dies before', 'dies before', 'sends twice', 'misses the deadline'] as const),
  ...(['dies before', 'dies before', 'sends twice', undefined] as const),
]

/** How much longer the faults last in long runs. */
const longer = 4

/** Each snapshot has up to 256 leaves, which a long history always fills. */
const wearSnapshotLeaves = 60

/** Runs one seed. */
export async function runSimulation(
  seed: number,
  {
    zeros = false,
    wear = zeros,
    manyLogs = zeros ? seed % 3 !== 0 : wear && (seed % 3 === 0 || seed % 9 === 1),
    long = false,
  }: SimulationOptions = {},
): Promise<SimulationResult> {
  const prng = new Prng(seed)
  const isSpread = wear && !zeros && manyLogs && seed % 3 === 0
  const drawn = zeros && manyLogs ? prng.pick([3, 4, 4, 5]) : Math.min(drawSize(prng, manyLogs), wear ? 5 : Infinity)
  const size = isSpread ? 5 : drawn
  // Some clusters begin with rules 5 and with the software of that time.
  const software = prng.chance(0.25) && !manyLogs && !wear ? await olderSoftware() : presentSoftware
  const blueprint = await blueprintOf(
    size,
    software.rulesVersionMax,
    manyLogs,
    wear ? wearSnapshotLeaves : undefined,
    wear,
  )
  const scheduler = new Scheduler()
  const world = new SimulationWorld(
    { seed, prng, manyLogs, long, wear, zeros, isSpread },
    scheduler,
    blueprint,
    software,
  )
  const onUnhandled = (error: unknown): void => world.fail(error)
  process.on('unhandledRejection', onUnhandled)
  let failure: SimulationResult['failure']
  try {
    await world.run()
  } catch (error) {
    failure = { message: messageOf(error), trace: world.trace() }
  } finally {
    process.off('unhandledRejection', onUnhandled)
  }
  return {
    seed,
    replicas: size,
    virtualMs: Math.round(scheduler.now),
    events: scheduler.events,
    digest: scheduler.digest(),
    counts: world.counts.toJson(),
    ...(failure === undefined ? {} : { failure }),
  }
}

function drawSize(prng: Prng, manyLogs: boolean): number {
  const roll = prng.float()
  // Each node runs several logs, so large clusters are rare. A group moves only if there are more than three nodes.
  if (manyLogs) return roll < 0.65 ? 3 : roll < 0.94 ? 4 : roll < 0.99 ? 5 : 7
  return roll < 0.65 ? 3 : roll < 0.9 ? 5 : 7
}

interface Run extends Required<SimulationOptions> {
  readonly seed: number
  readonly prng: Prng
  /** Five nodes run groups of three, one of which is idle. */
  readonly isSpread: boolean
}

class SimulationWorld {
  readonly prng: Prng
  readonly counts = new Counts()
  readonly #run: Run
  readonly #scheduler: Scheduler
  readonly #blueprint: Blueprint
  /** First software of every replica. */
  readonly #software: Software
  readonly #expectations: Expectations
  readonly #checkers: Checkers
  readonly #poison = new Poison()
  readonly #fleet: Fleet
  readonly #workload: WorkloadWorld
  readonly #clients: SimulatedClient[] = []
  readonly #faults: FaultInjector
  readonly #rescues: RescueCheck
  readonly #stormMs: number
  /** Only in a cluster that gets many logs. */
  readonly #tellers: Tellers | undefined
  readonly #wear: Wear | undefined
  #keeper: RecordKeeper | undefined
  /** Whether the clients are working. */
  #busy = false

  constructor(run: Run, scheduler: Scheduler, blueprint: Blueprint, software: Software) {
    const { seed, prng, manyLogs, long, wear, zeros, isSpread } = run
    this.prng = prng
    this.#software = software
    this.#run = run
    this.#scheduler = scheduler
    this.#blueprint = blueprint
    scheduler.record(`seed ${seed}\n`)
    this.#expectations = new Expectations(scheduler, manyLogs || wear ? pollMs : 0)
    const fail = (error: unknown): void => this.fail(error)
    const { counts } = this
    const wire = new WireCheck([textCanary('a planted name or value', canaryText)])
    const network = new SimulatedNetwork(scheduler, this.#fork(), counts)
    const profile = drawFaults(this.#fork())
    const { skewMsMax } = profile
    const checkers = new Checkers(
      {
        voters: blueprint.nodeKeys.map(({ peerId }) => toHex(peerId)),
        logTimeMax: () => epochMs + scheduler.now + skewMsMax + blueprint.maxClockErrorMs + 1,
      },
      fail,
    )
    this.#checkers = checkers
    const tickMs = prng.pick(manyLogs ? [50, 100, 100, 100] : [50, 100])
    const shared = { scheduler, network, blueprint, wire, counts }
    this.#fleet = new Fleet(
      {
        ...shared,
        checkers,
        poison: this.#poison,
        tickMs,
        // Shorter than an election timeout by more than the clocks drift apart in that time.
        leaseMs: prng.chance(0.5) ? 0 : tickMs * 6,
        // Chosen by the seed's number, so that all random numbers of a seed stay the same.
        quiesceTicks: seed % 4 === 0 ? 5 : 0,
        doGroupsSleep: isSpread && seed % 4 !== 0,
        hasPageCache: manyLogs || wear,
        wear,
        areClocksRight: zeros,
      },
      software,
      prng,
      fail,
    )
    const { replicas } = this.#fleet
    this.#stormMs =
      ((4000 + prng.float() * (manyLogs ? 5000 : 12_000)) / (blueprint.names.length / 3)) * (long ? longer : 1)
    this.#workload = {
      ...shared,
      at: (address) => replicas.find((replica) => addressOf(replica.name) === address),
      history: new ClientHistory(() => scheduler.now),
      keyring: blueprint.keyring(),
      manyLogs,
      busy: () => this.#busy,
      hasLocks: () => this.#fleet.hasLocks,
      thinkMsMean: (100 + prng.float() * 500) * (manyLogs ? 2 : 1),
      addsMax: prng.chance(0.4) ? prng.between(1, Math.min(manyLogs ? 1 : 4, additionsMax)) : 0,
      damaged: () => replicas.some((replica) => replica.damaged),
      onFailure: fail,
    }
    // It has random numbers of its own, so that those of the run stay the same.
    this.#rescues = new RescueCheck(this.#workload, new Prng((seed ^ 0x5a5a_5a5a) >>> 0))
    const clientCount = prng.between(2, 3)
    for (let at = 0; at < clientCount; at++) this.#client(`c${at + 1}`, at)
    this.#faults = new FaultInjector(
      {
        scheduler,
        network,
        counts,
        replicas,
        clients: this.#clients.map(({ process }) => process.name),
        onDamaged: (replica) => {
          replica.damaged = true
          checkers.damaged(replica.id)
        },
      },
      profile,
      this.#fork(),
      new Prng(~seed >>> 0),
    )
    // The operator may revoke the identity of the last writer. The last identity belongs to no writer.
    const spawn = (name: string, mayBeRevoked = false): SimulatedClient =>
      Object.assign(this.#client(name, (mayBeRevoked ? clientCount : blueprint.clients.length) - 1), { mayBeRevoked })
    this.#tellers =
      manyLogs && !wear ? new Tellers({ ...this.#workload, fleet: this.#fleet }, this.#fork(), spawn) : undefined
    this.#wear = wear ? new Wear(this.#operatorWorld(), this.#expectations, (name) => this.#client(name, 0)) : undefined
  }

  #fork(): Prng {
    return new Prng(this.prng.uint32())
  }

  #operatorWorld(): OperatorWorld {
    return { ...this.#workload, prng: this.#fork(), fleet: this.#fleet, faults: this.#faults }
  }

  #client(name: string, identityAt: number | undefined): SimulatedClient {
    const process = new SimulatedProcess(name, this.#fork())
    const identity = identityAt === undefined ? undefined : this.#blueprint.clients[identityAt]
    const client = new SimulatedClient(this.#workload, process, this.#fork(), identity)
    this.#clients.push(client)
    return client
  }

  async run(): Promise<void> {
    for (const replica of this.#fleet.replicas) replica.start()
    await this.#setUp()
    if (this.#run.zeros)
      return new Zeros(this.#operatorWorld(), this.#expectations, (name) => this.#client(name, 0)).run()
    if (this.#wear !== undefined) return this.#runWear(this.#wear)

    const writers = [...this.#clients]
    const { manyLogs } = this.#workload
    if (manyLogs) this.#expectations.observe = () => this.#rescues.sample(this.#fleet.replicas)
    const startSuccessors = manyLogs ? await this.#prepareSuccessors() : undefined
    const groups = manyLogs ? await this.#prepareGroups() : undefined
    const storm = this.#scheduler.now + this.#stormMs
    this.#busy = true
    for (const client of writers) client.start((each) => each.write())
    const operator = this.#client('operator', undefined)
    const victimAt = writers.length - 1
    operator.start((each) => each.operate(writers[victimAt], this.#blueprint.clients[victimAt]!.client))
    const afterFaults = groups && this.#giveManyLogs(groups)
    this.#tellers?.start()
    startSuccessors?.()
    this.#client('clerk', 0).start((client) => new Clerk(this.#operatorWorld(), client).work())
    this.#administer()
    this.#upgrade()
    this.#quarantine()
    this.#keepRecords()
    // Clients that have connected and opened their sessions get more work done under faults.
    if (groups !== undefined && this.#fleet.isSplit)
      await this.#expectations.until(() => false, this.#scheduler.now + headStartMs)
    this.#faults.begin()
    await this.#expectations.until(() => false, storm)

    this.#faults.calm()
    this.#expectations.calm = true
    const { seed, long } = this.#run
    const sleeps = manyLogs ? seed % 3 === 2 : long && seed % 2 === 1
    if (sleeps) await this.#sleepEverywhere()
    this.#busy = false
    await afterFaults?.(sleeps)
    await this.#clientsFinish()
    if (this.#tellers !== undefined) await this.#endLocks(this.#tellers)
    this.#expectations.observe = undefined
    await this.#settle()
    await awaitHealing(
      this.#fleet,
      this.#expectations,
      this.#fleet.living.filter(({ damaged }) => damaged),
    )
    await this.#finale()
    await checkStreams(this.#operatorWorld(), this.#expectations, [
      this.#client('watcher', 0),
      this.#client('writer', 0),
    ])
  }

  /** Trails rot on every node, during the usual faults and the faults of wear. No disk loses its log, so each leaf keeps a copy. */
  async #runWear(wear: Wear): Promise<void> {
    const writers = [...this.#clients]
    await wear.age()
    const groups = this.#workload.manyLogs ? await this.#prepareGroups() : undefined
    if (this.#run.isSpread) await wear.fillIdleGroup()
    this.#faults.sparesDisks = true
    this.#busy = true
    for (const client of writers) client.start((each) => each.write())
    groups?.start()
    wear.rot.begin()
    this.#faults.begin()
    await this.#expectations.until(() => false, this.#scheduler.now + this.#stormMs / 2)
    this.#faults.calm()
    for (const replica of this.#fleet.replicas) replica.clockErrorMs = 0
    this.#busy = false
    await this.#clientsFinish()
    await wear.strike()
    this.#expectations.calm = true
    await this.#settle()
    await awaitHealing(this.#fleet, this.#expectations, this.#fleet.living)
    await this.#expectations.expect(() => !this.#fleet.living.some(hasUnusableTrail), 'removal of unusable trails')
    await wear.check()
    await auditDisk(this.prng.pick(this.#fleet.living), this.#fleet, this.#workload)
  }

  #clientsFinish(): Promise<void> {
    return this.#expectations.expect(() => this.#clients.every(({ finished }) => finished), 'clients finish')
  }

  /** All locks end while no client works. In most runs a last client has just had a mishap. */
  async #endLocks(tellers: Tellers): Promise<void> {
    const mishap = lastMishaps[this.#run.seed % 8]
    if (mishap !== undefined) {
      const client = tellers.startLast(mishap)
      await this.#expectations.expect(() => client.finished, 'end of the last teller')
    }
    await this.#expectations.expect(() => !this.#fleet.hasLocks, 'end of all locks', unlockMsMax)
  }

  /** All hosts sleep, those of clients too, as laptops do. Work in flight continues as if no time had passed. */
  async #sleepEverywhere(): Promise<void> {
    await this.#expectations.until(() => this.#fleet.living.every(({ isUp }) => isUp), this.#scheduler.now + 1000)
    const processes: SimulatedProcess[] = []
    const pause = (): void => {
      for (const { process } of [...this.#fleet.living, ...this.#clients]) {
        if (process?.paused !== false) continue
        process.paused = true
        processes.push(process)
      }
    }
    pause()
    let isOver = false
    this.#scheduler.after(sleepMs, undefined, 'hosts wake', () => (isOver = true))
    // A replica that starts meanwhile would campaign in all its logs for the whole time.
    if (this.#workload.manyLogs) this.#scheduler.after(2000, undefined, 'late hosts sleep', pause)
    await this.#expectations.until(() => isOver, this.#scheduler.now + sleepMs)
    for (const process of processes) this.#scheduler.resume(process)
    this.counts.add('all hosts slept')
  }

  async #prepareSuccessors(): Promise<() => void> {
    const client = this.#client('successors', undefined)
    const successors = new Successors(this.#workload, client)
    client.start(() => successors.prepare())
    await this.#expectations.expect(() => client.finished, 'successors of a client', setUpMsMax)
    return () => client.start(() => successors.work())
  }

  /** In four runs of five, two groups serve before the faults begin. In the others the faults hit the hand-over. */
  async #prepareGroups(): Promise<ManyLogs> {
    const client = this.#client('many logs', undefined)
    const manyLogs = new ManyLogs(this.#operatorWorld(), client)
    const { seed, isSpread } = this.#run
    if (seed % 5 === 0 && !isSpread) return manyLogs
    client.start(() => (isSpread ? manyLogs.spread() : manyLogs.prepare()))
    await this.#expectations.expect(() => client.finished, 'first split', setUpMsMax)
    return manyLogs
  }

  /** @returns the check to run once the faults have ended. */
  #giveManyLogs(manyLogs: ManyLogs): (hasSlept: boolean) => Promise<void> {
    manyLogs.start()
    const sleeper = this.#client('laptop', undefined)
    const laptop = new Laptop(this.#workload, this.#fleet, sleeper)
    sleeper.start(() => laptop.work())
    const former = new FormerMember(this.#workload, this.#fleet)
    this.#client('directories', undefined).start((each) => former.keepDirectories(each))
    return async (hasSlept) => {
      await this.#expectations.expect(() => this.#fleet.isRepaired, 'groups without wiped members', repairMsMax)
      await this.#serveWithAMajority()
      await this.#expectations.expect(() => sleeper.finished || laptop.isAsleep, 'answer for the laptop')
      laptop.wake()
      if (hasSlept && this.#fleet.living.length > 3) await this.#deceive(former, manyLogs)
    }
  }

  /** Few moves are completed under faults. So another one makes a former member, whose directory then grows old. */
  async #deceive(former: FormerMember, manyLogs: ManyLogs): Promise<void> {
    await this.#clientsFinish()
    const client = this.#client('deceived', 0)
    client.start((each) => former.keepDirectory(each))
    await this.#clientsFinish()
    manyLogs.startMove()
    await this.#clientsFinish()
    await this.#sleepEverywhere()
    client.start((each) => former.lieTo(each))
  }

  /** All groups serve soon after the faults, in most runs without the node whose disk or clock may be at fault. */
  async #serveWithAMajority(): Promise<void> {
    const fleet = this.#fleet
    const faulty = this.#faults.replaceable
    const suffices = this.#run.seed % 4 !== 0 && fleet.replicas.every((each) => each === faulty || !each.damaged)
    // A node that replaced a wiped one may not have its groups yet, and counts as away too.
    const wasWiped = fleet.replicas.length > this.#blueprint.names.length
    let away = suffices && !wasWiped && faulty?.lost === false ? faulty : undefined
    if (away !== undefined) fleet.takeAway(away)
    const { entries } = fleet.directory
    const sizes = entries.map((entry) => ({ entry, size: Math.max(...fleet.sizesOf(entry, 'treeSize')) }))
    const client = this.#client('service', 0)
    client.start((each) => useEachGroup(each, entries, this.#workload))
    const isPublished = (): boolean =>
      sizes.every(({ entry: { number }, size }) => {
        const entry = fleet.directory.entries[number]!
        const published = fleet.sizesOf(entry, 'publishedSize')
        // All members may have left a group that has ended. They do so only once it is published.
        return (entry.successors !== undefined && published.length === 0) || published.some((each) => each >= size)
      })
    const isServed = (): boolean => client.finished && isPublished()
    await this.#expectations.until(isServed, this.#scheduler.now + serviceMsMax / 2)
    if (!isServed() && away !== undefined && this.#hasMemberWithoutState()) {
      fleet.bringBack(away)
      away = undefined
    }
    await this.#expectations.expect(isServed, 'service by each group, and receipt for each leaf,', serviceMsMax / 2)
    if (away !== undefined) fleet.bringBack(away)
  }

  /**
   * A node that got the root log from a snapshot must fetch its groups from their leaders, and does not vote until then.
   * So it counts as away, and a group of three that lacks a second node has no majority.
   */
  #hasMemberWithoutState(): boolean {
    const fleet = this.#fleet
    return fleet.directory.entries.some((entry) =>
      fleet.membersOf(entry).some(({ running }) => running?.groups.isJoining(toHex(entry.group)) === true),
    )
  }

  /** In some runs the members change. */
  #administer(): void {
    const replacements = this.prng.chance(0.25) ? 1 : 0
    // A node leaves the root log only after its groups have moved.
    const excursions = this.prng.chance(0.25) && !this.#workload.manyLogs ? 1 : 0
    if (replacements + excursions === 0) return
    const client = this.#client('administrator', undefined)
    const administrator = new Administrator(this.#operatorWorld(), client)
    client.start(() => administrator.work(replacements, excursions))
  }

  /** A cluster with older software is upgraded, replica by replica, and then the newer rules. */
  #upgrade(): void {
    if (this.#software === presentSoftware) return
    const client = this.#client('upgrade', undefined)
    const stepMs = this.#stormMs / (2 * this.#fleet.replicas.length)
    const upgrade = new Upgrade({ ...this.#operatorWorld(), stepMs, older: this.#software }, client)
    client.start(() => upgrade.work())
  }

  /** In every eighth run the software stops at an entry, if the rules support quarantines. */
  #quarantine(): void {
    if (this.#run.seed % 8 !== 5 || this.#software !== presentSoftware) return
    const client = this.#client('quarantine', undefined)
    client.start(() => this.#poison.setAside(this.#workload, this.#fleet.replicas, client))
  }

  #keepRecords(): void {
    if (!this.#blueprint.hasPermanentLog) return
    const keeper = (this.#keeper = new RecordKeeper(this.#operatorWorld()))
    this.#client('keeper', 0).start((each) => keeper.work(each))
  }

  /** Proposes the key events that make clients, keysets and namespaces. */
  async #setUp(): Promise<void> {
    const process = new SimulatedProcess('setup', this.#fork())
    let done = false
    this.#scheduler.as(process, () => {
      this.#propose(process)
        .then(() => (done = true))
        .catch((error: unknown) => this.fail(error))
    })
    const isPublished = (): boolean =>
      this.#fleet.replicas.every(({ running }) => isQuiet(running?.member.replica.status()))
    await this.#expectations.expect(() => done && isPublished(), 'set-up', setUpMsMax)
  }

  async #propose(process: SimulatedProcess): Promise<void> {
    const dial = simulatedDial(this.#workload, process)
    const clock = this.#scheduler.clockOf(process)
    for (const { signed, body } of this.#blueprint.setup) {
      for (let attempt = 0; ; attempt++) {
        const replica = this.#fleet.replicas[attempt % this.#fleet.replicas.length]!
        try {
          await dial(replica.address, () => undefined).propose({ kind: 1, signed, body, receipt: false })
          break
        } catch (error) {
          if (!(error instanceof CipherlogError)) throw error
          await sleep(clock, 50)
        }
      }
    }
  }

  /** Ends the run with its first failure. */
  fail(error: unknown): void {
    this.#expectations.fail(error)
  }

  /**
   * The faults have ended, and a little work continues. If too few replicas have a snapshot because they were down when
   * it was due, a waiting replica gets the next one.
   */
  async #settle(): Promise<void> {
    let settled = false
    const client = this.#client('late', 0)
    client.start(async (each) => {
      for (let count = 1; !settled; count++) {
        await each.sleep(1000)
        const value = `${canaryText} late ${count}`
        this.#workload.history.writing(value, each.process.name)
        try {
          this.#workload.history.acknowledged(value, await (await each.log()).log(namespaces.log).append(value))
        } catch (error) {
          each.expected(error)
        }
      }
    })
    // A host reports a lost connection within seconds. Nothing else wakes an ended group that sleeps under a dead leader.
    if (this.#workload.manyLogs) this.#scheduler.after(60_000, undefined, 'links end', () => this.#fleet.reportLost())
    await this.#expectations.expect(() => this.#fleet.agrees, 'one leader and equal replicas')
    settled = true
    await this.#expectations.expect(() => client.finished && this.#fleet.agrees, 'one leader and equal replicas')
  }

  /** A new command is published everywhere. Then the log, every trail and the clients' history are checked. */
  async #finale(): Promise<void> {
    const reader = this.#client('reader', 0)
    const entries: WatchEntry[] = []
    let transacted: readonly AppliedWrite[] = []
    let size = 0
    reader.start(async (client) => {
      const log = await client.log()
      await this.#keeper?.check(log)
      const value = `${canaryText} at last`
      this.#workload.history.writing(value, client.process.name)
      const done = await log.log(namespaces.log).append(value)
      this.#workload.history.acknowledged(value, done)
      size = (await done.receipt()).checkpoint.size
      if (this.#workload.manyLogs) {
        while (!this.#fleet.isPublished || this.#fleet.hasLocks) await client.sleep(100)
        for (const namespace of Object.values(namespaces)) {
          entries.push(...(await log.read({ namespace, limit: 10_000 })).entries)
        }
        transacted = await this.#tellers!.applied(log)
        return
      }
      for await (const entry of log.watch()) {
        if (entry.namespace !== permanentLog.name) entries.push(entry)
        if (entry.position === done.position) break
      }
    })
    await this.#expectations.expect(() => reader.finished, 'a new command published')
    await this.#expectations.expect(
      () =>
        this.#fleet.agrees &&
        (this.#workload.manyLogs ||
          this.#fleet.living.every(({ running }) => running!.member.replica.status().publishedSize >= size)),
      'its checkpoint on every replica',
    )
    this.counts.add('leaves', this.#checkers.root.ledger.largest)
    if (this.#workload.manyLogs) {
      await this.#expectations.until(() => false, this.#scheduler.now + overwriteMs)
      await this.#expectations.expect(() => this.#fleet.agrees && this.#fleet.isPublished, 'equal replicas')
    }
    await checkDiscardedOn(this.#fleet.living, this.counts)
    if (this.#tellers !== undefined) {
      const { history } = this.#tellers
      const final = await checkTrails(this.#fleet.replicas, this.#checkers.logs, this.counts)
      await this.#rescues.check(final)
      history.check(transacted)
      const whole = this.#fleet.living.filter(({ damaged }) => !damaged)
      await checkBackup(whole, this.#workload, final, (has) => {
        this.#workload.history.checkCopy(has)
        this.counts.add('transaction in a backup', history.checkCopy(transacted, has))
      })
    } else await checkNothingWithdrawn(this.#fleet.living, this.#checkers, this.counts, this.#blueprint.rulesVersion)
    const { history } = this.#workload
    history.check(this.counts.has('trail file repaired') ? history.withExpiredValues(entries) : entries)
    for (const { group, ledger } of this.#checkers.logs) {
      const states = await Promise.all(this.#fleet.living.map((replica) => stateOf(replica, group)))
      ledger.equalStates(states.filter((state) => state !== undefined))
    }
    const { living } = this.#fleet
    for (const replica of living) await searchDisk(replica, this.#workload)
    // An audit replays all logs, and `checkTrails` has compared the leaves of all disks.
    const audited = this.#workload.manyLogs ? [this.prng.pick(living)] : living
    for (const replica of audited) await auditDisk(replica, this.#fleet, this.#workload)
  }

  /** The last events and the status of every replica, for a person. */
  trace(): string[] {
    const working = this.#clients.filter(({ finished }) => !finished).map(({ process }) => process.name)
    return [...this.#expectations.trace(), ...this.#fleet.describe(), `clients at work: ${working.join(', ')}`]
  }
}

/** Whether all applied entries are published. */
function isQuiet(status: NodeStatus | undefined): boolean {
  return status !== undefined && status.publishedSize > 2 && status.publishedSize === status.treeSize
}
