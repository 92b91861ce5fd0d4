/**
 * Three sites report the latencies of their requests. They can only write, the servers add what they cannot read, and an analyst
 * gets exact statistics by site. Meanwhile the key is rotated and a site is revoked. Anybody can audit the log afterwards.
 *
 *     npx node examples/statistics.ts
 */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { CipherlogError } from 'cipherlog'
import { defineSchema, open } from 'cipherlog/app'
import { openOwnLog } from './own-log.ts'

const sites = ['oslo', 'lisbon', 'vienna'] as const
const schema = defineSchema({
  namespaces: {
    requests: {
      machine: 'statistics',
      measures: {
        latency: { min: 0, max: 60_000, decimals: 1, unit: 'ms', buckets: [50, 100, 250, 500, 1000] },
        size: { min: 0, max: 100_000, unit: 'kB' },
      },
      groups: { site: sites, status: [200, 500, '*'] },
      related: ['latency', 'size'],
    },
  },
  clients: {
    oslo: { write: ['requests'] },
    lisbon: { write: ['requests'] },
    vienna: { write: ['requests'] },
    analyst: { read: ['requests'] },
  },
})

/** Made-up requests of a day. Each takes 0.5 ms for a kilobyte, and a site adds a delay of its own. */
function* requestsOf(site: (typeof sites)[number], count: number) {
  for (let i = 0; i < count; i++) {
    const size = (i * i) % 1999
    const hasFailed = i % 100 === 0
    const latency = hasFailed ? null : 20 * (1 + sites.indexOf(site)) + size / 2
    yield { site, status: hasFailed ? 500 : 200, size, latency }
  }
}

await using own = await openOwnLog({})
const { cipherlog, folder } = own

// An operator applies the schema, and gives each client its secret. Your application would have the schema in such a file.
const file = join(folder, 'schema.mjs')
await writeFile(file, `export default ${JSON.stringify(schema)}`)
const connect = async (as: (typeof sites)[number] | 'analyst') =>
  open(schema, { secret: await cipherlog('apply', file, '--secret', as) })
await using oslo = await connect('oslo')
await using lisbon = await connect('lisbon')
await using vienna = await connect('vienna')
await using analyst = await connect('analyst')
const apps = { oslo, lisbon, vienna }

// All rows of a call are one contribution. The key makes it safe to repeat a call whose answer was lost.
const report = (site: keyof typeof apps, day: string) =>
  apps[site].statistics('requests').add(requestsOf(site, 10_000), { cell: day, idempotencyKey: day })
const outcome = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'success',
    (error: unknown) => {
      if (error instanceof CipherlogError) return error.code
      throw error
    },
  )

for (const site of sites) await report(site, 'monday')
console.log('oslo reads:', await outcome(oslo.statistics('requests').read()))

await cipherlog('keys', 'rotate', 'requests')
console.log('oslo repeats monday, as a duplicate:', (await report('oslo', 'monday')).duplicate)

await cipherlog('clients', 'revoke', 'vienna', '--reason', 'site closed')
for (const site of sites) console.log(`${site} reports tuesday:`, await outcome(report(site, 'tuesday')))

const all = await analyst.statistics('requests').read()
console.log(`${all.rows} rows from ${all.contributions} contributions`)
for (const [site, summary] of all.by('site')) {
  const { count, missing, sum, quantile } = summary.of('latency')
  const { intercept, slopes } = summary.regression('latency', ['size'])!
  console.log(
    `${site}: ${count} latencies and ${missing} failures, ${sum} ms in all, 95 % up to ${quantile(0.95)!.max} ms`,
  )
  console.log(`  latency = ${intercept} + ${slopes[0]} × size`)
}
console.log(await cipherlog('read', 'requests', '--schema', file, '--cell', 'tuesday'))

// The audit needs no secret. It adds all ciphertexts again, and compares the sums with those that the nodes have signed.
const audit = await cipherlog('audit', 'verify', own.log.replicas.preferred, '--json')
console.log('the audit finds the log valid:', (JSON.parse(audit) as { valid: boolean }).valid)
