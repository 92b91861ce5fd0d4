/**
 * A service whose secret is replaced twice. Its old and its new instance get each job at once, and a new one also repeats earlier jobs.
 * Exactly one write may be applied under each idempotency key.
 */
import { errorCode, invariant } from '@cipherlog/core'
import type { Cipherlog, Identity } from '@cipherlog/client'
import { Operator } from '@cipherlog/client/operator'
import { successorsSince } from '@cipherlog/registry'
import { namespaces } from '../world/blueprint.ts'
import { canaryText, type SimulatedClient, type WorkloadWorld } from './workload.ts'

const pauseMs = 500
const [secretsMax, jobsPerSecret] = [3, 2]

interface Instance {
  readonly identity: Identity
  readonly log: Cipherlog
}

export class Successors {
  readonly #world: WorkloadWorld
  readonly #client: SimulatedClient
  readonly #instances: Instance[] = []
  /** The value that was applied for each job. */
  readonly #applied = new Map<number, string>()

  constructor(world: WorkloadWorld, client: SimulatedClient) {
    this.#world = world
    this.#client = client
  }

  async work(): Promise<void> {
    const instances = this.#instances
    for (let job = 0; this.#world.busy(); job++) {
      if (job % jobsPerSecret === 0 && instances.length < secretsMax && !(await this.#addInstance())) return
      await Promise.all(instances.slice(-2).map((instance) => this.#run(instance, job)))
      // Its group may have been split, merged or moved since.
      if (job > 0) await this.#run(instances.at(-1)!, job >> 1)
      await this.#client.sleep(pauseMs * instances.length)
    }
  }

  /** @returns false if the run has ended first, or its rules know no successors. */
  async #addInstance(): Promise<boolean> {
    const identity = await this.#whileBusy(async () => {
      const log = await this.#client.log()
      if (log.view.current.registry.rulesVersion < successorsSince) return undefined
      const grants = [{ namespaces: '*', operations: ['envelope', 'put', 'append'] }]
      const replaces = this.#instances.at(-1)?.identity.client
      return new Operator(log, { signers: [this.#world.blueprint.operator] }).addClient({ grants, replaces })
    })
    const log = identity && (await this.#whileBusy(() => this.#client.connect({ identity })))
    if (log !== undefined) this.#instances.push({ identity: identity!, log })
    return log !== undefined
  }

  /** Each instance puts its own name, so in a namespace that spans groups a claim decides. */
  async #run(instance: Instance, job: number): Promise<void> {
    const { history, counts } = this.#world
    const { log } = instance
    const value = `${canaryText} job ${job} of secret ${this.#instances.indexOf(instance)}`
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
    while (this.#world.busy()) {
      try {
        return await attempt()
      } catch (error) {
        if (errorCode(error)?.startsWith('ERR_REGISTRY_') !== true) this.#client.expected(error)
        await this.#client.sleep(pauseMs)
      }
    }
    return undefined
  }
}
