/** The auditor of the page with 100,000 records in real Chromium: no freeze, and the result of the command line. */
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { auditTrail } from '@cipherlog/audit'
import { trailDirectory } from '@cipherlog/audit/node'
import { decodeTrustPolicy } from '@cipherlog/registry'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, expect } from 'vitest'
import { buildPage } from '../../scripts/pack/page.ts'
import { auditInBrowser, openAuditor } from '../support/browser-audit.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'
import { writeTrail } from '../support/many-records.ts'

const folder = await mkdtemp(join(tmpdir(), 'cipherlog-page-records-'))
afterAll(() => rm(folder, { recursive: true, force: true }))

testUnless(needs('Chromium', hasBrowser))(
  'the page verifies 100,000 records without a freeze',
  async () => {
    const [{ trail, policy }, browser] = await Promise.all([
      writeTrail(folder, 102_400, 256),
      startBrowser(),
      buildPage(),
    ])
    try {
      const trustPolicy = decodeTrustPolicy(new Uint8Array(await readFile(policy)))
      const expected = await auditTrail(trailDirectory(trail), { trustPolicy })
      const page = await openAuditor(browser, policy)
      const { report, ms, longestTaskMs, longestFrameMs } = await auditInBrowser(page, trail)
      expect(report).toEqual(JSON.parse(JSON.stringify(expected)))
      expect(report).toMatchObject({ valid: true, complete: true })
      console.log(
        `The audit took ${Math.round(ms)} ms; the longest task of the page took ${Math.round(longestTaskMs)} ms.`,
      )
      // Shares, because machines differ. A busy machine delays frames that the page had ready.
      expect(longestTaskMs / ms).toBeLessThan(0.01)
      expect(longestFrameMs / ms).toBeLessThan(0.05)
    } finally {
      await browser.close()
    }
  },
  600_000,
)
