/**
 * The text of a machine's state (docs/internals/replicated-machines.md). JSON and the encoding of values would change
 * a state in silence: they lose maps, undefined fields, shared objects or the order of fields.
 *
 * Invariant: data comes back as it was, or is refused with a TypeError that gives its path.
 */
import { concatBytes, fromHex, toHex, utf8 } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { isBytes, isPlain, kindOf } from '../model/realm.ts'

/** An array is a marker. That of a container gives the number of its entries, which follow it. */
type Token = null | boolean | number | string | readonly [kind: string, argument?: number | string]

/** A state may be longer than the longest string. */
const tokensPerLine = 4096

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

function writeLines(data: unknown, name: string, purpose: Purpose, take: (line: string) => unknown): void {
  const tokens: Token[] = []
  const numbers = new Map<object, number>()
  const ancestors = new Set<object>()
  const path: (string | number)[] = [name]
  const add = (token: Token): void => {
    if (tokens.length === tokensPerLine) take(JSON.stringify(tokens.splice(0)))
    tokens.push(token)
  }
  const refuse = (what: string): void => {
    if (purpose !== 'inspect') throw new TypeError(`${path.join('.')} is ${what}, and only plain data can be stored`)
  }
  const writeAt = (step: string | number, value: unknown): void => {
    path.push(step)
    write(value)
    path.pop()
  }
  function write(value: unknown): void {
    if (typeof value === 'function' || typeof value === 'symbol') refuse(`a ${typeof value}`)
    if (typeof value !== 'object' || value === null) return add(tokenOf(value))
    if (ancestors.has(value)) refuse('a cycle')
    if (numbers.has(value)) return add(['same', numbers.get(value)!])
    if (purpose !== 'compare') numbers.set(value, numbers.size)
    ancestors.add(value)
    writeObject(value)
    ancestors.delete(value)
  }
  function writeObject(value: object): void {
    const kind = kindOf(value)
    const prototype = Object.getPrototypeOf(value) as object | null
    const className = isPlain(value) ? 'Object' : String(prototype?.constructor?.name)
    if (className !== kind || !builtIns.has(kind)) {
      refuse(`an instance of ${className}`)
      add(['class', className])
    }
    if (isBytes(value)) add(['bytes', toHex(value)])
    else if (kind === 'Date') add(['date', String((value as Date).getTime())])
    else if (kind === 'Map' || kind === 'Set') {
      const collection = value as Map<unknown, unknown> | Set<unknown>
      add([kind.toLowerCase(), collection.size])
      let i = 0
      for (const [key, item] of collection.entries()) {
        if (kind === 'Map') writeAt(i, key)
        writeAt(i++, item)
      }
    } else {
      if (Object.getOwnPropertySymbols(value).length > 0) refuse('an object with a symbol as a key')
      const keys = Object.keys(value)
      if (Array.isArray(value)) {
        if (keys.length === value.length && (keys.at(-1) ?? '-1') === String(value.length - 1)) {
          add(['array', value.length])
          return value.forEach((item, i) => writeAt(i, item))
        }
        keys.push('length')
      }
      add([Array.isArray(value) ? 'sparse' : prototype === null ? 'dictionary' : 'object', keys.length])
      for (const key of keys) {
        const field = Object.getOwnPropertyDescriptor(value, key)!
        add(key)
        // A getter is refused like any other function.
        writeAt(key, 'value' in field ? field.value : write)
      }
    }
  }
  write(data)
  take(JSON.stringify(tokens))
}

const builtIns: ReadonlySet<string> = new Set(['Object', 'Array', 'Map', 'Set', 'Date', 'Uint8Array'])

function tokenOf(value: unknown): Token {
  if (value === null || typeof value === 'string' || typeof value === 'boolean') return value
  if (typeof value === 'bigint') return ['bigint', String(value)]
  if (typeof value !== 'number') return [typeof value]
  if (Object.is(value, -0)) return ['number', '-0']
  return Number.isFinite(value) ? value : ['number', String(value)]
}

/** @throws Error if the lines are not those of a state. */
export function decodeState(lines: readonly string[]): unknown {
  const tokens = (function* () {
    for (const line of lines) yield* JSON.parse(line) as Token[]
  })()
  const objects: object[] = []
  function fill<T extends object>(object: T, count: unknown = 0, addEntry?: (object: T) => unknown): T {
    objects.push(object)
    for (let i = 0; i < Number(count); i++) addEntry!(object)
    return object
  }
  function addField(object: Record<string, unknown>): void {
    const [key, value] = [String(read()), read()]
    if (key !== '__proto__') object[key] = value
    else Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true })
  }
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
        return fill(fromHex(String(argument)))
      case 'date':
        return fill(new Date(Number(argument)))
      case 'array':
        return fill(new Array<unknown>(), argument, (array) => array.push(read()))
      case 'set':
        return fill(new Set(), argument, (set) => set.add(read()))
      case 'map':
        return fill(new Map(), argument, (map) => map.set(read(), read()))
      case 'object':
      case 'sparse':
        return fill((kind === 'object' ? {} : []) as Record<string, unknown>, argument, addField)
      case 'dictionary':
        return fill(Object.create(null) as Record<string, unknown>, argument, addField)
      default:
        throw new SyntaxError('the text of the state has an unknown marker')
    }
  }
  const data = read()
  if (tokens.next().done !== true) throw new SyntaxError('the text continues after the state')
  return data
}
