/**
 * Clients that run transactions through the real SDK, beside plain reads and writes of the same keys. The keys are in three
 * namespaces, so that every split separates some of them. A teller may die, stall or lose an answer at any step of a commit.
 * A dead one is replaced by a new process, which knows nothing of its transaction.
 */
import { decode, errorCode, ProposalOutcomeUnknownError } from '@cipherlog/core'
import { type Cipherlog, type Connection, type Kv } from '@cipherlog/client'
import { commandBundle, entryKinds, signedCommandBundle } from '@cipherlog/format'
import { type Prng } from '../../prng.ts'
import { TransactionHistory, type AppliedWrite, type RecordedAttempt } from '../checkers/transaction-history.ts'
import { tellersNamespaces } from '../world/blueprint.ts'
import { simulatedDial, withCalls } from '../world/client-link.ts'
import { canaryText, type SimulatedClient, type WorkloadWorld } from './workload.ts'

const tellerCount = 3
const namesPerNamespace = 2
/** Each new process costs time in every run. */
const deathsMax = 3
/** Longer than the time that the SDK gives a transaction. */
const stallMsMax = 8_000
const thinkMsMax = 200
/** Faults may leave no time for a commit, so a teller does this much work in any case. */
const roundsMin = 3
/** A transaction or a write gave up, because others held its keys for too long. */
const contended: readonly string[] = ['ERR_TRANSACTION_CONFLICT', 'ERR_REJECTED_LOCKED']

interface Key {
  readonly namespace: string
  readonly name: string
}

const keys: readonly Key[] = tellersNamespaces.flatMap((namespace) =>
  Array.from({ length: namesPerNamespace }, (_, i) => ({ namespace, name: `${canaryText} ${i}` })),
)
const idOf = ({ namespace, name }: Key): string => `${namespace} ${name}`
const kvOf = (log: Cipherlog, { namespace }: Key): Kv<string> => log.kv<string>(namespace)

type Proposal = Parameters<Connection['propose']>[0]
type Mishap = 'dies before' | 'dies after' | 'stalls' | 'loses the answer'

export class Tellers {
  readonly history = new TransactionHistory()
  readonly #world: WorkloadWorld
  readonly #prng: Prng
  readonly #spawn: (name: string) => SimulatedClient
  /** The chance of a mishap at each step of a commit. */
  readonly #mishaps: number
  #deaths = 0

  /** @param spawn - makes a client whose identity may transact. */
  constructor(world: WorkloadWorld, prng: Prng, spawn: (name: string) => SimulatedClient) {
    this.#world = world
    this.#prng = prng
    this.#spawn = spawn
    this.#mishaps = prng.pick([0, 0.03, 0.1])
  }

  /** @param isSplit - whether a group has been split. Transactions before that would all stay in one log. */
  start(isSplit: () => boolean): void {
    this.#spawn('tellers').start(async (client) => {
      while (!isSplit() && this.#world.busy()) await client.sleep(thinkMsMax)
      if (isSplit()) for (let i = 1; i <= tellerCount; i++) this.#startTeller(`t${i}`)
    })
  }

  /** Starts a client that locks keys in the first and the last group, and dies before its decision. */
  abandonLocks(): SimulatedClient {
    const client = this.#spawn('last teller')
    client.start(async () => {
      const log = await this.#connect(client, ({ kind }) => (kind === entryKinds.decide ? 'dies before' : undefined))
      await this.#attempted(client, () => this.#transact(client, log, [], [keys[0]!, keys.at(-1)!]))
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

  #startTeller(name: string): void {
    const client = this.#spawn(name)
    client.process.onEnd(() => {
      this.#deaths++
      if (this.#world.busy()) this.#startTeller(`${name}x`)
    })
    client.start(async () => {
      const log = await this.#connect(client, () => this.#drawMishap())
      for (let round = 0; round < roundsMin || this.#world.busy(); round++) {
        await this.#attempted(client, () => this.#workOnce(client, log))
        await client.sleep(this.#prng.float() * thinkMsMax)
      }
    })
  }

  #drawMishap(): Mishap | undefined {
    if (!this.#world.busy() || !this.#prng.chance(this.#mishaps)) return undefined
    const deaths: Mishap[] = this.#deaths < deathsMax ? ['dies before', 'dies after'] : []
    return this.#prng.pick<Mishap>([...deaths, 'stalls', 'loses the answer'])
  }

  /** @param mishapAt - is asked at each prepare and each request to decide. */
  async #connect(client: SimulatedClient, mishapAt: (step: Proposal) => Mishap | undefined): Promise<Cipherlog> {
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
        const answer = await connection.propose(proposal)
        if (mishap === 'stalls') return answer
        if (mishap === 'dies after') return die()
        await client.sleep(this.#prng.float() * stallMsMax)
        throw new ProposalOutcomeUnknownError()
      },
    }))
    for (;;) {
      const log = await this.#attempted(client, () => client.connect({ dial }))
      if (log !== undefined) return log
      await client.sleep(thinkMsMax)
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
      return undefined
    }
  }

  async #workOnce(client: SimulatedClient, log: Cipherlog): Promise<void> {
    const [first, second, third] = this.#prng.shuffle(keys) as [Key, Key, Key]
    const roll = this.#prng.float()
    if (roll < 0.35) await this.#transact(client, log, [first, second], [first, second])
    else if (roll < 0.6) await this.#transact(client, log, [first, second], [third])
    else if (roll < 0.7) await this.#transact(client, log, [first, second, third], [])
    else if (roll < 0.85) await this.#put(client, log, first)
    else await this.#get(client, log, first)
  }

  async #transact(
    client: SimulatedClient,
    log: Cipherlog,
    read: readonly Key[],
    written: readonly Key[],
  ): Promise<void> {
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

  async #get(client: SimulatedClient, log: Cipherlog, key: Key): Promise<void> {
    const attempt = this.history.begin(client.process.name)
    attempt.reads.set(idOf(key), (await kvOf(log, key).get(key.name))?.value)
    this.history.committed(attempt)
  }
}

/** The step of a commit across groups that a proposal is; undefined if it is none. */
function stepOf({ kind, signed }: Proposal): 'prepare' | 'decide' | undefined {
  if (kind === entryKinds.decide) return 'decide'
  if (kind !== entryKinds.commandBundle) return undefined
  return decode(commandBundle, decode(signedCommandBundle, signed)[0]).transaction && 'prepare'
}
