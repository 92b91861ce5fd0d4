/**
 * The whole-system simulator from the command line: `npm run test:sim -- …`, with the arguments of seeds.ts and
 * `--many-logs`, for clusters that get many logs, `--long`, for faults that last longer, `--wear`, for rotting trails,
 * rolling restarts, full disks and wrong clocks, and `--zeros`, for lost bodies beside erased and expired ones.
 *
 * From `kindsExpectedFrom` seeds on it also fails if some kind of fault or work never happened.
 */
import { parseArgs } from 'node:util'
import { runSimulation, type SimulationResult } from '@cipherlog/testkit/simulation'
import { kinds, manyLogsKinds, missingKinds, wearKinds, zerosKinds } from './kinds.ts'
import { runSeeds, seedOptions } from './seeds.ts'

/** Fewer seeds may by chance lack a kind. */
const kindsExpectedFrom = 100

const { values } = parseArgs({
  options: {
    ...seedOptions,
    'many-logs': { type: 'boolean' },
    wear: { type: 'boolean', default: false },
    zeros: { type: 'boolean', default: false },
    long: { type: 'boolean', default: false },
  },
})
const { 'many-logs': manyLogs, long, wear, zeros } = values
if (zeros && (wear || long)) throw new RangeError('--zeros cannot be combined with --wear or --long')
await runSeeds<SimulationResult>(
  {
    run: (seed) => runSimulation(seed, { ...(manyLogs && { manyLogs }), long, ...(zeros ? { zeros } : { wear }) }),
    describe: ({ replicas, virtualMs, events, digest }) =>
      `${replicas} replicas, ${virtualMs} ms of virtual time, ${events} events, ${digest}`,
    replay: `npm run test:sim --${manyLogs ? ' --many-logs' : ''}${long ? ' --long' : ''}${wear ? ' --wear' : ''}${zeros ? ' --zeros' : ''}`,
    seedsDefault: 20,
    missing: (counts, seeds) =>
      seeds < kindsExpectedFrom
        ? []
        : missingKinds(counts, zeros ? zerosKinds : wear ? wearKinds : manyLogs ? manyLogsKinds : kinds),
  },
  values,
)
