/**
 * The whole-system simulator from the command line: `npm run test:sim -- …`, with the arguments of seeds.ts and
 * `--many-logs`, for clusters that get many logs, `--long`, for faults that last longer, and `--wear`, for rotting trails,
 * rolling restarts, full disks and wrong clocks.
 *
 * From `kindsExpectedFrom` seeds on it also fails if some kind of fault or work never happened.
 */
import { parseArgs } from 'node:util'
import { runSimulation, type SimulationResult } from '@cipherlog/testkit/simulation'
import { kinds, manyLogsKinds, missingKinds, wearKinds } from './kinds.ts'
import { runSeeds, seedOptions } from './seeds.ts'

/** Fewer seeds may by chance lack a kind. */
const kindsExpectedFrom = 100

const { values } = parseArgs({
  options: {
    ...seedOptions,
    'many-logs': { type: 'boolean' },
    wear: { type: 'boolean', default: false },
    long: { type: 'boolean', default: false },
  },
})
const { 'many-logs': manyLogs, long, wear } = values
await runSeeds<SimulationResult>(
  {
    run: (seed) => runSimulation(seed, { ...(manyLogs && { manyLogs }), long, wear }),
    describe: ({ replicas, virtualMs, events, digest }) =>
      `${replicas} replicas, ${virtualMs} ms of virtual time, ${events} events, ${digest}`,
    replay: `npm run test:sim --${manyLogs ? ' --many-logs' : ''}${long ? ' --long' : ''}${wear ? ' --wear' : ''}`,
    seedsDefault: 20,
    missing: (counts, seeds) =>
      seeds < kindsExpectedFrom ? [] : missingKinds(counts, wear ? wearKinds : manyLogs ? manyLogsKinds : kinds),
  },
  values,
)
