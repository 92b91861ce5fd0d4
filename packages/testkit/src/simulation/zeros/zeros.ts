/**
 * A cluster whose disks lose bodies, while erasures and retention leave the same zeros on purpose. Its groups split, merge and move,
 * and its nodes are replaced (test/simulation/README.md).
 */
import { inMemory, type Cipherlog, type Dial } from '@cipherlog/client'
import { CipherlogError, errorCode, fromHex, invariant, toHex } from '@cipherlog/core'
import { group0, splitOrigin } from '@cipherlog/format'
import { tileWidthMax } from '@cipherlog/merkle/verify'
import { Operator } from '@cipherlog/operator'
import { diskSource } from '@cipherlog/storage'
import { Administrator } from '../actors/administrator.ts'
import { ManyLogs } from '../actors/many-logs.ts'
import { canaryText, type OperatorWorld, type SimulatedClient } from '../actors/workload.ts'
import type { Expectations } from '../checkers/expectations.ts'
import { awaitHealing } from '../checkers/healing-check.ts'
import { namespaces, wearNamespace } from '../world/blueprint.ts'
import { simulatedDial } from '../world/client-link.ts'
import type { SimulatedReplica } from '../world/simulated-replica.ts'
import { BodyChecker, detailsOf, zeroIn } from './body-checker.ts'
import { BodyRecord, placeOf, trailsOn, type RecordedBody, type StoredBody, type Trails } from './body-record.ts'
import { checkLaterErasures, checkRestoredBodies, copyTrails } from './restore-check.ts'

const written = [wearNamespace, namespaces.log, namespaces.kv] as const
const month = 30 * 86_400_000
const [writerCount, faultCount] = [4, 4]
/** The partition of each writer. */
const partitions = [undefined, undefined, 'acme', 'zenith']
const checkMs = 200
const workMsMax = 600_000

const scopeOf = (partition: string | undefined) => (partition === undefined ? {} : { partition })

export class Zeros {
  readonly #world: OperatorWorld
  readonly #expectations: Expectations
  readonly #record: BodyRecord
  readonly #checker: BodyChecker
  readonly #writers: readonly SimulatedClient[]
  readonly #operator: SimulatedClient
  readonly #groups: ManyLogs | undefined
  /** Old backups and the disks of replaced nodes. Every node has them as its seed. */
  readonly #seeds: Trails[] = []
  readonly #subjects = ['ada', 'bob', 'cy', 'dee', 'eve', 'fay']
  #isOrdering = false
  #writes = 0

  constructor(world: OperatorWorld, expectations: Expectations, spawn: (name: string) => SimulatedClient) {
    this.#world = { ...world, busy: () => this.#isOrdering }
    this.#expectations = expectations
    this.#record = new BodyRecord(() => world.scheduler.now)
    this.#checker = new BodyChecker(world, this.#record)
    this.#writers = Array.from({ length: writerCount }, (_, at) => spawn(`writer ${at}`))
    this.#operator = spawn('operator')
    this.#groups = world.manyLogs ? new ManyLogs(this.#world, this.#operator) : undefined
    world.fleet.seed = (origin) =>
      this.#seeds.flatMap((trails) => trails.get(splitOrigin(origin).group) ?? []).map(diskSource)
  }

