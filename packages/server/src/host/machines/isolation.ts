/**
 * Runs a machine's module in QuickJS (docs/reference/protocol.md "Applications' state machines").
 *
 * Invariant: every call begins with the memory that the module had after it was loaded. The text of the scripts here decides
 * verdicts, so it must not change.
 */
import { CipherlogError } from '@cipherlog/core'
import type { CallFacts, MachineOutcome } from '@cipherlog/registry'
import type { QuickJSHandle, VmCallResult } from 'quickjs-emscripten-core'
import { readEngineFile } from './engine-files.ts'
import { createEngine } from './quickjs.ts'

/** QuickJS asks whether to go on after this many jumps and calls. */
const stepsPerPoll = 10_000
const [callStepsMax, loadStepsMax] = [500_000, 10_000_000]

/** Adds the pure functions of Node that machines commonly use, and gives the function that runs one call. */
const frame = `(onRandom) => {
  const { parse, stringify } = JSON
  Math.random = onRandom
  globalThis.console = new Proxy({}, { get: () => () => {} })
  globalThis.TextEncoder = class {
    encode(text = '') {
      return Uint8Array.from(unescape(encodeURIComponent(String(text).toWellFormed())), (byte) => byte.charCodeAt(0))
    }
  }
  globalThis.structuredClone = function clone(value) {
    if (typeof value !== 'object' || value === null) return value
    if (Array.isArray(value)) return value.map(clone)
    if (value instanceof Map || value instanceof Set) return new value.constructor([...value].map(clone))
    if (value instanceof Date || ArrayBuffer.isView(value)) return new value.constructor(value)
    return Object.fromEntries(Object.entries(value).map(clone))
  }
  return (module, input) => {
    const { op, state, args, facts } = parse(input)
    return stringify({ outcome: module.default.operations[op].apply(state, args, facts) })
  }
}`

/** Defines `Buffer` with the library that browsers use for it. Its pinned versions decide verdicts too. */
async function bufferScript(): Promise<string> {
  const loads = (['base64-js', 'ieee754', 'buffer'] as const).map(async (name) => {
    const source = (await readEngineFile(`${name}/index.js`)).toString()
    return `((exports) => {${source}\n})(modules['${name}'] = {});`
  })
  return `{
    const modules = {}, require = (name) => modules[name];
    ${(await Promise.all(loads)).join('')}
    globalThis.Buffer = modules.buffer.Buffer
  }`
}

export type Apply = (op: string, state: unknown, args: unknown, facts: CallFacts) => MachineOutcome<unknown>

export interface Isolate {
  /**
   * Brings the module's initial memory back, and returns the function for one call. That function throws the operation's exception, or
   * CipherlogError `ERR_MACHINE_INVALID` if the operation is not deterministic.
   */
  reset(): Apply
  /** Why the module cannot be loaded in isolation. Every call then fails with this error. */
  readonly problem: Error | undefined
}

export async function isolate(script: string): Promise<Isolate> {
  let [stepsLeft, used] = [loadStepsMax, undefined as string | undefined]
  const engine = await createEngine((what) => (used ??= what))
  const { context } = engine
  // A new context reads the clock for its seed.
  used = undefined
  context.runtime.setInterruptHandler(() => (stepsLeft -= stepsPerPoll) < 0 || used !== undefined)
  const valueOf = (result: VmCallResult<QuickJSHandle>): QuickJSHandle => {
    if (used !== undefined) throw notDeterministic(used)
    if (stepsLeft < 0) throw new RangeError('it has used up its budget of steps; look for an endless loop')
    if (result.error === undefined) return result.value
    const thrown: unknown = context.dump(result.error)
    // Without memory, QuickJS cannot even make an error.
    const { name = 'Error', message = thrown ? JSON.stringify(thrown) : 'out of memory' } = Object(
      thrown,
    ) as Partial<Error>
    throw Object.assign(new Error(message + adviceFor(message)), { name })
  }
  const onRandom = context.newFunction('random', () => void (used ??= 'Math.random()'))
  const run = valueOf(context.callFunction(valueOf(context.evalCode(frame)), context.undefined, onRandom))
  // Every call copies the memory, so only a module that names it gets it.
  if (/\bBuffer\b/.test(script)) valueOf(context.evalCode(await bufferScript()))
  let module: QuickJSHandle
  try {
    const evaluated = valueOf(context.evalCode(script, 'machine.js', { type: 'module' }))
    context.runtime.executePendingJobs()
    const loaded = context.getPromiseState(evaluated)
    if (loaded.type === 'pending') throw new Error('its top-level await never ends')
    module = valueOf(loaded)
  } catch (cause) {
    const problem = new CipherlogError(
      'ERR_MACHINE_INVALID',
      `The machine cannot be loaded in isolation: ${String(cause)}`,
      { cause },
    )
    const apply = (): never => {
      throw problem
    }
    return { reset: () => apply, problem }
  }
  const restore = engine.save()
  let hasBrokenOff = false
  const apply: Apply = (op, state, args, facts) => {
    ;[stepsLeft, used, hasBrokenOff] = [callStepsMax, undefined, true]
    const input = context.newString(JSON.stringify({ op, state, args, facts }))
    const output = context.getString(valueOf(context.callFunction(run, context.undefined, module, input)))
    hasBrokenOff = false
    return (JSON.parse(output) as { outcome: MachineOutcome<unknown> }).outcome
  }
  const reset = (): Apply => {
    restore(hasBrokenOff)
    return apply
  }
  return { reset, problem: undefined }
}

function adviceFor(message: unknown): string {
  const [, missing = ''] = /^'(\w+)' is not defined$/.exec(String(message)) ?? []
  return missing in globalThis ? '. Only a namespace without isolation has this part of Node' : ''
}

function notDeterministic(used: string): CipherlogError {
  return new CipherlogError(
    'ERR_MACHINE_INVALID',
    `The machine uses ${used}, which is not deterministic. Use the \`time\` of the call and the UTC methods of dates, and pass random values as arguments.`,
  )
}
