// Loaded with --import into the processes of integration tests: the commands load their bundles (see bundle.ts).
import { existsSync } from 'node:fs'
import { registerHooks } from 'node:module'

const folder = new URL('../../../node_modules/.cache/programs/', import.meta.url)
const hooks = registerHooks({
  resolve(specifier, context, next) {
    const name = /\/packages\/(?:cli|server)\/bin\/(cipherlog(?:-node)?\.js)$/.exec(context.parentURL ?? '')?.[1]
    if (specifier !== '../src/main.ts' || name === undefined) return next(specifier, context)
    hooks.deregister()
    const bundle = new URL(name, folder)
    return existsSync(bundle) ? { url: bundle.href, format: 'module', shortCircuit: true } : next(specifier, context)
  },
})
