/** The ways in which a loaded machine runs. Each has the form of a definition. */
import { promiseHooks } from 'node:v8'
import { CipherlogError } from '@cipherlog/core'
import {
  isolatedOperation,
  type MachineDefinition,
  type MachineOperation,
  type MachineRunners,
} from '@cipherlog/registry'
import { isolateInThread } from './engine-caller.ts'
import type { Apply } from './isolation.ts'
import { withTimeLimit } from './time-limit.ts'

export async function runnersOf(definition: MachineDefinition, script: string): Promise<MachineRunners> {
  const { call, problem } = await isolateInThread(script)
  const direct: Apply = (op, state, args, facts) => definition.operations[op]!.apply(state, args as never, facts)
  // The hook slows all promises of the process down for good.
  const watched = (onPromise?: () => void): Apply =>
    /\b(?:async|Promise)\b/.test(script) ? handlingPromises(direct, onPromise) : direct
  const withOperations = (make: (op: string) => MachineOperation<unknown>): MachineDefinition => {
    const operations = Object.entries(definition.operations).map(([op, { seals }]) => [op, { seals, ...make(op) }])
    return { ...definition, operations: Object.fromEntries(operations) as MachineDefinition['operations'] }
  }
  const withApply = (apply: Apply): MachineDefinition =>
    withOperations((op) => ({ apply: (state, args, facts) => apply(op, state, args, facts) }))
  const isolated = (isTrial: boolean): MachineDefinition =>
    withOperations((op) => isolatedOperation((state, args, facts) => call({ isTrial, op, state, args, facts })))
  return {
    isolated: isolated(false),
    isolatedTrial: isolated(true),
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
