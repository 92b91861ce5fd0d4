/** Runs in each worker of the test runner, before each file. */
import { readFileSync } from 'node:fs'
import { seed } from '@cipherlog/testkit/seed'
import * as fc from 'fast-check'
import { afterAll } from 'vitest'
import { useOwnPorts } from './ports.ts'

/** No project has more workers. */
const workersMax = 4

useOwnPorts(Number(process.env['VITEST_POOL_ID']), workersMax)

// Without this, each property would draw a seed of its own.
fc.configureGlobal({ seed })

// For scripts/test-times.ts. Only Linux tells a process what its children have used.
if (process.platform === 'linux') {
  const before = cpuMs()
  afterAll(({}, { meta }) => void Object.assign(meta, { cpuMs: cpuMs() - before }))
}

/** The processor time of this process, and of the children that it has waited for: fields 14 to 17 in proc_pid_stat(5). */
function cpuMs(): number {
  const fields = readFileSync('/proc/self/stat', 'utf8').split(') ').at(-1)!.split(' ')
  return 10 * fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks), 0)
}
