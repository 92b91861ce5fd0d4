/**
 * QuickJS in WebAssembly, with a fixed memory that can be reset, a counted budget, and no clock.
 *
 * Invariant: a result depends only on the code and its input. The version of the library and the limits here decide verdicts, so
 * they belong to the rules and must not change.
 */
import releaseBuild from '@jitl/quickjs-wasmfile-release-sync'
import {
  newQuickJSWASMModuleFromVariant,
  newVariant,
  type QuickJSContext,
  type QuickJSSyncVariant,
} from 'quickjs-emscripten-core'
import { readEngineFile } from './engine-files.ts'
import { saveMemory } from './engine-memory.ts'

/** 16 MiB, of which about 10 are the heap. */
const pages = 256
/** About 300 calls. QuickJS reaches this limit before the host's stack ends only in `engine-thread.ts`. */
const stackBytesMax = 65_536
/**
 * Emscripten copies the path of the program and the host's language into the heap, so their lengths decide how much memory is free.
 * These are values that a host of version 0.2.0 could have, so a verdict on which all such hosts agreed stays the same.
 */
const [thisProgram, language] = ['./this.program', 'en-US']

export interface Engine {
  readonly context: QuickJSContext
  /** Saves the memory. The returned function brings it back, also after a run that broke off. */
  save(): (hasBrokenOff: boolean) => void
}

let compiled: Promise<WebAssembly.Module> | undefined

/**
 * Replaces the global `navigator`, so only the engine's own thread may call it.
 * @param onHostUse - is called when the code asks for the time or the time zone.
 */
export async function createEngine(onHostUse: (what: string) => void): Promise<Engine> {
  // Emscripten has no option for the language.
  Object.defineProperty(globalThis, 'navigator', { value: { language }, configurable: true })
  const module = await (compiled ??= readEngineFile('@jitl/quickjs-wasmfile-release-sync/wasm').then((bytes) =>
    WebAssembly.compile(bytes),
  ))
  const wasmMemory = new WebAssembly.Memory({ initial: pages, maximum: pages })
  let instance: WebAssembly.Instance
  let instantiate: () => void
  const instantiateWasm = (imports: WebAssembly.Imports, done: (instance: WebAssembly.Instance) => void) => {
    for (const functions of Object.values(imports)) replaceClocks(functions, onHostUse)
    instantiate = () => void (instance = new WebAssembly.Instance(module, imports))
    instantiate()
    // A run that breaks off leaves the stack pointer wrong, and only a new instance resets it.
    const delegates = Object.entries(instance.exports).map(([name, value]) => [
      name,
      typeof value === 'function'
        ? (...args: unknown[]) => Reflect.apply(instance.exports[name] as () => unknown, undefined, args)
        : value,
    ])
    const exports = Object.fromEntries(delegates) as WebAssembly.Exports
    done({ exports })
    return exports
  }
  const emscriptenModule = { instantiateWasm, thisProgram }
  // The package declares the types of its CommonJS build.
  const variant = newVariant(releaseBuild as unknown as QuickJSSyncVariant, {
    wasmMemory,
    emscriptenModule,
  })
  const context = (await newQuickJSWASMModuleFromVariant(variant))
    .newRuntime({ maxStackSizeBytes: stackBytesMax })
    .newContext()
  return {
    context,
    save() {
      const restore = saveMemory(Buffer.from(wasmMemory.buffer))
      return (hasBrokenOff) => {
        if (hasBrokenOff) instantiate()
        restore(hasBrokenOff)
      }
    },
  }
}

/** The build has shortened the names of its imports, so they are recognised by their code. */
function replaceClocks(functions: WebAssembly.ModuleImports, onHostUse: (what: string) => void): void {
  for (const [name, value] of Object.entries(functions)) {
    const code = typeof value === 'function' ? value.toString() : ''
    if (!code.includes('Date')) continue
    functions[name] = () => {
      onHostUse(code.includes('Date.now') ? 'Date.now() or new Date()' : 'the time zone')
      return 0
    }
  }
}
