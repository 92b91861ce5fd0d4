/**
 * Ordinary wear of a cluster with a long history: its trails rot, its nodes restart in turn while they still backfill, its disks
 * fill up, and its clocks jump and return. Afterwards each replica alone must give a new client every live value, and no erased one.
 */
import { invariant, toHex } from '@cipherlog/core'
import { inMemory, type Dial } from '@cipherlog/client'
import { group0 } from '@cipherlog/format'
import { bodyPath, tileWidthMax } from '@cipherlog/merkle/verify'
import { readSlot } from '@cipherlog/storage'
import type { Expectations } from '../checkers/expectations.ts'
import { trailsOf } from '../checkers/healing-check.ts'
import { idleNamespace, wearNamespace } from '../world/blueprint.ts'
import { simulatedDial } from '../world/client-link.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import { fillDisks } from './full-disks.ts'
import { Rot } from './rot.ts'
import { Tenants } from './tenants.ts'
import { canaryText, type OperatorWorld, type SimulatedClient } from './workload.ts'

/** The history has a full tile before the faults begin. In half of the runs the second one fills up during them. */
const agedLeaves = [tileWidthMax + 10, 2 * tileWidthMax - 80]
/** Each has a leaf under way at a time. */
const writerCount = 8
/** Longer than the time after which replicas sign an unchanged checkpoint again. */
const jumpMs = 25_000
const missedWritesMax = 150
const workMsMax = 600_000
const stalledMs = 90_000
/** A new client reads this soon after the clocks are right again. */
const serviceMsMax = 60_000

const idleNames = ['idle 1', 'idle 2', 'idle 3']
const namespaceOf = (name: string): string => (idleNames.includes(name) ? idleNamespace : wearNamespace)

interface Written {
  readonly value: string
  readonly position: string
}

export class Wear {
  readonly #world: OperatorWorld
  readonly #expectations: Expectations
  readonly #spawn: (name: string) => SimulatedClient
  readonly rot: Rot
  readonly #tenants: Tenants
  readonly #live = new Map<string, Written>()
  readonly #erased = new Map<string, Written>()
  readonly #deleted = new Set<string>()
  readonly #writers: SimulatedClient[] = []
  #writes = 0

  constructor(world: OperatorWorld, expectations: Expectations, spawn: (name: string) => SimulatedClient) {
    this.#world = world
    this.#expectations = expectations
    this.#spawn = spawn
    this.rot = new Rot(world)
    this.#tenants = new Tenants(world)
  }

  age(): Promise<void> {
    const [{ running }] = this.#world.fleet.replicas as [SimulatedReplica]
    const leaves = this.#world.prng.pick(agedLeaves)
    return this.#write('long history', () => running!.member.ledger.treeSize < leaves)
  }

