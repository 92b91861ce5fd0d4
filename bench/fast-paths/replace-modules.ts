/**
 * Replaces modules of the product in the process that preloads it: `--import=replace-modules.ts?MODULE=TWIN`, both as
 * URLs. A twin itself still gets the module that it replaces.
 */
import { registerHooks } from 'node:module'

const twins = new URL(import.meta.url).searchParams

registerHooks({
  resolve(specifier, context, next) {
    const found = next(specifier, context)
    const url = twins.get(found.url)
    return url === null || url === context.parentURL ? found : { ...found, url }
  },
})
