/**
 * A client that stores a value with a subject or an expiry, and replaces it a while later, perhaps in another group. The log must
 * reject exactly the puts that omit one. Each round has a name of its own, so a write without an answer cannot disturb a later round.
 */
import type { Cipherlog } from '@cipherlog/client'
import { errorCode, invariant } from '@cipherlog/core'
import { Operator } from '@cipherlog/operator'
import { omissionsSince } from '@cipherlog/registry'
import { namespaces } from '../world/blueprint.ts'
import { canaryText, type OperatorWorld, type SimulatedClient } from './workload.ts'

const pauseMsMax = 1000

type Options = { readonly subject?: string | null | undefined; readonly expiresAt?: number | null | undefined }

/** An append never expires, so this declaration asks nothing of the other clients. */
const declaration = { namespace: namespaces.log, subjects: false, partitions: false, expiry: true } as const

export class Clerk {
  readonly #world: OperatorWorld
  readonly #client: SimulatedClient
  #hasDeclared = false

  constructor(world: OperatorWorld, client: SimulatedClient) {
    this.#world = world
    this.#client = client
  }

  async work(): Promise<void> {
    for (let round = 1; this.#world.busy(); round++) {
      await this.#client.sleep(100)
      try {
        const log = await this.#client.log()
        if ((await log.view.refresh()).registry.rulesVersion < omissionsSince) continue
        await (this.#hasDeclared || round % 3 !== 0 ? this.#replace(log, round) : this.#declare(log))
      } catch (error) {
        if (errorCode(error)?.startsWith('ERR_REGISTRY_') !== true) this.#client.expected(error)
      }
    }
  }

  async #declare(log: Cipherlog): Promise<void> {
    await new Operator(log, { signers: [this.#world.blueprint.operator] }).submit({ type: 'declare', ...declaration })
    this.#hasDeclared = true
    this.#world.counts.add('flags declared')
  }

  async #replace(log: Cipherlog, round: number): Promise<void> {
    const { prng, counts, history } = this.#world
    const isDeclared = log.view.current.registry.declarationOf(declaration.namespace) !== undefined
    invariant(isDeclared || !this.#hasDeclared, 'A declaration was acknowledged, and is gone.')
    const [kv, name] = [log.kv(namespaces.kv, { partition: 'clerk' }), `${canaryText} ${round}`]
    const [subject, expiresAt] = [`${canaryText} person`, 4e12]
    const first = prng.pick([{ subject }, { expiresAt }, { subject, expiresAt }, { subject, expiresAt }, {}]) as Options
    const second = {
      subject: prng.pick([undefined, null, subject]),
      expiresAt: prng.pick([undefined, null, expiresAt]),
    }
    const put = async (number: number, options: Options): Promise<void> => {
      const value = `${canaryText} clerk ${round}.${number}`
      history.writing(value, this.#client.process.name)
      const operation = history.begin({ kind: 'write', client: this.#client.process.name, key: name, value })
      history.acknowledged(value, await kv.put(name, value, options))
      history.end(operation)
    }
    await put(1, first)
    await this.#client.sleep(prng.between(1, pauseMsMax))
    const omits = (['subject', 'expiresAt'] as const).some((each) => first[each] && second[each] === undefined)
    const isRejected = await put(2, second).then(
      () => false,
      (error: unknown) => errorCode(error) === 'ERR_REJECTED_OMITTED' || Promise.reject(error as Error),
    )
    invariant(
      isRejected === omits,
      `A put that ${omits ? 'omits something was applied' : 'omits nothing was rejected'}.`,
    )
    counts.add(omits ? 'put rejected for an omission' : 'put without an omission')
  }
}
