/**
 * One run of the whole system with many nodes and groups, under the checkers of every simulation. The cluster grows, and its
 * work is counted under an even load. Then the zone of the root log's leader loses power for good, while clients write. Every
 * group must keep its values and serve, and the placement driver must replace the lost members.
 */
import { every, invariant, toHex } from '@cipherlog/core'
import type { WatchEntry } from '@cipherlog/client'
import { blindName } from '@cipherlog/crypto/seal'
import type { GroupEntry } from '@cipherlog/format'
import { defaultLimits, rangeContains, routingKeyOf } from '@cipherlog/registry'
import { textCanary } from '../../canaries.ts'
import { Prng } from '../../prng.ts'
import { Poison } from '../actors/poison.ts'
import { canaryText, SimulatedClient, type WorkloadWorld } from '../actors/workload.ts'
import { Checkers } from '../checkers/checkers.ts'
import { ClientHistory } from '../checkers/client-history.ts'
import { Expectations } from '../checkers/expectations.ts'
import { auditDisk, checkTrails, searchDisk, stateOf } from '../checkers/final-checks.ts'
import { WireCheck } from '../checkers/wire-check.ts'
import { blueprintOf, namespaces, type Blueprint } from '../world/blueprint.ts'
import { Counts } from '../world/counts.ts'
import { Fleet } from '../world/fleet.ts'
import { epochMs, Scheduler, SimulatedProcess } from '../world/scheduler.ts'
import { presentSoftware } from '../world/software.ts'
import { groupMembers, Growth, rootLeaderOf, zoneOf } from './growth.ts'
import { measureWork, MeteredNetwork, type Work } from './work-meter.ts'

export interface LargeClusterOptions {
  readonly seed: number
  /** Any three neighbours must be in different zones, so the remainder by five is 0, 3 or 4. */
  readonly nodes: number
  readonly groups: number
  /** Called when a step of the run has ended. */
  readonly onStep?: (step: string, virtualMs: number) => void
  /** Called with the work under the even load. */
  readonly onWork?: (work: Work) => void
}

export interface LargeClusterResult {
  readonly counts: Readonly<Record<string, number>>
}

const pollMs = 500
/** The growth takes most of a run, so it reports its progress. */
const reportMs = 5_000
const stepMsMax = 300_000
/** The load whose work is counted: this many puts and gets for each group. */
const measuredRounds = 5
/** The driver has nothing left to do if it has been idle for longer than it leaves a changed group alone. */
const idleMs = 7_000

/** @throws the first violation. */
export async function runLargeCluster(options: LargeClusterOptions): Promise<LargeClusterResult> {
  const { nodes, groups } = options
  if (!(nodes >= groupMembers && [0, 3, 4].includes(nodes % 5) && Number.isInteger(groups) && groups >= 1)) {
    throw new RangeError(
      'The nodes must be 3 or more, with a remainder by five of 0, 3 or 4, and the groups 1 or more.',
    )
  }
  const blueprint = await blueprintOf(
    groupMembers,
    presentSoftware.rulesVersionMax,
    true,
    defaultLimits.snapshotEveryLeaves,
  )
  const cluster = new LargeCluster(options, blueprint)
  process.on('unhandledRejection', cluster.fail)
  try {
    return await cluster.run()
  } finally {
    process.off('unhandledRejection', cluster.fail)
  }
}

class LargeCluster {
  readonly #options: LargeClusterOptions
  readonly #prng: Prng
  readonly #scheduler = new Scheduler()
  readonly #expectations = new Expectations(this.#scheduler, pollMs)
  readonly #network: MeteredNetwork
  readonly #checkers: Checkers
  readonly #fleet: Fleet
  readonly #world: WorkloadWorld
  #written = 0
  #busy = true
  readonly fail = (error: unknown): void => this.#expectations.fail(error)

