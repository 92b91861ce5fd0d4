/**
 * Keeps the function of a `read` from changing the state, as `state.items.sort()` would. A copy for each read would cost as much as
 * the state is large. Dates, bytes, frozen objects and instances of classes are passed as they are.
 */
import { isPlain, kindOf } from '@cipherlog/value/realm'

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
  return copyOf(select(guarded(state) as State), targets) as T
}

/** As `structuredClone`, which takes no proxy and overflows the stack in a long chain of objects. */
function copyOf(data: unknown, targets: ReadonlyMap<unknown, object>): unknown {
  const copies = new Map<object, object>()
  const unfilled: object[] = []
  function begin(item: unknown): unknown {
    const value = targets.get(item) ?? item
    if (!isObject(value)) return ['function', 'symbol'].includes(typeof value) ? structuredClone(value) : value
    if (!copies.has(value)) {
      const empty = emptyLike(value)
      copies.set(value, empty ?? structuredClone(value))
      if (empty !== undefined) unfilled.push(value)
    }
    return copies.get(value)
  }
  const result = begin(data)
  for (let source = unfilled.pop(); source !== undefined; source = unfilled.pop()) {
    const copy = copies.get(source)!
    if (copy instanceof Set) for (const item of source as Set<unknown>) copy.add(begin(item))
    else if (copy instanceof Map) for (const [key, item] of source as typeof copy) copy.set(begin(key), begin(item))
    else {
      for (const [key, item] of Object.entries(source)) {
        const value = begin(item)
        if (key !== '__proto__') Reflect.set(copy, key, value)
        else Object.defineProperty(copy, key, { value, writable: true, enumerable: true, configurable: true })
      }
    }
  }
  return result
}

/** Undefined if the value is no container. */
function emptyLike(value: object): object | undefined {
  if (Array.isArray(value)) return new Array<unknown>(value.length)
  if (isCollection(value)) return 'add' in value ? new Set() : new Map()
  return kindOf(value) === 'Object' ? {} : undefined
}

function mapped(collection: Collection, change: (item: unknown) => unknown): Collection {
  if ('add' in collection) return new Set(Array.from(collection, change))
  return new Map(Array.from(collection, ([key, item]) => [change(key), change(item)]))
}
