/** `npm run test:model`: plays many seeds of the model test. test/model/README.md describes the options. */
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { operations } from './operations/index.ts'
import { Pairs } from './pairs.ts'
import { Tally } from './recovery/tally.ts'
import { report, runJob } from './runner.ts'
import type { Scenario } from './scenario.ts'

process.env['NODE_COMPILE_CACHE'] ??= join(import.meta.dirname, '../../node_modules/.cache/node')

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '100' },
    first: { type: 'string', default: '1' },
    seed: { type: 'string', multiple: true },
    scenario: { type: 'string' },
    jobs: { type: 'string', default: '2' },
    only: { type: 'string' },
    except: { type: 'string' },
    without: { type: 'string', default: '' },
    recovery: { type: 'boolean', default: false },
    real: { type: 'boolean', default: false },
    shrink: { type: 'string' },
    verbose: { type: 'boolean', default: false },
  },
})
const { real, recovery, shrink, verbose } = values
const runs =
  values.scenario !== undefined
    ? [JSON.parse(values.scenario) as Scenario]
    : (values.seed?.map(Number) ?? Array.from({ length: Number(values.seeds) }, (_, i) => Number(values.first) + i))
/** Runs per process. A new process is slow to start, and an old one uses more memory. */
const batchSize = Math.min(100, Math.ceil(runs.length / Number(values.jobs)))
const waiting: (number | Scenario)[] = [...runs]
const [only, except] = [values.only?.split(','), values.except?.split(',')]
const pairs = new Pairs((only ?? Object.keys(operations)).filter((name) => except?.includes(name) !== true))
const tally = new Tally()
let [passed, failed] = [0, 0]
const fast = { all: 0, withBase: 0, altered: 0 }

async function work(_: unknown, lane: number): Promise<void> {
  while (waiting.length > 0) {
    const job = {
      runs: waiting.splice(0, batchSize),
      lane: [lane, Number(values.jobs)] as const,
      real,
      recovery,
      shrink,
      verbose,
      without: values.without.split(','),
      only,
      except,
    }
    for await (const result of runJob(job)) {
      if (recovery) tally.add(result)
      else pairs.add(result.taken)
      for (const kind of ['all', 'withBase', 'altered'] as const) fast[kind] += result.fastRestores[kind]
      if (result.failures.length === 0) passed++
      else {
        failed++
        console.log(`${report(result, real)}\n`)
      }
      if ((passed + failed) % (real ? 1 : 10) === 0) console.error(`${passed + failed} of ${runs.length} …`)
    }
  }
}

await Promise.all(Array.from({ length: Number(values.jobs) }, work))
if (recovery) console.log(tally.report())
else {
  if (values.scenario === undefined && values.seed === undefined) console.log(pairs.report())
  console.log(`Restores with --fast: ${fast.all}, with a base: ${fast.withBase}, with an altered one: ${fast.altered}`)
}
console.log(`${real ? 'With real processes' : 'On virtual time'}: ${passed} passed, ${failed} failed`)
process.exitCode = failed === 0 && passed > 0 ? 0 : 1