  constructor(options: LargeClusterOptions, blueprint: Blueprint) {
    this.#options = options
    this.#prng = new Prng(options.seed)
    const scheduler = this.#scheduler
    const counts = new Counts()
    const wire = new WireCheck([textCanary('a planted name or value', canaryText)])
    this.#network = new MeteredNetwork(scheduler, this.#fork(), counts)
    const voters = blueprint.nodeKeys.map(({ peerId }) => toHex(peerId))
    const logTimeMax = (): number => epochMs + scheduler.now + blueprint.maxClockErrorMs + 1
    this.#checkers = new Checkers({ voters, logTimeMax }, this.fail)
    const shared = { scheduler, network: this.#network, blueprint, wire, counts }
    const settings = { tickMs: 100, leaseMs: 0, quiesceTicks: 0, hasPageCache: true, asInProduction: true }
    const world = { ...shared, ...settings, checkers: this.#checkers, poison: new Poison() }
    this.#fleet = new Fleet(world, presentSoftware, this.#fork(), this.fail)
    this.#world = {
      ...shared,
      at: (address) => this.#fleet.replicas.find((replica) => replica.address === address),
      history: new ClientHistory(() => scheduler.now),
      keyring: blueprint.keyring(),
      manyLogs: true,
      busy: () => this.#busy,
      hasLocks: () => this.#fleet.hasLocks,
      thinkMsMean: 500,
      addsMax: 1,
      damaged: () => false,
      onFailure: this.fail,
    }
  }

  async run(): Promise<LargeClusterResult> {
    const { nodes, groups } = this.#options
    const fleet = this.#fleet
    for (const replica of fleet.replicas) replica.start()
    const operator = this.#client('operator')
    const stopReports = every(this.#scheduler.clockOf(operator.process), reportMs, () =>
      this.#options.onStep?.(`${fleet.replicas.length} nodes, ${this.#serving.length} groups`, this.#scheduler.now),
    )
    await this.#step('growth', operator, () => new Growth(this.#world, fleet, operator).growTo(nodes, groups))
    stopReports()
    await this.#untilDriverRests()
    invariant(this.#serving.length === groups, 'The cluster has another number of groups.', {
      groups: this.#serving.length,
    })

    const client = this.#client('application', 0)
    const names = namesIn(this.#serving, this.#world.blueprint)
    const useGroups = (step: string, rounds: number): Promise<void> =>
      this.#step(step, client, async () => {
        await client.log()
        await Promise.all(names.map((name) => this.#use(client, name, rounds)))
      })
    await useGroups('first use of each group', 1)
    const work = await measureWork(fleet, this.#network, () => useGroups('even load', measuredRounds))
    this.#options.onWork?.(work)

    const writers = [1, 2].map((at) => this.#client(`c${at}`, at))
    for (const writer of writers) writer.start((each) => each.write())
    // The first puts are on their way by then.
    this.#scheduler.after(5 + this.#prng.float() * 10, undefined, 'zone lost', () => this.#loseZone())
    await useGroups('service without a zone', 2)
    // Three nodes leave no zone to move to.
    if (nodes > groupMembers) await this.#expect('repair', () => this.#serving.every((entry) => this.#isWhole(entry)))
    this.#busy = false
    await useGroups('last use of each group', 1)
    await this.#untilDriverRests()
    await this.#expect('agreement', () => writers.every(({ finished }) => finished) && fleet.isPublished)
    await this.#check()
    return { counts: this.#world.counts.toJson() }
  }

  get #serving(): GroupEntry[] {
    return this.#fleet.directory.entries.filter(({ successors }) => successors === undefined)
  }

  #isWhole(entry: GroupEntry): boolean {
    const zones = new Set(this.#fleet.membersOf(entry).map((replica) => zoneOf(this.#fleet, replica)))
    return entry.order === undefined && zones.size === groupMembers && entry.members.members.length === groupMembers
  }

  #untilDriverRests(): Promise<void> {
    let busyAt = this.#scheduler.now
    return this.#expect('rest of the placement driver', () => {
      const plan = rootLeaderOf(this.#fleet)?.running!.placement!.placement?.plan
      const hasWork = plan === undefined || plan.orders.length + plan.transfers.length > 0
      if (hasWork || this.#serving.some(({ order }) => order !== undefined)) busyAt = this.#scheduler.now
      return this.#scheduler.now - busyAt > idleMs
    })
  }

  #loseZone(): void {
    const fleet = this.#fleet
    const zone = zoneOf(fleet, rootLeaderOf(fleet)!)
    for (const replica of fleet.replicas.filter((each) => zoneOf(fleet, each) === zone)) {
      replica.losePower()
      replica.lost = true
      this.#world.counts.add('node lost with its zone')
    }
    // Hosts notice silent connections only after a while.
    this.#scheduler.after(3000, undefined, 'links end', () => fleet.reportLost())
  }

  /** Gets and puts a name until that has succeeded `rounds` times. The history checks the values at the end. */
  async #use(client: SimulatedClient, key: string, rounds: number): Promise<void> {
    const { history } = this.#world
    const { name } = client.process
    const kv = (await client.log()).kv<string>(namespaces.kv)
    for (let round = 0; round < rounds;) {
      try {
        const read = history.begin({ kind: 'read', client: name, key, value: undefined })
        read.value = (await kv.get(key))?.value
        history.end(read)
        const value = `${canaryText} ${name} ${++this.#written}`
        history.writing(value, name)
        const write = history.begin({ kind: 'write', client: name, key, value })
        history.acknowledged(value, await kv.put(key, value))
        history.end(write)
        round++
      } catch (error) {
        client.expected(error)
        await client.sleep(pollMs)
      }
    }
  }

