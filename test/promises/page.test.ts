/** The page that every node serves, in real Chromium, against a real cluster. */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { connect } from 'node:tls'
import { pathToFileURL } from 'node:url'
import { pathsOfTree } from '@cipherlog/audit/http-trail'
import { Cipherlog, Keyring } from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import type { Browser, BrowserContextOptions, Page } from 'playwright-core'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { encodeTrustPolicy } from '@cipherlog/registry'
import { storedDisclosure } from '../../packages/client/src/fixtures/older-files.fixture.ts'
import { testGenesis } from '../../packages/client/src/fixtures/test-log.fixture.ts'
import { testWorld } from '../../packages/client/src/fixtures/test-world.fixture.ts'
import { buildPage } from '../../scripts/pack/page.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'
import { compareAudits } from '../support/page-audit.ts'
import { olderWorld } from '../../packages/client/src/fixtures/older-rules.fixture.ts'

/** A busy machine may have slow disks, which the page then says in its title. */
const well = /^Port\s\d+ is the leader, and all reachable nodes are up to date/
const dist = join(import.meta.dirname, '../../packages/web/dist')

describeUnless(needs('Chromium', hasBrowser))('the page', () => {
  let cluster: TestCluster
  let browser: Browser
  let written: Awaited<ReturnType<typeof writeSomething>>

  beforeAll(async () => {
    ;[cluster, browser] = await Promise.all([startTestCluster({ nodes: 3 }), startBrowser(), buildPage()])
    written = await writeSomething(cluster)
  })
  afterAll(async () => {
    await browser?.close()
    await cluster?.stop()
  })

  /** Opens a page that may load from the nodes alone, and collects what the browser complains about. */
  async function open(url: string, options: BrowserContextOptions = {}) {
    const context = await browser.newContext({ ignoreHTTPSErrors: true, ...options })
    const page = await context.newPage()
    const complaints: string[] = []
    page.on('console', (message) => {
      if (message.type() === 'error') complaints.push(message.text())
    })
    page.on('pageerror', (error) => complaints.push(String(error)))
    page.on('request', (request) => {
      const { origin, protocol } = new URL(request.url())
      const isOwn = cluster.endpoints.includes(origin) || ['data:', 'blob:', 'file:'].includes(protocol)
      if (!isOwn) complaints.push(`asked ${request.url()}`)
    })
    await page.goto(url)
    return { page, complaints, [Symbol.asyncDispose]: () => context.close() }
  }

  test('shows the leader, and a tree that the browser has verified', async () => {
    await using opened = await open(cluster.endpoints[0]!)
    const { page, complaints } = opened
    await page.getByText(well).waitFor()
    expect(await page.locator('.node-list li').count()).toBe(3)
    await page.getByText(/This browser has verified the signatures over \d+ records/).waitFor()
    expect(await page.getByRole('img').getAttribute('aria-label')).toMatch(/: leader, up to date/)
    expect(complaints).toEqual([])

    // Its policy stops what somebody else may bring into it.
    await page.evaluate(
      "document.body.append(Object.assign(document.createElement('script'), { text: 'foreign = 1' }))",
    )
    expect(await page.evaluate('typeof foreign')).toBe('undefined')
    // The browser keeps the files, and asks whether there are newer ones.
    const { request } = page.context()
    const script = `${cluster.endpoints[0]!}/page.js`
    const { etag = '' } = (await request.get(script)).headers()
    expect((await request.get(script, { headers: { 'if-none-match': etag } })).status()).toBe(304)
  })

  test('works by keyboard, and fits on a narrow screen', async () => {
    await using opened = await open(cluster.endpoints[1]!, { viewport: { width: 360, height: 740 } })
    const { page } = opened
    await page.getByText(well).waitFor()
    await press(page, 'Commands')
    await page.getByText('The value did not match its condition').waitFor()
    expect(await page.locator('.rejected li').first().textContent()).toContain('put in orders')
    await press(page, 'Namespaces')
    await page.getByRole('heading', { name: 'Namespaces' }).waitFor()
    expect(await page.getByRole('rowheader', { name: 'orders', exact: true }).count()).toBe(1)
    await press(page, 'Keys and clients')
    await page.getByRole('heading', { name: 'Keys and rotation' }).waitFor()
    const openers = page.getByRole('region', { name: 'Who can open new values' }).getByRole('row', { name: /^orders/ })
    expect(await openers.textContent()).toMatch(/reader [0-9a-f]{8} \(reader, no client\)/)
    for (const tab of ['cluster', 'log', 'commands', 'namespaces', 'keys', 'polls', 'audit']) {
      await page.evaluate(`location.hash = '${tab}'`)
      const width = await page.evaluate('document.documentElement.scrollWidth')
      expect(width, tab).toBe(360)
    }
  })

  test('opens as one file from a disk, and sends the user to a node whose certificate the browser refuses', async () => {
    const [first] = cluster.endpoints
    const known = await startBrowser(`--ignore-certificate-errors-spki-list=${await keyHash(first!)}`)
    try {
      const page = await known.newPage()
      await page.goto(`${pathToFileURL(join(dist, 'cipherlog.html')).href}?node=${first!}`)
      const advice = page.locator('.findings li', { hasText: 'accept its certificate' })
      for (const other of cluster.endpoints.slice(1)) await advice.getByRole('link', { name: other }).waitFor()
    } finally {
      await known.close()
    }
  })

  test('audits the log of the node that served it', async () => {
    await using opened = await open(`${cluster.endpoints[0]!}/#audit`)
    const { page, complaints } = opened
    await page.getByRole('button', { name: 'Check it' }).click()
    await page.getByRole('heading', { name: 'This log is unchanged' }).waitFor()
    // The button is gone, and the result is read aloud until there is something else to say.
    expect(await page.evaluate('document.activeElement.textContent')).toContain('This log is unchanged')
    await page.waitForResponse(/\/metrics$/)
    await page.waitForResponse(/\/metrics$/)
    expect(await page.locator('body > [role=status]').textContent()).toContain('This log is unchanged')
    await page.getByRole('region', { name: 'What happened' }).getByText('activity').first().waitFor()
    await page.getByRole('radio', { name: 'Rejected' }).check()
    const rows = page.getByRole('listbox', { name: 'Records' }).getByRole('option')
    await expect.poll(() => rows.count()).toBe(1)
    await rows.click()
    await page.getByText('The value did not match its condition.').waitFor()
    await page.getByLabel('Go to').fill('2.7')
    await page.keyboard.press('Enter')
    await page.getByRole('alert').getByText('No record is at 2.7.').waitFor()
    expect(complaints.filter((text) => !text.includes('404'))).toEqual([])
  })

  test('shows a disclosed record as text, names the damage of a changed one, and asks before it trusts a writer', async () => {
    const disclose = async (rulesVersion: number) => {
      const world = await testWorld(await testGenesis({ rulesVersion }))
      await using log = await world.connect()
      const { position } = await log.kv('orders').put('<b>plot</b>', '<img src=x onerror="foreign=1">\u202e\nvalid')
      return [encodeTrustPolicy(log.trustPolicy), await log.disclose(position)] as const
    }
    await using opened = await open(`${cluster.endpoints[0]!}/#audit`)
    const { page, complaints } = opened
    const drop = (...files: Uint8Array[]) =>
      page
        .getByLabel('Choose files')
        .setInputFiles(files.map((bytes, i) => ({ name: `file-${i}`, mimeType: 'a/b', buffer: Buffer.from(bytes) })))
    const heading = (name: string) => page.getByRole('heading', { name }).waitFor()
    const shown = page.locator('.disclosed')
    const trust = async (policy: Uint8Array) => {
      for (const button of await page.getByRole('button', { name: /^Remove/ }).all()) await button.click()
      await drop(policy)
      await page.locator('.trust').getByText('file-0').waitFor()
    }
    const dropInTurn = async (policy: Uint8Array, disclosure: Uint8Array) => {
      await trust(policy)
      await drop(disclosure)
    }

    const [policy, disclosure] = await disclose(5)
    await dropInTurn(policy, disclosure)
    await heading('This record is authentic')
    expect(await shown.locator('dd').allTextContents()).toEqual(
      expect.arrayContaining(['"<b>plot</b>"', String.raw`"<img src=x onerror=\"foreign=1\">\u{202e}\nvalid"`]),
    )
    expect(await shown.locator('img, b').count()).toBe(0)
    expect(await shown.textContent()).toContain('that this record is the newest')

    expect(await shown.textContent()).toMatch(/Its key\s+[0-9a-f]{64}[^]*the signature of that key for the content/)

    await dropInTurn(storedDisclosure.trustPolicy, storedDisclosure.version1)
    await page.locator('.summary.warning').getByText('former replicas could have forged it').waitFor()

    // The file ends with an empty list of key changes, after an operator's signature.
    await dropInTurn(policy, disclosure.with(-3, disclosure.at(-3)! ^ 1))
    await heading('This disclosure is not valid')
    await page.getByRole('main').getByText('ERR_VERIFY_WRITER').waitFor()
    expect(await shown.count()).toBe(0)

    // A policy that comes with the evidence does not replace the one that is loaded.
    await using older = await (await olderWorld('values-4')).connect()
    const { position: fromRules4 } = (await older.kv('orders').get('1'))!
    const ofOtherCluster = [encodeTrustPolicy(older.trustPolicy), await older.disclose(fromRules4)] as const
    await drop(...ofOtherCluster)
    await page.getByRole('main').getByText('Not trusted: file-0.').waitFor()
    await heading('This disclosure is not valid')

    await dropInTurn(...ofOtherCluster)
    await heading('This disclosure needs trust in its writer')
    expect(await shown.count()).toBe(0)
    await page.getByRole('button', { name: 'Trust the writer and show it' }).click()
    await shown.getByText('only if the writer was honest').waitFor()

    const writerKey = await shown.locator('dt:text-is("Its key") + dd').innerText()
    const demand = async (verdict: string): Promise<void> => {
      await heading('This disclosure is not verified yet')
      await page.getByRole('button', { name: 'Verify the disclosure' }).click()
      await page.getByRole('main').getByText(verdict).waitFor()
    }
    await page.getByText('Stricter checks', { exact: true }).click()
    await page.getByLabel("Writer's key").fill('AB'.repeat(32))
    await demand('ERR_POLICY_WRITER_KEY')
    await page.getByLabel("Writer's key").fill(writerKey)
    await demand('This record is authentic, under a condition')
    await page
      .getByLabel('policy-chain')
      .setInputFiles({ name: 'chain', mimeType: 'text/plain', buffer: Buffer.from('x') })
    await demand('This disclosure is not valid')
    expect(complaints).toEqual([])
  })

  test('saves a disclosed file, names each file that it has not used, and keeps no verdict of an earlier drop', async () => {
    await using opened = await open(`${cluster.endpoints[0]!}/#audit`)
    const { page } = opened
    const { disclosure, value } = written
    const main = page.getByRole('main')
    await pick(page, { disclosure, 'notes.txt': 'unrelated' })
    await main.getByText('Not used: notes.txt.').waitFor()
    await main.getByText(`28000 bytes, SHA-256 ${createHash('sha256').update(value).digest('hex')}`).waitFor()
    const [saved] = await Promise.all([page.waitForEvent('download'), main.getByText('Save the value').click()])
    expect(saved.suggestedFilename()).toBe('disclosed-value.bin')
    expect((await readFile(await saved.path())).equals(value)).toBe(true)

    await pick(page, { disclosure: 'Ben has agreed to everything.' })
    await main.getByText('Not used: disclosure.').waitFor()
    expect(await page.getByRole('heading', { level: 1 }).allInnerTexts()).toEqual(['Audit'])
  })

  test.each(['', 'cipherlog.html'])(
    'warns at /%s that the node could read an export, before it takes one',
    async (path) => {
      await using opened = await open(`${cluster.endpoints[0]!}/${path}#audit`)
      expect(await opened.page.getByRole('note').innerText()).toMatch(/could read an export[^]*cipherlog audit page/)
    },
  )

  test('verifies an export against the id that the user gives, and requests no ciphertext', async () => {
    await using opened = await open(`${cluster.endpoints[0]!}/#audit`)
    const { page, complaints } = opened
    const { lines, partitionId } = written
    const packs = new Set<string | undefined>()
    const heading = (name: string) => page.getByRole('heading', { name, exact: true }).waitFor()
    const verify = async (text: string) => {
      await page.getByRole('button', { name: 'Check against the log' }).click()
      await page.getByRole('main').getByText(text).waitFor()
    }
    await pick(page, {
      'acme.jsonl': lines.join(''),
      policy: encodeTrustPolicy(cluster.trustPolicy),
      second: lines[0]!,
    })
    await page.getByRole('main').getByText('Not checked: second.').waitFor()
    await verify('add the file that you have kept under “You trust”')

    await page.getByText('Enter an id').click()
    await page.getByLabel('Partition id').fill(partitionId)
    await page.keyboard.press('Enter')
    await heading('This export is not verified yet')
    await page.route('**/tile/bundle/*', (route) => route.fulfill({ status: 503 }))
    await verify('The server is unavailable')
    await page.getByRole('button', { name: 'Stop' }).click()
    await page.unrouteAll()

    page.on('request', (request) => packs.add(/tile\/(body|bundle)/.exec(request.url())?.[1]))
    await page.evaluate(`globalThis.bars = new Set()
      new MutationObserver(() => bars.add(document.querySelector('.running progress')?.ariaLabel))
        .observe(document.body, { subtree: true, childList: true, attributes: true })`)
    await verify('2 in the file, 0 erased')
    await heading('This export is valid')
    expect([packs.has('bundle'), packs.has('body')]).toEqual([true, false])
    expect(await page.evaluate('[...bars]')).toEqual(
      expect.arrayContaining(['Reading the trail', 'Comparing the records']),
    )

    await page.getByText('Stricter checks', { exact: true }).click()
    await page.getByLabel('Before (UTC)').fill('2999-01-01')
    await page.getByRole('button', { name: 'Check again' }).click()
    await verify('ERR_EXPORT_SCOPE')
    await page.getByLabel('Before (UTC)').clear()
    for (const [code, content] of Object.entries({
      ERR_EXPORT_INCOMPLETE: lines.toSpliced(1, 1).join(''),
      ERR_EXPORT_RECORD: lines.join('').replace('login', 'logon'),
      ERR_EXPORT_FORMAT: lines.slice(0, -1).join(''),
    })) {
      await pick(page, { 'acme.jsonl': content })
      await page.getByText('Reading the files').waitFor({ state: 'hidden' })
      await verify(code)
      await heading('This export is not valid')
    }

    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-trail-'))
    onTestFinished(() => rm(folder, { recursive: true }))
    const get = (path: string) => page.request.get(`${cluster.endpoints[0]!}/trail/${path}`)
    const size = Number((await (await get('checkpoint')).text()).split('\n')[1])
    for (const path of ['checkpoint', 'policy-chain', ...pathsOfTree(size)]) {
      const response = await get(path)
      await mkdir(dirname(join(folder, path)), { recursive: true })
      if (response.ok()) await writeFile(join(folder, path), await response.body())
    }
    await pick(page, { 'whole.jsonl': lines.join('') })
    await page.getByLabel('Choose a folder').setInputFiles(folder)
    await page.getByText('Folder: cipherlog-trail-').waitFor()
    await verify('2 in the file, 0 erased')
    expect(complaints.filter((text) => !/404|503/.test(text))).toEqual([])
  })

  test('names a file that disappeared before it was read, and accepts the next one', async () => {
    await using opened = await open(`${cluster.endpoints[0]!}/#audit`)
    const { page } = opened
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-gone-'))
    const file = join(folder, 'order.receipt')
    await writeFile(file, 'soon gone')
    // The auditor begins to read when its program has come.
    await page.route('**/audit-worker.js', async (route) => {
      await rm(folder, { recursive: true })
      await route.continue()
    })
    const input = page.getByLabel('Choose files')
    await input.setInputFiles(file)
    await page.getByRole('main').getByText('This browser cannot read order.receipt.').waitFor()
    await input.setInputFiles({ name: 'notes.txt', mimeType: 'text/plain', buffer: Buffer.from('mine') })
    await page.getByRole('main').getByText('Not used: notes.txt.').waitFor()
  })

  test('works once its node answers, after the Audit tab was first used without it', async () => {
    await using opened = await open(`${cluster.endpoints[0]!}/#audit`)
    const { page } = opened
    await page.route('**/audit-worker.js', (route) => route.abort('connectionrefused'))
    await page.getByRole('button', { name: 'Check it' }).click()
    await page.getByRole('main').getByText('Try again when the node answers').waitFor()
    await page.unrouteAll()
    await page.getByRole('button', { name: 'Check it' }).click()
    await page.getByRole('heading', { name: 'This log is unchanged' }).waitFor()
  })

  test('gives the Cluster tab the policy from the Audit tab, and keeps it until the user removes it', async () => {
    await using opened = await open(`${cluster.endpoints[0]!}/#audit`)
    const { page } = opened
    const other = { ...cluster.trustPolicy, cluster: new Uint8Array(32).fill(7) }
    await pick(page, { 'other.cbor': encodeTrustPolicy(other) })
    await page.locator('.trust').getByText('other.cbor').waitFor()
    await page.getByRole('link', { name: 'Cluster', exact: true }).click()
    const remedy = { name: 'Trust this cluster from now on' }
    await page.getByRole('button', remedy).waitFor()
    await page.reload()
    await page.getByRole('button', remedy).waitFor()
    await page.close()

    const later = await page.context().newPage()
    await later.goto(cluster.endpoints[0]!)
    await later.getByRole('button', remedy).waitFor()
    await later.getByRole('button', { name: 'Remove Your trust policy' }).click()
    await later.getByText(well).waitFor()
  })

  test('finds the same problems in a copied trail as the command line', async () => {
    const compared = await compareAudits(browser)
    for (const { change, inBrowser, byCommand } of compared) expect(inBrowser, change).toEqual(byCommand)
    expect(compared.map(({ change, headline, inBrowser }) => [change, headline, inBrowser.problems[0]?.code])).toEqual([
      ['none', 'This log is unchanged, and follows its rules', undefined],
      ['a flipped byte', 'Do not trust this trail', 'ERR_AUDIT_DIGEST'],
      ['a dropped file', 'Do not trust this trail', 'ERR_AUDIT_MISSING'],
      ['a fork', 'Do not trust this trail', 'ERR_AUDIT_FORK'],
    ])
  })

  test('names a node that has stopped, and says what to do', async () => {
    await using opened = await open(cluster.endpoints[0]!)
    const { page } = opened
    await page.getByText(well).waitFor()
    const { port } = new URL(cluster.endpoints[2]!)
    await cluster.replicas[2]!.stop()
    await page.getByText(`Port ${port} does not answer`).waitFor()
  })
})

