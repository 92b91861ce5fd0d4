/**
 * A queue of sealed jobs, as an application's own state machine (machines/queue.ts). The replicas grant each job to one
 * worker at a time, and take it back when its lease ends.
 *
 *     npx node examples/jobs.ts
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { loadMachine } from 'cipherlog/server'
import type Queue from './machines/queue.ts'
import { openOwnLog } from './own-log.ts'

// The nodes that this example starts load the machines of this folder.
const folder = join(import.meta.dirname, 'machines')
process.env['CIPHERLOG_MACHINES_DIR'] = folder
const file = join(folder, 'queue.ts')
await using own = await openOwnLog({}, async ({ cipherlog }) => {
  await cipherlog('namespaces', 'create', 'jobs', '--machine', file)
})
const { log } = own

const queue = await loadMachine<typeof Queue>(file)
const jobs = log.machine<typeof Queue, { to: string }>('jobs', queue)
await jobs.call('add', 'mail-1', { value: { to: 'ada@example.org' } })
console.log('add it again:', (await jobs.call('add', 'mail-1', { value: { to: 'eve@example.org' } })).refused)

// A worker takes the job and dies. The next one gets it when the lease has ended.
await jobs.call('lease', 'mail-1', { args: 1_000 })
while ((await jobs.call('lease', 'mail-1', { args: 60_000 })).refused === 'leased') await sleep(300)

for await (const { name, state, value } of jobs.list()) {
  console.log(`${name}: attempt ${state.attempts}, to ${value?.to}`)
  await jobs.call('finish', name)
}
console.log('left:', await jobs.get('mail-1'))
