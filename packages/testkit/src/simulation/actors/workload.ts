/**
 * The clients' workload on a simulated cluster, through the real SDK: writers put, delete, append and add, readers read
 * linearizably and check receipts, an operator rotates keys and revokes. All of it is recorded in a
 * {@link ClientHistory}.
 *
 * Clients meet errors as applications do. This file lists the errors that an honest cluster may give under faults.
 * Anything else fails the run.
 */
import {
  Cipherlog,
  CommandOutcomeUnknownError,
  inMemory,
  type ClientMemory,
  type ConnectOptions,
  type Done,
  type Identity,
  type Keyring,
  type Read,
} from '@cipherlog/client'
import { errorCode, invariant, InvariantViolation, RefusedError, sleep, type TimedClock } from '@cipherlog/core'
import { verdicts } from '@cipherlog/format'
import { Operator } from '@cipherlog/operator'
import { idempotencyKeysSince } from '@cipherlog/registry'
import type { Prng } from '../../prng.ts'
import { foreignProof, namespaces, randomOf, trapdoorProver, type Blueprint } from '../world/blueprint.ts'
import type { ClientHistory } from '../checkers/client-history.ts'
import { simulatedDial, type LinkWorld } from '../world/client-link.ts'
import type { Counts } from '../world/counts.ts'
import type { SimulatedProcess } from '../world/scheduler.ts'
import type { Fleet } from '../world/fleet.ts'
import type { FaultInjector } from './faults.ts'

/** No answer, no quorum, no fresh checkpoint: the errors that faults cause in an honest cluster. */
const unavailable: ReadonlySet<string> = new Set([
  'ERR_UNAVAILABLE',
  'ERR_TIMEOUT',
  'ERR_BUSY',
  'ERR_NOT_LEADER',
  'ERR_NOT_PUBLISHED',
  'ERR_OUTCOME_UNKNOWN',
  'ERR_REPLICA_BEHIND',
  'ERR_KEY_UNPROVEN',
  'ERR_SESSION_EXPIRED',
  'ERR_NOT_FOUND',
  // Every replica that can be reached lags behind this client's trusted state.
  'ERR_POLICY_ROLLED_BACK',
  // A group takes no key event while it has locks, and faults can make those outlast a write that names the event.
  'ERR_REGISTRY_AHEAD',
  // The time for a write has run out while all hosts slept, and its group has not heard from the root log since.
  'ERR_GROUP_STALE',
])
/**
 * While the command was under way, a key was rotated twice, the command was quarantined, or the client slept for long.
 */
const overtaken: ReadonlySet<string> = new Set([
  'ERR_REJECTED_NOT_AFTER',
  'ERR_REJECTED_EPOCH',
  'ERR_REJECTED_ENVELOPE',
  'ERR_REJECTED_QUARANTINED',
])
/** The longest time for which an operator waits for locks to run into. */
const lockWaitMsMax = 1000
const lockPollMs = 25
const revoked: ReadonlySet<string> = new Set(['ERR_REJECTED_REVOKED', 'ERR_POLICY_REVOKED', 'ERR_POLICY_CLIENT'])

export interface WorkloadWorld extends LinkWorld {
  readonly blueprint: Blueprint
  readonly history: ClientHistory
  readonly counts: Counts
  /** The keys of everyone who reads. */
  readonly keyring: Keyring
  /** The cluster gets many logs. Hand-built bundles go to one log only. */
  readonly manyLogs: boolean
  /** False once clients should finish. */
  readonly busy: () => boolean
  /** Whether a transaction holds locks. */
  readonly hasLocks: () => boolean
  /** Mean time between two operations of a client, in ms. */
  readonly thinkMsMean: number
  /** The most additions in the run. Their proofs cost real time. */
  readonly addsMax: number
  /** Some disk was damaged: its replica may serve data that does not verify. */
  readonly damaged: () => boolean
  readonly onFailure: (error: unknown) => void
}

/** The world of an actor that operates the cluster. */
export interface OperatorWorld extends WorkloadWorld {
  /** The actor's own generator. */
  readonly prng: Prng
  readonly fleet: Fleet
  readonly faults: FaultInjector
}

/** A text in every planted name and value, so that one search finds them all. */
export const canaryText = 'PLAINTEXT-CANARY'
const kvNames = ['alpha', 'beta', 'gamma'].map((name) => `${canaryText} ${name}`)
const cellName = `${canaryText} total`

function knowsKeys({ view }: Cipherlog): boolean {
  return view.current.registry.rulesVersion >= idempotencyKeysSince
}

