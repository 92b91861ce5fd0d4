/**
 * The choice by which this node's placement driver ranks nodes: a built-in one, or the function of an application.
 *
 * Invariant: the driver gets only rankings of its own nodes, each at most once, whatever that function does.
 */
import { inspect, types } from 'node:util'
import { createContext, Script } from 'node:vm'
import type { Clock, Logger } from '@cipherlog/core'
import { hashRing, jumpHash, rendezvousHash, type Choice, type ChosenNode } from '@cipherlog/placement/choices'
import type { NodeConfig } from './config/config.ts'

const builtIn = { rendezvous: rendezvousHash, ring: hashRing(), jump: jumpHash }
/** The function blocks the node while it runs, so all its calls for one plan get less than an election timeout. */
const planMsMax = 500
/** After a fault the function is not called for this long. */
const restMs = 60_000
const faultCharactersMax = 300

export interface PlacementChoice {
  readonly name: keyof typeof builtIn | 'own'
  readonly choice: Choice
  /** The last fault of the application's function, until it gives a valid ranking again. */
  readonly fault?: string | undefined
}

interface Services {
  readonly clock: Pick<Clock, 'monotonic'>
  readonly logger: Pick<Logger, 'warn'>
}

/** @throws TypeError if `own` is not a function; RangeError if the setting names another choice beside it. */
export function placementChoiceOf(
  { placement }: Pick<NodeConfig, 'placement'>,
  own: Choice | undefined,
  services: Services,
): PlacementChoice {
  const name = placement?.choice ?? 'rendezvous'
  if (own === undefined) return { name, choice: builtIn[name] }
  if (typeof own !== 'function')
    throw new TypeError('The option placementChoice must be a function, such as hashRing().')
  if (name === 'rendezvous') return new OwnChoice(own, services)
  throw new RangeError(`The option placementChoice and the setting placement.choice = "${name}" conflict; remove one.`)
}

/** Groups must be repaired even if the function is faulty, so rendezvous hashing then ranks the nodes. */
export class OwnChoice implements PlacementChoice {
  readonly name = 'own'
  fault: string | undefined
  readonly #own: Choice
  readonly #services: Services
  readonly #msMax: number
  /** Only a script can be interrupted, together with the functions that it calls. This is no sandbox. */
  readonly #script = new Script('work()')
  readonly #context = createContext()
  #restsUntil = -Infinity

  constructor(own: Choice, services: Services, msMax = planMsMax) {
    this.#own = own
    this.#services = services
    this.#msMax = msMax
  }

  readonly choice: Choice = (nodes) => {
    const { clock, logger } = this.#services
    const fallback = rendezvousHash(nodes)
    let rank: ((key: string) => unknown) | undefined
    let leftMs = this.#msMax
    return (key) => {
      const start = clock.monotonic()
      if (start < this.#restsUntil) return fallback(key)
      const result = this.#within(leftMs, () => {
        rank ??= prepared(this.#own, nodes)
        return checkedRanking(rank(key), nodes)
      })
      leftMs -= clock.monotonic() - start
      if (typeof result !== 'string') {
        this.fault = undefined
        return result
      }
      this.fault = result.slice(0, faultCharactersMax)
      this.#restsUntil = clock.monotonic() + restMs
      logger.warn(
        { fault: this.fault },
        'placement: the function placementChoice has failed, so rendezvous hashing is used',
      )
      return fallback(key)
    }
  }

  /** @returns the result, or the description of a fault. */
  #within<T extends object>(ms: number, work: () => T): T | string {
    const late = `it took more than ${this.#msMax} ms for one plan`
    if (ms <= 0) return late
    this.#context['work'] = () => {
      try {
        return work()
      } catch (error) {
        return types.isNativeError(error) ? `${error.message}` : inspect(error)
      }
    }
    try {
      return this.#script.runInContext(this.#context, { timeout: Math.ceil(ms) }) as T | string
    } catch (error) {
      const isLate = types.isNativeError(error) && 'code' in error && error.code === 'ERR_SCRIPT_EXECUTION_TIMEOUT'
      return isLate ? late : 'it threw a value that cannot be printed'
    }
  }
}

/** The function gets copies, which it may change. */
function prepared(own: Choice, nodes: readonly ChosenNode[]): (key: string) => unknown {
  const rank: unknown = own(nodes.map(({ id, zone = '', weight = 1, since = 0 }) => ({ id, zone, weight, since })))
  refusePromise(rank)
  if (typeof rank !== 'function') throw new TypeError('it did not return a function that ranks the nodes for a key')
  return rank as (key: string) => unknown
}

/** An endless ranking ends here too, because it has to repeat a node or invent one. */
function checkedRanking<Node extends ChosenNode>(ranking: unknown, nodes: readonly Node[]): Node[] {
  refusePromise(ranking, ...(Array.isArray(ranking) ? (ranking as unknown[]) : []))
  if (typeof ranking !== 'object' || ranking === null || !(Symbol.iterator in ranking)) {
    throw new TypeError('its ranking is not a list of nodes')
  }
  const left = new Map<unknown, Node>(nodes.map((node) => [node.id, node]))
  return Array.from(ranking as Iterable<Partial<ChosenNode> | undefined>, (each) => {
    refusePromise(each)
    const id = each?.id
    const node = left.get(id)
    if (node === undefined) throw new RangeError(`its ranking has an unknown or repeated node: ${inspect(id ?? each)}`)
    left.delete(id)
    return node
  })
}

function refusePromise(...values: unknown[]): void {
  const promises = values.filter(types.isPromise)
  if (promises.length === 0) return
  // A rejection that nobody handles would end the process.
  void Promise.allSettled(promises)
  throw new TypeError('it returned a promise, and must be synchronous')
}
