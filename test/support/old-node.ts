/**
 * `node --import` of this file makes Node look like version 18 to the modules that are loaded then: its version, and what
 * its own modules export.
 */
import { registerHooks } from 'node:module'

/** The exports that this repository uses and that came with Node 20 to 22. */
const lacking = new Map([
  ['node:crypto', ['hash']],
  ['node:util', ['styleText']],
  ['node:zlib', ['crc32']],
])
const old = 'old-node:'

Object.defineProperty(process, 'version', { value: 'v18.20.8' })
Object.defineProperty(process, 'versions', { value: { ...process.versions, node: '18.20.8' } })

const exportsOf = new Map<string, { readonly module: string; readonly names: readonly string[] }>()
for (const [module, names] of lacking) {
  const all = Object.keys((await import(module)) as object).filter((name) => name !== 'default')
  exportsOf.set(`${old}${module}`, { module, names: all.filter((name) => !names.includes(name)) })
}

registerHooks({
  resolve: (specifier, context, next) =>
    lacking.has(specifier) && context.parentURL?.startsWith('file:') === true
      ? { url: `${old}${specifier}`, format: 'module', shortCircuit: true }
      : next(specifier, context),
  load(url, context, next) {
    const found = exportsOf.get(url)
    if (found === undefined) return next(url, context)
    const source = `export { default, ${found.names.join(', ')} } from '${found.module}'\n`
    return { format: 'module', source, shortCircuit: true }
  },
})
