/**
 * Sums up runs of the test runner from its JSON reports: `node scripts/test-report.ts REPORT…`. It prints the tests that
 * did not run by reason, the failures, and then the counts.
 * A test that was skipped because a program is missing counts as failed.
 */
import { existsSync, readFileSync } from 'node:fs'
import { relative } from 'node:path'

interface Report {
  readonly success: boolean
  readonly testResults: readonly {
    readonly name: string
    readonly status: string
    readonly assertionResults: readonly TestResult[]
  }[]
}

interface TestResult {
  readonly fullName: string
  readonly status: string
  readonly failureMessages?: readonly string[] | null
}

interface Outcome {
  readonly file: string
  readonly status: string
  /** Why the test did not run. */
  readonly reason?: string
  /** The name of a failed test, and the start of its error. */
  readonly failure?: string
}

/** Reasons that no installation removes: the platform, and the rights of the user. */
const machineLimit = /^needs (?:Linux|the native addon|root$|the right to)/

const outcomes = process.argv.slice(2).flatMap(outcomesIn)
const notRun = outcomes.filter(({ reason }) => reason !== undefined)
for (const [why, tests] of Map.groupBy(notRun, ({ status, reason }) => `${status}: ${reason}`)) {
  console.log(`${tests.length} ${why}`)
  for (const [file, { length }] of Map.groupBy(tests, (test) => test.file)) console.log(`  ${length} in ${file}`)
}
// A log is often read only from its end, far below the runner's own account.
for (const { file, failure } of outcomes) if (failure !== undefined) console.log(`FAILED ${file} > ${failure}`)
const count = (status: string): number => outcomes.filter((outcome) => outcome.status === status).length
console.log(`${count('passed')} passed, ${count('failed')} failed, ${count('skipped')} skipped`)
process.exitCode = count('failed') === 0 && count('passed') > 0 ? 0 : 1

function outcomesIn(path: string): Outcome[] {
  if (!existsSync(path)) return [{ file: path, status: 'failed', reason: 'the runner wrote no report' }]
  const { success, testResults } = JSON.parse(readFileSync(path, 'utf8')) as Report
  const found = testResults.flatMap(({ name, status, assertionResults }) => {
    const file = relative(process.cwd(), name)
    const tests = assertionResults.map((test) => outcomeOf(file, test))
    const isUnexplained = status === 'failed' && !tests.some(hasFailed)
    return isUnexplained ? [...tests, { file, status, reason: 'the file did not load, or a hook failed' }] : tests
  })
  return success || found.some(hasFailed)
    ? found
    : [...found, { file: path, status: 'failed', reason: 'the run failed outside its tests' }]
}

function outcomeOf(file: string, { fullName: name, status, failureMessages }: TestResult): Outcome {
  if (status === 'passed') return { file, status }
  if (status === 'failed') return { file, status, failure: `${name}\n  ${failureMessages?.[0]?.slice(0, 600) ?? ''}` }
  const reason = /\[skipped: (.+?)\]/s.exec(name)?.[1] ?? 'the test or its suite gave up; see the output above'
  return { file, status: machineLimit.test(reason) ? 'skipped' : 'failed', reason }
}

function hasFailed({ status }: Outcome): boolean {
  return status === 'failed'
}
