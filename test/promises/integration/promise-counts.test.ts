/**
 * The promises that one put and one get create in the SDK, the leader and a follower. Every layer and every queue on
 * the way adds some. The nodes' clocks stand still during the count, so that their ticks and batches add none, however
 * slow the machine is.
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promiseHooks } from 'node:v8'
import { expect, test } from 'vitest'
import { metricsPage } from '../../../bench/metrics-page.ts'
import { createKv, startProcesses } from '../../integration/processes.ts'

/** About 15 % above the counts. Lower a limit when the way gets shorter, and raise one only for a reason. */
const promisesMax = {
  put: { sdk: 31, leader: 64, follower: 44 },
  get: { sdk: 54, leader: 23, follower: 2 },
}

type Counts = (typeof promisesMax)['put']

const calls = 60
const counter = `--import=${import.meta.resolve('../../support/programs/count-promises.js')}`

test('a put and a get create no more promises than their limits allow', async ({ onTestFinished }) => {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-counts-'))
  onTestFinished(() => rm(folder, { recursive: true, force: true }))
  const socketOf = ({ number }: { readonly number: number }): string => join(folder, String(number))
  const nodeOptions = `NODE_OPTIONS=${process.env['NODE_OPTIONS'] ?? ''} ${counter}`
  const cluster = await startProcesses({
    startWith: (node) => ['env', nodeOptions, `PROMISE_COUNT_SOCKET=${socketOf(node)}`],
  })
  onTestFinished(() => cluster.close())
  await createKv(cluster, 'notes')
  const notes = cluster.log.kv<number>('notes')
  let own = 0
  const stopCounting = promiseHooks.onInit(() => own++) as () => void
  onTestFinished(stopCounting)
  const ofNodes = (command: 'count' | 'stop' | 'go') =>
    Promise.all(cluster.nodes.map(async (node) => Number(await text(connect(socketOf(node)).end(command)))))

  const count = async (call: (n: number) => Promise<unknown>): Promise<Counts> => {
    const sdk: number[] = []
    const nodes = cluster.nodes.map((): number[] => [])
    let before = await ofNodes('stop')
    for (let n = 0; n < calls; n++) {
      const ownBefore = own
      await call(n)
      sdk.push(own - ownBefore)
      const after = await ofNodes('count')
      nodes.forEach((counts, i) => counts.push(after[i]! - before[i]!))
      before = after
    }
    await ofNodes('go')
    const pages = await Promise.all(cluster.profile.endpoints.map(metricsPage))
    const leader = pages.findIndex((page) => /^cipherlog_is_leader 1$/m.test(page))
    const followers = nodes.filter((_, i) => i !== leader)
    return { sdk: usual(sdk), leader: usual(nodes[leader]!), follower: Math.max(...followers.map(usual)) }
  }

  const put = await count((n) => notes.put(`name ${n}`, n))
  await (await notes.put('last', 0)).receipt({ published: true })
  // The first read of a value also proves its bundle.
  for (let n = 0; n < calls; n++) expect((await notes.get(`name ${n}`))?.value).toBe(n)
  const get = await count((n) => notes.get(`name ${n}`))

  const counted = { put, get }
  const over = (['put', 'get'] as const).flatMap((call) =>
    (['sdk', 'leader', 'follower'] as const).flatMap((part) =>
      counted[call][part] > promisesMax[call][part] ? [`${call} in the ${part}`] : [],
    ),
  )
  const message = `counted ${JSON.stringify(counted)}, limits ${JSON.stringify(promisesMax)}`
  expect(over, message).toEqual([])
  expect(Math.min(put.sdk, put.leader, get.sdk, get.leader), message).toBeGreaterThan(0)
})

/** The lower quartile. A late follower does the work of one call during the next, and the SDK's timers keep running. */
function usual(counts: readonly number[]): number {
  return counts.toSorted((a, b) => a - b)[Math.floor(counts.length / 4)]!
}
