/** What the viewer trusts, and how it judges files by it. Every file is really dropped, on a page that was opened from a disk. */
import { cp, mkdir, readFile, writeFile } from 'node:fs/promises'
import { encodeTrustPolicy } from '@cipherlog/registry'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import type { Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { testWorld } from '../../packages/client/src/fixtures/test-world.fixture.ts'
import { dropOn, hasBrowser } from '../support/browser.ts'
import { savedRows, startViewer, trustedOn, untilCount, untilVerdict } from '../support/viewer.ts'

const policy = 'trust-policy.cbor'
const own = ['acme.receipt', 'acme.bundle']
const unexpected = 'This is not the export that you expect'
const unchanged = 'This log is unchanged, and follows its rules'

const press = (page: Page, name: string) => page.getByRole('button', { name, exact: true }).press('Enter')
const until = (page: Page, text: string) => page.getByRole('main').getByText(text).first().waitFor()
const untilEvents = (page: Page) => untilCount(page, '12 events')
const headlinesOn = (page: Page) => page.getByRole('heading', { level: 1 }).allInnerTexts()

async function untilRefused(page: Page): Promise<void> {
  await untilVerdict(page, unexpected)
  expect(await page.getByRole('table').count()).toBe(0)
}

async function untilComplete(page: Page): Promise<void> {
  await press(page, 'Check against the log')
  await page.locator('.summary.good').getByText('complete against this trail').waitFor()
}

describeUnless(needs('Chromium', hasBrowser))('the viewer', () => {
  let viewer: Awaited<ReturnType<typeof startViewer>>

  beforeAll(async () => {
    viewer = await startViewer()
    const { at } = viewer
    const { log, cipherlog } = viewer.own
    for (const partition of ['acme', 'globex']) {
      const events = log.log('events', { partition })
      const first = await events.append({ action: 'sign up' })
      const wide = Object.fromEntries(Array.from({ length: 12 }, (_, i) => [`field${i}`, `a value of ${partition}`]))
      for (let i = 0; i < 10; i++) await events.append({ action: i < 3 ? 'log in' : 'view', ...wide })
      await events.append('plain words')
      await viewer.filesOf(partition, first, true)
      await writeFile(at(`${partition}.disclosure`), await log.disclose(first.position))
    }
    await cipherlog('backup', at('backup'))

    await using other = await (await testWorld()).connect()
    const written = await other.kv('orders').put('1', 1)
    const [receipt, bundle, exported] = await Promise.all([...own, 'acme.jsonl'].map((name) => readFile(at(name))))
    for (const [name, content] of Object.entries({
      'other.cbor': encodeTrustPolicy(other.trustPolicy),
      'other.receipt': (await written.receipt()).bytes,
      'README.txt': 'Thank you for your order.',
      'changed.bundle': bundle!.with(-1, bundle!.at(-1)! ^ 1),
      'changed.receipt': receipt!.with(40, receipt![40]! ^ 1),
      'cut.receipt': receipt!.subarray(0, -20),
      'mailed.receipt': Buffer.concat([receipt!, Buffer.from('\r\n')]),
      'utf-16.jsonl': Buffer.from(`\ufeff${exported!.toString()}`, 'utf16le'),
      'first-byte.jsonl': exported!.with(0, 0x5b),
    }))
      await writeFile(at(name), content)
    for (const [folder, names] of Object.entries({ mail: [policy, ...own, 'acme.jsonl'], photos: ['README.txt'] })) {
      await mkdir(at(folder))
      for (const name of names) await cp(at(name), at(`${folder}/${name}`))
    }
  })
  afterEach(() => expect(viewer.complaints.splice(0)).toEqual([]))
  afterAll(() => viewer?.[Symbol.asyncDispose]())

  test('takes a file in the margin, and a folder on the marked area', async () => {
    await using page = await viewer.open({ viewport: { width: 1600, height: 1200 } }, [])
    await page.evaluate(`Object.assign(document.body.appendChild(document.createElement('i')).style,
      { position: 'fixed', inset: '50% 0 0 95%' })`)
    await dropOn(page.locator('body > i'), [viewer.at(policy)])
    expect(await trustedOn(page)).toEqual([policy])
    await dropOn(page.locator('.drop h2'), [viewer.at('backup')])
    await untilVerdict(page, unchanged)
  })

  test('needs one kept file and one received file, and forgets the first only when the user removes it', async () => {
    await using page = await viewer.open({}, ['acme.disclosure'])
    await viewer.drop(page, 'acme.jsonl')
    await untilEvents(page)
    await page.locator('.summary.good', { hasText: 'Events 1 to 12, and none is missing' }).waitFor()
    expect(await page.getByRole('main').innerText()).not.toMatch(
      /Anyone can create|Only the file|rules 5|policy chain/i,
    )
    await viewer.drop(page, 'backup')
    await untilComplete(page)

    await press(page, 'Check something else')
    await page.reload()
    expect(await page.evaluate('JSON.stringify(localStorage)')).toBe('{}')
    await viewer.drop(page, 'globex.jsonl')
    await untilRefused(page)
    await press(page, 'Remove acme.disclosure')
    await untilEvents(page)
    expect(await page.locator('.summary.warning').innerText()).toContain('Anyone can create a cluster')
  })

  test('keeps the policy of one cluster when the user connects to another', async () => {
    await using page = await viewer.open({}, ['other.cbor'])
    const { host } = new URL(viewer.own.log.replicas.preferred)
    await page.getByLabel('Address', { exact: true }).fill(`${host}/#audit`)
    await press(page, 'Check it')
    await until(page, 'This is not the cluster that you trust.')
    await page.getByRole('link', { name: 'Cluster' }).click()
    await page.getByLabel('Node address').fill(`http://${host}`)
    await press(page, 'Connect')
    expect(await page.evaluate('node.validationMessage')).toContain(`try https://${host}`)
    await page.getByLabel('Node address').fill(host)
    await press(page, 'Connect')
    await page.getByRole('button', { name: 'Trust this cluster from now on' }).waitFor()
    await page.getByRole('link', { name: 'Audit' }).click()
    await press(page, 'Check it')
    await until(page, 'This is not the cluster that you trust.')
    expect(await trustedOn(page)).toEqual(['other.cbor'])
  })

  test('keeps the id of a receipt after “Check something else”, after a lone receipt, and against another tenant', async () => {
    await using page = await viewer.open({}, [policy, ...own])
    await viewer.drop(page, 'acme.jsonl')
    await untilEvents(page)
    await press(page, 'Check something else')
    await viewer.drop(page, 'globex.jsonl')
    await untilRefused(page)

    await viewer.drop(page, 'globex.receipt')
    await viewer.keep(page, 'acme.receipt')
    await untilRefused(page)

    await viewer.drop(page, 'globex.jsonl', 'globex.receipt', 'globex.bundle')
    await untilRefused(page)
    await until(page, 'Not trusted: globex.receipt.')
    await viewer.keep(page, 'globex.disclosure', 'other.cbor')
    expect(await page.locator('.trust').getByRole('alert').innerText()).toMatch(/another cluster.*somebody else's/)
    expect(await trustedOn(page)).toEqual([policy, 'acme.receipt'])
  })

  test('asks before it trusts what came with the export, and uses the bundle beside an unrelated file', async () => {
    await using page = await viewer.open({}, [])
    await viewer.drop(page, policy, ...own, 'globex.jsonl', 'README.txt')
    await until(page, 'Not used: README.txt.')
    await untilVerdict(page, 'This export is not verified yet')
    expect([await trustedOn(page), await page.getByRole('table').count()]).toEqual([[], 0])
    await press(page, 'Trust acme.receipt')
    await untilRefused(page)
    expect(await trustedOn(page)).toEqual(['acme.receipt'])
  })

  test('trusts no policy that comes with the files, even on the bar, and reads a folder of files', async () => {
    await using page = await viewer.open({}, [])
    await viewer.keep(page, policy, 'acme.jsonl')
    await untilEvents(page)
    await until(page, `Not trusted: ${policy}.`)
    await until(page, 'Anyone can create a cluster')
    await viewer.drop(page, 'mail')
    await press(page, 'Check without it')
    await untilEvents(page)
    expect([await trustedOn(page), await page.locator('.summary.good').count()]).toEqual([[], 0])
  })

  test('gives a receipt the bundle that comes after it, whether the receipt is checked or kept', async () => {
    await using page = await viewer.open()
    await viewer.drop(page, 'acme.receipt')
    await untilVerdict(page, 'The cluster that you trust has recorded a write')
    await viewer.drop(page, 'acme.bundle')
    await untilVerdict(page, 'The cluster that you trust has recorded this write')
    await viewer.drop(page, 'globex.jsonl')
    await press(page, 'Trust acme.receipt')
    await untilRefused(page)

    await using second = await viewer.open({}, ['acme.receipt'])
    await viewer.drop(second, 'acme.bundle')
    await viewer.drop(second, 'globex.jsonl')
    await untilRefused(second)
  })

  test('matches bundles by their digests, and names an unrelated file without blaming the receipt', async () => {
    await using page = await viewer.open()
    await viewer.drop(page, 'acme.receipt', 'globex.receipt', 'globex.bundle', 'changed.bundle')
    expect(await headlinesOn(page)).toEqual([
      'No receipt proves this bundle',
      'The cluster that you trust has recorded a write',
      'The cluster that you trust has recorded this write',
    ])
    await page.locator('.summary.critical', { hasText: 'changed.bundle' }).waitFor()
    await viewer.drop(page, 'acme.receipt', 'README.txt')
    await until(page, 'Not used: README.txt.')
    expect(await page.locator('.summary').getAttribute('class')).toBe('summary good')
  })

  test.each([
    ['other.receipt', 'An unknown cluster has recorded a write'],
    ['acme.disclosure', 'An unknown cluster has signed this record'],
    ['backup', 'This log is unchanged, but its cluster is unknown'],
  ])('is not green for %s while the user trusts nothing', async (name, headline) => {
    await using page = await viewer.open({}, [])
    await viewer.drop(page, name)
    await page.locator('.summary.warning', { hasText: headline }).waitFor()
    expect(await trustedOn(page)).toEqual([])
    await viewer.keep(page, name === 'other.receipt' ? policy : 'other.cbor')
    await page.locator('.summary.critical').waitFor()
  })

  test('names the cause of each damaged file', async () => {
    await using page = await viewer.open()
    for (const [name, cause] of Object.entries({
      'cut.receipt': 'is cut off',
      'mailed.receipt': 'a line end',
      'utf-16.jsonl': 'UTF-16',
      'first-byte.jsonl': 'ERR_EXPORT_FORMAT',
    })) {
      await viewer.drop(page, name)
      expect(await page.locator('.summary.critical', { hasText: name }).innerText()).toContain(cause)
    }
  })

  test('completes the check after a damaged receipt is replaced by the good one', async () => {
    await using page = await viewer.open({}, ['acme.disclosure'])
    await viewer.drop(page, 'acme.jsonl', 'changed.receipt')
    await untilVerdict(page, 'This receipt is not valid')
    await viewer.drop(page, ...own)
    await viewer.estimate(page)
    await untilComplete(page)
    expect(await page.locator('.summary').count()).toBe(1)
  })

  test('offers the check against the log beside the verdict, and keeps the search through it and through wrong drops', async () => {
    await using page = await viewer.open({ viewport: { width: 1280, height: 720 } }, ['acme.disclosure'])
    const isInView = async (selector: string): Promise<boolean> => {
      const { y, height } = (await page.locator(selector).boundingBox())!
      return y > 0 && y + height < 720
    }
    await viewer.drop(page, 'acme.jsonl')
    await untilEvents(page)
    await page.keyboard.press('Tab')
    await page.keyboard.press('Tab')
    expect(await page.evaluate('document.activeElement.ariaLabel')).toBe('Address of the log')
    await page.getByLabel('Search').fill('"log in"')
    await untilCount(page, '3 of 12 events')

    await viewer.drop(page, 'photos')
    await until(page, 'Not used: photos/.')
    await viewer.drop(page, 'README.txt')
    await viewer.drop(page, 'backup')
    await until(page, 'Folder: backup/trail')
    expect(await isInView('form[name=trail] code')).toBe(true)

    await press(page, 'Use an address')
    await viewer.estimate(page)
    await until(page, 'The check will download')
    const held = Promise.withResolvers<void>()
    await page.route('**/tile/bundle/*', (route) => held.promise.then(() => route.continue()))
    await press(page, 'Check against the log')
    expect([await isInView('.running button'), await isInView('.summary h1')]).toEqual([true, true])
    held.resolve()
    await page.locator('.summary.good').getByText('complete against this trail').waitFor()
    expect((await savedRows(page)).map((row) => row['action'])).toEqual(['log in', 'log in', 'log in'])
  })

  test('shows a plain text among objects, and twelve columns without scrolling the page', async () => {
    await using page = await viewer.open({ viewport: { width: 1280, height: 720 } }, ['acme.disclosure'])
    await viewer.drop(page, 'acme.jsonl')
    await page.getByRole('cell', { name: 'plain words' }).waitFor()
    await page.getByText('Columns', { exact: true }).click()
    for (let i = 0; i < 7; i++) await page.locator('.columns input:not(:checked)').first().click()
    await expect.poll(() => page.locator('thead bdi').count()).toBeGreaterThanOrEqual(12)
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(1280)
  })

  test('is not green for a trail without its values until the user accepts that gap', async () => {
    const { at } = viewer
    await cp(at('backup/trail'), at('mirror'), { recursive: true, filter: (path) => !path.includes('tile/body') })
    await using page = await viewer.open()
    await viewer.drop(page, 'mirror')
    await page.locator('.summary.warning', { hasText: 'This log could not be fully checked' }).waitFor()
    await press(page, 'Accept the missing values')
    await page.locator('.summary.good', { hasText: 'as far as you had it checked' }).waitFor()
    expect(await page.getByRole('region', { name: 'What happened' }).textContent()).toContain('events')
  })
})
