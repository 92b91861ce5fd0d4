/**
 * Clients that run transactions through the real SDK, beside plain reads and writes of the same keys. The keys are in three
 * namespaces, so that every split separates some of them. A teller may die, stall or lose an answer at any step of a commit.
 * A dead one is replaced by a new process, which knows nothing of its transaction.
 *
 * Each commit costs several entries on every replica. So tellers work in rounds that begin at the same times: few transactions
 * then meet each other's locks. An observer reads the keys of a commit as soon as it is acknowledged, while they are still locked.
 */
import { errorCode, ProposalOutcomeUnknownError } from '@cipherlog/core'
import type { Cipherlog, Connection, Kv } from '@cipherlog/client'
import { bundleIn, entryKinds } from '@cipherlog/format'
import type { Prng } from '../../prng.ts'
import { TransactionHistory, type AppliedWrite, type RecordedAttempt } from '../checkers/transaction-history.ts'
import { tellersNamespaces } from '../world/blueprint.ts'
import { simulatedDial, withCalls } from '../world/client-link.ts'
import type { Fleet } from '../world/fleet.ts'
import { canaryText, type SimulatedClient, type WorkloadWorld } from './workload.ts'

const tellerCount = 3
const namesPerNamespace = 2
/** Each new process costs time in every run. */
const deathsMax = 3
/** Longer than the time that the SDK gives a transaction. */
const stallMsMax = 8_000
const pauseMs = 100
/** The time between two rounds, and the spread of their beginnings. */
const roundMs = 800
const spreadMs = 150
/** Faults may leave no time for a commit across groups. A teller then tries this many more rounds. */
const lateRoundsMax = 3
/** A transaction or a write gave up, because others held its keys for too long. */
const contended: readonly string[] = ['ERR_TRANSACTION_CONFLICT', 'ERR_REJECTED_LOCKED']

interface Key {
  readonly namespace: string
  readonly name: string
}

const keys: readonly Key[] = tellersNamespaces.flatMap((namespace) =>
  Array.from({ length: namesPerNamespace }, (_, i) => ({ namespace, name: `${canaryText} ${i}` })),
)
/** The keys with this number in the first and the last namespace. Every split separates them. */
const outerKeys = (i: number): Key[] => [keys[i]!, keys.at(i - namesPerNamespace)!]
const idOf = ({ namespace, name }: Key): string => `${namespace} ${name}`
const kvOf = (log: Cipherlog, { namespace }: Key): Kv<string> => log.kv<string>(namespace)

const valueInPage = async (kv: Kv<string>, name: string, confirmed: boolean): Promise<string | undefined> =>
  (await kv.page({ confirmed })).entries.find((each) => each.name === name)?.value

/** The linearizable ways to read the newest value of a name. */
const waysToRead: Record<string, (kv: Kv<string>, name: string) => Promise<string | undefined>> = {
  get: async (kv, name) => (await kv.get(name))?.value,
  'confirmed get': async (kv, name) => (await kv.get(name, { confirmed: true }))?.value,
  page: (kv, name) => valueInPage(kv, name, false),
  'confirmed page': (kv, name) => valueInPage(kv, name, true),
  async history(kv, name) {
    for await (const { value } of kv.history(name, { limit: 1 })) return value
    return undefined
  },
}

type Proposal = Parameters<Connection['propose']>[0]
type TellersWorld = WorkloadWorld & { readonly fleet: Pick<Fleet, 'isSplit'> }
/** Makes a client whose identity may transact. */
type Spawn = (name: string, mayBeRevoked?: boolean) => SimulatedClient
export type Mishap =
  | 'dies before'
  | 'dies after'
  | 'stalls'
  | 'loses the answer'
  | 'sends twice'
  | 'misses the deadline'

export class Tellers {
  readonly history = new TransactionHistory()
  readonly #world: TellersWorld
  readonly #prng: Prng
  readonly #spawn: Spawn
  /** The chance of a mishap at each step of a commit. */
  readonly #mishaps: number
  #deaths = 0
  #hasCommittedAcross = false
  readonly #revoked = new Set<SimulatedClient>()
  /** Makes the observer read a key; undefined while it is busy. */
  #observe: ((key: Key) => void) | undefined

  constructor(world: TellersWorld, prng: Prng, spawn: Spawn) {
    this.#world = world
    this.#prng = prng
    this.#spawn = spawn
    this.#mishaps = prng.pick([0, 0.05, 0.15])
  }

