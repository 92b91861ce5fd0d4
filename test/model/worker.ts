/** The process that plays scenarios for run.ts. It prints one line of JSON for each. */
import { mkdtempSync, rmSync, existsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { useOwnPorts } from '../support/ports.ts'
import type { Played, PlayOptions } from './play.ts'
import type { Scenario } from './scenario.ts'
import { allowKilling } from './world/killing.ts'
import { useStandIns } from './world/stand-ins.ts'
import { useVirtualTime } from './world/virtual-time.ts'

export interface Job extends PlayOptions {
  readonly real: boolean
  /** The number of this process among those that run at once, and their count. */
  readonly lane?: readonly [number, number]
  readonly only?: readonly string[] | undefined
  readonly except?: readonly string[] | undefined
  /** Shrinks each run towards its first failure that contains this text. */
  readonly shrink?: string | undefined
  /** Seeds draw histories of recoveries. */
  readonly recovery?: boolean | undefined
  /** Seeds, or scenarios written out. */
  readonly runs: readonly (number | Scenario)[]
}

export interface Result extends Played {
  readonly seed: number | undefined
  /** Public methods that this process has called so far. */
  readonly called: readonly string[]
  /** Likewise, the first words of command lines. */
  readonly commands: readonly string[]
  /** Likewise, the number of excerpts that clients have accepted. */
  readonly excerpts: number
  readonly scenario: Scenario
}

const job = JSON.parse(process.argv[2]!) as Job
useStandIns(!job.real)
const time = job.real ? undefined : useVirtualTime()
allowKilling()
useOwnPorts(...(job.lane ?? [0, 1]))
const { realHost, virtualHost } = await import('./world/hosts.ts')
const { commandLines } = await import('./world/cluster.ts')
const { play } = await import('./play.ts')
const { scenarioOf, shrink } = await import('./scenario.ts')
const { historyOf } = await import('./recovery/history.ts')

const called = (await import('./public-methods.ts')).recordCalls()
const excerpts = (await import('./world/count-excerpts.ts')).countExcerpts()
const host = time === undefined ? await realHost() : virtualHost(time, job.verbose)
// Virtual time stands still during a sync, so a disk in memory only makes the runs shorter.
const scratch = mkdtempSync(join(!job.real && existsSync('/dev/shm') ? '/dev/shm' : tmpdir(), 'cipherlog-model-'))
process.on('exit', () => job.verbose || rmSync(scratch, { recursive: true, force: true, maxRetries: 5 }))

for (const run of job.runs) {
  let scenario =
    typeof run !== 'number' ? run : job.recovery === true ? historyOf(run, job.except) : await scenarioOf(run, job)
  const first = await play(host, scratch, scenario, job)
  let { failures, taken } = first
  const aim = failures.find(
    ({ kind, message }) => job.shrink !== undefined && `${kind} ${message}`.includes(job.shrink),
  )
  if (aim !== undefined) {
    scenario = await shrink({ ...scenario, steps: scenario.steps.slice(0, aim.steps) }, async (candidate) => {
      const played = await play(host, scratch, candidate, job)
      const found = played.failures.filter(({ kind }) => kind === aim.kind)
      if (found.length > 0) [failures, taken] = [found, played.taken]
      return found.length > 0
    })
  }
  const seed = typeof run === 'number' ? run : undefined
  const result: Result = {
    ...first,
    seed,
    scenario,
    failures,
    taken,
    called: [...called],
    commands: [...commandLines],
    excerpts: excerpts(),
  }
  // The exit would cut off a line that is longer than the pipe holds.
  await new Promise((resolve) => process.stdout.write(`result ${JSON.stringify(result)}\n`, resolve))
}
process.exit(0)
