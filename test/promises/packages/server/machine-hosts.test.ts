/** Every host gives a call of an isolated machine the same verdict, or none. One machine runs in processes that differ as hosts do. */
import { execFile } from 'node:child_process'
import { appendFile, cp, mkdir, mkdtemp, readdir, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, expect, test } from 'vitest'

const libraries = join(import.meta.dirname, '../../../../node_modules')
const sources = join(import.meta.dirname, '../../../../packages/server/src/host/machines')
const folder = await mkdtemp(join(tmpdir(), 'cipherlog-hosts-'))
afterAll(() => rm(folder, { recursive: true, force: true }))

const machine = `export default { name: 'probe', version: 1, refusals: [], operations: {
  memory: { apply: (_state, bytes) => ({ state: new ArrayBuffer(bytes).byteLength }) },
  lists: { apply: (_state, depth) => ({ state: eval('['.repeat(depth) + ']'.repeat(depth)).length }) },
  negations: { apply: (_state, depth) => ({ state: eval('!'.repeat(depth) + '0') }) },
  echo: { apply: (_state, args) => ({ state: args }) },
  base64: { apply: (_state, text) => ({ state: Buffer.from(text).toString('base64') }) },
} }`

interface Host {
  readonly name: string
  readonly flags?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** Changes the host's copy of the sources, or its libraries. */
  readonly prepare?: (root: string) => Promise<void>
}

/** Returns the value of `expression` on a host with its own copy of the sources, or the code of its exception. */
async function evaluateOn({ name, flags = [], env, prepare }: Host, expression: string): Promise<unknown> {
  const root = join(folder, name)
  await cp(sources, root, { recursive: true })
  await mkdir(join(root, 'node_modules'))
  for (const library of await readdir(libraries))
    await symlink(join(libraries, library), join(root, 'node_modules', library))
  await writeFile(join(root, 'package.json'), '{ "type": "module" }')
  await writeFile(join(root, 'probe.js'), machine)
  await writeFile(
    join(root, 'main.js'),
    `import { encode, utf8 } from '@cipherlog/core'
    import { machineCall, runCall } from '@cipherlog/registry'
    import definition from './probe.js'
    import { runnersOf } from './runners.ts'
    async function main() {
      const { isolated } = await runnersOf(definition, ${JSON.stringify(machine)})
      const none = new Uint8Array(0)
      const verdictOf = (op, json) =>
        runCall(isolated, { op, args: encode(machineCall, [[none, none], utf8(String(json)), none]) }, new Uint8Array(16), 0).verdict
      function largest(op, bits) {
        let most = 0
        for (let step = 2 ** bits; step >= 1; step /= 2) if (verdictOf(op, most + step) === 0) most += step
        return most
      }
      const failureOf = (...call) => { try { return verdictOf(...call) } catch (error) { return error.code } }
      return ${expression}
    }
    console.log(JSON.stringify(await main().catch((error) => error.code + ': ' + error.message)))`,
  )
  await prepare?.(root)
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, join(root, 'main.js')], {
    env: { ...process.env, ...env },
  })
  return JSON.parse(stdout)
}

/** These numbers decide verdicts. */
test.each<Host>([
  { name: `long-path-${'ü'.repeat(100)}` },
  { name: 'locale', env: { LC_ALL: 'ca_ES_VALENCIA', TZ: 'Asia/Kathmandu' } },
  { name: 'small-stack', flags: ['--stack-size=120'] },
  { name: 'baseline-compiler', flags: ['--liftoff-only'] },
  { name: 'optimizing-compiler', flags: ['--no-liftoff'] },
])('the host $name has the same free memory and the same limits of nesting as all others', async (host) => {
  const nested = `verdictOf('echo', '['.repeat(900) + ']'.repeat(900))`
  const found = await evaluateOn(
    host,
    `[largest('memory', 23), largest('lists', 12), largest('negations', 12), ${nested}]`,
  )
  expect(found).toEqual([11_030_708, 1008, 4045, 0])
})

/** Adds code to a module that the caller and the engine's thread both load. `THREAD` tells them apart. */
const inThread = (code: string) => (root: string) =>
  appendFile(
    join(root, 'time-limit.ts'),
    `\n;${code}`.replace('THREAD', "!process.getBuiltinModule('node:worker_threads').isMainThread"),
  )

test('a host that cannot make an instance of the engine gives no verdict, and recovers', async () => {
  // A rejected call is followed by a new instance, which is the second.
  const prepare = inThread(`let count = 0
    if (THREAD) WebAssembly.Instance = new Proxy(WebAssembly.Instance, {
      construct(target, args) {
        if (++count === 2) throw new RangeError('Out of memory')
        return new target(...args)
      },
    })`)
  const calls = `[failureOf('memory', 2e7), failureOf('echo', 1), failureOf('echo', 1)]`
  expect(await evaluateOn({ name: 'no-instance', prepare }, calls)).toEqual([64, 'ERR_INVARIANT', 0])
})

test('a caller gets no verdict, and does not wait, if the thread ends during a call', async () => {
  const prepare = inThread(`const { parse } = JSON
    if (THREAD) JSON.parse = (text) => (text === '13' ? process.exit(1) : parse(text))`)
  const calls = `[failureOf('echo', 1), failureOf('echo', 13), failureOf('echo', 1)]`
  expect(await evaluateOn({ name: 'ended', prepare }, calls)).toEqual([0, 'ERR_INVARIANT', 'ERR_INVARIANT'])
})

test('a host without the file of the thread loads no machine', async () => {
  const prepare = (root: string) => rm(join(root, 'engine-thread.ts'))
  expect(await evaluateOn({ name: 'bundled', prepare }, '0')).toMatch(/^ERR_MACHINE_INVALID: .* as external/)
})

test.each([
  ['buffer', 'index.js'],
  ['@jitl', 'quickjs-wasmfile-release-sync/dist/emscripten-module.wasm'],
])('a host with a changed file in %s loads no machine', async (library, file) => {
  const prepare = async (root: string): Promise<void> => {
    const copy = join(root, 'node_modules', library)
    await rm(copy)
    await cp(join(libraries, library), copy, { recursive: true })
    // A comment in JavaScript, and an empty custom section in WebAssembly.
    await appendFile(join(copy, file), file.endsWith('.js') ? '// patched' : Uint8Array.of(0, 1, 0))
  }
  expect(await evaluateOn({ name: `changed-${library}`, prepare }, '0')).toMatch(
    new RegExp(`^ERR_MACHINE_INVALID: .*${file} is not the file`),
  )
})