export class SimulatedClient {
  readonly process: SimulatedProcess
  readonly #world: WorkloadWorld
  readonly #clock: TimedClock
  readonly #prng: Prng
  readonly #identity: Identity | undefined
  readonly #memory: ClientMemory = inMemory()
  #log: Cipherlog | undefined
  #written = 0
  /** The last value that this client has read, by name. */
  readonly #read = new Map<string, Read | undefined>()
  /** This client is to be revoked in the run: such rejections are expected. */
  mayBeRevoked = false
  /** It has no more requests in flight. */
  finished = false
  /** The addresses for its next connection. Default: those of the first replicas. */
  endpoints: string[] | undefined

  constructor(world: WorkloadWorld, process: SimulatedProcess, prng: Prng, identity?: Identity) {
    this.#world = world
    this.#clock = world.scheduler.clockOf(process)
    this.process = process
    this.#prng = prng
    this.#identity = identity
  }

  /** Runs `work` as this client's process until it ends; a failure that faults do not explain fails the run. */
  start(work: (client: SimulatedClient) => Promise<void>): void {
    this.finished = false
    this.#world.scheduler.as(this.process, () => {
      work(this)
        .then(() => (this.finished = true))
        .catch((error: unknown) => this.#world.onFailure(error))
    })
  }

  /** The connected log; connects until it works. */
  async log(): Promise<Cipherlog> {
    while (this.#log === undefined) {
      try {
        this.#log = await this.connect()
        this.#world.counts.add('client connected')
      } catch (error) {
        this.expected(error)
        await this.sleep(200)
      }
    }
    return this.#log
  }

  /** Repeats a call until it has an answer. */
  async persist<T>(call: (log: Cipherlog) => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await call(await this.log())
      } catch (error) {
        if (errorCode(error) === 'ERR_DISK_FULL') throw error
        this.expected(error)
        await this.sleep(200)
      }
    }
  }

  /** One attempt at a handle of its own. */
  connect(own: Partial<Pick<ConnectOptions, 'endpoints' | 'identity' | 'dial' | 'memory'>> = {}): Promise<Cipherlog> {
    const { blueprint, keyring } = this.#world
    return Cipherlog.connect({
      endpoints: this.endpoints ?? blueprint.names.map((name) => `https://${name}.simulation:7001`),
      trustPolicy: blueprint.trustPolicy,
      keyring,
      identity: this.#identity,
      memory: this.#memory,
      clock: this.#clock,
      random: randomOf(this.process.prng),
      prover: trapdoorProver,
      dial: simulatedDial(this.#world, this.process),
      proposeMsMax: 8_000,
      readMsMax: 5_000,
      ...own,
    })
  }

  /** As after a restart of the application: connections and sessions are new, the trusted state is kept. */
  async reconnect(): Promise<void> {
    const log = this.#log
    this.#log = undefined
    this.#world.counts.add('client restarted')
    await log?.close()
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.#clock, ms)
  }

  /** Waits a while for a transaction to hold locks, so that an operator's next step meets them. */
  async awaitLocks(): Promise<void> {
    const { busy, hasLocks } = this.#world
    for (let ms = 0; busy() && ms < lockWaitMsMax && !hasLocks(); ms += lockPollMs) await this.sleep(lockPollMs)
  }

  /** Whether this client may be revoked, and `error` says that it is. */
  isRevokedBy(error: unknown): boolean {
    return this.mayBeRevoked && revoked.has(errorCode(error) ?? '')
  }

  /** Counts an error that faults explain. @throws any other. */
  expected(error: unknown): void {
    const code = errorCode(error) ?? ''
    const { damaged, counts } = this.#world
    const explained =
      unavailable.has(code) ||
      overtaken.has(code) ||
      this.isRevokedBy(error) ||
      (damaged() && code.startsWith('ERR_VERIFY_')) ||
      // A client discards the answers of a new member until the directory lists it. The sleep may use up its time for that.
      (code === 'ERR_VERIFY_APPLIED' && this.#world.manyLogs && counts.has('all hosts slept'))
    if (explained) {
      counts.add(`client saw ${code}`)
      return
    }
    throw new InvariantViolation(`A client got an error that no fault explains: ${String(error)}`, { code })
  }

  // Writers

  /** Works until the workload ends or this client is revoked. */
  async write(): Promise<void> {
    const { busy, thinkMsMean, counts } = this.#world
    while (busy()) {
      await this.sleep(1 - Math.log(1 - this.#prng.float()) * thinkMsMean)
      if (!busy()) return
      if (this.#prng.chance(0.02)) await this.reconnect()
      const log = await this.log()
      try {
        await this.#writeOnce(log)
      } catch (error) {
        this.expected(error)
        if (this.isRevokedBy(error)) {
          counts.add('revoked client stopped')
          return
        }
      }
    }
  }

  async #writeOnce(log: Cipherlog): Promise<void> {
    const { history, addsMax, manyLogs } = this.#world
    const roll = this.#prng.float()
    if (roll < 0.3) return this.#put(log)
    if (roll < 0.35) return this.#delete(log)
    if (roll < 0.6) return this.#append(log)
    if (roll < 0.64 && history.additions < addsMax) return this.#add(log)
    if (roll < 0.69 && history.additions < addsMax) {
      return manyLogs ? this.#add(log) : this.#forge(log)
    }
    if (roll < 0.71) return this.#readSum(log)
    return this.#get(log)
  }

  #unique(): string {
    return `${canaryText} ${this.process.name} ${++this.#written}`
  }

  /** Some writes replace only the value that this client has read last, perhaps long ago. */
  async #put(log: Cipherlog): Promise<void> {
    const { history, counts } = this.#world
    const [name, value] = [this.#prng.pick(kvNames), this.#unique()]
    const isConditional = knowsKeys(log) && this.#read.has(name) && this.#prng.chance(0.7)
    const before = this.#read.get(name)
    const options = isConditional ? { ifPosition: before?.position } : {}
    counts.add('put')
    history.writing(value, this.process.name)
    const operation = history.begin({ kind: 'write', client: this.process.name, key: name, value })
    try {
      const done = await this.#finish((each) => each.kv(namespaces.kv).put(name, value, options), {
        value,
        keyed: false,
      })
      if (done === undefined) return
      history.end(operation)
      history.acknowledged(value, done)
      if (isConditional) history.replaced(value, before?.value as string | undefined)
      await this.#maybeReceipt(done)
    } catch (error) {
      if (!isConditional || errorCode(error) !== 'ERR_REJECTED_CHANGED') throw error
      history.neverApplied(value)
      counts.add('put after another one')
    }
  }

  /** Uses a name of its own, so that a deleted value stays deleted. */
  async #delete(log: Cipherlog): Promise<void> {
    const { history, counts } = this.#world
    const value = this.#unique()
    history.writing(value, this.process.name)
    const kv = log.kv(namespaces.kv)
    history.acknowledged(value, await kv.put(value, value))
    await kv.delete(value)
    counts.add('delete')
    invariant((await kv.get(value)) === undefined, 'A deleted value is read.', { value })
  }

  async #append(log: Cipherlog): Promise<void> {
    const { history, counts } = this.#world
    const value = this.#unique()
    counts.add('append')
    history.writing(value, this.process.name)
    if (!knowsKeys(log) || this.#prng.chance(0.6)) {
      const done = await this.#finish((each) => each.log(namespaces.log).append(value), { value, keyed: false })
      if (done === undefined) return
      history.acknowledged(value, done)
      await this.#maybeReceipt(done)
      return
    }
    const append = (each: Cipherlog): Promise<Done> => each.log(namespaces.log).append(value, { idempotencyKey: value })
    const done = (await this.#finish(append, { value, keyed: true }))!
    history.acknowledged(value, done)
    const again = await append(await this.log())
    invariant(again.duplicate && again.position === done.position, 'A key was applied twice.', { value })
    counts.add('repeated under a key')
  }

  async #add(log: Cipherlog): Promise<void> {
    const { history, counts } = this.#world
    counts.add('add')
    const addition = history.adding()
    const { amount } = addition
    const value = `add ${amount}`
    const keyed = knowsKeys(log)
    const options = { cell: cellName, idempotencyKey: keyed ? value : undefined }
    const done = await this.#finish((each) => each.counter(namespaces.counter).add(amount, options), { value, keyed })
    if (done !== undefined) history.added(addition, done)
  }

  /**
   * A write that nobody answered is finished as the SDK offers it, perhaps by another process: written again if it has
   * an idempotency key, else sent again as the same bytes.
   * @returns undefined if `value` was not applied and never will be.
   */
  async #finish(
    write: (log: Cipherlog) => Promise<Done>,
    { value, keyed }: { readonly value: string; readonly keyed: boolean },
  ): Promise<Done | undefined> {
    const { counts, history } = this.#world
    try {
      return await write(await this.log())
    } catch (error) {
      if (!(error instanceof CommandOutcomeUnknownError)) throw error
      if (this.#prng.chance(0.5)) await this.reconnect()
      const log = await this.log()
      try {
        const done = await (keyed ? write(log) : log.resume(error.bytes))
        counts.add('write without an answer finished')
        return done
      } catch (refusal) {
        if (keyed || !(refusal instanceof RefusedError)) throw refusal
        history.neverApplied(value)
        counts.add('write without an answer given up')
        return undefined
      }
    }
  }

  /** A good addition, then the same bytes again, then another proof for the same statement. This tests the caches. */
  async #forge(log: Cipherlog): Promise<void> {
    const { history, counts } = this.#world
    const { lowLevel } = log
    const addition = history.adding()
    const command = await log.counter(namespaces.counter).sealAdd(addition.amount, { cell: cellName })
    const bundle = await lowLevel.sealBundle([command])
    const answer = await this.#once(() => lowLevel.proposeBundle(bundle))
    if (answer.verdicts[0] !== verdicts.applied) return
    history.added(addition, answer)
    const again = await this.#once(() => lowLevel.proposeBundle(bundle))
    invariant(again.leaf === answer.leaf, 'The same bytes have two answers.', {
      first: answer.leaf,
      second: again.leaf,
    })
    counts.add('bundle sent again')
    const forged = lowLevel.replaceBodies(command, { ...command.bodies, proof: foreignProof() })
    try {
      const { verdictNames } = await this.#once(async () => lowLevel.proposeBundle(await lowLevel.sealBundle([forged])))
      invariant(verdictNames[0] !== 'applied', 'A forged proof was applied.', {})
    } catch (error) {
      if (errorCode(error) !== 'ERR_PROOF') throw error
      counts.add('forged proof refused')
    }
  }

  /** A hand-built session continues only after an answer. Without one, the client starts over as a new process. */
  async #once<T>(ask: () => Promise<T>): Promise<T> {
    try {
      return await ask()
    } catch (error) {
      if (errorCode(error) !== 'ERR_PROOF') await this.reconnect()
      throw error
    }
  }

  async #maybeReceipt(done: Done): Promise<void> {
    if (!this.#prng.chance(0.25)) return
    await done.receipt()
    this.#world.counts.add('receipt verified')
  }

  // Readers

  async #get(log: Cipherlog): Promise<void> {
    const { history, counts } = this.#world
    const name = this.#prng.pick(kvNames)
    const operation = history.begin({ kind: 'read', client: this.process.name, key: name, value: undefined })
    const read = await log.kv(namespaces.kv).get(name)
    this.#read.set(name, read)
    operation.value = read?.value as string | undefined
    history.end(operation)
    counts.add(read === undefined ? 'read of nothing' : 'read')
  }

  async #readSum(log: Cipherlog): Promise<void> {
    const { history, counts } = this.#world
    const invokedAt = history.readingSum()
    history.sumRead(invokedAt, await log.counter(namespaces.counter).read({ cell: cellName }))
    counts.add('sum read')
  }

  // The operator

  /** Rotates keys, adds and revokes clients. */
  async operate(victim: SimulatedClient | undefined, victimId: Uint8Array): Promise<void> {
    const { busy, blueprint, counts, keyring, manyLogs } = this.#world
    let revokedVictim = false
    while (busy()) {
      await this.sleep(500 - Math.log(1 - this.#prng.float()) * 3000)
      if (!busy()) return
      const operator = new Operator(await this.log(), { signers: [blueprint.operator], onWarning: () => undefined })
      if (manyLogs) await this.awaitLocks()
      try {
        const roll = this.#prng.float()
        if (roll < 0.45) {
          const { records, amounts } = blueprint.keysets
          const keyset = this.#prng.chance(0.75) ? records : amounts
          await operator.rotateKey({ keyset, readers: [keyring], graceMs: this.#prng.chance(0.5) ? 0 : 2_000 })
          counts.add('key rotated')
        } else if (roll < 0.65 && victim !== undefined && !revokedVictim) {
          victim.mayBeRevoked = true
          await operator.submit({ type: 'revokeClient', client: victimId, reason: 'simulated' })
          revokedVictim = true
          counts.add('client revoked')
        } else {
          await operator.addClient({ grants: [{ namespaces: '*', operations: ['put'] }] })
          counts.add('client added')
        }
      } catch (error) {
        const code = errorCode(error) ?? ''
        // An attempt whose outcome was unknown took effect after all.
        if (code.startsWith('ERR_REGISTRY_')) counts.add(`operator saw ${code}`)
        else this.expected(error)
      }
    }
  }
}
