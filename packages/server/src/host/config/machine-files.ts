/** Loads applications' state machines from their modules. The SHA-256 of a module is the code hash that namespaces name. */
import { readdir, readFile } from 'node:fs/promises'
import { stripTypeScriptTypes } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { CipherlogError, equalBytes, refuseUnknownOptions, toHex } from '@cipherlog/core'
import { sha256 } from '@cipherlog/crypto/hash'
import { builtInMachines, machineOf, type LoadedMachine } from '@cipherlog/machine'
import { firstRefusal, type MachineDefinition } from '@cipherlog/registry'

const namePattern = /^[a-z][a-z0-9-]{0,31}$/
const nameRule = 'a name of at most 32 lowercase letters, digits and dashes that begins with a letter'
/** The ledger and grants give these operations a meaning of their own. */
const reserved = ['envelope', 'erase', 'read', 'rekey', 'transact', 'check']
const refusalsMax = 256 - firstRefusal
/** Finds the usual forms of an import. It guards against a mistake, and is no sandbox. */
const importsCode =
  /^\s*import(?:\s+(?!type\s)|[{*'"])|^\s*export\s+(?:\*|\{[^}]*\})\s*from\b|\b(?:import|require)\s*\(/m

/**
 * Runs a module, and returns its default export as a machine. While it is loaded, the module has all rights of this process.
 * @param options.code - the SHA-256 that the file must have, or else it is not run.
 * @throws CipherlogError `ERR_MACHINE_INVALID` if the file cannot be run, imports code or defines no machine.
 */
export async function loadMachine<Definition extends MachineDefinition = MachineDefinition>(
  file: string | URL,
  options: { readonly code?: Uint8Array } = {},
): Promise<LoadedMachine<Definition>> {
  refuseUnknownOptions('loadMachine', options, { code: true })
  const path = typeof file === 'string' ? file : fileURLToPath(file)
  const fail = (cause: unknown): never => {
    throw unusable(path, String(cause), cause)
  }
  const source = await readFile(path).catch(fail)
  if (importsCode.test(source.toString())) {
    throw unusable(path, 'it imports code that its hash would not cover; use only `import type`, or bundle it')
  }
  const code = sha256(source)
  if (options.code !== undefined && !equalBytes(code, options.code)) throw unusable(path, 'it has another hash')
  const { script, module } = await run<Definition>(source.toString(), path).catch(fail)
  if (!module.default) throw unusable(path, 'it needs a name and operations in `export default { ... }`')
  const problem = problemOf(module.default)
  if (problem !== undefined) throw unusable(path, problem)
  // Loaded here, so that a program without machines does not load QuickJS.
  const { runnersOf } = await import('../machines/runners.ts')
  return machineOf(module.default, code, await runnersOf(module.default, script))
}

/** Runs the text that was hashed. An import of the path would read the file again, and it may have changed by then. */
async function run<Definition>(source: string, path: string) {
  const script = /\.m?ts$/.test(path) ? withoutTypes(source) : source
  const named = `${script}\n//# sourceURL=${pathToFileURL(path).href}`
  const url = `data:text/javascript;base64,${Buffer.from(named).toString('base64')}`
  const module = (await import(/* webpackIgnore: true */ /* @vite-ignore */ url)) as { default?: Definition }
  return { script, module }
}

/** Node warns that its function is experimental, which users cannot act on. The call is synchronous, so no other warning is lost. */
function withoutTypes(source: string): string {
  const original = Object.getOwnPropertyDescriptor(process, 'emitWarning')!
  process.emitWarning = () => {}
  try {
    return stripTypeScriptTypes(source)
  } finally {
    Object.defineProperty(process, 'emitWarning', original)
  }
}

/** Loads every `.js`, `.mjs`, `.ts` and `.mts` file of a folder; none without a folder. @throws as {@link loadMachine}. */
export async function loadMachines(folder: string | undefined): Promise<LoadedMachine[]> {
  if (folder === undefined) return []
  const names = await readdir(folder).catch((cause: unknown) => {
    throw unusable(folder, String(cause), cause)
  })
  const files = names.filter((name) => /(?<!\.d)\.m?[jt]s$/.test(name)).sort()
  const machines = await Promise.all(files.map((name) => loadMachine(join(folder, name))))
  // Two copies of a module are one machine.
  return [...new Map(machines.map((machine) => [toHex(machine.code), machine])).values()]
}

function problemOf({ name, version, refusals, operations }: Partial<MachineDefinition>): string | undefined {
  if (typeof name !== 'string' || !namePattern.test(name)) return `its default export needs ${nameRule}`
  if (builtInMachines.some((machine) => machine.name === name)) return `the machine ${name} is built in; rename yours`
  if (!Number.isSafeInteger(version) || version! < 1) return 'its version must be a whole number from 1 on'
  if (!Array.isArray(refusals) || refusals.length > refusalsMax)
    return `it needs a list of at most ${refusalsMax} refusals`
  const all = Object.entries(operations ?? {})
  if (all.length === 0) return 'it has no operations'
  for (const [op, operation] of all) {
    if (!namePattern.test(op)) return `the operation ${op} needs ${nameRule}`
    if (reserved.includes(op)) return `the name of the operation ${op} is reserved; rename it`
    if (operation?.apply?.constructor !== Function || typeof operation === 'function') {
      return `the operation ${op} must be an object with a function apply that is not async`
    }
    const unknown = Object.keys(operation).find((key) => key !== 'apply' && key !== 'seals')
    if (unknown !== undefined) return `the operation ${op} has the field ${unknown}; it takes only apply and seals`
  }
  return undefined
}

function unusable(path: string, problem: string, cause?: unknown): CipherlogError {
  return new CipherlogError('ERR_MACHINE_INVALID', `No state machine can be loaded from ${path}: ${problem}.`, {
    cause,
  })
}
