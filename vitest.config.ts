import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { patienceMs } from './packages/testkit/src/eventually.ts'
import { defineConfig } from 'vitest/config'

// Tests start hundreds of processes; each loads its sources compiled, and free of types, after the first has done so.
process.env['NODE_COMPILE_CACHE'] ??= join(import.meta.dirname, 'node_modules/.cache/node')

/** Tests with real processes that take minutes, so they are not part of `npm test`. */
const faults = ['test/{promises,long}/*.test.ts']
/** Files of which `npm test` runs a short form. */
const longForms = globSync(['{packages/*/src,test,bench}/**/*.test.ts'], { cwd: import.meta.dirname }).filter((file) =>
  readFileSync(join(import.meta.dirname, file), 'utf8').includes(`from '@cipherlog/testkit/long-form'`),
)
/** A test with real processes for each promise, in its long form. CI runs these after `npm test`. */
const promises = ['test/promises/*.test.ts', 'test/integration/proofs.test.ts']
/** Each known bug in a process of its own: as long. */
const mutants = 'test/simulation/mutants.test.ts'
/** Limits only end a test that hangs. The runner's own second for `expect.poll` would fail on a busy machine. */
const patient = { testTimeout: 180_000, hookTimeout: 120_000, expect: { poll: { timeout: patienceMs } } }
const oneAtATime = { ...patient, fileParallelism: false }
/**
 * Files share their worker's modules: loading those anew for each file took longer than the tests. They come after the
 * integration tests, which leave time to others (`.ci/run`). Many wait for clocks and disks, so there are more workers
 * than processors.
 */
const sharedModules = {
  // Node runs the sources as they are, which is faster than through Vite.
  experimental: { viteModuleRunner: false },
  isolate: false,
  ...patient,
  maxWorkers: 3,
  sequence: { groupOrder: 2 },
}

// Kinds of tests: beside the code (fast, no processes), simulations, across packages, and with real processes.
export default defineConfig({
  test: {
    // Of the tests in one file that may run together: as many as two processors can use.
    maxConcurrency: 3,
    projects: [
      {
        test: {
          name: 'unit',
          include: ['packages/*/src/**/*.test.ts', 'examples/**/*.test.ts', 'test/repo/*.test.ts'],
          ...sharedModules,
        },
      },
      {
        test: {
          name: 'simulation',
          include: ['test/simulation/**/*.test.ts', 'test/model/*.test.ts'],
          exclude: [mutants],
          ...sharedModules,
        },
      },
      { test: { name: 'mutants', include: [mutants], testTimeout: 120_000 } },
      {
        test: {
          name: 'conformance',
          include: ['test/conformance/**/*.test.ts'],
          ...sharedModules,
        },
      },
      {
        test: {
          name: 'integration',
          include: ['test/integration/**/*.test.ts'],
          sequence: { groupOrder: 1 },
          globalSetup: 'test/support/programs/bundle.ts',
          env: { NODE_OPTIONS: `--import=${join(import.meta.dirname, 'test/support/programs/use-bundles.js')}` },
          experimental: { viteModuleRunner: false },
          isolate: false,
          // Processes wait for disks and for each other, and leave time for those of a second file.
          maxWorkers: 2,
          ...patient,
        },
      },
      {
        test: {
          name: 'promises',
          include: promises,
          exclude: ['test/promises/package.test.ts'],
          env: { CIPHERLOG_LONG_TESTS: '1' },
          maxWorkers: 2,
          ...patient,
        },
      },
      // It packs this checkout, and meanwhile no other test could import `cipherlog`.
      {
        test: { name: 'install', include: ['test/promises/package.test.ts'], sequence: { groupOrder: 3 }, ...patient },
      },
      {
        test: {
          name: 'faults',
          include: [...faults, 'bench/*.test.ts', ...longForms],
          env: { CIPHERLOG_LONG_TESTS: '1' },
          ...oneAtATime,
        },
      },
    ],
  },
})
