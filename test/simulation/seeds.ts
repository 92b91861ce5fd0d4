/**
 * The command line that both simulators share: `[--seeds N] [--first F] [--seed S] [--until-failure] [--minutes M]
 * [--json]`.
 *
 * Without `--seed` it runs seeds F, F + 1, … (F is 1 unless given), all of them or up to the first that fails, and prints
 * a {@link RunReport}. `--seed S` replays one seed. Exit code 0: all is well, 1: a seed failed or a kind of fault or work
 * never happened, 2: wrong arguments.
 */
import type { ParseArgsOptionsConfig } from 'node:util'
import type { RunReport, SeedFailure } from './report.ts'

export const seedOptions = {
  seeds: { type: 'string' },
  first: { type: 'string', default: '1' },
  seed: { type: 'string' },
  'until-failure': { type: 'boolean', default: false },
  minutes: { type: 'string', default: '600' },
  json: { type: 'boolean', default: false },
} as const satisfies ParseArgsOptionsConfig

export interface SeedArguments {
  readonly seeds?: string
  readonly first: string
  readonly seed?: string
  readonly 'until-failure': boolean
  readonly minutes: string
  readonly json: boolean
}

export interface SeedResult {
  readonly seed: number
  readonly counts: Readonly<Record<string, number>>
  readonly digest?: string
  /** Undefined: it passed. */
  readonly failure?: SeedFailure
}

export interface Simulator<Result extends SeedResult> {
  readonly run: (seed: number) => Result | Promise<Result>
  /** The heading above a seed's trace. */
  readonly describe: (result: Result) => string
  /** Replays a seed: the command up to the seed. */
  readonly replay: string
  readonly seedsDefault: number
  /** Kinds of faults and work that should have happened in this many seeds, and did not. */
  readonly missing: (counts: RunReport['counts'], seeds: number) => readonly string[]
}

/** Runs what the arguments ask for, prints it, and sets the exit code. */
export async function runSeeds<Result extends SeedResult>(
  simulator: Simulator<Result>,
  values: SeedArguments,
): Promise<void> {
  const { json } = values
  if (values.seed !== undefined) {
    const result = await simulator.run(wholeNumber('seed', values.seed))
    if (json) console.log(JSON.stringify(result))
    else show(simulator, result)
    process.exitCode = result.failure === undefined ? 0 : 1
    return
  }
  const report = await runAll(simulator, values)
  if (json) console.log(JSON.stringify(report))
  else summarize(report)
  process.exitCode = report.failures.length === 0 && report.missing.length === 0 ? 0 : 1
}

async function runAll<Result extends SeedResult>(
  simulator: Simulator<Result>,
  values: SeedArguments,
): Promise<RunReport> {
  const began = performance.now()
  const count = values.seeds === undefined ? simulator.seedsDefault : wholeNumber('seeds', values.seeds)
  const firstSeed = wholeNumber('first', values.first)
  const msMax = wholeNumber('minutes', values.minutes) * 60_000
  const counts: Record<string, number> = {}
  const failures: RunReport['failures'][number][] = []
  const digests: string[] = []
  let seed = firstSeed
  while (seed < firstSeed + count && performance.now() - began < msMax) {
    const result = await simulator.run(seed++)
    for (const [what, times] of Object.entries(result.counts)) counts[what] = (counts[what] ?? 0) + times
    if (result.digest !== undefined) digests.push(result.digest)
    if (result.failure === undefined) continue
    failures.push({ seed: result.seed, ...result.failure })
    if (!values.json) show(simulator, result)
    if (values['until-failure']) break
  }
  const seeds = seed - firstSeed
  const missing = failures.length > 0 ? [] : simulator.missing(counts, seeds)
  return { firstSeed, seeds, counts, failures, missing, digests, seconds: (performance.now() - began) / 1000 }
}

function show<Result extends SeedResult>({ describe, replay }: Simulator<Result>, result: Result): void {
  const { seed, counts, failure } = result
  console.log(`seed ${seed}: ${describe(result)}`)
  console.log(`  ${listOf(counts)}`)
  if (failure === undefined) return
  for (const line of failure.trace) console.log(`  ${line}`)
  console.log(`seed ${seed} FAILED: ${failure.message}\n  replay: ${replay} --seed ${seed}`)
}

function summarize({ firstSeed, seeds, counts, failures, missing, seconds }: RunReport): void {
  console.log(listOf(counts))
  if (missing.length > 0) console.log(`never happened: ${missing.join(', ')}`)
  const failed = failures.length === 0 ? 'no failures' : `failed: ${failures.map(({ seed }) => seed).join(', ')}`
  console.log(`seeds ${firstSeed} to ${firstSeed + seeds - 1} in ${seconds.toFixed(1)} s: ${failed}`)
}

function listOf(counts: Readonly<Record<string, number>>): string {
  return Object.entries(counts)
    .map(([what, times]) => `${what} ${times}`)
    .join(', ')
}

function wholeNumber(name: string, text: string): number {
  const value = Number(text)
  if (Number.isSafeInteger(value) && value >= 0 && text !== '') return value
  console.error(`--${name} takes a whole number`)
  process.exit(2)
}
