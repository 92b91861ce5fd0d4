/** The log, the namespaces, the charts and the map of the page, in Chromium, against what a real cluster was sent. */
import { run } from '@cipherlog/cli'
import { Keyring } from '@cipherlog/client'
import { listGroups } from '@cipherlog/operator'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { expect, onTestFinished } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { buildPage } from '../../scripts/pack/page.ts'
import { createKv, passphrase, startProcesses } from '../integration/processes.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'

const hostile = '<img src=x>'

testUnless(needs('Chromium', hasBrowser))('the page shows what was written', async () => {
  const [cluster, browser] = await Promise.all([startProcesses(), startBrowser(), buildPage()])
  onTestFinished(() => browser.close())
  onTestFinished(() => cluster.close())
  const { log, operator } = cluster
  for (const name of ['orders', 'notes']) await createKv(cluster, name)
  await operator.addClient({
    label: hostile,
    grants: [{ namespaces: 'notes', operations: ['put'] }],
    keyring: new Keyring(),
  })
  const orders = log.kv('orders')
  const write = (from: number) =>
    Promise.all(Array.from({ length: 20 }, (_, i) => orders.put(`order ${from + i}`, 'x'.repeat(10_000))))
  const serving = async () => (await listGroups(log)).filter(({ successors }) => successors.length === 0)

  // The root log, a group that ends, and its successors each get a third of the orders.
  await write(0)
  await log.kv('notes').put('erased', 1)
  await log.kv('notes').erase('erased')
  await operator.enableGroups()
  await operator.setPlacement({ paused: true })
  await write(20)
  const io = testIo({ CIPHERLOG_DIR: cluster.directory, CIPHERLOG_PASSPHRASE: passphrase })
  expect(await run(['cluster', 'groups', 'split', (await serving())[0]!.group], io)).toBe(0)
  await write(40)
  await expect(orders.put('order 1', 0, { ifAbsent: true })).rejects.toMatchObject({ code: 'ERR_REJECTED_CHANGED' })

  const [address] = cluster.profile.endpoints
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  const errors: unknown[] = []
  page.on('pageerror', (error) => errors.push(error))
  const go = (fragment: string) => page.evaluate(`location.hash = '${fragment}'`)
  const button = (name: string) => page.getByRole('button', { name }).first()
  const rows = page.getByRole('list', { name: 'Records' }).locator('summary')
  const shown = async (): Promise<string[]> => {
    await button('Refresh').waitFor()
    return rows.allInnerTexts()
  }
  const countOf = (texts: readonly string[], what: string): number => texts.filter((text) => text.includes(what)).length

  await page.goto(`${address!}/#log/namespace=orders`)
  // A search ends at the checkpoints that were verified when it began, so it is repeated until it has all writes.
  const countAndRefresh = async (): Promise<number[]> => {
    const all = await shown()
    if (all.length === 50) {
      await button('Older').click()
      await page.getByText('the last ones').first().waitFor()
      all.push(...(await shown()))
    }
    await button('Refresh').click()
    return [countOf(all, 'put in orders'), countOf(all, 'rejected'), countOf(all, 'in notes')]
  }
  await expect.poll(countAndRefresh, { interval: 2000 }).toEqual([61, 1, 0])
  // Values are padded, so the length of a ciphertext comes from the verified record of a put.
  const put = page.locator('.found li', { hasText: 'put in orders' }).last()
  const bytes = Number(/([\d,]+) bytes, SHA/.exec((await put.textContent())!)![1]!.replace(',', ''))
  await page.locator('select[name=verdict]').selectOption('rejected')
  await expect.poll(shown).toEqual([expect.stringContaining('The value did not match its condition')])
  expect(new URL(page.url()).hash).toBe('#log/namespace=orders&verdict=rejected')
  const time = (await rows.locator('time').innerText()).replace(' ', 'T')
  await go('log/namespace=notes')
  await expect.poll(async () => countOf(await shown(), 'put in notes')).toBe(1)
  await go(`log/verdict=changed&from=${time}&until=${time}`)
  await expect.poll(shown).toEqual([expect.stringContaining('rejected')])
  await go('log/until=2020-01-01T00:00')
  await expect.poll(shown).toEqual([])
  await go('log/verdict=applied')
  await expect.poll(shown).toHaveLength(50)
  const client = await page.getByRole('option', { name: hostile }).getAttribute('value')
  await page.locator('select[name=client]').selectOption(client)
  await expect.poll(shown).toEqual([])
  expect(await page.locator('img').count()).toBe(0)

  await go('cluster')
  const cards = page.locator('.map > li')
  await expect.poll(() => cards.locator('.leader').count()).toBe(2)
  const groups = (await serving()).map(({ group }) => group.slice(0, 8))
  expect(await cards.count()).toBe(3)
  for (const card of await cards.all()) expect(await card.locator('code').allInnerTexts()).toEqual(groups)

  // The charts have the writes from before the page was opened.
  const chart = page.getByRole('slider', { name: 'Commands' })
  const peak = async (): Promise<number> => {
    const rates: number[] = []
    for (const key of ['End', ...Array.from({ length: 12 }, () => 'ArrowLeft')]) {
      await chart.press(key)
      rates.push(Number(/Applied ([\d.]+)/.exec((await chart.getAttribute('aria-valuetext'))!)?.[1] ?? 0))
    }
    return Math.max(...rates)
  }
  await expect.poll(peak).toBeGreaterThan(0.5)
  // A sample spans ten seconds. The 60 puts, key events and entries of groups count once, and not once for each replica.
  expect(await peak()).toBeLessThan(12)

  // After a restart the nodes count their trails again.
  await go('namespaces')
  const cell = (head: string) => page.getByRole('row', { name: /^orders/ }).locator(`[data-head=${head}]`)
  await expect.poll(() => cell('Size').innerText()).toBe(`${Math.round((60 * bytes) / 1000)} kB`)
  expect(parseFloat(await cell('Rate').innerText())).toBeGreaterThan(0)
  const commands = await cell('Commands').innerText()
  await cluster.stopNodes()
  await Promise.all([1, 2, 3].map((node) => cluster.start(node)))
  await page.reload()
  await expect.poll(() => cell('Commands').innerText()).toBe(commands)

  // A proxy may hide both routes.
  await page.route(/\/(history|namespaces)$/, (route) =>
    route.fulfill({ status: 404, headers: { 'access-control-allow-origin': '*' } }),
  )
  await page.reload()
  await page.getByText('3 of 3 nodes sent no usable answer').waitFor()
  expect(await cell('Type').innerText()).toBe('key-value store')
  expect(errors).toEqual([])
})
