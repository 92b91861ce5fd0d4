/**
 * Two versions of the software in one process: the present one, and one that knows rules 1 to 5 only. The older one has
 * modules of its own. Modules that do not depend on the rules are shared.
 */
import { invariant } from '@cipherlog/core'
import { rulesVersionMax } from '@cipherlog/registry'
import type * as Registry from '@cipherlog/registry'
import { NodePipeline } from '@cipherlog/server/pipeline'
import type * as Pipeline from '@cipherlog/server/pipeline'
import { registerHooks } from 'node:module'
import { olderRulesVersion, withOlderRules } from '../../preload/older-software.ts'

export interface Software {
  /** The newest rules that it knows and names to its peers. */
  readonly rulesVersionMax: number
  readonly NodePipeline: typeof NodePipeline
}

export const presentSoftware: Software = { rulesVersionMax, NodePipeline }

/** End of the address of every module of the older software. */
const mark = `?rules=${olderRulesVersion}`
const ofTheRules = ['registry', 'machine', 'server'].map(
  (name) => new URL('.', import.meta.resolve(`@cipherlog/${name}`)).href,
)

let older: Promise<Software> | undefined

/** The first call loads modules, which takes real time, so it must not happen during a run. */
export function olderSoftware(): Promise<Software> {
  return (older ??= loadOlder())
}

async function loadOlder(): Promise<Software> {
  const hooks = registerHooks({
    resolve(specifier, context, nextResolve) {
      const resolved = nextResolve(specifier, context)
      const inside = context.parentURL?.endsWith(mark) === true && ofTheRules.some((at) => resolved.url.startsWith(at))
      return inside ? { ...resolved, url: resolved.url + mark } : resolved
    },
    load(url, context, nextLoad) {
      if (!url.endsWith(mark)) return nextLoad(url, context)
      const plain = url.slice(0, -mark.length)
      return withOlderRules(plain, nextLoad(plain, context))
    },
  })
  try {
    const load = (name: string): Promise<unknown> => import(import.meta.resolve(name) + mark)
    const registry = (await load('@cipherlog/registry')) as typeof Registry
    const pipeline = (await load('@cipherlog/server/pipeline')) as typeof Pipeline
    const known: number = registry.rulesVersionMax
    invariant(known === olderRulesVersion, 'The older software knows newer rules.', { known })
    return { rulesVersionMax: known, NodePipeline: pipeline.NodePipeline }
  } finally {
    hooks.deregister()
  }
}
