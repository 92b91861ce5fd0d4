/**
 * The simulator of the bare core from the command line: `node test/simulation/core.ts …`, with the arguments of seeds.ts
 * and `--long`, for larger clusters and several phases. `--seed S --trace` prints all that happened under one seed.
 */
import { runRaftSeed } from '@cipherlog/testkit'
import { parseArgs } from 'node:util'
import { runSeeds, seedOptions, type SeedResult } from './seeds.ts'

const { values } = parseArgs({
  options: { ...seedOptions, long: { type: 'boolean', default: false }, trace: { type: 'boolean', default: false } },
})
const scale = values.long ? 'long' : 'short'
/** Lines of the trace of a failure. */
const traceMax = 60

await runSeeds<SeedResult>(
  {
    run,
    describe: () => `the bare core, ${scale}`,
    replay: `node test/simulation/core.ts${values.long ? ' --long' : ''}`,
    seedsDefault: 200,
    missing: () => [],
  },
  values,
)

function run(seed: number): SeedResult {
  try {
    return { seed, counts: { ...runRaftSeed(seed, scale, values.trace ? { trace: (line) => console.log(line) } : {}) } }
  } catch (error) {
    return { seed, counts: {}, failure: { message: String(error), trace: traceOf(seed).slice(-traceMax) } }
  }
}

/** Runs a seed again to record its trace up to the failure. Normal runs record none. */
function traceOf(seed: number): string[] {
  const lines: string[] = []
  try {
    runRaftSeed(seed, scale, { trace: (line) => lines.push(line) })
  } catch {
    // This is the failure that is being traced.
  }
  return lines
}
