import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect, it } from 'vitest'
import type { RunReport } from '../../simulation/report.ts'
import { unitMutants } from '../../simulation/unit-mutants.ts'
import { applyPatches, type Mutant, mutants } from '../../simulation/mutants.ts'

const simulators = join(import.meta.dirname, '../../simulation')
const mutate = import.meta.resolve('../../simulation/mutate.ts')
const core = mutants.filter(({ caughtBy }) => caughtBy === 'core')
const system = mutants.filter(({ caughtBy }) => caughtBy === 'system')

const scripts = {
  core: ['core.ts'],
  system: ['run.ts'],
  'many logs': ['run.ts', '--many-logs'],
  wear: ['run.ts', '--wear'],
  zeros: ['run.ts', '--zeros'],
  placement: ['placement.ts'],
}

/** Runs a simulator until a seed fails, in a process of its own, with `mutant` switched on if there is one. */
async function simulate(
  caughtBy: Mutant['caughtBy'],
  first: number,
  seeds: number,
  mutant?: Mutant,
): Promise<RunReport> {
  const [script, ...options] = scripts[caughtBy]
  const hook = mutant === undefined ? [] : ['--import', mutate]
  const args = [
    ...hook,
    join(simulators, script!),
    ...options,
    '--first',
    String(first),
    '--seeds',
    String(seeds),
    '--until-failure',
    '--json',
  ]
  const env = { ...process.env, CIPHERLOG_MUTANT: mutant?.name }
  const done = promisify(execFile)(process.execPath, args, { env, maxBuffer: 1 << 24 })
  // A failed seed gives exit code 1, but the report is still printed.
  const { stdout, stderr } = await done.catch((error: unknown) => error as { stdout: string; stderr: string })
  const report = stdout.trimEnd().split('\n').at(-1)
  if (report === undefined || !report.startsWith('{')) throw new Error(`the simulator made no report: ${stderr}`)
  return JSON.parse(report) as RunReport
}

describe('known bugs', { timeout: 400_000 }, () => {
  it('each has a unique name, and at least ten are in the core', () => {
    const names = [...mutants, ...unitMutants].map(({ name }) => name)
    expect(new Set(names).size).toBe(names.length)
    expect(core.length).toBeGreaterThanOrEqual(10)
  })

  it('a patch that does not fit exactly once fails', () => {
    const patch = { file: 'a.ts', find: 'x', replace: 'y' }
    expect(applyPatches('a x b', [patch])).toBe('a y b')
    expect(() => applyPatches('a b', [patch])).toThrow('does not occur exactly once in a.ts')
    expect(() => applyPatches('x x', [patch])).toThrow('does not occur exactly once in a.ts')
  })

  it('without any of them, every seed used here passes', async () => {
    const { failures } = await simulate('core', 1, Math.max(...core.map(({ seeds }) => seeds)))
    expect(failures).toEqual([])
    // The seeds of the whole-system mutants are among the first that test/promises/packages/simulation.test.ts runs.
    expect(Math.max(...system.map(({ seeds }) => seeds))).toBeLessThanOrEqual(200)
  })

  it.concurrent.each(mutants)('$caughtBy: $name is noticed within $seeds seeds', async (mutant) => {
    const { caughtBy, firstSeed = 1, seeds, says } = mutant
    const messages: string[] = []
    // A bug can break several promises, and which breaks first changes with the code.
    for (let next = firstSeed; next < firstSeed + seeds && !messages.some((each) => says.test(each));) {
      const [failure] = (await simulate(caughtBy, next, firstSeed + seeds - next, mutant)).failures
      if (failure === undefined) break
      messages.push(failure.message)
      next = failure.seed + 1
    }
    expect(messages).toContainEqual(expect.stringMatching(says))
  })
})

describe('known bugs that a unit test catches', { timeout: 400_000 }, () => {
  it.concurrent.each(unitMutants)('$name fails its test', async ({ name, test }) => {
    const root = join(import.meta.dirname, '../../..')
    const hook = `--import=${mutate}`
    const env = { ...process.env, CIPHERLOG_MUTANT: name, NODE_OPTIONS: hook, NO_COLOR: '1' }
    const args = ['run', '--testTimeout', '20000', test.file, '-t', test.title]
    const done = promisify(execFile)(process.execPath, [join(root, 'node_modules/vitest/vitest.mjs'), ...args], {
      cwd: root,
      env,
    })
    const { stdout } = await done.catch((error: unknown) => error as { stdout: string })
    // A file that does not load has no failed test.
    expect(stdout).toMatch(/Tests +\d+ failed/)
  })
})
