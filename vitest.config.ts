/**
 * The folder of a test decides its tier, and the project that runs it, unless test/promises/at-night.ts lists it.
 * docs/internals/testing.md describes the tiers.
 */
import { join, matchesGlob } from 'node:path'
import { pathToFileURL } from 'node:url'
import { patienceMs } from './packages/testkit/src/eventually.ts'
import { atNight } from './test/promises/at-night.ts'
import { defineConfig, type TestProjectInlineConfiguration } from 'vitest/config'

type Settings = NonNullable<TestProjectInlineConfiguration['test']>

// Tests start hundreds of processes; each loads its sources compiled, and free of types, after the first has done so.
process.env['NODE_COMPILE_CACHE'] ??= join(import.meta.dirname, 'node_modules/.cache/node')

/** Node runs the sources as they are, and files share their worker's modules: loading those takes longer than most tests. */
const sharedModules: Settings = { experimental: { viteModuleRunner: false }, isolate: false }

/** A URL, because `NODE_OPTIONS` splits a path at its spaces, and Windows takes a drive for a scheme. */
const preload = (name: string): string =>
  `--import=${pathToFileURL(join(import.meta.dirname, 'test/support/programs', name)).href}`

/** The two commands start from bundles, which take a fraction of the processor time to load, and repeat no run of scrypt. */
const bundledCommands: Settings = {
  ...sharedModules,
  globalSetup: 'test/support/programs/bundle.ts',
  env: { NODE_OPTIONS: `${preload('use-bundles.js')} ${preload('remember-scrypt.js')}` },
}

/** Projects of one step share its workers, and the steps run one after the other. */
const step = (groupOrder: number, maxWorkers: number): Settings => ({ sequence: { groupOrder }, maxWorkers })

function project(name: string, include: string[], settings: Settings): TestProjectInlineConfiguration {
  return {
    test: {
      name,
      include,
      setupFiles: ['test/support/worker-setup.ts'],
      // Limits only end a test that hangs. The runner's own second for `expect.poll` would fail on a busy machine.
      testTimeout: 180_000,
      hookTimeout: 120_000,
      expect: { poll: { timeout: patienceMs } },
      ...settings,
    },
  }
}

/** A folder of test/promises has two projects with the same settings: one for `.ci/run`, and one for the files left to the night. */
function promises(
  name: string,
  pattern: string,
  settings: Settings,
  prefix = 'promises',
): TestProjectInlineConfiguration[] {
  const left = atNight.filter((file) => matchesGlob(file, pattern))
  return [
    project(`${prefix}-${name}`, [pattern], { ...settings, exclude: left }),
    project(`night-${name}`, left, settings),
  ]
}

export default defineConfig({
  test: {
    // Of the tests in one file that may run together: as many as two processors can use.
    maxConcurrency: 3,
    projects: [
      // `npm test`. Many tests wait for sockets and disks, so there are more workers than processors.
      project('integration', ['test/integration/**/*.test.ts'], { ...bundledCommands, ...step(1, 3) }),
      project('unit', ['{packages/*/src,examples,test/{conformance,model,simulation}}/**/*.test.ts'], {
        exclude: ['**/long/**', '**/node_modules/**'],
        ...sharedModules,
        ...step(1, 3),
      }),

      // `.ci/run` adds test/promises. Projects start in the order of their names, so the longest files come first.
      ...promises('end-to-end', 'test/promises/*.test.ts', { ...bundledCommands, isolate: true, ...step(4, 3) }),
      ...promises('integration', 'test/promises/integration/*.test.ts', { ...bundledCommands, ...step(4, 3) }),
      ...promises('packages', 'test/promises/packages/**/*.test.ts', { ...sharedModules, ...step(4, 3) }),
      // `npm run check` runs these three folders, and `.ci/run` begins with it.
      project('check-repo', ['test/repo/*.test.ts'], { ...sharedModules, ...step(3, 2) }),
      project('check-names', ['test/promises/names/*.test.ts'], { ...bundledCommands, ...step(3, 2) }),
      // These pack the checkout, and meanwhile no other test could import `cipherlog`.
      ...promises('install', 'test/promises/install/*.test.ts', step(5, 1), 'check'),

      // `.ci/nightly` adds the projects `night-*`, the folders called `long`, the benches, and the emulated platforms.
      project('long', ['test/long/*.test.ts', 'packages/*/src/**/long/*.test.ts'], step(6, 1)),
      project('mutants', ['test/long/mutants/*.test.ts'], step(7, 1)),
      project('bench', ['bench/*.test.ts'], step(8, 1)),
      project('platforms', ['test/platforms/*.test.ts'], {
        ...step(9, 1),
        testTimeout: 1_800_000,
        hookTimeout: 1_800_000,
      }),
    ],
  },
})
