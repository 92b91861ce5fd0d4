/**
 * A service with three secrets, each the successor of the one before. Two instances get each job at once, and the third repeats an
 * earlier job. Exactly one write may be applied under each idempotency key.
 */
import type { Cipherlog } from '@cipherlog/client'
import { errorCode, invariant } from '@cipherlog/core'
import { Operator } from '@cipherlog/operator'
import { successorsSince } from '@cipherlog/registry'
import { namespaces } from '../world/blueprint.ts'
import { canaryText, type SimulatedClient, type WorkloadWorld } from './workload.ts'

const pauseMs = 300
const secretCount = 3

export class Successors {
  readonly #world: WorkloadWorld
  readonly #client: SimulatedClient
  readonly #instances: Cipherlog[] = []
  /** The value that was applied for each job. */
  readonly #applied = new Map<number, string>()

  constructor(world: WorkloadWorld, client: SimulatedClient) {
    this.#world = world
    this.#client = client
  }

  /** Runs before the faults, and before the first split. Each secret does one job before its successor exists. */
  async prepare(): Promise<void> {
    const log = await this.#client.log()
    if (log.view.current.registry.rulesVersion < successorsSince) return
    const operator = new Operator(log, { signers: [this.#world.blueprint.operator] })
    const grants = [{ namespaces: '*', operations: ['envelope', 'put', 'append'] }]
    for (let secret = 0; secret < secretCount; secret++) {
      const replaces = this.#instances.at(-1)?.identity!.client
      const identity = await this.#client.persist(() => operator.addClient({ grants, replaces }))
      this.#instances.push(await this.#client.persist(() => this.#client.connect({ identity })))
      await this.#run(secret, secret)
    }
  }

  async work(): Promise<void> {
    if (this.#instances.length === 0) return
    for (let job = secretCount; this.#world.busy(); job++) {
      // The group of the earlier job may have been split, merged or moved since.
      await Promise.all([this.#run(job, job), this.#run(job + 1, job), this.#run(job + 2, job - secretCount)])
      await this.#client.sleep(pauseMs)
    }
    await Promise.all(this.#instances.map((_, job) => this.#run(job + 1, job)))
  }

  /** Each instance puts its own name, so in a namespace that spans groups a claim decides. */
  async #run(secret: number, job: number): Promise<void> {
    const { history, counts } = this.#world
    const log = this.#instances[secret % secretCount]!
    const value = `${canaryText} job ${job} of secret ${secret % secretCount}`
    const options = { idempotencyKey: `${canaryText} job ${job}` }
    if (this.#applied.get(job) === value) return
    history.writing(value, value)
    await this.#whileBusy(async () => {
      try {
        const done = await (job % 3 === 2
          ? log.log(namespaces.log).append(value, options)
          : log.kv(namespaces.kv).put(value, value, options))
        invariant(!this.#applied.has(job), 'Two secrets of one client have both used an idempotency key.', { value })
        this.#applied.set(job, value)
        history.acknowledged(value, done)
      } catch (error) {
        if (errorCode(error) !== 'ERR_REJECTED_REPEATED') throw error
        history.neverApplied(value)
        counts.add('key of another secret refused')
      }
    })
  }

  async #whileBusy<T>(attempt: () => Promise<T>): Promise<T | undefined> {
    do {
      try {
        return await attempt()
      } catch (error) {
        this.#client.expected(error)
        await this.#client.sleep(pauseMs)
      }
    } while (this.#world.busy())
    return undefined
  }
}
