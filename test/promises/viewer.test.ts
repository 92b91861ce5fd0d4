/** A customer verifies, reads, filters and saves an export in real Chromium. */
import { execFile } from 'node:child_process'
import { openAsBlob } from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { trailDirectory } from '@cipherlog/audit/node'
import { toHex } from '@cipherlog/core'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import type { Page } from 'playwright-core'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { checkExport } from '../../packages/web/src/audit/export/check.ts'
import { hasBrowser } from '../support/browser.ts'
import { savedRows, startViewer, untilCount, untilVerdict } from '../support/viewer.ts'

const receipt = ['acme/first.receipt', 'acme/first.receipt.bundle']
const actions = ['delete', 'download', 'login', 'upload', 'consent', 'sign up']
const complete = 'This export is valid and complete against this trail'
const checkTrail = (page: Page) => page.getByRole('button', { name: 'Check against the log' }).press('Enter')
const actionsOn = (page: Page): Promise<string[]> => page.locator('td[data-head=action]').allInnerTexts()

describeUnless(needs('Chromium', hasBrowser))('the viewer', () => {
  let viewer: Awaited<ReturnType<typeof startViewer>>

  beforeAll(async () => {
    viewer = await startViewer()
    const { own, at } = viewer
    const env = { ...process.env, CIPHERLOG_DIR: own.folder, CIPHERLOG_PASSPHRASE: own.passphrase }
    await promisify(execFile)(
      process.execPath,
      [join(import.meta.dirname, '../../examples/audit-log.ts'), at('acme')],
      { env },
    )
    // The last event is altered, so that five others have passed before the check fails.
    await writeFile(
      at('altered.jsonl'),
      (await readFile(at('acme/acme.jsonl'), 'utf8')).replace('order-17', 'order-18'),
    )
  })
  afterEach(() => expect(viewer.complaints.splice(0)).toEqual([]))
  afterAll(() => viewer?.[Symbol.asyncDispose]())

  test('verifies, filters and saves the export of examples/audit-log.ts, and shows no event of an altered one', async () => {
    // The local day differs from that of UTC.
    await using page = await viewer.open({ timezoneId: new Date().getUTCHours() < 11 ? 'Etc/GMT+12' : 'Etc/GMT-14' })
    await viewer.drop(page, 'acme/acme.jsonl')
    await viewer.keep(page, ...receipt)
    await untilVerdict(page)
    expect(await page.getByRole('note').count()).toBe(0)
    expect(await page.getByRole('main').textContent()).not.toMatch(/valid|Only the file names/i)
    await viewer.estimate(page)
    await checkTrail(page)
    await untilVerdict(page, complete)
    // The trail must extend the receipt, but another history can branch off after the first event.
    expect(await page.locator('.summary.good').innerText()).toContain('could have made another history')
    expect(await actionsOn(page)).toEqual(actions)
    await page.getByRole('img', { name: /^Events per / }).waitFor()
    const times = (await savedRows(page)).map((row) => row['cipherlog.time']!)
    expect(await page.locator('.opener').last().innerText()).toContain(times[0]!.slice(0, 19).replace('T', ' '))

    await page.keyboard.press('Shift+Tab')
    await page.keyboard.press('ArrowDown')
    await expect.poll(async () => (await actionsOn(page))[0]).toBe('sign up')
    await page.getByLabel('Search').pressSequentially('CONTRACT')
    await page.keyboard.press('Tab')
    await page.keyboard.press('End')
    await untilCount(page, '1 of 6 events')
    expect(await savedRows(page)).toMatchObject([
      { action: 'download', target: 'contract.pdf', 'cipherlog.tags': '{"actor":"user-2"}' },
    ])

    await page.getByRole('button', { name: 'Clear' }).press('Enter')
    await page.getByRole('button', { name: 'actor user-1' }).first().press('Enter')
    await untilCount(page, '4 of 6 events')
    const dayOf = (time: string, later: number): string =>
      new Date(Date.parse(time) + later * 86_400_000).toISOString().slice(0, 10)
    for (const [label, day, count] of [
      ['Last day', dayOf(times[0]!, -1), 0],
      ['Last day', dayOf(times[5]!, 0), 4],
      ['First day', dayOf(times[5]!, 1), 0],
      ['First day', dayOf(times[0]!, 0), 4],
    ] as const) {
      await page.getByLabel(label).fill(day)
      await untilCount(page, `${count} of 6 events`)
    }

    await viewer.drop(page, 'altered.jsonl')
    await untilVerdict(page, 'This export is not valid')
    expect(await page.getByRole('main').textContent()).not.toMatch(/contract|order-1|Save as CSV/)
  })

  test('gives a file that is dropped during a check neither the verdict nor the events of the first', async () => {
    await using page = await viewer.open()
    await viewer.keep(page, ...receipt)
    await viewer.drop(page, 'acme/acme.jsonl')
    await viewer.estimate(page)
    await page.getByText('The check will download').first().waitFor()
    const held = Promise.withResolvers<void>()
    await page.route('**/tile/bundle/*', (route) => held.promise.then(() => route.continue()))
    await checkTrail(page)
    await untilVerdict(page, 'Checking the export')
    await viewer.drop(page, 'altered.jsonl')
    held.resolve()
    await untilVerdict(page, 'This export is not valid')
    expect(await actionsOn(page)).toEqual([])
  })

  test('keeps hostile events as text at the width of a phone, counts an erased one, and asks whose receipt it is', async () => {
    const { log } = viewer.own
    const events = log.log('events', { partition: 'odd' })
    const markup = '<img src=x onerror="document.title=1">'
    const other = log.log('events', { partition: 'other' })
    // Once the connection has its keys, appends of one turn share a bundle.
    await other.append(1)
    const [, first] = await Promise.all([other.append(2), events.append({ action: markup })])
    await events.append(
      { action: 'invoice\u202efdp.exe', [markup]: 'W'.repeat(100_000) },
      { tags: { [markup]: 'W'.repeat(1000) } },
    )
    await events.append({ action: '=1+1' })
    await events.append({ action: 'forgotten' }, { subject: 'odd/ada' })
    await log.untilErased(await log.eraseSubject('odd/ada'), { timeoutMs: 60_000 })

    await using page = await viewer.open({ viewport: { width: 360, height: 740 } })
    await viewer.receive(page, await viewer.filesOf('odd', first))
    await page.getByText('Your receipt covers the events of several customers').waitFor()
    await page.getByLabel('Which command is yours?').selectOption(`Command ${first.command}`)
    await page.getByText('A self-contained export opens without the log').waitFor()
    await viewer.verify(page)
    await page.getByText('Left out: 1 erased event.').waitFor()
    expect(await actionsOn(page)).toEqual(['=1+1', String.raw`invoice\u{202e}fdp.exe`, markup])
    await page.locator('.opener').nth(1).press('Enter')
    await page.getByRole('heading', { name: 'On the log' }).waitFor()
    expect(await page.locator('main img').count()).toBe(0)
    for (const width of [360, 700]) {
      await page.setViewportSize({ width, height: 740 })
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width)
    }
    const rows = await savedRows(page)
    expect([rows[1]![markup]!.length, rows[2]!['action']]).toEqual([100_000, '\t=1+1'])
  })

  test('says how much the check will download, and takes the bare address of a node', async () => {
    const { log } = viewer.own
    // Several tiles, so that full ones count too.
    for (let i = 0; i < 600; i++) await log.log('events', { partition: 'busy' }).append(i)
    // The trail must not grow between the estimate and the check.
    await (await log.log('events', { partition: 'busy' }).append('last')).receipt({ published: true })
    await using page = await viewer.open()
    await viewer.keep(page, ...receipt)
    await viewer.drop(page, 'acme/acme.jsonl')
    const sizes: Promise<number>[] = []
    page.on(
      'response',
      (response) => void (response.ok() && sizes.push(response.headerValue('content-length').then(Number))),
    )
    const downloaded = async () => (await Promise.all(sizes.splice(0))).reduce((sum, bytes) => sum + bytes, 0)
    await viewer.estimate(page, log.replicas.preferred)
    const text = await page.getByRole('main').getByText('The check will download').innerText()
    const estimated = Number(/about ([\d.]+) kB/i.exec(text)![1]) * 1000
    expect(await downloaded()).toBeLessThan(estimated / 10)
    await checkTrail(page)
    await untilVerdict(page, complete)
    expect((await downloaded()) / estimated).toBeCloseTo(1, 1)
    expect(await page.locator('.summary.good').innerText()).toContain('could have made another history')
  })

  test('removes the events if the trail refutes them, or if another key has written them', async () => {
    await using page = await viewer.open()
    await viewer.receive(page, ['acme/acme.jsonl', ...receipt])
    await untilVerdict(page)
    await viewer.estimate(page)
    await page.route('**/tile/bundle/*', (route) => route.fulfill({ body: 'damaged' }))
    await checkTrail(page)
    await page.locator('.summary.critical').waitFor()
    expect(await actionsOn(page)).toEqual([])
    await page.getByText('Stricter checks').click()
    await page.getByLabel("Writers' keys").fill('ab'.repeat(32))
    await page.keyboard.press('Enter')
    await page.getByRole('main').getByText('ERR_POLICY_WRITER_KEY').waitFor()
    expect(await actionsOn(page)).toEqual([])
  })

  test('names the cluster of the file to a user without a trust policy', async () => {
    await using page = await viewer.open({}, [])
    await viewer.drop(page, 'acme/acme.jsonl')
    await untilVerdict(page)
    expect(await page.locator('.summary.warning').innerText()).toContain(
      `${toHex(viewer.own.log.trustPolicy.cluster)}. Anyone can create a cluster`,
    )
  })

  test('gives its verdict without any event above the limit', async () => {
    const { own, at } = viewer
    const file = await openAsBlob(at('acme/acme.jsonl'))
    const demands = { partitionId: await own.log.log('activity', { partition: 'tenant-7f3a' }).partitionId() }
    const audit = { trustPolicy: own.log.trustPolicy, onProgress: () => {} }
    await own.cipherlog('backup', at('backup'))
    for (const [eventsMax, fitsViewer] of [
      [6, true],
      [5, false],
    ] as const) {
      const { checked, events } = await checkExport(
        { file, demands, earlier: [] },
        trailDirectory(at('backup/trail')),
        audit,
        { eventsMax, bytesMax: 1e6 },
      )
      expect(checked).toMatchObject({ headline: complete, contents: { records: 6, fitsViewer } })
      expect(events !== undefined).toBe(fitsViewer)
    }
  })

  // It stops the node, so it comes last.
  test('shows the export with every node stopped, and no event if one is changed, added, repeated or reordered', async () => {
    await viewer.own.cipherlog('down')
    await using page = await viewer.open()
    const requests: string[] = []
    page.on('request', (request) => void (request.url().startsWith('http') && requests.push(request.url())))
    await viewer.drop(page, 'acme/acme.jsonl')
    await untilVerdict(page)
    expect([await actionsOn(page), requests]).toEqual([actions, []])
    expect(await page.locator('.summary.warning').innerText()).not.toMatch(/valid/i)
    await page.getByText('Columns', { exact: true }).click()
    await page.getByLabel('actor.id').uncheck()
    await expect.poll(() => page.locator('thead bdi').allInnerTexts()).toEqual(['action', 'actor.name', 'target'])
    expect((await savedRows(page))[0]).toMatchObject({ 'cipherlog.caveat': 'not checked for missing events' })

    await viewer.estimate(page)
    await page.getByRole('alert').getByText('accept the certificate').waitFor()
    await untilVerdict(page)
    expect(await actionsOn(page)).toEqual(actions)

    const lines = (await readFile(viewer.at('acme/acme.jsonl'), 'utf8')).split(/(?<=\n)/)
    const [a, b] = ['"download"', '"delete"'].map((action) => lines.findIndex((line) => line.includes(action))) as [
      number,
      number,
    ]
    const changed = lines[b]!.replace('order-17', 'order-18')
    for (const [name, altered] of Object.entries({
      changed: lines.with(b, changed),
      added: lines.toSpliced(b + 1, 0, changed.replace(/(#\d+)\.0/, '$1.1')),
      repeated: lines.toSpliced(b, 0, lines[b]!),
      reordered: lines.with(a, lines[b]!).with(b, lines[a]!),
    })) {
      await writeFile(viewer.at(name), altered.join(''))
      await viewer.drop(page, name)
      await page.locator('.summary.critical', { hasText: name }).waitFor()
      expect(await actionsOn(page)).toEqual([])
    }
  })
})
