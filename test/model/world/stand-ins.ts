/**
 * The only modules of the product that the model test replaces. A verification key with a known trapdoor makes proofs cheap, and
 * nodes verify them as they verify any other. On virtual time, work of worker threads is done in the main thread, because the
 * clock cannot wait for a thread. Commands start their nodes on the model's host, and a run can lower the limit of lists of erasures.
 */
import { existsSync } from 'node:fs'
import { registerHooks } from 'node:module'

const ofEveryRun = {
  'format/src/listed-erasures.ts': './stand-in-lists.ts',
  'cluster/src/circuits.ts': './stand-in-circuits.ts',
  'prover/src/index.ts': './stand-in-circuits.ts',
  'cluster/src/processes/pid-file.ts': './stand-in-processes.ts',
  'cluster/src/processes/run-nodes.ts': './stand-in-processes.ts',
}
const ofVirtualTime = {
  'proof/src/worker/index.ts': './stand-in-threads.ts',
  'server/src/host/evaluator/vector-evaluator.ts': './stand-in-threads.ts',
}

/** Call it before the product is imported. */
export function useStandIns(isVirtual: boolean): void {
  const packages = new URL('../../../packages/', import.meta.url)
  const standIns = new Map(
    Object.entries({ ...ofEveryRun, ...(isVirtual ? ofVirtualTime : {}) }).map(([module, standIn]) => [
      new URL(module, packages).href,
      new URL(standIn, import.meta.url).href,
    ]),
  )
  // After a module has moved, the real one would run unnoticed.
  for (const url of standIns.keys())
    if (!existsSync(new URL(url))) throw new Error(`${url} has a stand-in, but does not exist.`)
  registerHooks({
    resolve(specifier, context, next) {
      const found = next(specifier, context)
      const url = standIns.get(found.url)
      return url === undefined || url === context.parentURL ? found : { ...found, url }
    },
  })
}
