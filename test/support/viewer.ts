/** Uses the viewer of exports as a customer does: from the file that `cipherlog audit page` writes, in real Chromium. */
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parse } from 'csv-parse/sync'
import type { BrowserContextOptions, Page } from 'playwright-core'
import { openOwnLog } from '../../examples/own-log.ts'
import { dropOn, startBrowser } from './browser.ts'

/** Starts a node with the log `events`, and a browser. Files are named by their paths in the cluster's folder. */
export async function startViewer() {
  await using scope = new AsyncDisposableStack()
  const own = scope.use(await openOwnLog({ events: 'log' }))
  const browser = scope.use(await startBrowser())
  const at = (name: string): string => join(own.folder, name)
  await own.cipherlog('audit', 'page', at('viewer.html'))
  /** The errors of all pages, and their requests that go elsewhere or upload something. */
  const complaints: string[] = []
  const trailUrl = `${own.log.replicas.preferred}/trail/`

  /** The header is outside the area that invites a drop. */
  const drop = (page: Page, ...names: string[]) => dropOn(page.getByRole('navigation'), names.map(at))
  /** Drops the files on the bar of what the user trusts. */
  const keep = (page: Page, ...names: string[]) => dropOn(page.locator('#trusted-title'), names.map(at))

  /** @param trusted - the files that the user has kept. */
  async function open(options: BrowserContextOptions = {}, trusted = ['trust-policy.cbor']): Promise<Page> {
    const page = await browser.newPage({ ignoreHTTPSErrors: true, ...options })
    page.on('pageerror', (error) => complaints.push(String(error)))
    page.on('request', (request) => {
      const isOwn = [own.log.replicas.preferred, 'file:', 'blob:', 'data:'].some((start) =>
        request.url().startsWith(start),
      )
      if (!isOwn || (request.postData() ?? '').length > '{}'.length)
        complaints.push(`${request.method()} ${request.url()}`)
    })
    await page.goto(pathToFileURL(at('viewer.html')).href)
    if (trusted.length > 0) await keep(page, ...trusted)
    return page
  }

  /** Returns when the page has the headline. */
  async function verify(page: Page, headline = 'This export is valid'): Promise<void> {
    await page.getByLabel('Address of the log').fill(trailUrl)
    await page.getByRole('button', { name: 'Check against the log' }).press('Enter')
    await untilVerdict(page, headline)
  }

  /** The second step for a self-contained export, up to the estimate of its download. */
  async function estimate(page: Page, url = trailUrl): Promise<void> {
    await page.getByLabel('Address of the log').fill(url)
    await page.getByRole('button', { name: 'Estimate the download' }).press('Enter')
  }

  /** Writes a tenant's export, and one of its receipts with its bundle, and returns the names of the files. */
  async function filesOf(
    partition: string,
    write: { receipt(): Promise<{ bytes: Uint8Array; bundle: Uint8Array }> },
    selfContained = false,
  ): Promise<[exported: string, ...own: string[]]> {
    const { bytes, bundle } = await write.receipt()
    const files = {
      jsonl: own.log.log('events', { partition }).exportWithProof({ selfContained }),
      receipt: bytes,
      bundle,
    }
    for (const [kind, content] of Object.entries(files)) await writeFile(at(`${partition}.${kind}`), content)
    return [`${partition}.jsonl`, `${partition}.receipt`, `${partition}.bundle`]
  }

  /** The customer keeps her receipt, and receives her export. */
  async function receive(page: Page, [exported, ...own]: [string, ...string[]]): Promise<void> {
    await keep(page, ...own)
    await drop(page, exported)
  }

  const ends = scope.move()
  return {
    own,
    complaints,
    at,
    open,
    drop,
    keep,
    receive,
    verify,
    estimate,
    filesOf,
    [Symbol.asyncDispose]: () => ends.disposeAsync(),
  }
}

export const untilVerdict = (page: Page, name: string | RegExp = /^Events? 1.*, and none is missing/): Promise<void> =>
  page.getByRole('heading', { name, exact: true }).waitFor()

export const trustedOn = (page: Page): Promise<string[]> => page.locator('.trust li bdi').allInnerTexts()

export const untilCount = (page: Page, text: string): Promise<void> =>
  page.getByRole('status').getByText(text, { exact: true }).waitFor()

export async function savedRows(page: Page): Promise<Record<string, string>[]> {
  const [file] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('button', { name: 'Save as CSV' }).press('Enter'),
  ])
  return parse<Record<string, string>>(await readFile(await file.path()), { bom: true, columns: true })
}