  /** These are the only writes that the idle group gets until all faults have ended. */
  fillIdleGroup(): Promise<void> {
    return this.#work('values in the idle group', async (client) => {
      for (const name of idleNames) await this.#put(client, name)
    })
  }

  /** Most writes replace a value, so that the live ones are few, and spread over the history. */
  #write(what: string, goesOn: () => boolean, endFault?: () => void): Promise<void> {
    return this.#work(
      what,
      async (client) => {
        const { prng } = this.#world
        while (goesOn()) {
          if (prng.chance(0.2)) await this.#tenants.write(client)
          else await this.#put(client, prng.chance(0.8) ? client.process.name : undefined)
        }
      },
      writerCount,
      endFault,
    )
  }

  /** The faults of wear, one after the other, in the order of the seed. The rot ends with them. */
  async strike(): Promise<void> {
    const faults = [() => this.#restartInTurn(), () => this.#fillDisks(), () => this.#jumpClocks()]
    if (this.#world.fleet.replicas.length === 5) faults.push(() => this.#restartTwoAhead())
    for (const fault of this.#world.prng.shuffle(faults)) await fault()
    this.rot.end()
  }

  /** @param endFault - called if the work stalls, to end a fault that may rightly hold it up. */
  async #work(
    what: string,
    work: (client: SimulatedClient) => Promise<void>,
    count = 1,
    endFault?: () => void,
  ): Promise<void> {
    while (this.#writers.length < count) this.#writers.push(this.#spawn(`writer ${this.#writers.length}`))
    const clients = this.#writers.slice(0, count)
    for (const client of clients) client.start(work)
    const isDone = (): boolean => clients.every(({ finished }) => finished)
    if (endFault && !(await this.#expectations.until(isDone, this.#world.scheduler.now + stalledMs))) endFault()
    await this.#expectations.expect(isDone, what, workMsMax)
  }

  async #put(client: SimulatedClient, name = `old ${this.#writes}`, bytes = 0): Promise<void> {
    const value = `${canaryText} ${this.#writes++}`.padEnd(bytes, '.')
    const { position } = await client.persist((log) => log.kv(namespaceOf(name)).put(name, value))
    this.#live.set(name, { value, position })
  }

  async #erase(client: SimulatedClient): Promise<void> {
    const [name, written] = this.#world.prng.pick([...this.#live].filter(([each]) => each.startsWith('old')))
    await client.persist((log) => log.kv(wearNamespace).erase(name))
    this.#live.delete(name)
    this.#erased.set(name, written)
    if (this.#world.prng.chance(0.6)) await this.#tenants.erase(client)
  }

  /** Each node misses an erasure, and so much that it needs a snapshot. The next one stops as soon as it is ready, although it cannot fetch. */
  async #restartInTurn(): Promise<void> {
    const { fleet, prng, counts, scheduler } = this.#world
    const replicas = prng.shuffle(fleet.replicas).slice(0, 3)
    const isReady = ({ running }: SimulatedReplica): boolean => running?.groups.ready().ok === true
    await this.#expectations.expect(() => fleet.replicas.every(isReady), 'readiness of all replicas')
    const release = (): void => replicas.forEach((replica) => (replica.isBackfillHeld = false))
    for (const replica of replicas) {
      if (replicas.some(({ running }) => running!.groups.trailHealth.missingLeaves > 0))
        counts.add('restarted during a backfill')
      const applied = replica.running!.groups.members.map(
        ({ ledger }) => [toHex(ledger.group), ledger.appliedIndex] as const,
      )
      const others = fleet.replicas.filter((each) => each !== replica)
      const needsSnapshot = (): boolean =>
        applied.some(([group, index]) => {
          const members = others.flatMap(({ running }) => running?.groups.find(group) ?? [])
          return members.length > 0 && members.every(({ replicator }) => replicator.status().compactedIndex > index + 5)
        })
      replica.isBackfillHeld = true
      replica.kill()
      // This node may have the only intact copy of a leaf that the others have missed or lost.
      const endFault = (): void => {
        counts.add('work waited for a stopped node')
        release()
        if (!replica.isUp) replica.start()
      }
      await this.#work('erasure while a node is down', (client) => this.#erase(client), 1, endFault)
      const last = this.#writes + missedWritesMax
      await this.#write('writes while a node is down', () => this.#writes < last && !needsSnapshot(), endFault)
      // A node with a gap cannot finish the erasure, and so would keep its log for the absent one.
      for (const end = scheduler.now + 5000; !needsSnapshot() && scheduler.now < end;) {
        for (const other of others) other.compactLogs()
        await this.#expectations.until(needsSnapshot, scheduler.now + 500)
      }
      // An earlier fault may have ordered a restart.
      if (!replica.isUp) replica.start()
      // The snapshot that it needs may wait for a repair, which is held too.
      if (!(await this.#expectations.until(() => isReady(replica), scheduler.now + 10_000))) release()
      await this.#expectations.expect(() => isReady(replica), 'readiness after a restart')
      // A peer that lags still has this body, and a repair must not take it.
      const { group, leaf } = this.#placeOf(
        prng.pick<Pick<Written, 'position'>>([...this.#erased.values(), ...this.#tenants.erased.slice(-2)]),
      )
      if (this.rot.flipBody(prng.pick(fleet.replicas), group, leaf)) counts.add('rot in an erased body')
    }
    release()
  }

  #fillDisks(): Promise<void> {
    return fillDisks(this.#world, this.#expectations, {
      work: (what, work) => this.#work(what, work),
      put: async (client, bytes) => {
        await this.#put(client, 'large', bytes)
        return this.#placeOf(this.#live.get('large')!).group
      },
      remove: async (client) => {
        const name = this.#world.prng.pick([...this.#live.keys()].filter((each) => each.startsWith('old')))
        await client.persist((log) => log.kv(wearNamespace).delete(name))
        this.#live.delete(name)
        this.#deleted.add(name)
        await this.#erase(client)
      },
    })
  }

  /** One clock or all are wrong for a while. Nobody writes afterwards, because a new leaf would bring a new checkpoint. */
  async #jumpClocks(): Promise<void> {
    const { fleet, prng, counts, scheduler } = this.#world
    await this.#expectations.expect(() => fleet.isPublished, 'agreement before the clocks jump')
    const areAll = prng.chance(0.6)
    counts.add(areAll ? 'clocks of all jumped' : 'one clock jumped')
    const errorMs = (areAll || prng.chance(0.5) ? 1 : -1) * 10 ** (5 + 5.5 * prng.float())
    const wrong = areAll ? fleet.replicas : [prng.pick(fleet.replicas)]
    for (const replica of wrong) replica.clockErrorMs = errorMs
    if (!areAll) await this.#readFrom(wrong[0]!, 5, 'while one clock is wrong', true)
    await this.#expectations.until(() => false, scheduler.now + jumpMs)
    for (const replica of wrong) replica.clockErrorMs = 0
    await this.#readFrom(prng.pick(fleet.replicas), 1, 'after the clocks were corrected', true)
  }

  /** Two nodes of five restart far ahead, and are most of a group if there is one. The checker of Raft sees every stamp. */
  async #restartTwoAhead(): Promise<void> {
    const { fleet, prng, counts, scheduler } = this.#world
    const serving = fleet.directory.entries.filter(({ successors }) => successors === undefined)
    const wrong = prng.shuffle(serving.length === 0 ? fleet.replicas : fleet.membersOf(prng.pick(serving))).slice(0, 2)
    const errorMs = 10 ** (5 + 5.5 * prng.float())
    for (const replica of wrong) replica.kill()
    for (const replica of wrong) {
      replica.clockErrorMs = errorMs
      replica.start()
    }
    counts.add('two nodes of five restarted ahead')
    await this.#work('write while two clocks are wrong', (client) => this.#put(client))
    await this.#expectations.until(() => false, scheduler.now + 3000)
    for (const replica of wrong) replica.clockErrorMs = 0
    await this.#work('write after two clocks were corrected', (client) => this.#put(client))
    // Every node has then asked the corrected clocks, so that the next fault does not add to this one.
    await this.#expectations.until(() => false, scheduler.now + 6000)
  }

  async check(): Promise<void> {
    const { fleet, counts } = this.#world
    if (this.#live.has(idleNames[0]!)) {
      await this.#work('write to the idle group', (client) => this.#put(client, idleNames[0]))
      counts.add('idle group served')
    }
    for (const replica of fleet.living) await this.#readFrom(replica, Infinity, 'from one replica alone')
    const isErased = ({ running }: SimulatedReplica): boolean =>
      running!.groups.members.every((member) => member.erasures().step === undefined)
    await this.#expectations.expect(() => fleet.living.every(isErased), 'end of all erasures')
    for (const written of [...this.#erased.values(), ...this.#tenants.erased]) {
      const { group, leaf } = this.#placeOf(written)
      for (const replica of fleet.living) {
        const [, files] = trailsOf(replica).find(([each]) => each === group) ?? []
        const pack = await files?.readFile(bodyPath(Math.floor(leaf / tileWidthMax)))
        if (pack === undefined) continue
        const { offset, length } = readSlot(pack, leaf % tileWidthMax)
        const isGone = pack.subarray(offset, offset + length).every((byte) => byte === 0)
        invariant(isGone, 'An erased body is in a trail.', { replica: replica.name, group, leaf })
        counts.add('erased body found gone')
      }
    }
  }

  #placeOf({ position }: Pick<Written, 'position'>): { readonly group: string; readonly leaf: number } {
    const [generation, leaf] = /\/(\d+)#(\d+)\.\d+$/.exec(position)!.slice(1).map(Number) as [number, number]
    const entry = this.#world.fleet.directory.entries.find((each) => each.generation === generation)
    return { group: toHex(entry?.group ?? group0), leaf }
  }

  /** A new client reads some values. @param mayAskOthers - otherwise only groups that the replica does not run come from others. */
  async #readFrom(replica: SimulatedReplica, most: number, when: string, mayAskOthers = false): Promise<void> {
    const { fleet, prng, counts } = this.#world
    const names = prng.shuffle([...this.#live.keys(), ...this.#erased.keys(), ...this.#deleted]).slice(0, most)
    const client = this.#spawn(`new client of ${replica.name}`)
    const [everybody, alone] = [
      this.#world,
      { ...this.#world, at: (address: string) => (address === replica.address ? replica : undefined) },
    ].map((world) => simulatedDial(world, client.process)) as [Dial, Dial]
    const dial: Dial = (...to) => ({
      ...alone(...to),
      inGroup: (group) => (replica.running?.groups.find(toHex(group)) ? alone : everybody)(...to).inGroup(group),
    })
    const endpoints = mayAskOthers ? fleet.replicas.map(({ address }) => address) : [replica.address]
    client.start(async () => {
      for (;;) {
        try {
          await using log = await client.connect({
            endpoints,
            dial: mayAskOthers ? everybody : dial,
            memory: inMemory(),
          })
          const found = await Promise.all(names.map((name) => log.kv(namespaceOf(name)).get(name)))
          for (const [at, name] of names.entries()) {
            const [value, expected] = [found[at]?.value, this.#live.get(name)?.value]
            invariant(value === expected, `A client read a wrong value ${when}.`, {
              replica: replica.name,
              value,
              expected,
            })
          }
          if (mayAskOthers) return
          await this.#tenants.check(log)
          counts.add('value read from one replica', names.length)
          return
        } catch (error) {
          client.expected(error)
          await client.sleep(500)
        }
      }
    })
    await this.#expectations.expect(() => client.finished, `read by a new client ${when}`, serviceMsMax)
  }
}
