/**
 * The parts of the long run. Each part repeats one test under many seeds, one seed per step. A step returns its counts
 * and its failure, and knows nothing of time, results and reports (run.ts).
 */
import { exploreRaft, runRaftSeed } from '@cipherlog/testkit'
import { spawn } from 'node:child_process'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { kinds, manyLogsKinds, wearKinds, zerosKinds } from '../kinds.ts'
import { SimulationPool } from '../pool.ts'

export const root = join(import.meta.dirname, '../../..')

export interface Step {
  /** Added up over the steps. */
  readonly counts: Readonly<Record<string, number>>
  /** One line, free of paths of this machine; undefined: it passed. */
  readonly failure?: string
}

export interface Part {
  readonly about: string
  /** Steps, each with a seed of its own, that make the part complete. */
  readonly steps: number
  /** The sources that the part tests, as globs from the repository's root. It resumes only if they are unchanged. */
  readonly sources: readonly string[]
  /** How to replay one seed. */
  readonly replay: (seed: number) => string
  readonly step: (seed: number) => Step | Promise<Step>
  /** Counts that must be positive at the end, because an event that never happened was not tested. */
  readonly mustHappen?: readonly string[]
}

const sourcesOf = (...packages: string[]): string[] => packages.map((name) => `packages/${name}/src/**/*.ts`)
/** The files that a simulator loads: neither tests nor their fixtures. */
const code = '!(*.test|*.fixture).ts'
const codeOf = (...packages: string[]): string[] => packages.map((name) => `packages/${name}/src/**/${code}`)
const everything = [
  ...sourcesOf('core', 'crypto', 'format', 'merkle', 'registry', 'raft', 'proof', 'machine', 'storage', 'api'),
  ...sourcesOf('audit', 'client', 'server', 'testkit'),
  ...sourcesOf('common', 'cluster', 'recovery', 'services', 'app', 'cli'),
]

const formatRuns = 100
const simulations = new SimulationPool(4)
const longSimulations = new SimulationPool(4, { manyLogs: true, long: true })
const zerosSimulations = new SimulationPool(4, { zeros: true })
const wearSimulations = new SimulationPool(4, { wear: true })

/** The sources that the simulator of the whole system runs. */
const simulated = [
  ...codeOf('core', 'crypto', 'format', 'merkle', 'registry', 'raft', 'proof', 'machine', 'storage', 'api'),
  ...codeOf('audit', 'client'),
  `packages/server/src/pipeline/**/${code}`,
  `packages/testkit/src/simulation/**/${code}`,
  'packages/testkit/src/{prng,canaries}.ts',
]

