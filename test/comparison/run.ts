/** `npm run test:compare`. It ends with 1 if an answer differs without a reason. README.md describes it. */
import { parseArgs } from 'node:util'
import { seed } from '@cipherlog/testkit/seed'
import { compare, describeFault } from './compare.ts'
import { leftOut, linesLeftOut } from './manuals.ts'
import { packages, record } from './record.ts'

const { candidate, only } = parseArgs({
  options: { candidate: { type: 'string', default: 'checkout' }, only: { type: 'string', default: '' } },
}).values
if (packages.indexOf(candidate) < 1) throw new RangeError(`--candidate takes ${packages.slice(1).join(' or ')}.`)

const recording = await record(candidate, new RegExp(only))
const count = recording.get(candidate)!.length
if (count === 0) throw new RangeError(`No program matches "${only}". Some run only with CIPHERLOG_LONG_TESTS=1.`)
if (only === '') {
  for (const [files, reason] of Object.entries(leftOut)) console.log(`Left out: ${files}. ${reason}`)
  console.log(`Left out: bash blocks, and the commands that match ${linesLeftOut}.\n`)
}
const { faults } = compare(recording, candidate)
for (const fault of faults) console.log(`${describeFault(fault)}\n`)
console.log(`${candidate}, seed ${seed}: ${count} answers, ${faults.length} differences without a reason.`)
process.exitCode = faults.length === 0 ? 0 : 1
