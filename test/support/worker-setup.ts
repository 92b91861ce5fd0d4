/** Runs in each worker of the test runner, before each file. */
import { seed } from '@cipherlog/testkit/seed'
import fc from 'fast-check'
import { useOwnPorts } from './ports.ts'

/** No project has more workers. */
const workersMax = 4

useOwnPorts(Number(process.env['VITEST_POOL_ID']), workersMax)

// Without this, each property would draw a seed of its own.
fc.configureGlobal({ seed })
