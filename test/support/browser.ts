/**
 * Chromium for tests of the page, driven by Playwright. It is Debian's (`apt-get install chromium`), or what
 * `CIPHERLOG_TEST_BROWSER` names. Where it is missing, tests that need it are left out, but not in CI.
 */
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { chromium, type Browser } from 'playwright-core'

const names = ['chromium', 'chromium-browser', 'google-chrome', 'google-chrome-stable']

function findBrowser(): string | undefined {
  const { CIPHERLOG_TEST_BROWSER: named, PATH = '' } = process.env
  const all = PATH.split(delimiter).flatMap((folder) => names.map((name) => join(folder, name)))
  return named ?? all.find((path) => existsSync(path))
}

/** Whether tests with a browser run: in CI always, and then they fail without one. */
export const hasBrowser: boolean = findBrowser() !== undefined || process.env['CI'] !== undefined

/** @param args - further arguments of Chromium. */
export async function startBrowser(...args: string[]): Promise<Browser> {
  const executablePath = findBrowser()
  if (executablePath === undefined) throw new Error('Chromium is missing: apt-get install chromium')
  // Chromium makes no requests besides those of the page.
  const quiet = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--disable-gpu']
  return chromium.launch({ executablePath, args: [...quiet, ...args] })
}