  start(): void {
    this.#spawn('tellers').start(async (client) => {
      await this.#untilSplit(client)
      for (let i = 1; i <= tellerCount; i++) this.#startTeller(`t${i}`, i === tellerCount)
      this.#startObserver(client, (await this.#connect(client, () => undefined))!)
    })
  }

  /** With one group, all transactions would stay in one log. */
  async #untilSplit(client: SimulatedClient): Promise<void> {
    while (!this.#world.fleet.isSplit) await client.sleep(pauseMs)
  }

  #startObserver(client: SimulatedClient, log: Cipherlog): void {
    this.#observe = (key) => {
      this.#observe = undefined
      client.start(async () => {
        await this.#attempted(client, () => this.#read(client, log, key))
        this.#startObserver(client, log)
      })
    }
  }

  /** Starts a client that locks keys in the first and the last group, and has this mishap at its first decision. */
  startLast(mishap: Mishap): SimulatedClient {
    const due = [mishap]
    const client = this.#spawn('last teller')
    client.start(async () => {
      const log = await this.#connect(client, ({ kind }) => (kind === entryKinds.decide ? due.pop() : undefined))
      await this.#attempted(client, () => this.#transact(client, log!, [], outerKeys(0)))
    })
    return client
  }

  /** The applied writes of all keys, those of each key in log order. */
  async applied(log: Cipherlog): Promise<AppliedWrite[]> {
    const writes: AppliedWrite[] = []
    for (const namespace of tellersNamespaces) {
      for (const { name, value, position, verdictName } of (await log.read({ namespace, limit: 10_000 })).entries) {
        if (verdictName === 'applied')
          writes.push({ key: idOf({ namespace, name: name! }), value: value as string, position })
      }
    }
    return writes
  }

  #startTeller(name: string, mayBeRevoked: boolean): void {
    const client = this.#spawn(name, mayBeRevoked)
    client.process.onEnd(() => {
      this.#deaths++
      if (this.#world.busy()) this.#startTeller(`${name}x`, mayBeRevoked)
    })
    client.start(async () => {
      const log = await this.#connect(client, () => this.#drawMishap())
      if (log === undefined) return
      const { busy, scheduler } = this.#world
      while (!this.#revoked.has(client)) {
        // The last round meets the orders that the faults have held up.
        const isLast = !busy()
        await this.#attempted(client, () => this.#workOnce(client, log))
        if (isLast) break
        await client.sleep(roundMs - (scheduler.now % roundMs) + this.#prng.float() * spreadMs)
      }
      for (let round = 0; round < lateRoundsMax && !mayBeRevoked && !this.#hasCommittedAcross; round++) {
        await this.#untilSplit(client)
        await this.#attempted(client, () => this.#transact(client, log, [], outerKeys(this.#prng.between(0, 1))))
      }
    })
  }

  #drawMishap(): Mishap | undefined {
    if (!this.#world.busy() || !this.#prng.chance(this.#mishaps)) return undefined
    const deaths: Mishap[] = this.#deaths < deathsMax ? ['dies before', 'dies after'] : []
    return this.#prng.pick<Mishap>([...deaths, 'stalls', 'loses the answer'])
  }

  /**
   * @param mishapAt - is asked at each prepare and each request to decide.
   * @returns undefined if the client is revoked.
   */
  async #connect(
    client: SimulatedClient,
    mishapAt: (step: Proposal) => Mishap | undefined,
  ): Promise<Cipherlog | undefined> {
    const { counts } = this.#world
    const die = (): Promise<never> => {
      client.finished = true
      client.process.end()
      return new Promise(() => undefined)
    }
    const dial = withCalls(simulatedDial(this.#world, client.process), (connection) => ({
      propose: async (proposal) => {
        const step = client.process.alive ? stepOf(proposal) : undefined
        const mishap = step && mishapAt(proposal)
        if (mishap === undefined) return connection.propose(proposal)
        counts.add(`teller ${mishap} (${step})`)
        if (mishap === 'dies before') return die()
        if (mishap === 'stalls') await client.sleep(this.#prng.float() * stallMsMax)
        if (mishap === 'misses the deadline') await client.sleep(stallMsMax)
        const answer = await connection.propose(proposal)
        if (mishap === 'stalls' || mishap === 'misses the deadline') return answer
        if (mishap === 'sends twice') return connection.propose(proposal)
        if (mishap === 'dies after') return die()
        await client.sleep(this.#prng.float() * stallMsMax)
        throw new ProposalOutcomeUnknownError()
      },
    }))
    for (;;) {
      const log = await this.#attempted(client, () => client.connect({ dial }))
      if (log !== undefined || this.#revoked.has(client)) return log
      await client.sleep(pauseMs)
    }
  }

  /** Undefined after an error that faults or other clients explain. */
  async #attempted<T>(client: SimulatedClient, work: () => Promise<T>): Promise<T | undefined> {
    try {
      return await work()
    } catch (error) {
      const code = errorCode(error) ?? ''
      if (contended.includes(code)) this.#world.counts.add(`client saw ${code}`)
      else client.expected(error)
      if (client.isRevokedBy(error)) {
        this.#world.counts.add('revoked teller stopped')
        this.#revoked.add(client)
      }
      return undefined
    }
  }

  async #workOnce(client: SimulatedClient, log: Cipherlog): Promise<void> {
    const [first, second, third] = this.#prng.shuffle(keys) as [Key, Key, Key]
    const roll = this.#prng.float()
    if (roll < 0.25) await this.#transact(client, log, [first, second], [first, second])
    else if (roll < 0.48) await this.#transact(client, log, [first, second], [third])
    else if (roll < 0.7) await this.#transactTwice(client, log)
    else if (roll < 0.78) await this.#transact(client, log, [first, second, third], [])
    else if (roll < 0.9) await this.#put(client, log, first)
    else await this.#read(client, log, first)
  }

  /** Two transactions of one handle with the same groups and different keys, which the SDK may join into one commit. */
  async #transactTwice(client: SimulatedClient, log: Cipherlog): Promise<void> {
    const isBlind = this.#prng.chance(0.5)
    const transact = (own: Key[]) => this.#attempted(client, () => this.#transact(client, log, isBlind ? [] : own, own))
    const [first, second] = await Promise.all([transact(outerKeys(0)), transact(outerKeys(1))])
    if (first !== undefined && first === second) this.#world.counts.add('transactions shared a commit')
  }

  /** @returns the id of a commit across groups. */
  async #transact(
    client: SimulatedClient,
    log: Cipherlog,
    read: readonly Key[],
    written: readonly Key[],
  ): Promise<string | undefined> {
    let attempt: RecordedAttempt | undefined
    try {
      const { id } = await log.transaction(async (transaction) => {
        if (attempt !== undefined) attempt.outcome = 'failed'
        const { reads, writes, name } = (attempt = this.history.begin(client.process.name))
        const get = async (key: Key) => reads.set(idOf(key), (await transaction.get(kvOf(log, key), key.name))?.value)
        await Promise.all(read.map(get))
        for (const key of written) {
          writes.set(idOf(key), `${name} ${idOf(key)}`)
          transaction.put(kvOf(log, key), key.name, writes.get(idOf(key))!)
        }
      })
      this.history.committed(attempt!)
      const where = id === undefined ? 'in one log' : 'across groups'
      this.#world.counts.add(written.length === 0 ? 'transaction only read' : `transaction ${where}`)
      if (id === undefined || written.length === 0) return id
      this.#hasCommittedAcross = true
      this.#observe?.(this.#prng.pick(written))
      if (this.#prng.chance(0.2)) await this.#attempted(client, () => this.#read(client, log, written[0]!))
      return id
    } catch (error) {
      if (attempt !== undefined && !(error instanceof ProposalOutcomeUnknownError)) attempt.outcome = 'failed'
      throw error
    }
  }

  async #put(client: SimulatedClient, log: Cipherlog, key: Key): Promise<void> {
    const attempt = this.history.begin(client.process.name)
    const value = `${attempt.name} ${idOf(key)}`
    attempt.writes.set(idOf(key), value)
    await kvOf(log, key).put(key.name, value)
    this.history.committed(attempt)
  }

  async #read(client: SimulatedClient, log: Cipherlog, key: Key): Promise<void> {
    const [kind, read] = this.#prng.pick(Object.entries(waysToRead))
    const attempt = this.history.begin(client.process.name)
    attempt.reads.set(idOf(key), await read(kvOf(log, key), key.name))
    this.history.committed(attempt)
    this.#world.counts.add(`teller read (${kind})`)
  }
}

/** The step of a commit across groups that a proposal is; undefined if it is none. */
function stepOf({ kind, signed }: Proposal): 'prepare' | 'decide' | undefined {
  if (kind === entryKinds.decide) return 'decide'
  if (kind !== entryKinds.commandBundle) return undefined
  return bundleIn(signed).transaction && 'prepare'
}
