/** The budget does not count the work inside built-in functions. This limit ends only a caller's trial, and decides no verdict. */
import { createContext, Script } from 'node:vm'
import type { Apply } from './isolation.ts'

const trialMsMax = 5_000
const callRun = new Script('run()')
let scope: { run?: () => unknown } | undefined

export function withTimeLimit(apply: Apply): Apply {
  return (...call) => {
    scope ??= createContext({})
    scope.run = () => apply(...call)
    return callRun.runInContext(scope, { timeout: trialMsMax, displayErrors: false }) as ReturnType<Apply>
  }
}
