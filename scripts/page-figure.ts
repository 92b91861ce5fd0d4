/**
 * Writes docs/figures/page.png: the page of a node, as the README's cluster shows it after a minute of writes. It takes the
 * picture once the page says that the cluster is healthy, so run it while the machine has little else to do.
 *
 *     npm run page && node scripts/page-figure.ts [FIRST-PORT]
 */
import { fileURLToPath } from 'node:url'
import { setTimeout as sleep } from 'node:timers/promises'
import { createCluster } from '@cipherlog/cli/cluster'
import { startBrowser } from '../test/support/browser.ts'
import { createKv, startProcesses } from '../test/integration/processes.ts'

const picture = fileURLToPath(new URL('../docs/figures/page.png', import.meta.url))
const basePort = Number(process.argv[2] ?? 7101)
const writingMs = 60_000
/** Time for the disks of a busy machine to become fast again. */
const healthyMsMax = 600_000

const cluster = await startProcesses({
  create: (directory, options) => createCluster(directory, { ...options, name: 'example.org/shop', basePort }),
})
const browser = await startBrowser()
try {
  await createKv(cluster, 'orders')
  const orders = cluster.log.kv('orders')
  let isWriting = true
  const writing = (async () => {
    // The rate of writes varies, as with real customers.
    for (let n = 0; isWriting; n++) {
      await orders.put(`order-${n}`, { total: n })
      await sleep(30 + 25 * Math.sin(n / 60))
    }
  })()
  const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 1040, height: 780 } })
  await page.goto(cluster.profile.endpoints[0]!)
  await sleep(writingMs)
  await page.getByRole('heading', { name: 'The cluster is healthy' }).waitFor({ timeout: healthyMsMax })
  await page.screenshot({ path: picture })
  isWriting = false
  await writing
} finally {
  await browser.close()
  await cluster.close()
}
