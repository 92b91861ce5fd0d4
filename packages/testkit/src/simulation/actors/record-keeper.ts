/**
 * Appends to the partitions of a permanent log, counts them, and tries to erase them all the time. The term is so short that some
 * erasures pass. {@link file://../checkers/appends-checker.ts} judges the verdicts from the trails.
 */
import type { Cipherlog } from '@cipherlog/client'
import { errorCode, fromHex, invariant } from '@cipherlog/core'
import { permanentLog } from '../world/blueprint.ts'
import { canaryText, type SimulatedClient, type OperatorWorld } from './workload.ts'

interface Tenant {
  readonly partition: string
  /** An append without an answer may have been applied. */
  sent: number
  acknowledged: number
  /** The positions of the acknowledged appends since the last erasure that may have passed. */
  kept: string[]
}

export class RecordKeeper {
  readonly #world: OperatorWorld
  readonly #tenants = ['acme', 'zenith', 'quiet'].map((partition): Tenant => {
    return { partition, sent: 0, acknowledged: 0, kept: [] }
  })

  constructor(world: OperatorWorld) {
    this.#world = world
  }

  async work(client: SimulatedClient): Promise<void> {
    const { busy, prng } = this.#world
    while (busy()) {
      await client.sleep(prng.between(100, 700))
      const [log, tenant, roll] = [await client.log(), prng.pick(this.#tenants), prng.float()]
      try {
        if (roll < 0.5) await this.#append(log, tenant)
        else if (roll < 0.65) await this.#count(log, tenant)
        else if (roll < 0.8) await this.#appendAndErase(log, tenant)
        else await this.#erase(log, tenant)
      } catch (error) {
        client.expected(error)
      }
    }
  }

  /** After the faults, each count must fit the calls, and each event that was not erased must open. */
  async check(log: Cipherlog): Promise<void> {
    for (const tenant of this.#tenants) {
      await this.#count(log, tenant)
      const { entries } = await log.log(permanentLog.name, { partition: tenant.partition }).read({ limit: 1000 })
      const gone = tenant.kept.find((kept) => !entries.some(({ position, value }) => position === kept && value))
      invariant(gone === undefined, 'An event of a permanent log is gone.', { position: gone })
    }
  }

  async #append(log: Cipherlog, tenant: Tenant): Promise<void> {
    const { kept, partition } = tenant
    const { position } = await log.log(permanentLog.name, { partition }).append(`${canaryText} ${++tenant.sent}`)
    tenant.acknowledged++
    kept.push(position)
  }

  /** Both calls must have ended before the next one begins. */
  async #appendAndErase(log: Cipherlog, tenant: Tenant): Promise<void> {
    const calls = [this.#append(log, tenant), this.#erase(log, tenant)]
    await Promise.allSettled(calls)
    await Promise.all(calls)
  }

  async #count(log: Cipherlog, tenant: Tenant): Promise<void> {
    const { partition, acknowledged } = tenant
    const { count = NaN } = await log.log(permanentLog.name, { partition }).count()
    const details = { partition, count, acknowledged, sent: tenant.sent }
    invariant(
      acknowledged <= count && count <= tenant.sent,
      'A count differs from the appends that were made.',
      details,
    )
    this.#world.counts.add('appends counted')
  }

  /** It takes the same way as an append, so that both can share a bundle. */
  async #erase(log: Cipherlog, tenant: Tenant): Promise<void> {
    const id = await log.log(permanentLog.name, { partition: tenant.partition }).partitionId()
    try {
      await log.lowLevel.eraseBlinded({
        names: [],
        subjects: [],
        partitions: [{ namespace: permanentLog.name, partition: fromHex(id) }],
      })
      this.#world.counts.add('erased after the term')
    } catch (error) {
      if (errorCode(error) === 'ERR_REJECTED_PERMANENT')
        return this.#world.counts.add('erasure within the term rejected')
      tenant.kept = []
      throw error
    }
    tenant.kept = []
  }
}
