/**
 * Chromium for tests of the page, driven by Playwright. It is Debian's (`apt-get install chromium`), or what
 * `CIPHERLOG_TEST_BROWSER` names. Where it is missing, tests that need it are left out, but not in CI.
 */
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { chromium, type Browser, type Locator } from 'playwright-core'

const names = ['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable']

function findBrowser(): string | undefined {
  const { CIPHERLOG_TEST_BROWSER: named, PATH = '' } = process.env
  const all = PATH.split(delimiter).flatMap((folder) => names.map((name) => join(folder, name)))
  return named ?? all.find((path) => existsSync(path))
}

/** Whether tests with a browser run: in CI always, and then they fail without one. */
export const hasBrowser: boolean = findBrowser() !== undefined || process.env['CI'] !== undefined

/** Drops files and folders from the disk on the middle of an element, as a person does. It returns when the page has read them. */
export async function dropOn(target: Locator, paths: readonly string[]): Promise<void> {
  const page = target.page()
  await target.scrollIntoViewIfNeeded()
  const { x, y, width, height } = (await target.boundingBox())!
  const session = await page.context().newCDPSession(page)
  const data = { items: [], files: [...paths], dragOperationsMask: 1 }
  for (const type of ['dragEnter', 'dragOver', 'drop'] as const)
    await session.send('Input.dispatchDragEvent', { type, x: x + width / 2, y: y + height / 2, data })
  await session.detach()
  await page.locator('html:not([data-drop])').waitFor()
  await page.getByText('Reading the files').waitFor({ state: 'detached' })
}

/** @param args - further arguments of Chromium. */
export async function startBrowser(...args: string[]): Promise<Browser> {
  const executablePath = findBrowser()
  if (executablePath === undefined) throw new Error('Chromium is missing: apt-get install chromium')
  // Chromium makes no requests besides those of the page.
  const quiet = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--disable-gpu']
  return chromium.launch({ executablePath, args: [...quiet, ...args] })
}
