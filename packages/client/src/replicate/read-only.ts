/**
 * Keeps the function of a `read` from changing the state, as `state.items.sort()` would. A copy for each read would cost as much as
 * the state is large. Dates, bytes, frozen objects and instances of classes are passed as they are.
 */
import { isPlain, kindOf } from '../model/realm.ts'

type Collection = Map<unknown, unknown> | Set<unknown>

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null
const isCollection = (value: object): value is Collection => ['Map', 'Set'].includes(kindOf(value))

function refuse(): never {
  throw new TypeError('the function of read() must not change the state; use a copy, such as toSorted() returns')
}

/** A copy of what `select` returns. */
export function selectFrom<State, T>(state: State, select: (state: State) => T): T {
  const [proxies, targets] = [new Map<object, object>(), new Map<unknown, object>()]
  const handler: ProxyHandler<object> = {
    set: refuse,
    defineProperty: refuse,
    deleteProperty: refuse,
    preventExtensions: refuse,
    get(target, key) {
      const member: unknown = Reflect.get(target, key)
      if (typeof member !== 'function' || key === 'constructor' || !isCollection(target)) return guarded(member)
      if (['set', 'add', 'delete', 'clear'].includes(key as string)) return refuse
      if (key === 'get' || key === 'has')
        return (item: unknown) => guarded(member.call(target, targets.get(item) ?? item))
      // The other methods visit every item anyway.
      return member.bind(mapped(target, guarded)) as unknown
    },
  }
  function guarded(value: unknown): unknown {
    if (!isObject(value) || Object.isFrozen(value)) return value
    if (!Array.isArray(value) && !isPlain(value) && !/^(?:Map|Set)$/.test(value.constructor?.name)) return value
    if (!proxies.has(value)) proxies.set(value, new Proxy(value, handler))
    targets.set(proxies.get(value), value)
    return proxies.get(value)
  }
  /** `structuredClone` takes no proxy. */
  function bare(value: unknown): unknown {
    if (!isObject(value) || targets.has(value)) return targets.get(value) ?? value
    if (isCollection(value)) return mapped(value, bare)
    if (!Array.isArray(value) && kindOf(value) !== 'Object') return value
    const copy = Array.isArray(value) ? new Array<unknown>(value.length) : (Object.create(null) as object)
    targets.set(value, copy)
    for (const [key, item] of Object.entries(value)) Reflect.set(copy, key, bare(item))
    return copy
  }
  return structuredClone(bare(select(guarded(state) as State))) as T
}

function mapped(collection: Collection, change: (item: unknown) => unknown): Collection {
  if ('add' in collection) return new Set(Array.from(collection, change))
  return new Map(Array.from(collection, ([key, item]) => [change(key), change(item)]))
}
