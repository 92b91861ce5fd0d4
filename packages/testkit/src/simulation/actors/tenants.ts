/** Tenants with a partition in a `kv` and in a `log` namespace, who leave and return. The calls alone say what each must have. */
import { inMemory, type Cipherlog } from '@cipherlog/client'
import { CipherlogError, errorCode, invariant } from '@cipherlog/core'
import { wearLogNamespace, wearNamespace } from '../world/blueprint.ts'
import { simulatedDial } from '../world/client-link.ts'
import { canaryText, type OperatorWorld, type SimulatedClient } from './workload.ts'

/** The first one never leaves. */
const tenants = ['steady', 'acme', 'zenith']

interface TenantWrite {
  readonly partition: string
  /** Undefined for an append. */
  readonly name: string | undefined
  /** Undefined for a deletion. */
  readonly value: string | undefined
  readonly position: string
  isErased: boolean
}

export class Tenants {
  readonly #world: OperatorWorld
  readonly #writes: TenantWrite[] = []
  #valueCount = 0

  constructor(world: OperatorWorld) {
    this.#world = world
  }

  /** Includes replaced values and deletions. */
  get erased(): readonly TenantWrite[] {
    return this.#writes.filter(({ isErased }) => isErased)
  }

  /** Each client has a name of its own, so that the order of its writes is known. */
  async write(client: SimulatedClient): Promise<void> {
    const { prng } = this.#world
    const partition = prng.pick(tenants)
    const name = prng.chance(0.5) ? client.process.name : undefined
    const value = name !== undefined && prng.chance(0.15) ? undefined : `${canaryText} tenant ${this.#valueCount++}`
    const { position } = await client.persist((log) => {
      if (name === undefined) return log.log(wearLogNamespace, { partition }).append(value!)
      const kv = log.kv(wearNamespace, { partition })
      return value === undefined ? kv.delete(name).catch(withoutHistory) : kv.put(name, value)
    })
    this.#writes.push({ partition, name, value, position, isErased: false })
  }

  /** Erases a tenant in one namespace or in both. Nobody may write meanwhile. */
  async erase(client: SimulatedClient): Promise<void> {
    const { prng, counts } = this.#world
    const partition = prng.pick(tenants.slice(1))
    const namespaces = prng.shuffle([wearNamespace, wearLogNamespace]).slice(prng.chance(0.7) ? 0 : 1)
    await client.persist(async () => {
      const dial = simulatedDial(this.#world, client.process)
      await using log = await client.connect({ dial, memory: inMemory() })
      await log.erasePartition(partition, { namespaces }).catch(withoutHistory)
    })
    for (const write of this.#writes) {
      const namespace = write.name === undefined ? wearLogNamespace : wearNamespace
      write.isErased ||= write.partition === partition && namespaces.includes(namespace)
    }
    counts.add('partition erased')
  }

  /** Gets, lists and pages must have exactly what each tenant has written since its last erasure. */
  async check(log: Cipherlog): Promise<void> {
    for (const partition of tenants) {
      // An append whose answer was lost may be on the log twice.
      const compare = (read: string, ...both: unknown[][]): void => {
        const [found, expected] = both.map((all) =>
          [...new Set(all.filter((each) => each !== undefined).map(String))].sort().join(),
        )
        invariant(found === expected, 'A client read wrong records of a tenant.', { partition, read, found, expected })
      }
      const [values, events] = [new Map<string, unknown>(), [] as unknown[]]
      for (const { name, value, isErased } of this.#writes.filter((each) => each.partition === partition)) {
        if (name !== undefined) values.set(name, isErased ? undefined : value)
        else if (!isErased) events.push(value)
      }
      const kv = log.kv(wearNamespace, { partition })
      compare('get', await Promise.all([...values.keys()].map(async (name) => (await kv.get(name))?.value)), [
        ...values.values(),
      ])
      const listed: unknown[] = []
      for await (const { value } of kv.list()) listed.push(value)
      compare('list', listed, [...values.values()])
      const { entries } = await log.log(wearLogNamespace, { partition }).read({ limit: 1000 })
      compare(
        'page',
        entries.map(({ value }) => value),
        events,
      )
    }
  }
}

/**
 * An erasure reads old leaves, and so does the deletion of an absent name. All reachable replicas may still be fetching them. The
 * call must succeed once the faults end.
 */
function withoutHistory(cause: unknown): never {
  if (errorCode(cause) !== 'ERR_TRAIL_NOT_HERE') throw cause
  throw new CipherlogError('ERR_UNAVAILABLE', 'No reachable replica has the history.', { cause })
}
