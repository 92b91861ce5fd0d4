/** The programs beside the cluster: the agent, a NATS server and a browser. */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, request } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts } from 'cipherlog/server'
import { chromium, type Page } from 'playwright-core'
import { build, type Rolldown } from 'vite'
import type { Folder } from '../../harness/kit.ts'
import type { Application } from './page.ts'

/** The path of the first of these programs that is installed. */
function find(...names: string[]): string {
  const found = spawnSync('sh', ['-c', 'for name; do command -v "$name" && exit; done', 'sh', ...names], {
    encoding: 'utf8',
  })
  if (found.stdout === '') throw new Error(`This check needs ${names[0]}. Install it.`)
  return found.stdout.trim()
}
const findBrowser = (): string =>
  process.env['CIPHERLOG_TEST_BROWSER'] ?? find('chromium', 'chromium-browser', 'google-chrome')
const findNats = (): string => find('nats-server', '/usr/sbin/nats-server')

/** Repeats `work` for up to two minutes, for as long as it throws. */
export async function patiently<T>(work: () => Promise<T>): Promise<T> {
  for (const end = performance.now() + 120_000; ; await sleep(250)) {
    try {
      return await work()
    } catch (error) {
      if (performance.now() > end) throw error
    }
  }
}

async function whileRunning<T>(child: ChildProcess, work: () => Promise<T>): Promise<T> {
  const ended = once(child, 'exit')
  try {
    return await work()
  } finally {
    child.kill()
    await ended
  }
}

export interface Answer {
  readonly status: number
  readonly etag: string | undefined
  readonly body: string
}
export type Agent = (method: string, path: string, json?: unknown, headers?: Record<string, string>) => Promise<Answer>

/** A watch is read up to its event `caught-up`. */
export function withAgent<T>(folder: Folder, work: (agent: Agent) => Promise<T>): Promise<T> {
  const socketPath = join(folder.path, 'agent.sock')
  const env = { ...process.env, ...folder.env }
  const agent: Agent = async (method, path, json, more = {}) => {
    const headers = { ...(json === undefined ? {} : { 'Content-Type': 'application/json' }), ...more }
    const sent = request({ socketPath, method, path, headers }).end(
      json === undefined ? undefined : JSON.stringify(json),
    )
    const [answer] = await once(sent, 'response')
    let body = ''
    if (!path.startsWith('/v1/watch')) body = await text(answer)
    else for await (const chunk of answer) if ((body += chunk).includes('event: caught-up')) break
    return { status: answer.statusCode, etag: answer.headers.etag, body }
  }
  return whileRunning(spawn('cipherlog', ['agent'], { env, stdio: 'ignore' }), async () => {
    await patiently(async () => {
      if ((await agent('GET', '/v1/ready')).status !== 200) throw new Error('The agent is not ready.')
    })
    return work(agent)
  })
}

/** Runs a server on the streams in `store`. */
export async function withNats<T>(
  store: string,
  work: (url: string, publish: (data: string) => Promise<unknown>) => Promise<T>,
): Promise<T> {
  const [{ connect }, { jetstream, jetstreamManager }] = await Promise.all([
    import('@nats-io/transport-node'),
    import('@nats-io/jetstream'),
  ])
  const [port] = await freePorts(1)
  const server = spawn(
    findNats(),
    ['--jetstream', '--store_dir', store, '--addr', '127.0.0.1', '--port', String(port)],
    { stdio: 'ignore' },
  )
  return whileRunning(server, async () => {
    const url = `nats://127.0.0.1:${port}`
    const connection = await patiently(() => connect({ servers: url }))
    try {
      const { streams } = await jetstreamManager(connection)
      if ((await streams.names().next()).length === 0) await streams.add({ name: 'ORDERS', subjects: ['orders'] })
      return await work(url, (data) => jetstream(connection).publish('orders', data))
    } finally {
      await connection.close()
    }
  })
}

/** Opens page.ts in a new profile of Chromium. */
export async function withPage<T>(folder: Folder, work: (page: Page) => Promise<T>): Promise<T> {
  const { output } = (await build({
    configFile: false,
    logLevel: 'error',
    root: import.meta.dirname,
    // In a checkout, the package `cipherlog` has no build for browsers.
    resolve: {
      alias: [
        { find: /^cipherlog$/, replacement: '@cipherlog/client' },
        { find: 'cipherlog/operator', replacement: '@cipherlog/operator' },
      ],
    },
    build: {
      write: false,
      minify: false,
      modulePreload: false,
      rolldownOptions: { input: join(import.meta.dirname, 'page.ts'), output: { entryFileNames: 'page.js' } },
    },
  })) as Rolldown.RolldownOutput
  const files = new Map(
    output.map((file) => [`/${file.fileName}`, Buffer.from(file.type === 'chunk' ? file.code : file.source)]),
  )
  files.set('/trust-policy.cbor', await readFile(join(folder.path, 'trust-policy.cbor')))
  const server = createServer(({ url }, answer) => {
    answer.setHeader('Content-Type', url === '/' ? 'text/html' : 'text/javascript')
    answer.end(url === '/' ? '<link rel="icon" href="data:,">' : files.get(url!))
  }).listen(0, '127.0.0.1')
  const args = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--disable-gpu']
  const browser = await chromium.launch({ executablePath: findBrowser(), args })
  try {
    const page = await browser.newPage({ ignoreHTTPSErrors: true })
    // The page needs the same time of day as the nodes.
    await page.addInitScript(
      `{ const now = Date.now; Date.now = () => now() + ${Number(process.env['RELEASED_CLOCK_SHIFT_MS'] ?? 0)} }`,
    )
    await page.goto(`http://127.0.0.1:${(server.address() as { port: number }).port}/`)
    await page.evaluate(`import('/page.js').then(() => undefined)`)
    return await work(page)
  } finally {
    await browser.close()
    server.close()
  }
}

/** Calls a function of the page. */
export function inPage<Name extends keyof Application>(page: Page, name: Name, ...args: Parameters<Application[Name]>) {
  return page.evaluate(`application.${name}(...${JSON.stringify(args)})`) as ReturnType<Application[Name]>
}
