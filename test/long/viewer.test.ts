/** The viewer with 100,000 events in real Chromium, and with more than it shows. */
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import { expect, test } from 'vitest'
import { hasBrowser } from '../support/browser.ts'
import { savedRows, startViewer, untilCount } from '../support/viewer.ts'

describeUnless(needs('Chromium', hasBrowser))('the viewer', () => {
  test(
    'verifies 100,000 events with progress, and then searches, pages and saves them',
    { timeout: 900_000 },
    async () => {
      await using viewer = await startViewer()
      const events = viewer.own.log.log('events', { partition: 'large' })
      const append = (i: number) =>
        events.append(
          { action: i % 4 === 0 ? 'login' : 'view', target: `report-${i}.pdf` },
          { tags: { actor: `user-${i % 1000}` } },
        )
      const first = await append(0)
      for (let from = 1; from < 100_000; from += 2439)
        await Promise.all(Array.from({ length: 2439 }, (_, i) => append(from + i)))
      const page = await viewer.open()
      page.setDefaultTimeout(600_000)
      await viewer.receive(page, await viewer.filesOf('large', first))
      await page.evaluate(`globalThis.steps = new Set()
      new MutationObserver(() => steps.add(document.querySelector('progress[aria-label="Comparing the records"]')?.value))
        .observe(document.body, { subtree: true, attributes: true })`)
      console.time('verifying')
      await viewer.verify(page)
      console.timeEnd('verifying')
      expect(await page.evaluate('steps.size')).toBeGreaterThan(3)
      await untilCount(page, '100,000 events')
      await page.getByRole('button', { name: 'Next' }).last().press('Enter')
      await page.getByText('report-99949.pdf').waitFor()
      expect(await page.locator('tr.event').count()).toBe(50)
      console.time('saving')
      expect(new Set((await savedRows(page)).map((row) => row['target'])).size).toBe(100_000)
      console.timeEnd('saving')
      console.time('searching')
      await page.getByLabel('Search').fill('login user-996')
      await untilCount(page, '100 of 100,000 events')
      console.timeEnd('searching')
      expect(viewer.complaints).toEqual([])
    },
  )

  test('gives its verdict and names the command if the events need too much memory', async () => {
    await using viewer = await startViewer()
    const append = () =>
      viewer.own.log.log('events', { partition: 'heavy' }).append(Array.from({ length: 250_000 }, () => 0))
    const first = await append()
    for (let i = 0; i < 25; i++) await append()
    const page = await viewer.open()
    page.setDefaultTimeout(600_000)
    await viewer.receive(page, await viewer.filesOf('heavy', first))
    await viewer.verify(page)
    await page.getByText('cipherlog audit export').waitFor()
    expect(await page.getByRole('table').count()).toBe(0)
  })
})
