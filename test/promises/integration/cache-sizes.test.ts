/** The caches that have a limit in bytes keep to it, also if an application writes one value at a time. */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, expect, test } from 'vitest'

let timesLimit: Record<string, number>

beforeAll(async () => {
  const script = join(import.meta.dirname, '../../support/measure-caches.ts')
  // Compiled code that refers to a cache would be freed with it.
  const flags = ['--expose-gc', '--no-flush-bytecode', '--no-opt', '--no-maglev', '--no-sparkplug']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, script])
  timesLimit = JSON.parse(stdout) as typeof timesLimit
})

test.each([
  ["a client's cache of verified bundles", 'bundles'],
  ["a node's cache of values and layouts", 'values'],
  ["a node's cache of Raft payloads", 'payloads'],
])('%s takes about its limit when every bundle has one command', (_cache, name) => {
  expect(timesLimit[name]).toBeGreaterThan(0.75)
  expect(timesLimit[name]).toBeLessThan(1.05)
})
