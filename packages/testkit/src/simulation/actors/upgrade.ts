/**
 * A rolling upgrade during faults. Replicas with rules 5 are restarted one by one with the present software. Operators
 * raise the rules, at first too early. Then the older software may be installed again on a replica. That replica must
 * stop before it applies anything, and continues once it is upgraded.
 */
import { errorCode } from '@cipherlog/core'
import { Operator } from '@cipherlog/operator'
import { presentSoftware, type Software } from '../world/software.ts'
import type { SimulatedClient, OperatorWorld } from './workload.ts'

const pauseMs = 300

export interface UpgradeWorld extends OperatorWorld {
  /** Mean time between two steps, in ms. */
  readonly stepMs: number
  readonly older: Software
}

export class Upgrade {
  readonly #world: UpgradeWorld
  readonly #client: SimulatedClient

  constructor(world: UpgradeWorld, client: SimulatedClient) {
    this.#world = world
    this.#client = client
  }

  /** Finishes the present step, if needed after the faults have ended. */
  async work(): Promise<void> {
    const { prng, fleet, older, busy } = this.#world
    const { replicas } = fleet
    for (const replica of prng.shuffle(replicas)) {
      await this.#pause()
      if (prng.chance(0.3)) await this.#raise()
      fleet.install(replica, presentSoftware)
    }
    while (!(await this.#raise())) {
      // A voter that does not come back cannot report its rules. Operators would have to replace it first.
      if (!busy() && replicas.some(({ lost }) => lost)) return
      await this.#client.sleep(pauseMs)
    }
    if (!busy() || prng.chance(0.5)) return
    const back = prng.pick(replicas.filter(({ lost }) => !lost))
    fleet.install(back, older)
  }

  async #pause(): Promise<void> {
    if (this.#world.busy()) await this.#client.sleep(this.#world.prng.float() * 2 * this.#world.stepMs)
  }

  /** @returns whether the rules are in effect. */
  async #raise(): Promise<boolean> {
    const { blueprint, counts } = this.#world
    const { rulesVersionMax: rulesVersion } = presentSoftware
    try {
      const operator = new Operator(await this.#client.log(), { signers: [blueprint.operator] })
      await operator.submit({ type: 'setRules', rulesVersion })
    } catch (error) {
      const code = errorCode(error) ?? ''
      if (code === 'ERR_RULES_UNSUPPORTED' || code === 'ERR_RULES_UNKNOWN') counts.add('rules not raised')
      else if (code.startsWith('ERR_REGISTRY_')) counts.add(`operator saw ${code}`)
      else this.#client.expected(error)
      // An earlier attempt with an unknown outcome may have succeeded.
      if (code !== 'ERR_REGISTRY_RULES') return false
    }
    counts.add('rules raised')
    return true
  }
}
