/** Runs in each worker of the test runner, before each file. */
import { useOwnPorts } from './ports.ts'

/** No project has more workers. */
const workersMax = 4

useOwnPorts(Number(process.env['VITEST_POOL_ID']), workersMax)