  async run(): Promise<void> {
    const { fleet, prng, scheduler, counts } = this.#world
    let checkAt = 0
    this.#expectations.observe = () => {
      if (scheduler.now < checkAt) return
      checkAt = scheduler.now + checkMs
      this.#checker.check().catch(this.#world.onFailure)
    }
    await this.#age()
    if (prng.chance(0.5)) {
      this.#seeds.push(await copyTrails(prng.pick(fleet.living)))
      for (const stored of this.#record.stored) if (prng.chance(0.3)) zeroIn(this.#seeds[0]!, stored)
      counts.add('seed damaged')
    }
    const faults = [
      () => this.#eraseDuringRepair(),
      () => this.#changeRetention(),
      () => this.#replaceInTurn(),
      () => this.#losePower(),
      () => this.#silenceOldPeers(),
      ...(this.#groups === undefined ? [] : [() => this.#eraseHalf(), () => this.#order(4000)]),
    ]
    for (const fault of prng.shuffle(faults).slice(0, faultCount)) {
      await this.#loseBodies()
      await fault()
      await this.#write(8)
    }
    this.#expectations.calm = true
    await awaitHealing(fleet, this.#expectations, fleet.living)
    await this.#checker.checkHealed()
    await this.#read(this.#record.bodies)
    await checkRestoredBodies(this.#world, this.#record)
    await checkLaterErasures(this.#world, this.#record)
  }

  /** The root log or a group gets a full tile, which new nodes must backfill. */
  async #age(): Promise<void> {
    const { prng } = this.#world
    for (const namespace of written) await this.#keep(namespace, prng.pick([undefined, month, month, month]))
    const isLongFirst = this.#groups === undefined || prng.chance(0.5)
    await this.#write(isLongFirst ? tileWidthMax : 30)
    if (this.#groups === undefined) return
    await this.#work('groups', () => this.#groups!.begin(), this.#operator)
    await this.#write(isLongFirst ? 30 : tileWidthMax)
    await this.#work('first split', () => this.#groups!.splitFirst(), this.#operator)
    await this.#write(20)
  }

  #work(what: string, work: (client: SimulatedClient) => Promise<void>, ...given: SimulatedClient[]): Promise<void> {
    const clients = given.length === 0 ? this.#writers.slice(0, 1) : given
    for (const client of clients) client.start(work)
    return this.#expectations.expect(() => clients.every(({ finished }) => finished), what, workMsMax)
  }

  #wait(ms: number): Promise<unknown> {
    return this.#expectations.until(() => false, this.#world.scheduler.now + ms)
  }

  /** Some leaves have commands of several namespaces, whose fates differ. */
  async #write(leaves: number): Promise<void> {
    const { prng, fleet } = this.#world
    let left = leaves
    const work = async (client: SimulatedClient): Promise<void> => {
      while (left-- > 0)
        await Promise.all(
          (prng.chance(0.15) ? written : [prng.pick(written)]).map((each) => this.#writeOne(client, each)),
        )
    }
    await this.#work('writes', work, ...this.#writers)
    const isPublished = ({ running }: SimulatedReplica): boolean =>
      running?.groups.members.every(
        ({ ledger, replica }) => ledger.hasEnded || replica.publishedSize === ledger.treeSize,
      ) === true
    await this.#expectations.expect(() => fleet.living.every(isPublished), 'checkpoint of the writes')
    await this.#record.locate(fleet.living)
  }

  async #writeOne(client: SimulatedClient, namespace: string): Promise<void> {
    const [{ prng, scheduler, fleet, blueprint }, { bodies }] = [this.#world, this.#record]
    const name = namespace === namespaces.log ? undefined : `${client.process.name} ${prng.between(0, 12)}`
    const [value, { now }] = [`${canaryText} ${this.#writes++}`, scheduler]
    const subject = client === this.#writers[0] ? prng.pick(this.#subjects.slice(0, 2)) : undefined
    const partition = partitions[this.#writers.indexOf(client)]
    const scope = scopeOf(partition)
    for (const body of bodies)
      if (body.namespace === namespace && body.name === name) body.endedAt = Math.min(body.endedAt, now)
    // A deletion reads the subject of the value, whose only copy may be on the node that is away.
    const isNobodyAway = fleet.living.length === blueprint.names.length
    if (name !== undefined && prng.chance(0.1) && isNobodyAway)
      return void (await client.persist((log) => log.kv(namespace, scope).delete(name)))
    const options = subject === undefined ? {} : { subject }
    const { position } = await client.persist((log) =>
      name === undefined
        ? log.log(namespace, scope).append(value, options)
        : log.kv(namespace, scope).put(name, value, options),
    )
    bodies.push({
      ...placeOf(position),
      namespace,
      name,
      partition,
      subject,
      value,
      endedAt: name === undefined ? now : Infinity,
    })
  }

  /** Some bodies become zeros on one node, and others wherever another copy remains. A reader meets a part of them. */
  async #loseBodies(among = this.#record.stored): Promise<void> {
    const { prng, fleet, counts } = this.#world
    for (const target of prng.shuffle([...among]).slice(0, 4)) {
      const holders = prng.shuffle(fleet.living.filter((replica) => this.#checker.needs(replica, target.body.group)))
      const hit: SimulatedReplica[] = []
      for (const replica of prng.chance(0.5) ? holders : holders.slice(0, 1)) {
        if (await this.#checker.zero(replica, target, prng.pick(['body', 'block']))) hit.push(replica)
      }
      if (2 * hit.length > holders.length) counts.add('zeros on a majority')
      if (hit.length === holders.length) counts.add('last copy on a replaced disk')
      if (hit.length > 0 && (prng.chance(0.3) || among !== this.#record.stored)) await this.#readZeros(hit[0]!, target)
    }
  }

  #readZeros({ address }: SimulatedReplica, { body }: StoredBody): Promise<void> {
    return this.#work('read of zeros', async ({ process }) => {
      const root = simulatedDial(this.#world, process)(address, () => undefined)
      try {
        const { withheld } = await (body.group === toHex(group0) ? root : root.inGroup(fromHex(body.group))).leaf(
          body.leaf,
        )
        const isErased = withheld?.includes(body.command) === true
        invariant(!isErased || !this.#record.isRequired(body), 'A read calls a required body erased.', detailsOf(body))
      } catch (error) {
        if (!(error instanceof CipherlogError) || error.code === 'ERR_INVARIANT') throw error
        this.#world.counts.add('read of zeros refused')
      }
    })
  }

  /** The names of these bodies have their live values, and lists have exactly those. A half-erased value may be absent. */
  #read(bodies: readonly RecordedBody[]): Promise<void> {
    const live = this.#record.bodies.filter(
      ({ endedAt, erasure = 'begun' }) => endedAt === Infinity && erasure === 'begun',
    )
    const compare = async (log: Cipherlog, namespace: string, partition: string | undefined): Promise<void> => {
      const kv = log.kv(namespace, scopeOf(partition))
      const names = [
        ...new Set(
          bodies.flatMap((body) => (body.namespace === namespace && body.partition === partition ? body.name! : [])),
        ),
      ]
      const found = await Promise.all(names.map((name) => kv.get(name)))
      const listed = new Map<string, unknown>()
      for await (const { name, value } of kv.list()) listed.set(name, value)
      for (const [at, name] of names.entries()) {
        const body = live.find((each) => each.namespace === namespace && each.name === name)
        for (const value of [found[at]?.value, listed.get(name)]) {
          const isRight = value === body?.value || (value === undefined && body?.erasure === 'begun')
          invariant(isRight, 'A client read a wrong value.', { namespace, name, value, expected: body?.value })
        }
      }
    }
    return this.#work('read of the live values', (client) =>
      client.persist(async () => {
        await using log = await this.#connect(client, simulatedDial(this.#world, client.process))
        for (const namespace of [wearNamespace, namespaces.kv])
          for (const partition of new Set(partitions)) await compare(log, namespace, partition)
      }),
    )
  }

  #connect(client: SimulatedClient, dial: Dial): Promise<Cipherlog> {
    return client.connect({
      dial,
      memory: inMemory(),
      endpoints: this.#world.fleet.living.map(({ address }) => address),
    })
  }

  async #erase(
    bodies: readonly RecordedBody[],
    call: (log: Cipherlog) => Promise<readonly { position: string }[]>,
  ): Promise<void> {
    const mark = (erasure: NonNullable<RecordedBody['erasure']>): void => {
      for (const body of bodies) if (body.erasure !== 'confirmed') body.erasure = erasure
    }
    await this.#work('confirmed erasure', async (client) => {
      mark('begun')
      const done = await client.persist(async () => {
        await using log = await this.#connect(client, simulatedDial(this.#world, client.process))
        return await call(log)
      })
      mark('applied')
      this.#record.erasures.push(...done.map(({ position }) => placeOf(position)))
      await client.persist(async () => {
        await using log = await this.#connect(client, simulatedDial(this.#world, client.process))
        await log.untilErased(done)
      })
      mark('confirmed')
    })
  }

  #nextSubject() {
    const subject = this.#subjects.shift()!
    return { subject, bodies: this.#record.bodies.filter((body) => body.subject === subject) }
  }

  /** Chooses the erasure of a body's partition, of its name, or else of a subject. */
  #erasureOf({ namespace, name, partition }: RecordedBody) {
    const all = this.#record.bodies
    if (partition !== undefined) {
      const call = (log: Cipherlog) => log.erasePartition(partition, { namespaces: [...written] })
      return { bodies: all.filter((each) => each.partition === partition), call }
    }
    if (name !== undefined) {
      const call = async (log: Cipherlog) => [await log.kv(namespace).erase(name)]
      return { bodies: all.filter((each) => each.namespace === namespace && each.name === name), call }
    }
    const { subject, bodies } = this.#nextSubject()
    return { bodies, call: (log: Cipherlog) => log.eraseSubject(subject) }
  }

  /** Slow disks keep the repairs of these very bodies running. Afterwards their tiles are repaired again, beside seeds that have them. */
  async #eraseDuringRepair(): Promise<void> {
    const { prng, fleet, counts } = this.#world
    const { bodies, call } = this.#erasureOf(prng.pick(this.#record.bodies))
    const { stored } = this.#record
    const slow = prng.pick(fleet.living).disk
    slow.slowness = 20
    await this.#loseBodies(stored.filter(({ body }) => bodies.includes(body)))
    await this.#wait(prng.float() * 400)
    if (fleet.living.some(({ running }) => running?.groups.trailHealth.damagedTiles))
      counts.add('erasure during a repair')
    await this.#erase(bodies, call)
    slow.slowness = 1
    await this.#loseBodies(stored.filter((_, at) => bodies.includes(stored[at + 1]?.body as RecordedBody)))
  }

  /** The client dies after the first group. */
  async #eraseHalf(): Promise<void> {
    const { subject, bodies } = this.#nextSubject()
    for (const body of bodies) body.erasure ??= 'begun'
    await this.#work('half of an erasure', async (client) => {
      const whole = simulatedDial(this.#world, client.process)
      const death = new CipherlogError('ERR_CLOSED', 'The client has died.')
      let first: string | undefined
      const dial: Dial = (...to) => ({
        ...whole(...to),
        inGroup(group) {
          const connection = whole(...to).inGroup(group)
          return {
            ...connection,
            propose: (...sent) =>
              (first ??= toHex(group)) === toHex(group) ? connection.propose(...sent) : Promise.reject(death),
          }
        },
      })
      await using log = await client.persist(() => this.#connect(client, dial))
      await log
        .eraseSubject(subject)
        .catch((error: unknown) => errorCode(error) === death.code || client.expected(error))
    })
    await this.#wait(4000)
    await this.#read(bodies)
    const isNamed = () =>
      this.#world.fleet.living.some(({ running }) =>
        running?.groups.problems().some(({ code }) => code === 'erasure-unfinished'),
      )
    if (isNamed()) this.#world.counts.add('half-finished erasure named')
    await this.#erase(bodies, (log) => log.eraseSubject(subject))
    await this.#expectations.expect(() => !isNamed(), 'end of the finding about an erasure')
  }

  #keep(namespace: string, keepMs: number | undefined): Promise<void> {
    this.#record.keep(namespace, keepMs)
    const signers = [this.#world.blueprint.operator]
    const operation = { type: 'setRetention', namespace, retention: keepMs === undefined ? {} : { keepMs } } as const
    return this.#work(
      'new retention',
      async (client) => void (await client.persist((log) => new Operator(log, { signers }).submit(operation))),
      this.#operator,
    )
  }

  /** A short retention drops bodies, whose zeros must stay explained under the longer one that may follow. */
  async #changeRetention(): Promise<void> {
    const { prng, counts } = this.#world
    const namespace = prng.pick(written)
    await this.#keep(namespace, prng.pick([namespace === namespaces.log ? 1 : 0, 1000, 5000]))
    await this.#write(8)
    await this.#wait(3000)
    counts.add('retention shortened')
    if (prng.chance(0.5)) return
    await this.#keep(namespace, prng.pick([undefined, month]))
    counts.add('retention lengthened')
  }

  /** The operator keeps each old disk, as the manual says, and names it as a seed. */
  async #replaceInTurn(): Promise<void> {
    const { prng, fleet, counts } = this.#world
    const administrator = new Administrator(this.#world, this.#operator)
    for (const old of prng.shuffle([...fleet.living]).slice(0, 2)) {
      this.#seeds.push(trailsOn(old))
      const replaced = this.#work('replacement', () => administrator.replace(old), this.#operator)
      // Nothing else wakes a log that sleeps under the old node.
      fleet.reportLost()
      await replaced
      await this.#order(0)
      const isThere = ({ running }: SimulatedReplica): boolean =>
        running?.groups
          .problems()
          .every(({ code }) => !['joining', 'history-missing', 'state-missing'].includes(code)) === true
      // The command waits for this too, because a joint configuration still needs a majority of the old members.
      const isJoint = ({ running }: SimulatedReplica): boolean =>
        running!.groups.members.some(({ replicator }) => replicator.status().configuration.votersOutgoing.length > 0)
      await this.#expectations.expect(
        () => fleet.living.every(isThere) && !fleet.living.some(isJoint),
        'history on the new node',
        workMsMax,
      )
      for (const client of [...this.#writers, this.#operator])
        client.endpoints = fleet.living.map(({ address }) => address)
      await this.#work('new connections', (client) => client.reconnect(), ...this.#writers, this.#operator)
    }
    counts.add('successive replacements')
  }

  /** Splits, merges and moves groups for a while, and then moves them off the replaced nodes. */
  async #order(ms: number): Promise<void> {
    if (this.#groups === undefined) return
    this.#isOrdering = ms > 0
    this.#groups.start()
    await this.#wait(ms)
    this.#isOrdering = false
    await this.#expectations.expect(() => this.#operator.finished, 'end of all orders', workMsMax)
  }

  /** The power fails while the scrubber's first pass has its findings repaired. One node has missed so much that it needs a snapshot. */
  async #losePower(): Promise<void> {
    const { prng, fleet, counts } = this.#world
    const away = prng.pick(fleet.living)
    fleet.takeAway(away)
    fleet.reportLost()
    await this.#write(70)
    for (const replica of fleet.living) replica.compactLogs()
    fleet.bringBack(away)
    for (let round = 0; round < 3; round++) {
      await this.#wait(900 + prng.float() * 900)
      for (const replica of fleet.living.filter(() => prng.chance(0.5))) {
        replica.losePower()
        replica.start()
        counts.add('power lost')
      }
    }
  }

  /** Most nodes ignore questions about bodies while one makes its first check after an upgrade. */
  async #silenceOldPeers(): Promise<void> {
    const { prng, fleet, counts } = this.#world
    const upgraded = prng.pick(fleet.living)
    for (const replica of fleet.living) replica.ignoresBodyQuestions = replica !== upgraded
    const { missingLeaves } = upgraded.running!.groups.trailHealth
    upgraded.kill()
    for (const files of missingLeaves === 0 ? trailsOn(upgraded).values() : []) await files.remove('trail-open')
    upgraded.start()
    await this.#wait(6000)
    for (const replica of fleet.living) replica.ignoresBodyQuestions = false
    counts.add('first check beside old peers')
  }
}
