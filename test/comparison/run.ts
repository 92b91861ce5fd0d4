/** `npm run test:compare`. It ends with 1 if an answer differs without an upgrade step. README.md describes it. */
import { parseArgs } from 'node:util'
import { seed } from '@cipherlog/testkit/seed'
import { compare, describeFault } from './compare.ts'
import { leftOut, linesLeftOut } from './manuals.ts'
import { record } from './record.ts'

const { only } = parseArgs({ options: { only: { type: 'string', default: '' } } }).values

const recording = await record(new RegExp(only))
const count = recording.checkout.length
if (count === 0) throw new RangeError(`No program matches "${only}". Some run only with CIPHERLOG_LONG_TESTS=1.`)
if (only === '') {
  for (const [files, reason] of Object.entries(leftOut)) console.log(`Left out: ${files}. ${reason}`)
  console.log(`Left out: bash blocks, and the commands that match ${linesLeftOut}.\n`)
}
const { faults } = compare(recording)
for (const fault of faults) console.log(`${describeFault(fault)}\n`)
console.log(`Seed ${seed}: ${count} answers, ${faults.length} differences without an upgrade step.`)
process.exitCode = faults.length === 0 ? 0 : 1
