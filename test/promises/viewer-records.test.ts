/** The viewer shows who has written what: the writers of events, the versions of a record, and a person's data and files. */
import { randomBytes } from 'node:crypto'
import { readFile, writeFile } from 'node:fs/promises'
import { Cipherlog } from '@cipherlog/client'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import type { Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { hasBrowser } from '../support/browser.ts'
import { savedRows, startViewer, trustedOn, untilCount, untilVerdict } from '../support/viewer.ts'

const scan = randomBytes(600_000)

/** Newest first, with single spaces. */
const cellsOn = async (page: Page, cell: string): Promise<string[]> =>
  (await page.locator(`tr.event ${cell}`).allInnerTexts()).map((text) => text.replaceAll(/\s+/g, ' ').trim())

describeUnless(needs('Chromium', hasBrowser))('the viewer', () => {
  let viewer: Awaited<ReturnType<typeof startViewer>>

  beforeAll(async () => {
    viewer = await startViewer()
    const { at } = viewer
    const { log, cipherlog } = viewer.own
    for (const name of ['patients', 'scans']) await cipherlog('namespaces', 'create', name, '--machine', 'kv')
    const [patients, subject] = [log.kv('patients'), 'ada']
    await patients.put('p1', { weight: 70, ward: 'A', note: '<b>new</b>' }, { subject, by: 'staff-3' })
    await patients.put(
      'p1',
      { weight: 71, ward: 'A', diet: 'none' },
      { subject, by: 'staff-7', reason: 'typing error' },
    )
    await patients.delete('p1')
    await log.files('scans').put('chest.bin', scan, { subject })
    const acme = log.log('events', { partition: 'acme' })
    const first = await acme.append({ action: 'admitted' }, { subject })
    await writeFile(at('acme.disclosure'), await log.disclose(first.position))
    await acme.append({ action: 'visited' }, { subject: 'bob' })
    await log.eraseSubject('bob')

    const secret = await cipherlog('clients', 'add', 'lyon', '--grant', 'events', '--secret')
    {
      await using lyon = await Cipherlog.fromSecret(secret)
      await lyon.log('events', { partition: 'acme' }).append({ action: 'withdrew' })
    }
    await cipherlog('clients', 'revoke', 'lyon', '--reason', 'secret stolen')
    await writeFile(at('p1.jsonl'), patients.exportHistory('p1'))
    await writeFile(at('ada.jsonl'), log.exportSubject(subject))
    await cipherlog('export', 'events', '--partition', 'acme', '--self-contained', '--out', at('acme.jsonl'))
    await cipherlog('backup', at('backup'))
  })
  afterEach(() => expect(viewer.complaints.splice(0)).toEqual([]))
  afterAll(() => viewer?.[Symbol.asyncDispose]())

  test('shows numbers, withheld events and writers, and marks a revoked writer once the log is read', async () => {
    await using page = await viewer.open({}, ['trust-policy.cbor', 'acme.disclosure'])
    await viewer.drop(page, 'acme.jsonl')
    await untilCount(page, '3 events')
    await page
      .locator('.summary.warning', { hasText: 'Events 1 to 3, and none is missing, but 1 is withheld' })
      .waitFor()
    expect(await cellsOn(page, '.number')).toEqual(['No. 3', 'No. 2', 'No. 1'])
    expect(await cellsOn(page, '.changes')).toEqual(['Withheld as erased or expired.'])
    expect(await cellsOn(page, '.writer')).toEqual(['lyon', 'me', 'me'])
    expect((await savedRows(page)).map(({ action }) => action)).toEqual(['admitted', 'withdrew'])
    await viewer.drop(page, 'backup')
    await page.getByRole('button', { name: 'Check against the log', exact: true }).press('Enter')
    await page.locator('.summary.warning', { hasText: '1 record whose writer has since been revoked' }).waitFor()
    expect(await cellsOn(page, '.writer')).toEqual([
      expect.stringMatching(/^lyon Revoked on .*: secret stolen$/),
      'me',
      'me',
    ])
  })

  test('shows the changed fields of each version, with who and why', async () => {
    await using page = await viewer.open()
    await viewer.drop(page, 'p1.jsonl')
    await untilCount(page, '3 versions')
    expect(await cellsOn(page, '.changes')).toEqual([
      'Deleted.',
      'diet "none" weight 70 → 71 note "<b>new</b>" → removed',
      'note "<b>new</b>" ward "A" weight 70',
    ])
    expect(await cellsOn(page, '.writer')).toEqual(['me', 'me staff-7 typing error', 'me staff-3'])
    expect((await savedRows(page))[1]).toMatchObject({
      'cipherlog.name': 'p1',
      'cipherlog.by': 'staff-7',
      weight: '71',
    })
  })

  test("shows a person's records by their places, and saves her file", async () => {
    await using page = await viewer.open({}, ['acme.disclosure'])
    await viewer.drop(page, 'ada.jsonl')
    // A person's file must not pass for the events of the tenant.
    await untilVerdict(page, 'This is not the export that you expect')
    await viewer.keep(page, 'trust-policy.cbor')
    await expect.poll(() => trustedOn(page)).toContain('trust-policy.cbor')
    // The check under the new policy moves the focus, so a key could reach another button.
    await page.getByRole('button', { name: 'Remove acme.disclosure' }).click()
    await untilCount(page, '4 records')
    expect(await cellsOn(page, '[data-head=Record]')).toEqual(['events › acme', ...Array(3).fill('patients › p1')])
    const [file] = await Promise.all([
      page.waitForEvent('download'),
      page.getByRole('button', { name: 'Save the file' }).press('Enter'),
    ])
    expect([file.suggestedFilename(), scan.equals(await readFile(await file.path()))]).toEqual(['chest.bin', true])
  })
})