export const parts: Readonly<Record<string, Part>> = {
  raft: {
    about: 'Raft clusters of 1 to 7 nodes in virtual time, 800 rounds of faults each (packages/testkit)',
    steps: 20_000,
    sources: [...codeOf('core', 'raft'), 'packages/testkit/src/prng.ts', 'packages/testkit/src/raft/!(*.test).ts'],
    replay: (seed) => `npm run test:long -- --only raft --seed ${seed}`,
    step: raftStep,
    mustHappen: [
      'elections',
      'committed',
      'proposed',
      'lost',
      'truncations',
      'reads',
      'readsFailed',
      'crashes',
      'tornWrites',
      'stepDowns',
      'dropped',
      'duplicated',
      'clogs',
      'pauses',
      'partitions',
      'hangs',
      'coups',
      'wipes',
      'replaced',
      'confChanges',
      'jointConfs',
      'transfers',
      'leaseReads',
      'followerReads',
      'forwarded',
      'compactions',
      'snapshotsInstalled',
      'snapshotsFailed',
      'snapshotStatusLost',
      'slept',
    ],
  },
  exploration: {
    about: 'every state of three bare cores with 2 terms, 3 entries and a crash; the seed changes nothing',
    steps: 1,
    sources: [
      ...sourcesOf('core', 'raft'),
      'packages/testkit/src/explorer/*.ts',
      'packages/testkit/src/raft/options.ts',
    ],
    replay: () => 'node test/simulation/explore.ts --terms 2 --entries 3 --crashes 1',
    step: explorationStep,
    mustHappen: ['led', 'committed', 'crashed'],
  },
  simulation: {
    about: 'the whole system on virtual time: clusters of 3, 5 and 7, clients, operator and auditor under faults',
    steps: 5000,
    sources: simulated,
    replay: (seed) => `npm run test:sim -- --seed ${seed}`,
    step: (seed) => simulationStep(seed, simulations),
    mustHappen: kinds,
  },
  groups: {
    about:
      'clusters with many logs on virtual time: groups are split, merged and moved, and backed up, under long faults',
    steps: 1000,
    sources: simulated,
    replay: (seed) => `npm run test:sim -- --many-logs --long --seed ${seed}`,
    step: (seed) => simulationStep(seed, longSimulations),
    mustHappen: [...manyLogsKinds, 'node left a group', 'all hosts slept'],
  },
  wear: {
    about:
      'clusters on virtual time whose trails rot, whose nodes restart in turn, whose disks fill and whose clocks jump',
    steps: 500,
    sources: simulated,
    replay: (seed) => `npm run test:sim -- --wear --seed ${seed}`,
    step: (seed) => simulationStep(seed, wearSimulations),
    mustHappen: wearKinds,
  },
  zeros: {
    about:
      'clusters on virtual time that lose bodies beside erased and expired ones, while groups move and nodes are replaced',
    steps: 300,
    sources: simulated,
    replay: (seed) => `npm run test:sim -- --zeros --seed ${seed}`,
    step: (seed) => simulationStep(seed, zerosSimulations),
    mustHappen: zerosKinds,
  },
  formats: {
    about: `every codec on random values and mutations against a slow twin, ${formatRuns} runs of each property a seed`,
    steps: 5,
    sources: [
      ...sourcesOf('core', 'format'),
      'test/conformance/formats/*.ts',
      'test/promises/packages/formats.test.ts',
    ],
    replay: (seed) =>
      `CIPHERLOG_SEED=${seed} CIPHERLOG_RUNS=${formatRuns} npx vitest run test/promises/packages/formats.test.ts`,
    step: (seed) =>
      vitestStep('test/promises/packages/formats.test.ts', {
        CIPHERLOG_SEED: String(seed),
        CIPHERLOG_RUNS: String(formatRuns),
      }),
  },
  power: {
    about: 'power fails at every 397th write or sync of replicas with 260 bundles, then roots, answers and an audit',
    steps: 20,
    sources: [...everything],
    replay: (seed) =>
      `CIPHERLOG_SEED=${seed} CIPHERLOG_CRASH_BUNDLES=260 CIPHERLOG_CRASH_STRIDE=397 npx vitest run test/promises/packages/server/crash-points.test.ts`,
    step: (seed) =>
      vitestStep('test/promises/packages/server/crash-points.test.ts', {
        CIPHERLOG_SEED: String(seed),
        CIPHERLOG_CRASH_BUNDLES: '260',
        CIPHERLOG_CRASH_STRIDE: '397',
      }),
  },
  faults: {
    about: 'kills, pauses, cut links, full and damaged disks, replaced nodes: real processes under a judged load',
    steps: 16,
    sources: [...everything, 'test/{long,support}/*.ts', 'test/integration/processes.ts'],
    replay: (seed) => `CIPHERLOG_SEED=${seed} npx vitest run ${faultsFile(seed)}`,
    step: (seed) => vitestStep(faultsFile(seed), { CIPHERLOG_SEED: String(seed) }),
  },
  crashes: {
    about: 'three real replicas, 20 SIGKILLs during one import, then equal roots and a clean audit of each',
    steps: 10,
    sources: [...everything, 'test/{long,support}/*.ts', 'test/integration/processes.ts'],
    replay: (seed) => `CIPHERLOG_SEED=${seed} npx vitest run test/long/crashes.test.ts`,
    step: (seed) => vitestStep('test/long/crashes.test.ts', { CIPHERLOG_SEED: String(seed) }),
  },
  flips: {
    about: 'bytes flipped in a published trail, 500 positions a seed, each reported by the audit',
    steps: 10,
    sources: [...everything, 'test/conformance/audit/*.ts'],
    replay: (seed) =>
      `CIPHERLOG_SEED=${seed} CIPHERLOG_FLIPS=500 npx vitest run test/conformance/audit/byte-flips.test.ts`,
    step: (seed) =>
      vitestStep('test/conformance/audit/byte-flips.test.ts', { CIPHERLOG_SEED: String(seed), CIPHERLOG_FLIPS: '500' }),
  },
}

