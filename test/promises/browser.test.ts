/** The SDK as the package has it for browsers: built into pages by Vite, and run in real Chromium against real clusters. */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { cp, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { buffer, text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { Cipherlog, decodeTrustPolicy, encodeTrustPolicy, Keyring, verifyReceipt } from '@cipherlog/client'
import type * as sdk from '@cipherlog/client'
import { Operator } from '@cipherlog/operator'
import { toHex } from '@cipherlog/core'
import { readPolicies, suites } from '@cipherlog/format'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { describeUnless, needs } from '@cipherlog/testkit/skipping'
import type { Browser, BrowserContext, Page } from 'playwright-core'
import { build, preview, type PreviewServer, type Rolldown } from 'vite'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { writeBrowserBundle } from '../../scripts/pack/browser.ts'
import { root, writeSourceEntries } from '../../scripts/pack/entries.ts'
import { hasBrowser, startBrowser } from '../support/browser.ts'
import { codeBlocksOf } from '../support/manual.ts'

/** The variables of the manual's first program, which the test makes global in its page. */
declare const log: Cipherlog
declare const openBrowserStore: typeof sdk.openBrowserStore

/** The duration of the poll. It leaves enough time to vote under load, and the other tests run while it is open. */
const pollSeconds = 60

const verifyProgram = `import { decodeTrustPolicy, verifyReceipt } from 'cipherlog/verify'

const bytesOf = async (path) => (await fetch(path)).bytes()
const { head } = verifyReceipt({
  trustPolicy: decodeTrustPolicy(await bytesOf('/trust-policy.cbor')),
  receipt: await bytesOf('/deed.receipt'),
  bundle: await bytesOf('/deed.bundle'),
  command: 0,
})
console.log(head.namespace, head.op)`

/** Offers the download in the way that docs/coding/runtimes.md "Browsers" describes. */
const uploadProgram = `const picker = document.body.appendChild(Object.assign(document.createElement('input'), { type: 'file' }))
picker.onchange = async () => {
  const [picked] = picker.files
  await log.files('notes').put(picked.name, picked)

  const stored = await log.files('notes').get(picked.name)
  const blob = new Blob(await Array.fromAsync(stored.stream()), { type: 'application/octet-stream' })
  const href = URL.createObjectURL(blob)
  document.body.append(Object.assign(document.createElement('a'), { href, download: stored.name, text: 'Save' }))
}`

describeUnless(needs('Chromium', hasBrowser))('in a browser', () => {
  let app: string
  let browser: Browser
  const stops: (() => unknown)[] = []

  beforeAll(async () => {
    app = await mkdtemp(join(tmpdir(), 'cipherlog-browser-'))
    const installed = join(app, 'node_modules/cipherlog')
    await writeSourceEntries(join(installed, 'dist'))
    await cp(join(root, 'package.json'), join(installed, 'package.json'))
    for (const name of ['vite', '@opentelemetry'])
      await symlink(join(root, 'node_modules', name), join(app, 'node_modules', name))
    await writeFile(join(app, 'package.json'), '{ "type": "module" }')
    ;[browser] = await Promise.all([startBrowser(), writeBrowserBundle(join(installed, 'dist'))])
  })
  afterAll(async () => {
    await browser?.close()
    for (const stop of stops.toReversed()) await stop()
    await rm(app, { recursive: true, force: true })
  })

  const newProfile = (): Promise<BrowserContext> => browser.newContext({ ignoreHTTPSErrors: true })
  let voter: Page

  test('a voter casts a ballot on the page of the example, verifies its receipt, and cannot vote twice', async () => {
    await cp(join(root, 'examples/voting'), join(app, 'voting'), { recursive: true })
    const example = spawn(process.execPath, ['voting/main.ts', String(pollSeconds)], {
      cwd: app,
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    const ended = once(example, 'exit')
    stops.push(async () => {
      example.kill('SIGINT')
      expect(await ended).toEqual([0, null])
    })
    const [line] = await Promise.race([once(createInterface(example.stdout), 'line'), ended])
    const origin = /^Vote at (\S+)/.exec(String(line))![1]!
    const profile = await newProfile()
    voter = await profile.newPage()
    const secondTab = await profile.newPage()
    await Promise.all([voter.goto(origin), secondTab.goto(origin)])
    const vote = async (page: Page, option: string): Promise<void> => {
      await page.getByLabel(option).check()
      await page.getByRole('button', { name: 'Vote' }).click()
    }
    await vote(voter, 'curry')
    await voter.getByText(/This browser has verified the receipt: your ballot is leaf \d+/).waitFor()
    await vote(secondTab, 'pasta')
    expect(await secondTab.getByRole('alert').getByText(/./).textContent()).toBe('You have already voted.')
    await secondTab.close()

    const [saved] = await Promise.all([voter.waitForEvent('download'), voter.getByText('Save the receipt').click()])
    const trustPolicy = decodeTrustPolicy(await (await fetch(`${origin}/trust-policy.cbor`)).bytes())
    expect(verifyReceipt({ receipt: await readFile(await saved.path()), trustPolicy, command: 0 }).verdict).toBe(0)
  })

  describe('the programs of the manual', () => {
    let cluster: TestCluster
    let owner: Cipherlog
    let operator: Operator
    let server: PreviewServer
    let origin: string
    let tabs: Page[]
    /** The gzipped bytes that each program loads before it runs. */
    const sizes: Record<string, number> = {}
    const files = new Map<string, Uint8Array>()

    async function buildPage(name: string, code: string): Promise<void> {
      const folder = join(app, name)
      await mkdir(folder)
      await writeFile(join(folder, 'main.js'), code)
      await writeFile(
        join(folder, 'index.html'),
        '<link rel="icon" href="data:,"><script type="module" src="./main.js"></script>',
      )
      const { output } = (await build({
        root: folder,
        base: './',
        logLevel: 'error',
        build: { outDir: join(app, 'site', name) },
      })) as Rolldown.RolldownOutput
      const chunks = new Map(output.flatMap((file) => (file.type === 'chunk' ? [[file.fileName, file] as const] : [])))
      const loaded = new Set([...chunks.values()].filter(({ isEntry }) => isEntry))
      for (const { imports } of loaded) for (const file of imports) loaded.add(chunks.get(file)!)
      sizes[name] = [...loaded].reduce((sum, chunk) => sum + gzipSync(chunk.code).length, 0)
    }

    async function serve(): Promise<PreviewServer> {
      const grants = [{ namespaces: '*', operations: ['put', 'delete', 'add', 'envelope', 'read'] }]
      const invitations = new Map<string, Promise<{ readonly invitation: string }>>()
      const invite = async (request: string): Promise<string> => {
        if (!invitations.has(request)) invitations.set(request, operator.invite(request, { grants }))
        return (await invitations.get(request)!).invitation
      }
      const configurePreviewServer = ({ middlewares }: PreviewServer): void => {
        middlewares.use((request, response, next) => {
          if (request.url === '/join')
            text(request)
              .then(invite)
              .then((line) => response.end(line), next)
          else if (files.has(request.url!)) response.end(files.get(request.url!))
          else next()
        })
      }
      return preview({
        root: app,
        logLevel: 'error',
        build: { outDir: 'site' },
        preview: { host: '127.0.0.1', port: 0 },
        plugins: [{ name: 'api', configurePreviewServer }],
      })
    }

    async function startCluster(): Promise<void> {
      cluster = await startTestCluster({ nodes: 3, allowedOrigins: [origin] })
      stops.push(() => cluster.stop())
      const { endpoints, trustPolicy } = cluster
      const keyring = new Keyring()
      keyring.addNameKey(trustPolicy.cluster)
      const setup = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
      stops.push(() => setup.close())
      operator = new Operator(setup, { signers: [cluster.operator] })
      for (const namespace of [
        { name: 'notes', machine: 'kv', suite: suites.hpkeXwing, readPolicy: readPolicies.granted },
        { name: 'revenue', machine: 'counter', suite: 2 },
        { name: 'ratings', machine: 'vector', suite: 3, vector: { length: 2, maxAbs: 10, maxCount: 10 } },
      ] as const) {
        const { keyset } = await operator.createKeyset({ suite: namespace.suite, readers: [keyring] })
        await operator.createNamespace({ ...namespace, keyset })
      }
      await operator.addClient({ grants: [{ namespaces: '*', operations: ['put', 'envelope', 'read'] }], keyring })
      owner = await Cipherlog.connect({ endpoints, trustPolicy, keyring })
      stops.push(() => owner.close())
      files.set('/trust-policy.cbor', encodeTrustPolicy(trustPolicy))
    }

    /** Resolves to the first line that the page prints, or to its first error. */
    async function run(page: Page, url: string): Promise<string> {
      const first = new Promise<string>((resolve) => {
        page.on('console', (message) => message.type() === 'log' && resolve(message.text()))
        page.on('pageerror', (error) => resolve(error.message))
      })
      await page.goto(url)
      return first
    }

    beforeAll(async () => {
      const [kv] = await codeBlocksOf('docs/coding/runtimes.md', 'Browsers')
      await buildPage('kv', `${kv!.code}\nObject.assign(globalThis, { log, openBrowserStore })`)
      await buildPage('verify', verifyProgram)
      server = await serve()
      stops.push(() => server.close())
      origin = new URL(server.resolvedUrls!.local[0]!).origin
      await startCluster()
    })

    test('load less than 300 kB for values, and less than 100 kB for receipts', () => {
      console.log('gzipped bytes:', sizes)
      expect(sizes['kv']).toBeLessThan(300_000)
      expect(sizes['verify']).toBeLessThan(100_000)
    })

    test('create one client in two tabs that start together, and apply each of their concurrent writes once', async () => {
      const profile = await newProfile()
      tabs = [await profile.newPage(), await profile.newPage()]
      expect(await Promise.all(tabs.map((tab) => run(tab, `${origin}/kv/`)))).toEqual(['hello', 'hello'])
      const clients = await Promise.all(
        tabs.map((tab, number) =>
          tab.evaluate(async (tab) => {
            for (let i = 0; i < 10; i++) await log.kv('notes').put(`${tab}-${i}`, i)
            return log.identity!.client
          }, number),
        ),
      )
      expect(toHex(clients[0]!)).toBe(toHex(clients[1]!))
      const { entries } = await owner.read({ namespace: 'notes', limit: 100 })
      const written = entries.flatMap(({ op, name, value }) =>
        op === 'put' && name !== 'greeting' ? [[name, value]] : [],
      )
      const expected = [0, 1].flatMap((tab) => Array.from({ length: 10 }, (_, i) => [`${tab}-${i}`, i]))
      expect(written).toHaveLength(20)
      expect(written).toEqual(expect.arrayContaining(expected))
    })

    test('receive excerpts instead of bundles once the cache is full', async () => {
      const names = Array.from({ length: 50 }, (_, i) => `many-${i}`)
      await owner.transaction((tx) => names.forEach((name) => tx.put(owner.kv('notes'), name, name)))
      const { leaf } = (await owner.kv('notes').get(names[0]!))!
      for (const { node } of cluster.replicas)
        await expect.poll(() => node!.replica.status().publishedSize).toBeGreaterThan(leaf)
      const { values, bytes } = await tabs[0]!.evaluate(
        async ({ endpoints, some }) => {
          const { trustPolicy, keyring } = log
          const small = await (log.constructor as typeof Cipherlog).connect({
            endpoints,
            trustPolicy,
            keyring,
            bundleCacheBytesMax: 2000,
          })
          const [values, bytes, { fetch }] = [[] as unknown[], [] as number[], globalThis]
          globalThis.fetch = async (...request) => {
            const response = await fetch(...request)
            if (response.url.includes('/GetValues')) bytes.push((await response.clone().arrayBuffer()).byteLength)
            return response
          }
          for (const name of some) values.push((await small.kv('notes').get(name))?.value)
          globalThis.fetch = fetch
          await small.close()
          return { values, bytes }
        },
        { endpoints: cluster.endpoints, some: names.slice(0, 8) },
      )
      expect(values).toEqual(names.slice(0, 8))
      expect(Math.max(...bytes)).toBeGreaterThan(8000)
      expect(bytes.at(-1)).toBeLessThan(800)
    })

    test('keep the keys that two tabs save at the same time, and the trusted state', async () => {
      const add = (tab: Page, version: number) =>
        tab.evaluate(async (version) => {
          log.keyring.add({ type: 'nameKey', cluster: new Uint8Array(32), version, key: new Uint8Array(32) })
          await log.keyring.save()
        }, version)
      await Promise.all(tabs.map(add))
      const stored = await tabs[0]!.evaluate(async () => {
        const { keyring, memory } = await openBrowserStore(log.trustPolicy)
        const other = await openBrowserStore(log.trustPolicy, 'another user')
        return {
          versions: keyring.nameKeys(new Uint8Array(32)).map(({ version }) => version),
          remembers: [
            (await memory.load(log.origin)) !== undefined,
            (await other.memory.load(log.origin)) !== undefined,
          ],
        }
      })
      expect(stored).toEqual({ versions: [1, 0], remembers: [true, false] })
    })

    test('upload a picked file and save it again, and refuse what would lose its bytes', async () => {
      const [[tab], bytes] = [tabs as [Page], randomBytes(1_200_000)]
      await tab.addScriptTag({ type: 'module', content: uploadProgram })
      await tab.locator('input').setInputFiles({ name: 'scan.html', mimeType: 'text/html', buffer: bytes })
      const [saved] = await Promise.all([tab.waitForEvent('download'), tab.getByText('Save').click()])
      expect([saved.suggestedFilename(), (await readFile(await saved.path())).equals(bytes)]).toEqual([
        'scan.html',
        true,
      ])
      const errors = await tab.evaluate(async () => {
        const [notes, body] = [log.files('notes'), new Response('read before').body!]
        await body.pipeTo(new WritableStream())
        const asBody = async () => new Response((await notes.get('scan.html'))!.stream() as never)
        return [await notes.put('scan.html', body).catch(String), await asBody().catch(String)]
      })
      expect(errors).toEqual([expect.stringContaining('has been read before'), expect.stringContaining('new Blob')])
      expect((await buffer((await owner.files('notes').get('scan.html'))!.stream())).equals(bytes)).toBe(true)
    })

    test('watch what Node writes, and continue after the leader has stopped', async () => {
      const [tab] = tabs as [Page]
      const { position } = await owner.kv('notes').put('before', 0)
      const watched = tab.evaluate(async (after) => {
        const seen = []
        for await (const { op, name, value } of log.watch({ namespace: 'notes', after })) {
          if (op === 'put' && seen.push([name, value]) === 2) break
        }
        return seen
      }, position)
      await owner.kv('notes').put('from Node', { total: 1999n })
      await cluster.replicas.find(({ node }) => node!.replica.status().role === 'leader')!.stop()
      await tab.evaluate(async () => void (await log.kv('notes').put('from the page', 1)))
      expect(await watched).toEqual([
        ['from Node', { total: 1999n }],
        ['from the page', 1],
      ])
    })

    test('add to a counter, and load the library for vectors only for a vector', async () => {
      const [tab] = tabs as [Page]
      const hasLibrary = () =>
        tab.evaluate(() => performance.getEntriesByType('resource').some(({ name }) => name.includes('node-seal')))
      await tab.evaluate(() => performance.setResourceTimingBufferSize(10_000))
      const sum = await tab.evaluate(async () => {
        await Promise.all([1999n, 1n].map((amount) => log.counter('revenue').add(amount)))
        return (await log.counter('revenue').read())?.value
      })
      expect([sum, await hasLibrary()]).toEqual([2000n, false])
      const sums = await tab.evaluate(async () => {
        await log.vector('ratings').add([3, 4])
        return (await log.vector('ratings').read())?.values
      })
      expect([sums, await hasLibrary()]).toEqual([[3, 4], true])
    })

    test('verify a receipt, and refuse one with a changed bit', async () => {
      const { bytes, bundle } = await (await owner.kv('notes').put('deed', 7)).receipt()
      files.set('/deed.receipt', bytes).set('/deed.bundle', bundle)
      const profile = tabs[0]!.context()
      expect(await run(await profile.newPage(), `${origin}/verify/`)).toBe('notes put')
      files.set('/deed.bundle', bundle.with(-1, bundle.at(-1)! ^ 1))
      expect(await run(await profile.newPage(), `${origin}/verify/`)).toMatch(/bundle/)
    })

    test('cannot write from an origin that the nodes do not list, and learn why', async () => {
      const other = origin.replace('127.0.0.1', 'localhost')
      expect(await run(await tabs[0]!.context().newPage(), `${other}/kv/`)).toBe(
        `Pages of ${other} may not write to this node; add the origin to allowed_origins in its configuration.`,
      )
    })
  })

  test('the voter verifies the result after the close', async () => {
    await voter.getByRole('heading', { name: 'Result' }).waitFor({ timeout: (pollSeconds + 40) * 1000 })
    expect(await voter.getByRole('listitem').allTextContents()).toEqual(['pasta: 0', 'curry: 1', 'salad: 0'])
  })
})
