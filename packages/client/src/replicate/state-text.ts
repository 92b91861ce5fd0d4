/**
 * The text of a machine's state. JSON and the encoding of values would change a state in silence: they lose maps, undefined fields,
 * shared objects or the order of fields.
 *
 * Each line is a JSON array of up to 4,096 tokens. Strings, finite numbers, booleans and `null` stand for themselves. The markers are:
 *
 * - `["undefined"]`, `["number", "NaN"]`, `["bigint", "5"]`, `["date", "0"]` and `["bytes", "00ff"]`, for what JSON lacks;
 * - `["array", n]` and `["set", n]`, before n values;
 * - `["object", n]` and `["map", n]`, before n pairs of key and value;
 * - `["dictionary", n]` and `["sparse", n]`, likewise, for an object without a prototype and an array with holes or named fields;
 * - `["same", i]`, for the object that began as number i, counted from 0.
 *
 * Instances of different releases compare their hashes, so neither {@link hashState} (hash 1) nor {@link digestState} (hash 2) may change.
 *
 * Invariants: data comes back as it was, or is refused with a TypeError that gives its path. No function is recursive, because a
 * state can be deeper than the stack.
 */
import { concatBytes, fromHex, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { isBytes, isPlain, kindOf } from '@cipherlog/value/realm'

/** An array is a marker. That of a container gives the number of its entries, which follow it. */
type Token = null | boolean | number | string | readonly [kind: string, argument?: number | string]

/** A state may be longer than the longest string. */
const tokensPerLine = 4096
/** A digest costs more than a text of this length. */
const inlineLengthMax = 128
const textLengthMax = 65_536
const pathStepsMax = 32

/**
 * - `store` writes a shared object once.
 * - `compare` repeats it. An instance that began from a snapshot has a copy of a constant, where another shares the constant.
 * - `inspect` is as `store`, and also takes cycles, functions and the public fields of classes. It cannot be decoded.
 */
type Purpose = 'store' | 'compare' | 'inspect'

/** @param name - begins the path in an error. */
export function encodeState(data: unknown, name: string): string[] {
  const lines: string[] = []
  writeLines(data, name, 'store', (line) => lines.push(line))
  return lines
}

/** 64 hex digits. */
export function hashState(data: unknown, name: string, purpose: Exclude<Purpose, 'store'> = 'compare'): string {
  let hash: Uint8Array = new Uint8Array(32)
  writeLines(data, name, purpose, (line) => (hash = sha256(concatBytes(hash, utf8(line)))))
  return toHex(hash)
}

/**
 * 64 hex digits, from one visit of each object. An object stands for its text or the digest of that text, so that a shared
 * object equals its copy.
 */
export function digestState(data: unknown, name: string): string {
  const digestOf = (text: string): string => toHex(sha256(utf8(text)))
  const [texts, known] = [[''], new Map<object, string>()]
  const add = (part: string): void => {
    const text = `${texts.pop()!}${part},`
    texts.push(text.length > textLengthMax ? `#${digestOf(text)},` : text)
  }
  walk(data, name, 'store', {
    add: (token) => add(JSON.stringify(token)),
    enter(object) {
      const part = known.get(object)
      if (part === undefined) texts.push('')
      else add(part)
      return part === undefined
    },
    leave(object) {
      const text = texts.pop()!
      const part = text.length > inlineLengthMax ? `#${digestOf(text)}` : `{${text}}`
      known.set(object, part)
      add(part)
    },
  })
  return digestOf(texts[0]!)
}

function writeLines(data: unknown, name: string, purpose: Purpose, take: (line: string) => unknown): void {
  const tokens: Token[] = []
  const numbers = new Map<object, number>()
  const add = (token: Token): void => {
    if (tokens.length === tokensPerLine) take(JSON.stringify(tokens.splice(0)))
    tokens.push(token)
  }
  const enter = (object: object): boolean => {
    const number = numbers.get(object)
    if (number !== undefined) add(['same', number])
    else if (purpose !== 'compare') numbers.set(object, numbers.size)
    return number === undefined
  }
  walk(data, name, purpose, { add, enter })
  take(JSON.stringify(tokens))
}

interface Visitor {
  readonly add: (token: Token) => void
  /** @returns whether it wants the tokens of the object. */
  readonly enter: (object: object) => boolean
  readonly leave?: (object: object) => void
}

interface Contents {
  /** In `pairs` and `fields`, each key precedes its value. */
  readonly form: 'list' | 'pairs' | 'fields'
  readonly items: readonly unknown[]
}

interface Frame extends Contents {
  readonly object: object
  visited: number
}

function walk(data: unknown, name: string, purpose: Purpose, { add, enter, leave }: Visitor): void {
  const frames: Frame[] = []
  const ancestors = new Set<object>()
  const refuse = (what: string): void => {
    if (purpose === 'inspect') return
    const steps = frames.slice(-pathStepsMax).map(stepOf)
    const path = [frames.length > pathStepsMax ? `${name}.…` : name, ...steps].join('.')
    throw new TypeError(`${path} is ${what}, and only plain data can be stored`)
  }
  for (let value = data; ;) {
    if (typeof value === 'function' || typeof value === 'symbol') refuse(`a ${typeof value}`)
    if (typeof value !== 'object' || value === null) add(tokenOf(value))
    else {
      if (ancestors.has(value)) refuse('a cycle')
      if (enter(value)) {
        const { form, items } = openObject(value, add, refuse)
        frames.push({ form, items, object: value, visited: 0 })
        ancestors.add(value)
      }
    }
    let frame = frames.at(-1)
    for (; frame !== undefined && frame.visited === frame.items.length; frame = frames.at(-1)) {
      frames.pop()
      ancestors.delete(frame.object)
      leave?.(frame.object)
    }
    if (frame === undefined) return
    value = frame.items[frame.visited++]
  }
}

function stepOf({ form, items, visited }: Frame): unknown {
  if (form === 'fields') return items[visited - 2]
  return form === 'list' ? visited - 1 : Math.floor((visited - 1) / 2)
}

/** Adds the markers of an object, and returns the values that follow them. */
function openObject(value: object, add: Visitor['add'], refuse: (what: string) => void): Contents {
  const kind = kindOf(value)
  const prototype = Object.getPrototypeOf(value) as object | null
  const className = isPlain(value) ? 'Object' : String(prototype?.constructor?.name)
  if (className !== kind || !builtIns.has(kind)) {
    refuse(`an instance of ${className}`)
    add(['class', className])
  }
  const items: unknown[] = []
  if (isBytes(value) || kind === 'Date') {
    add(isBytes(value) ? ['bytes', toHex(value)] : ['date', String((value as Date).getTime())])
    return { form: 'list', items }
  }
  if (kind === 'Map' || kind === 'Set') {
    const collection = value as Map<unknown, unknown> | Set<unknown>
    add([kind.toLowerCase(), collection.size])
    for (const [key, item] of collection.entries()) {
      if (kind === 'Map') items.push(key)
      items.push(item)
    }
    return { form: kind === 'Map' ? 'pairs' : 'list', items }
  }
  if (Object.getOwnPropertySymbols(value).length > 0) refuse('an object with a symbol as a key')
  const keys = Object.keys(value)
  if (Array.isArray(value)) {
    if (keys.length === value.length && (keys.at(-1) ?? '-1') === String(value.length - 1)) {
      add(['array', value.length])
      return { form: 'list', items: value }
    }
    keys.push('length')
  }
  add([Array.isArray(value) ? 'sparse' : prototype === null ? 'dictionary' : 'object', keys.length])
  for (const key of keys) {
    const field = Object.getOwnPropertyDescriptor(value, key)!
    // A getter is refused like any other function.
    items.push(key, 'value' in field ? field.value : openObject)
  }
  return { form: 'fields', items }
}

const builtIns: ReadonlySet<string> = new Set(['Object', 'Array', 'Map', 'Set', 'Date', 'Uint8Array'])

function tokenOf(value: unknown): Token {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value
  if (typeof value === 'bigint') return ['bigint', String(value)]
  if (typeof value !== 'number') return [typeof value]
  if (Object.is(value, -0)) return ['number', '-0']
  return Number.isFinite(value) ? value : ['number', String(value)]
}

/** An object whose entries are still being read. */
interface Unfilled {
  left: number
  readonly addEntry: () => unknown
}

/** @throws Error if the lines are not those of a state. */
export function decodeState(lines: readonly string[]): unknown {
  const tokens = (function* () {
    for (const line of lines) yield* JSON.parse(line) as Token[]
  })()
  const objects: object[] = []
  const unfilled: Unfilled[] = []
  function begin<T extends object>(object: T, count?: unknown, addEntry?: (object: T) => unknown): T {
    objects.push(object)
    if (addEntry !== undefined) unfilled.push({ left: Number(count), addEntry: () => addEntry(object) })
    return object
  }
  function addField(object: Record<string, unknown>): void {
    const key = read()
    if (typeof key !== 'string') throw new SyntaxError('the text of the state has a field without a name')
    const value = read()
    if (key !== '__proto__') object[key] = value
    else Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true })
  }
  function beginMap(count: unknown): Map<unknown, unknown> {
    // The entries of a key that is an object lie between the key and its value.
    const keys: unknown[] = []
    return begin(new Map(), 2 * Number(count), (map) =>
      keys.length === 0 ? keys.push(read()) : map.set(keys.pop(), read()),
    )
  }
  /** An object is returned empty. */
  function read(): unknown {
    const { done, value: token } = tokens.next()
    if (done === true) throw new SyntaxError('the text of the state ends early')
    if (typeof token !== 'object' || token === null) return token
    const [kind, argument] = token
    switch (kind) {
      case 'undefined':
        return undefined
      case 'number':
        return Number(argument)
      case 'bigint':
        return BigInt(argument!)
      case 'same':
        return objects[Number(argument)]
      case 'bytes':
        return begin(fromHex(String(argument)))
      case 'date':
        return begin(new Date(Number(argument)))
      case 'array':
        return begin(new Array<unknown>(), argument, (array) => array.push(read()))
      case 'set':
        return begin(new Set(), argument, (set) => set.add(read()))
      case 'map':
        return beginMap(argument)
      case 'object':
      case 'sparse':
        return begin((kind === 'object' ? {} : []) as Record<string, unknown>, argument, addField)
      case 'dictionary':
        return begin(Object.create(null) as Record<string, unknown>, argument, addField)
      default:
        throw new SyntaxError('the text of the state has an unknown marker')
    }
  }
  const data = read()
  for (let last = unfilled.at(-1); last !== undefined; last = unfilled.at(-1)) {
    if (last.left-- > 0) last.addEntry()
    else unfilled.pop()
  }
  if (tokens.next().done !== true) throw new SyntaxError('the text continues after the state')
  return data
}