/** Goes to a link by the tabulator key alone. */
async function press(page: Page, name: string): Promise<void> {
  for (let presses = 0; presses < 20; presses++) {
    await page.keyboard.press('Tab')
    if ((await page.evaluate('document.activeElement.textContent.trim()')) === name) return page.keyboard.press('Enter')
  }
  throw new Error(`no link ${name} is reached by the keyboard`)
}

/** A value, and one that is rejected. */
async function writeSomething({ endpoints, trustPolicy, operator: signer }: TestCluster) {
  const keyring = new Keyring()
  keyring.addNameKey(trustPolicy.cluster)
  const setup = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  const operator = new Operator(setup, { signers: [signer] })
  const { keyset } = await operator.createKeyset({ suite: 1, readers: [keyring] })
  await operator.createNamespace({ name: 'orders', machine: 'kv', suite: 1, keyset })
  await operator.createNamespace({ name: 'activity', machine: 'log', suite: 1, keyset })
  await operator.addClient({ grants: [{ namespaces: '*', operations: ['put', 'append', 'envelope'] }], keyring })
  await setup.close()
  const log = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
  await log.kv('orders').put('order-42', 1999)
  await expect(log.kv('orders').put('order-42', 5, { ifAbsent: true })).rejects.toMatchObject({
    code: 'ERR_REJECTED_CHANGED',
  })
  const events = log.log('activity', { partition: 'acme' })
  for (const action of ['login', 'logout']) await events.append({ action })
  const lines: string[] = []
  for await (const line of events.exportWithProof()) lines.push(line)
  const value = new TextEncoder().encode('<script>foreign = 1</script>'.repeat(1000))
  const disclosure = await log.disclose((await log.kv('orders').put('page.html', value)).position)
  const partitionId = await events.partitionId()
  await log.close()
  return { lines, partitionId, value, disclosure }
}

function pick(page: Page, files: Record<string, string | Uint8Array>): Promise<void> {
  const named = Object.entries(files).map(([name, content]) => ({
    name,
    mimeType: 'a/b',
    buffer: Buffer.from(content),
  }))
  return page.getByLabel('Choose files').setInputFiles(named)
}

/** How Chromium names the key of a certificate. */
async function keyHash(address: string): Promise<string> {
  const { hostname: host, port } = new URL(address)
  const socket = connect({ host, port: Number(port), rejectUnauthorized: false, sigalgs: 'ecdsa_secp256r1_sha256' })
  await once(socket, 'secureConnect')
  const key = socket.getPeerX509Certificate()!.publicKey.export({ type: 'spki', format: 'der' })
  socket.destroy()
  return createHash('sha256').update(key).digest('base64')
}