  /** A new client reads all logs. Then its history, the trails and the states are checked. */
  async #check(): Promise<void> {
    const fleet = this.#fleet
    const reader = this.#client('reader', 0)
    const entries: WatchEntry[] = []
    await this.#step('reading of all logs', reader, async () => {
      const log = await reader.log()
      for (const namespace of Object.values(namespaces))
        entries.push(...(await log.read({ namespace, limit: 10_000 })).entries)
    })
    this.#world.history.check(entries)
    await this.#expect('last checkpoints', () => fleet.isPublished)
    await checkTrails(fleet.replicas, this.#checkers.logs, this.#world.counts)
    const { living } = fleet
    for (const { group, ledger } of this.#checkers.logs) {
      const states = await Promise.all(living.map((replica) => stateOf(replica, group)))
      ledger.equalStates(states.filter((state) => state !== undefined))
    }
    for (const replica of fleet.replicas) await searchDisk(replica, this.#world)
    await auditDisk(this.#prng.pick(living), fleet, this.#world)
    this.#options.onStep?.('audit', this.#scheduler.now)
  }

  #step(step: string, client: SimulatedClient, work: () => Promise<void>): Promise<void> {
    client.start(work)
    return this.#expect(step, () => client.finished)
  }

  async #expect(step: string, isDone: () => boolean): Promise<void> {
    await this.#expectations.expect(isDone, step, stepMsMax)
    this.#options.onStep?.(step, this.#scheduler.now)
  }

  #client(name: string, identityAt?: number): SimulatedClient {
    const identity = identityAt === undefined ? undefined : this.#world.blueprint.clients[identityAt]
    return new SimulatedClient(this.#world, new SimulatedProcess(name, this.#fork()), this.#fork(), identity)
  }

  #fork(): Prng {
    return new Prng(this.#prng.uint32())
  }
}

/** One name in the range of each group. */
function namesIn(groups: readonly GroupEntry[], { cluster, keyring }: Blueprint): string[] {
  const { key: nameKey, version: nameKeyVersion } = keyring().nameKey(cluster)!
  const namespace = namespaces.kv
  const names = new Map<GroupEntry, string>()
  for (let i = 0; names.size < groups.length; i++) {
    const name = `${canaryText} name ${i}`
    const key = routingKeyOf(namespace, blindName({ nameKey, nameKeyVersion, cluster, namespace, name }))
    names.set(
      groups.find((entry) => rangeContains(entry, key))!,
      name,
    )
  }
  return [...names.values()]
}
