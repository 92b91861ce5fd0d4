/** The process that plays scenarios for run.ts. It prints one line of JSON for each. */
import { mkdtempSync, rmSync, existsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Failure, PlayOptions } from './play.ts'
import type { Scenario } from './scenario.ts'
import { useStandIns } from './world/stand-ins.ts'
import { useVirtualTime } from './world/virtual-time.ts'

export interface Job extends PlayOptions {
  readonly real: boolean
  readonly shrink: boolean
  /** Seeds, or scenarios written out. */
  readonly runs: readonly (number | Scenario)[]
}

export interface Result {
  readonly seed: number | undefined
  /** Public methods that this process has called so far. */
  readonly called: readonly string[]
  readonly failure?: Failure & { readonly scenario: Scenario }
}

const job = JSON.parse(process.argv[2]!) as Job
useStandIns(!job.real)
const time = job.real ? undefined : useVirtualTime()
const { realHost, virtualHost } = await import('./world/hosts.ts')
const { play } = await import('./play.ts')
const { scenarioOf, shrink } = await import('./scenario.ts')

const called = (await import('./public-methods.ts')).recordCalls()
const host = time === undefined ? await realHost() : virtualHost(time)
// Virtual time stands still during a sync, so a disk in memory only makes the runs shorter.
const scratch = mkdtempSync(join(!job.real && existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'cipherlog-model-'))
process.on('exit', () => job.verbose || rmSync(scratch, { recursive: true, force: true, maxRetries: 5 }))

for (const run of job.runs) {
  let scenario = typeof run === 'number' ? scenarioOf(run, job.without) : run
  let failure = await play(host, scratch, scenario, job)
  if (failure !== undefined) scenario = { ...scenario, steps: scenario.steps.slice(0, failure.steps) }
  if (failure !== undefined && job.shrink) {
    const { kind } = failure
    scenario = await shrink(scenario, async (candidate) => {
      const found = await play(host, scratch, candidate, job)
      if (found?.kind === kind) failure = found
      return found?.kind === kind
    })
  }
  const result: Result = { seed: typeof run === 'number' ? run : undefined, called: [...called], ...(failure && { failure: { ...failure, scenario } }) }
  console.log(`result ${JSON.stringify(result)}`)
}
process.exit(0)
