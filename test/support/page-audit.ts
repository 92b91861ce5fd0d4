/** Compares auditors for the page's tests: the same trail goes to the browser and to `cipherlog audit verify`. */
import { copyFile, cp, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { AuditReport } from '@cipherlog/audit'
import type { Browser } from 'playwright-core'
import { run } from '../../packages/cli/src/program.ts'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { auditInBrowser, openAuditor } from './browser-audit.ts'
import { writeTrail } from './many-records.ts'

async function byCommand(trail: string, policy: string, ...more: string[]): Promise<AuditReport> {
  const io = testIo()
  await run(['--json', 'audit', 'verify', trail, '--policy', policy, ...more], io)
  return JSON.parse(io.out()) as AuditReport
}

export interface Compared {
  readonly change: string
  readonly headline: string
  readonly inBrowser: AuditReport
  readonly byCommand: AuditReport
}

/** Audits a trail, copies of it with a change, and one with another history of the same length. */
export async function compareAudits(browser: Browser): Promise<Compared[]> {
  const folder = await mkdtemp(join(tmpdir(), 'cipherlog-page-audit-'))
  try {
    const { trail, policy, leaves } = await writeTrail(join(folder, 'first'), 80, 8)
    const flipped = async (path: string, at: number, copy: string): Promise<void> => {
      const bytes = await readFile(join(trail, path))
      bytes[at]! ^= 1
      await writeFile(join(copy, path), bytes)
    }
    const changes: Readonly<Record<string, (copy: string) => Promise<void>>> = {
      none: async () => {},
      'a flipped byte': (copy) => flipped('tile/bundle/000', 30_000, copy),
      'a dropped file': (copy) => rm(join(copy, `tile/0/000.p/${leaves}`)),
    }
    const page = await openAuditor(browser, policy)
    const compared: Compared[] = []
    const compare = async (change: string, copy: string, ...more: string[]): Promise<void> => {
      const { headline, report } = await auditInBrowser(page, copy)
      compared.push({ change, headline, inBrowser: report, byCommand: await byCommand(copy, policy, ...more) })
    }
    for (const [name, change] of Object.entries(changes)) {
      const copy = join(folder, name)
      await cp(trail, copy, { recursive: true })
      await change(copy)
      await compare(name, copy)
    }
    const other = await writeTrail(join(folder, 'other'), 40, 4)
    const kept = join(folder, 'kept')
    await copyFile(join(trail, 'checkpoint'), kept)
    await page.getByLabel('Choose files').setInputFiles(kept)
    await page.locator('.trust').getByText('1 earlier checkpoint').waitFor()
    await compare('a fork', other.trail, '--earlier', kept)
    await page.close()
    return compared
  } finally {
    await rm(folder, { recursive: true })
  }
}
