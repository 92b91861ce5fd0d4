/** `instanceof` between two copies of the package, as a bundler makes them. */
import { registerHooks } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { publicEntries, root } from '../../../scripts/pack/entries.ts'

type ErrorClass = new (code: string, message: string) => Error

/** Node loads a file anew for each query of its URL. */
async function loadCopy(query: string): Promise<Record<string, ErrorClass>> {
  const packages = pathToFileURL(join(root, 'packages/')).href
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      const found = next(specifier, context)
      return found.url.startsWith(packages) && found.url.endsWith('.ts') ? { ...found, url: found.url + query } : found
    },
  })
  const exported: [string, ErrorClass][] = []
  try {
    for (const { source } of publicEntries)
      exported.push(...Object.entries((await import(join(root, source))) as Record<string, ErrorClass>))
  } finally {
    hooks.deregister()
  }
  return Object.fromEntries(exported.filter(([, value]) => value?.prototype instanceof Error))
}

const [page, route] = [await loadCopy('?page'), await loadCopy('?route')]
const descends = (value: object, type: ErrorClass): boolean => Function.prototype[Symbol.hasInstance].call(type, value)

test.each(Object.keys(page))('%s of another copy matches its class and its parents, and no other class', (name) => {
  expect(page[name]).not.toBe(route[name])
  const error = Object.create(page[name]!.prototype as object) as Error
  const names = Object.keys(page)
  expect(names.filter((each) => error instanceof route[each]!)).toEqual(
    names.filter((each) => descends(error, page[each]!)),
  )
})

test("an application's subclass matches only its own errors, whatever its name", () => {
  class PolicyError extends route['PolicyError']! {}
  class Narrower extends PolicyError {}
  const errors = [page['PolicyError']!, route['PolicyError']!, PolicyError, Narrower].map((Type) => new Type('A', 'a'))
  expect(errors.map((error) => error instanceof PolicyError)).toEqual([false, false, true, true])
  expect(errors.map((error) => error instanceof Narrower)).toEqual([false, false, false, true])
  expect(errors.map((error) => error instanceof page['PolicyError']!)).toEqual([true, true, true, true])
})

test('nothing else matches', () => {
  const lookalike = Object.assign(new Error('a'), { name: 'CipherlogError', code: 'ERR_FILE' })
  for (const value of [undefined, null, 1, 'CipherlogError', Object.create(null), lookalike])
    expect(value instanceof route['CipherlogError']!).toBe(false)
})
