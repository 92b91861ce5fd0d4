/** The status page in Chromium says what the commands say about keys, polls, members and health. The tests share one cluster, in order. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { run } from '@cipherlog/cli'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { testIo } from '../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../packages/testkit/src/eventually.ts'
import { buildPage } from '../../scripts/pack/page.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'
import { quickenKeyring } from '../support/quick-keyring.ts'

const passphrase = 'only for this test'
const hourMs = 3_600_000

describeUnless(needs('Chromium', hasBrowser))('the status page', () => {
  let folder: string
  let browser: Browser
  const at = (name: string): string => join(folder, name)

  async function attempt(line: string, ...more: string[]) {
    const io = testIo({
      CIPHERLOG_PASSPHRASE: passphrase,
      CIPHERLOG_NEW_PASSPHRASE: passphrase,
      CIPHERLOG_DIR: at('cluster'),
    })
    return { code: await run([...line.split(' '), ...more], io), out: io.out(), err: io.err() }
  }

  async function cipherlog(line: string, ...more: string[]): Promise<string> {
    const { code, out, err } = await attempt(line, ...more)
    expect(code, err).toBe(0)
    return out
  }

  async function replicas() {
    type Status = { replicas: { endpoint: string; status?: { peerId: string; role: string } }[] }
    return (JSON.parse(await cipherlog('status --json')) as Status).replicas
  }

  /** The browser is in another time zone than the commands. */
  async function open(tab: string): Promise<Page> {
    const context = await browser.newContext({ ignoreHTTPSErrors: true, timezoneId: 'Pacific/Kiritimati' })
    onTestFinished(() => context.close())
    const page = await context.newPage()
    await page.goto(`${(await replicas()).find(({ status }) => status?.role === 'follower')!.endpoint}/#${tab}`)
    return page
  }

  const card = (page: Page, heading: string) =>
    page.locator('li.card').filter({ has: page.getByRole('heading', { name: heading, exact: true }) })

  async function expectFit(page: Page): Promise<void> {
    for (const width of [1280, 360]) {
      await page.setViewportSize({ width, height: 800 })
      expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width)
    }
  }

  /** The page gives the reason that `polls result` gives. */
  async function expectNoResult(poll: string, words: string): Promise<Page> {
    const reason = await eventually(async () => {
      const { err } = await attempt(`polls result ${poll}`)
      expect(err).toContain(words)
      return /has no result: (.*)\. Ballots cast/.exec(err)![1]!
    })
    const page = await open(`polls/${poll}`)
    await page.getByText(`No result: ${reason}.`).waitFor()
    return page
  }

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'cipherlog-status-page-'))
    ;[browser] = await Promise.all([startBrowser(), buildPage()])
    await cipherlog('init --nodes 3 --base-port 0')
    await quickenKeyring(at('cluster'), passphrase)
    await cipherlog('up --detach')
    await cipherlog('namespaces create orders --machine kv')
    await cipherlog('put orders a 1')
    await cipherlog('clients add alva --read --grant drinks:vote,open --out', at('alva'))
    await cipherlog('trustees begin --threshold 2 --of me,alva --label board', at('board.key'))
    for (const who of ['cluster', 'alva', 'cluster'])
      await cipherlog('trustees contribute', at('board.key'), '--dir', at(who))
    await cipherlog('trustees register', at('board.key'))
    const poll = '--keyset board --ballots-min 2 --option tea --option coffee --closes'
    await cipherlog(`polls create drinks ${poll} 2h`)
    await cipherlog(`polls create unpopular ${poll} 5s`)
  }, 300_000)
  afterAll(async () => {
    await browser?.close()
    await cipherlog('down')
    rmSync(folder, { recursive: true, force: true })
  })

  test('shows an old version as compromised, with the time and the reason', async () => {
    await cipherlog('keys rotate orders')
    await cipherlog('keys revoke orders 1 --reason', '<b>laptop</b> stolen')
    const page = await open('keys')
    expect(await card(page, 'orders').locator('p', { hasText: 'is compromised' }).innerText()).toMatch(
      /^Version 1 is compromised\. It was revoked on \d+ \w+ \d{4}, \d\d:\d\d UTC: <b>laptop<\/b> stolen$/,
    )
    expect(await card(page, 'orders').innerText()).toMatch(/Version 2 of 2.*Inactive versions: 1 compromised/s)
  })

  test('has a critical finding while the active version is revoked, as doctor has', async () => {
    await cipherlog('keys revoke orders 2 --reason leaked')
    const page = await open('cluster')
    await page.getByRole('heading', { name: 'The cluster has a critical problem' }).waitFor()
    const words = 'version 2 is compromised, and takes no writes'
    await page.getByText(words).waitFor()
    expect(await attempt('doctor')).toMatchObject({ code: 69, out: expect.stringContaining(words) as string })
    await expectFit(page)
    await page.getByRole('link', { name: 'Keys and clients' }).click()
    const advice = await card(page, 'orders').getByText('No client can write').innerText()
    await expectFit(page)
    await cipherlog(/cipherlog (keys rotate .*)/.exec(advice)![1]!)
    await page.getByRole('link', { name: 'Cluster', exact: true }).click()
    await page.getByText(words).waitFor({ state: 'detached' })
  })

  test('lets a key expire and a poll close, although nobody writes', async () => {
    await cipherlog('keys rotation-policy orders --rotate-after 1h --end-after 1h')
    const page = await open('keys')
    await card(page, 'orders').getByText('Rotation is due').waitFor()
    await page.getByRole('link', { name: 'Polls' }).click()
    await card(page, 'drinks').getByText('closes on').waitFor()
    await page.clock.setFixedTime(Date.now() + 3 * hourMs)
    await card(page, 'drinks').getByText('closed on').waitFor()
    await page.getByRole('link', { name: 'Keys and clients' }).click()
    await card(page, 'orders').getByText('It expired on').waitFor()
  })

  test('gives times in UTC', async () => {
    const { polls } = JSON.parse(await cipherlog('polls list --json')) as { polls: { closesAt: number }[] }
    const page = await open('polls/drinks')
    await page.getByText(`${new Date(polls[0]!.closesAt).toISOString().slice(11, 16)} UTC`).waitFor()
    await page.getByRole('link', { name: 'Cluster', exact: true }).click()
    expect(await page.locator('.newest time').first().innerText()).toMatch(/^\d\d:\d\d:\d\d UTC$/)
  })

  test('says why a poll has no result, and gives no advice to rotate a key of trustees', async () => {
    await expectNoResult('drinks', 'it runs until')
    await expectNoResult('unpopular', 'it needed 2 ballots')
    await cipherlog('clients revoke alva --reason left')
    const withoutTrustee = await expectNoResult('drinks', 'too many of them are revoked')
    await withoutTrustee.getByText('alva (revoked)').waitFor()
    const revoked = await cipherlog('keys revoke board 1 --reason lost')
    const page = await expectNoResult('drinks', 'its key is revoked')
    await expectFit(page)
    await page.getByRole('link', { name: 'Keys and clients' }).click()
    await card(page, 'board')
      .getByText(/A key of trustees cannot be rotated.*/.exec(revoked)![0])
      .waitFor()
    expect(await card(page, 'board').innerText()).not.toContain('Rotate')
    expect((await attempt('doctor')).out).not.toContain('is compromised')
  })

  test('forgets a removed leader, as status does', async () => {
    const { endpoint, status } = (await replicas()).find((each) => each.status?.role === 'leader')!
    const before = await open('cluster')
    await eventually(async () => expect(await before.locator('.node-list li').count()).toBe(3))
    await cipherlog(`cluster remove ${status!.peerId}`)
    await eventually(async () => {
      const listed = await replicas()
      expect(listed.map((each) => each.status?.role).toSorted()).toEqual(['follower', 'leader'])
    })
    for (const page of [before, await open('cluster')]) {
      await page.getByText('all reachable nodes are up to date').waitFor()
      await eventually(async () => expect(await page.locator('.node-list li').count()).toBe(2))
      expect(await page.locator('.findings').allInnerTexts()).not.toContainEqual(
        expect.stringContaining(`${new URL(endpoint).port} does not answer`),
      )
    }
  })

  test('counts the same records on the Cluster tab and on the Log tab, also with groups', async () => {
    await cipherlog('cluster groups on --yes')
    await cipherlog('put orders b 2')
    await eventually(async () => {
      const page = await open('log')
      const searched = await page.getByText(/^Searched \d+ of \d+ records/).innerText()
      await page.getByRole('link', { name: 'Cluster', exact: true }).click()
      await page.getByRole('heading', { name: 'Groups' }).waitFor()
      expect(searched).toContain(`of ${await page.locator('.figures dd').first().innerText()} records`)
    })
  })
})
