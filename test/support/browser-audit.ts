/** Runs the page's auditor on a folder in real Chromium, and measures how responsive the page stays. */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { AuditReport } from '@cipherlog/audit'
import type { Browser, Page } from 'playwright-core'
import { dropOn } from './browser.ts'

const singleFile = join(import.meta.dirname, '../../packages/web/dist/cipherlog.html')

export interface BrowserAudit {
  /** The report, from the saved JSON. */
  readonly report: AuditReport
  readonly headline: string
  /** From the beginning of the audit to its end, as the page measured it. */
  readonly ms: number
  /** The longest time without a frame, milliseconds. */
  readonly longestFrameMs: number
  /** The longest task of the page's main thread, milliseconds; 0 if none took 50. */
  readonly longestTaskMs: number
}

/** Records how long the page is unresponsive. */
const watchFrames = `
  globalThis.feel = { frame: 0, task: 0 }
  new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) feel.task = Math.max(feel.task, duration)
  }).observe({ type: 'longtask' })
  let last = performance.now()
  const next = (now) => {
    feel.frame = Math.max(feel.frame, now - last)
    last = now
    requestAnimationFrame(next)
  }
  requestAnimationFrame(next)`

/** Opens the auditor from a disk, with a trust policy loaded. */
export async function openAuditor(browser: Browser, policy: string): Promise<Page> {
  const page = await browser.newPage({ acceptDownloads: true })
  await page.goto(`${pathToFileURL(singleFile).href}#audit`)
  await page.getByLabel('Choose files').setInputFiles(policy)
  await page.locator('.trust li').waitFor()
  return page
}

/** @param trail - the folder of a trail. */
export async function auditInBrowser(page: Page, trail: string): Promise<BrowserAudit> {
  await page.evaluate(watchFrames)
  await dropOn(page.locator('.drop h2'), [trail])
  const save = page.getByRole('button', { name: 'Save as JSON' })
  await save.waitFor({ timeout: 600_000 })
  const { frame, task } = await page.evaluate<{ frame: number; task: number }>('feel')
  const headline = await page.getByRole('heading', { level: 1 }).innerText()
  const [download] = await Promise.all([page.waitForEvent('download'), save.click()])
  const saved = JSON.parse(await readFile(await download.path(), 'utf8')) as { report: AuditReport; seconds: number }
  await page.getByRole('button', { name: 'Check something else' }).click()
  return { report: saved.report, headline, ms: saved.seconds * 1000, longestFrameMs: frame, longestTaskMs: task }
}
