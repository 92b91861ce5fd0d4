/** Runs a job in a process of its own, because virtual time takes over the timers of a whole process. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Job, Result } from './worker.ts'

/** @throws if the process ends before it has a result for each run. */
export async function* runJob(job: Pick<Job, 'runs'> & Partial<Job>): AsyncGenerator<Result> {
  const whole: Job = { real: false, verbose: false, without: [], ...job }
  const mutant = process.env['CIPHERLOG_MUTANT'] ? ['--import', import.meta.resolve('../simulation/mutate.ts')] : []
  const child = spawn(
    process.execPath,
    [
      '--max-semi-space-size=64',
      '--disable-warning=loss-accepted',
      ...mutant,
      join(import.meta.dirname, 'worker.ts'),
      JSON.stringify(whole),
    ],
    {
      stdio: ['ignore', 'pipe', 'inherit'],
      // The bundled commands of the integration tests would hide the modules that have stand-ins.
      env: { ...process.env, NODE_OPTIONS: '', ...(whole.real ? {} : { UV_THREADPOOL_SIZE: '1' }) },
    },
  )
  const ended = once(child, 'exit')
  let count = 0
  try {
    for await (const line of createInterface(child.stdout)) {
      if (!line.startsWith('result ')) console.log(line)
      else yield (count++, JSON.parse(line.slice('result '.length)) as Result)
    }
    const [code] = (await ended) as [number | null]
    if (count < job.runs.length)
      throw new Error(`The model test ended with ${code} in ${JSON.stringify(job.runs[count])}.`)
  } finally {
    child.kill()
    await ended
  }
}

/** For people: what failed, the steps, and the command that plays them again. */
export function report({ seed, scenario, failures }: Result, real = false): string {
  const who = seed === undefined ? 'The scenario' : `Seed ${seed}`
  const distinct = failures.filter(({ kind }, i) => failures.findIndex((each) => each.kind === kind) === i)
  const steps = scenario.steps.map(
    ({ op, ...args }) =>
      `  ${op} ${Object.entries(args)
        .map(([name, value]) => `${name}=${JSON.stringify(value)}`)
        .join(' ')}`,
  )
  const rules = scenario.rules === undefined ? '' : ` under rules ${scenario.rules}`
  return [
    ...distinct.map(({ at, steps, message }) => `${who} failed at "${at}" (step ${steps}): ${message}`),
    `Steps on ${scenario.nodes} node(s)${rules}${scenario.smallLists === true ? ' with small lists' : ''}:`,
    ...steps,
    `npm run test:model -- ${real ? '--real ' : ''}--scenario '${JSON.stringify(scenario)}'`,
  ].join('\n')
}
