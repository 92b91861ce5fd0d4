/**
 * Sums up several runs of the test runner: `node scripts/test-report.ts LIST REPORT…`. The reports are those of its JSON reporter,
 * and LIST is the output of `vitest list --json` for the tests that may not have run at all.
 *
 * A test counts once, however many runs have it. It prints the skipped tests by reason, and then the counts.
 */
import { readFileSync } from 'node:fs'
import { relative } from 'node:path'

interface Report {
  readonly success: boolean
  readonly testResults: readonly {
    readonly name: string
    readonly status: string
    readonly assertionResults: readonly { ancestorTitles: string[]; title: string; status: string }[]
  }[]
}

const [list, ...reports] = process.argv.slice(2).map((file) => JSON.parse(readFileSync(file, 'utf8')) as unknown)
const reasonInName = / \[skipped: (.+?)\](?= > |$)/g
const tests = new Map<string, { readonly file: string; readonly status: string; readonly reason: string }>()
const rank = ['skipped', 'passed', 'failed']

for (const { file, name } of list as { file: string; name: string }[]) {
  add(file, `${name} [skipped: runs in \`npm run test:faults\`]`, 'skipped')
}
for (const { testResults } of reports as Report[]) {
  for (const { name: file, status, assertionResults } of testResults) {
    const counts = new Map<string, number>()
    for (const { ancestorTitles, title, status } of assertionResults) {
      const name = [...ancestorTitles, title].join(' > ')
      // The rows of a table may have the same name.
      const count = counts.get(name) ?? 0
      counts.set(name, count + 1)
      add(file, count === 0 ? name : `${name} > ${count}`, rank.includes(status) ? status : 'skipped')
    }
    // A file that does not load, or whose hook fails, has no failed test.
    if (status === 'failed' && assertionResults.every((each) => each.status !== 'failed')) add(file, '', 'failed')
  }
}

const withStatus = (status: string) => [...tests.values()].filter((test) => test.status === status)
for (const [reason, skipped] of Map.groupBy(withStatus('skipped'), (test) => test.reason)) {
  console.log(`${skipped.length} skipped: ${reason}`)
  for (const [file, { length }] of Map.groupBy(skipped, (test) => test.file)) console.log(`  ${length} in ${file}`)
}
const [skipped, passed, failed] = rank.map((status) => withStatus(status).length) as [number, number, number]
console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`)
process.exitCode = (reports as Report[]).every(({ success }) => success) && failed === 0 && passed > 0 ? 0 : 1

function add(path: string, name: string, status: string): void {
  const file = relative(process.cwd(), path)
  // Randomised tests have their seed in their name.
  const id = `${file} ${name.replaceAll(reasonInName, '').replaceAll(/seed \d{5,}/g, 'seed')}`
  const reason = [...name.matchAll(reasonInName)][0]?.[1] ?? 'the test or its suite gave up; see the output above'
  if (rank.indexOf(status) >= rank.indexOf(tests.get(id)?.status ?? 'skipped')) tests.set(id, { file, status, reason })
}
