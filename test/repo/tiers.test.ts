/** Every test belongs to one tier, the nightly workflow runs every part, and the report of a run hides nothing. */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, matchesGlob } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { parse } from 'yaml'
import { needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { describeTimes } from '../../scripts/test-times.ts'
import { areas, testFiles } from '../areas.ts'
import { atNight } from '../promises/at-night.ts'
import { unitMutants } from '../simulation/unit-mutants.ts'
import config from '../../vitest.config.ts'
import { globSync } from '../support/glob.ts'
import { testsOfAttacks, testsOfGuarantees, testsOfPromises } from './guarantee-tests.ts'

const root = join(import.meta.dirname, '../..')
const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const find = (patterns: string[], exclude = ['**/node_modules/**']) => globSync(patterns, { cwd: root, exclude })
const projects = config.test!.projects as { test: { name: string; include: string[]; exclude?: string[] } }[]
const filesOf = (some: typeof projects) => some.flatMap(({ test: { include, exclude } }) => find(include, exclude))

/** The files of the projects that the npm scripts in `.ci/run` name. */
function filesOfCi(): string[] {
  const { scripts } = JSON.parse(read('package.json')) as { scripts: Record<string, string> }
  return read('.ci/run')
    .match(/(?<=^stage reported npm (?:run )?)\S+(?= --$)/gm)!
    .flatMap((script) => scripts[script]!.match(/(?<=--project "?)[\w*-]+/g)!)
    .flatMap((pattern) => filesOf(projects.filter(({ test: { name } }) => matchesGlob(name, pattern))))
}

test('each test file belongs to exactly one project', () => {
  const taken = filesOf(projects)
  // The programs of releases are run by their own checks.
  const all = find(
    ['{packages,test,bench,examples,scripts}/**/*.test.ts'],
    ['**/node_modules/**', 'test/released/*/**'],
  )
  expect(taken.toSorted()).toEqual(all.toSorted())
})

test('each file that is left to the night is a test of test/promises', () => {
  const promises = globSync('test/promises/**/*.test.ts', { cwd: root })
  expect(atNight.filter((file) => !promises.includes(file))).toEqual([])
})

test('.ci/run runs each file of test/promises once, unless it is left to the night', () => {
  const inCi = filesOfCi().filter((file) => file.startsWith('test/promises/'))
  expect([...inCi, ...atNight].toSorted()).toEqual(find(['test/promises/**/*.test.ts']).toSorted())
})

/** The first cells of a page's table of guarantees. */
function guaranteesIn(page: string): string[] {
  const [table] = /^\| guarantee \|.*(?:\n\|.*)+/m.exec(page)!
  const rows = table.split('\n').slice(2)
  return rows.map((row) => row.split('|')[1]!.trim())
}

/** The guarantees of a page that have no test, or one that is not among the files. */
function unguarded(page: string, files: readonly string[]): string[] {
  return guaranteesIn(page).filter((name) => {
    const tests = testsOfGuarantees[name] ?? []
    return tests.length === 0 || tests.some((file) => !files.includes(file))
  })
}

test('each guarantee names tests that .ci/run runs', () => {
  const [page, inCi] = [read('docs/concepts/guarantees.md'), filesOfCi()]
  expect(guaranteesIn(page).toSorted()).toEqual(Object.keys(testsOfGuarantees).toSorted())
  expect(unguarded(page, inCi)).toEqual([])
  expect(unguarded(page.replace('| Erasure |', '| Speed | | |\n$&'), inCi)).toEqual(['Speed'])
  const fewer = inCi.filter((file) => file !== 'test/promises/erasures.test.ts')
  expect(unguarded(page, fewer)).toEqual(['Erasure'])
})

const namedTests = [testsOfGuarantees, testsOfPromises, testsOfAttacks].flatMap((table) => Object.entries(table))

test('each test that is named for a guarantee, a promise or an attack exists', () => {
  expect(namedTests.flatMap(([, files]) => files).filter((file) => !existsSync(join(root, file)))).toEqual([])
})

/** The parts of promises and the attacks for which `.ci/run` has no test any more once it leaves out these files. */
function untestedWithout(left: readonly string[]): string[] {
  return namedTests.flatMap(([name, files]) => {
    const short = files.filter((file) => !file.includes('/long/'))
    return short.length > 0 && short.every((file) => left.includes(file)) ? [name] : []
  })
}

test('no file that is left to the night is the last test of a promise or an attack in .ci/run', () => {
  expect(untestedWithout(atNight)).toEqual([])
  expect(untestedWithout(['test/promises/released-upgrade.test.ts'])).toEqual(['upgrade from a release'])
})

test('the summary of times has the sums of each project, and the files above the budget of their tier', () => {
  const costs = [
    ['unit', 2],
    ['unit', 3],
    ['promises-packages', 30],
    ['promises-packages', 31],
    ['long', 99],
  ] as const
  const times = costs.map(([project, seconds], i) => {
    return { project, file: `${i}.test.ts`, startMs: 1000 * i, endMs: 2000 * i, cpuMs: 1000 * seconds }
  })
  const lines = describeTimes(times).map((line) => line.trim().replaceAll(/ +/g, ' '))
  expect(lines.slice(1, 3)).toEqual(['5.0 s 2.0 s unit, 2 files', '61.0 s 4.0 s promises-packages, 2 files'])
  expect(lines.slice(5)).toEqual(['31.0 s 3.0 s 3.test.ts', '3.0 s 1.0 s 1.test.ts'])
})

test('each file that runs only at night belongs to an area', () => {
  const inCi = filesOfCi()
  const left = testFiles().filter((file) => !inCi.includes(file))
  expect(left).toEqual(expect.arrayContaining([...atNight]))
  expect(left.filter((file) => !Object.values(areas).some((words) => words.test(file)))).toEqual([])
})

testUnless(needsUnix('the shell'))('.ci/nightly refuses an unknown name, and lists the areas', () => {
  const { status, stderr } = spawnSync(join(root, '.ci/nightly'), ['recovery', 'recover'], { encoding: 'utf8' })
  expect([status, stderr]).toEqual([2, expect.stringContaining('no part or area "recover".')])
  expect(stderr).toContain(`The areas are: ${Object.keys(areas).join(' ')}\n`)
})

test('a test on the scheduler does not wait for real time', () => {
  const scheduled = testFiles().filter((file) => /^useScheduler\(/m.test(read(file)))
  expect(scheduled).toContain('packages/server/src/pipeline/replicas.test.ts')
  const real = /setTimeout|setInterval|systemClock|expect\s*\.poll|Date\.now|performance\.now|Math\.random/
  expect(scheduled.filter((file) => real.test(read(file)))).toEqual([])
})

test('each mutant that a test must notice names a file that exists', () => {
  expect(unitMutants.map(({ test }) => test.file).filter((file) => !existsSync(join(root, file)))).toEqual([])
})

testUnless(needsUnix('the shell'))('the hosted workflow has a job for each part of .ci/nightly', () => {
  const { jobs } = parse(readFileSync(join(root, '.github/workflows/nightly.yml'), 'utf8')) as {
    jobs: { test: { strategy: { matrix: { part: string[] } } } }
  }
  const { stdout } = spawnSync(join(root, '.ci/nightly'), ['--list'], { encoding: 'utf8' })
  expect(jobs.test.strategy.matrix.part).toEqual(stdout.trim().split('\n'))
})

/** The exit code and last line of scripts/test-report.ts, for a run with one passed test and `other`. */
function summaryOf(other: { fullName: string; status: string } | undefined, success = true): string {
  const folder = mkdtempSync(join(tmpdir(), 'cipherlog-report-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const assertionResults = [{ fullName: 'a', status: 'passed' }, other]
  const file = join(folder, 'report.json')
  const testResults = [{ name: 'a.test.ts', status: 'passed', assertionResults }]
  if (other !== undefined) writeFileSync(file, JSON.stringify({ success, testResults }))
  const script = join(root, 'scripts/test-report.ts')
  const { status, stdout } = spawnSync(process.execPath, [script, file], { encoding: 'utf8' })
  return `${status}: ${stdout.trim().split('\n').at(-1)}`
}

test('the report fails for a missing program, but not for a missing permission', () => {
  const skipped = (reason: string) => summaryOf({ fullName: `b [skipped: needs ${reason}]`, status: 'skipped' })
  expect(skipped('Chromium')).toBe('1: 1 passed, 1 failed, 0 skipped')
  expect(skipped('the right to mount')).toBe('0: 1 passed, 0 failed, 1 skipped')
})

test('the report fails for a run that failed outside its tests, or wrote no report', () => {
  expect(summaryOf({ fullName: 'b', status: 'passed' }, false)).toBe('1: 2 passed, 1 failed, 0 skipped')
  expect(summaryOf(undefined)).toBe('1: 0 passed, 1 failed, 0 skipped')
})