const faultKinds = ['processes', 'network', 'disks', 'bits', 'database', 'members', 'replaced', 'upgrade']

/** One kind of fault after the other. */
function faultsFile(seed: number): string {
  return `test/long/${faultKinds[seed % faultKinds.length]}.test.ts`
}

function raftStep(seed: number): Step {
  try {
    return { counts: { ...runRaftSeed(seed, 'long') } }
  } catch (error) {
    return { counts: {}, failure: lineOf(error) }
  }
}

function explorationStep(): Step {
  const found = exploreRaft({ nodes: 3, terms: 2, entries: 3, crashes: 1, disk: 'sync' })
  const { states, transitions, led, committed, crashed, violation } = found
  const counts = { states, transitions, led, committed, crashed }
  return violation === undefined ? { counts } : { counts, failure: lineOf(violation.says) }
}

async function simulationStep(seed: number, pool: SimulationPool): Promise<Step> {
  const { counts, failure } = await pool.run(seed)
  return failure === undefined ? { counts } : { counts, failure: failure.message.slice(0, 400) }
}

interface VitestReport {
  readonly numPassedTests: number
  /** Skipped, because this machine cannot do what they need. */
  readonly numPendingTests: number
  readonly numTotalTests: number
  readonly testResults: readonly {
    readonly message: string
    readonly assertionResults: readonly {
      readonly status: string
      readonly fullName: string
      readonly failureMessages: readonly string[]
    }[]
  }[]
}

/** Runs one test file in a process of its own. */
async function vitestStep(file: string, env: Readonly<Record<string, string>>): Promise<Step> {
  const vitest = join(dirname(createRequire(import.meta.url).resolve('vitest/package.json')), 'vitest.mjs')
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-long-'))
  try {
    const reportFile = join(folder, 'report.json')
    const args = [vitest, 'run', file, '--reporter=json', `--outputFile.json=${reportFile}`, '--testTimeout=600000']
    const child = spawn(process.execPath, args, { cwd: root, env: { ...process.env, ...env }, stdio: 'ignore' })
    const exitCode = await new Promise<number | null>((resolve, reject) => {
      child.on('error', reject)
      child.on('exit', resolve)
    })
    const report = JSON.parse(await readFile(reportFile, 'utf8')) as VitestReport
    const counts = { tests: report.numPassedTests }
    const skipped = report.numPendingTests
    if (exitCode === 0 && counts.tests > 0 && counts.tests + skipped === report.numTotalTests) return { counts }
    const failed = report.testResults
      .flatMap(({ assertionResults }) => assertionResults)
      .find(({ status }) => status === 'failed')
    const failure =
      failed === undefined
        ? lineOf(report.testResults.find(({ message }) => message !== '')?.message ?? `vitest ended with ${exitCode}`)
        : `${failed.fullName}: ${lineOf(failed.failureMessages[0] ?? 'no message')}`
    return { counts, failure }
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** The first line of an error, without this machine's paths. */
function lineOf(error: unknown): string {
  return (String(error).split('\n')[0] ?? '').replaceAll(root, '.').slice(0, 400)
}
