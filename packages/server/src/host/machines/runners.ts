/** The ways in which a loaded machine runs. Each has the form of a definition. */
import { promiseHooks } from 'node:v8'
import { createContext, Script } from 'node:vm'
import { CipherlogError } from '@cipherlog/core'
import type { CallFacts, MachineDefinition, MachineRunners } from '@cipherlog/registry'
import { isolate, type Apply } from './isolation.ts'

/** The budget does not count the work inside built-in functions. This limit ends only a caller's trial, and decides no verdict. */
const trialMsMax = 5_000

export async function runnersOf(definition: MachineDefinition, script: string): Promise<MachineRunners> {
  const { apply: isolated, problem } = await isolate(script)
  const direct: Apply = (op, state, args, facts) => definition.operations[op]!.apply(state, args as never, facts)
  // The hook slows all promises of the process down for good.
  const watched = (onPromise?: () => void): Apply =>
    /\b(?:async|Promise)\b/.test(script) ? handlingPromises(direct, onPromise) : direct
  const withApply = (apply: Apply): MachineDefinition => {
    const operations = Object.entries(definition.operations).map(([op, { seals }]) => [
      op,
      { seals, apply: (state: unknown, args: unknown, facts: CallFacts) => apply(op, state, args, facts) },
    ])
    return { ...definition, operations: Object.fromEntries(operations) as MachineDefinition['operations'] }
  }
  return {
    isolated: withApply(isolated),
    isolatedTrial: withApply(withTimeLimit(isolated)),
    direct: withApply(watched()),
    directTrial: withApply(withTimeLimit(watched(refusePromise))),
    problem,
  }
}

/** A promise that is rejected without a handler would end the process. No outcome depends on one, because nothing waits for it. */
function handlingPromises(apply: Apply, onPromise: (() => void) | undefined): Apply {
  return (...call) => {
    const promises: Promise<unknown>[] = []
    const stop = promiseHooks.onInit((promise) => void promises.push(promise)) as () => void
    // A time limit skips `finally`.
    queueMicrotask(stop)
    try {
      return apply(...call)
    } finally {
      stop()
      for (const promise of promises) promise.catch(() => undefined)
      if (promises.length > 0) onPromise?.()
    }
  }
}

function refusePromise(): never {
  throw new CipherlogError(
    'ERR_MACHINE_INVALID',
    'The machine calls an async function or makes a promise, whose result or rejection would be ignored. Make that code synchronous.',
  )
}

const callRun = new Script('run()')
let scope: { run?: () => unknown } | undefined

function withTimeLimit(apply: Apply): Apply {
  return (...call) => {
    scope ??= createContext({})
    scope.run = () => apply(...call)
    return callRun.runInContext(scope, { timeout: trialMsMax, displayErrors: false }) as ReturnType<Apply>
  }
}
