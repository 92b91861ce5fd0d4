/**
 * One program with the packed package in each runtime that docs/coding/runtimes.md names, and in Next.js. Firefox is Debian's
 * (`apt-get install firefox-esr`). The others are installed from npm into the application alone.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFile, mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { eventually } from '@cipherlog/testkit/eventually'
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { freePorts } from '../../packages/server/src/host/net/listen.ts'
import { createApplication, type Application } from '../support/application.ts'
import { codeBlocksOf } from '../support/manual.ts'

const program = `import { Cipherlog } from 'cipherlog'
export async function tour(secret) {
  const log = await Cipherlog.fromSecret(secret)
  const [orders, name] = [log.kv('orders'), crypto.randomUUID()]
  const done = await orders.put(name, 1)
  const receipt = (await done.receipt()).position === done.position
  const watch = log.watch({ namespace: 'orders', after: done.position })
  const next = watch.next()
  await log.transaction(async (tx) => tx.put(orders, name, (await tx.get(orders, name)).value + 1))
  const watched = (await next).value.value
  await watch.return()
  const { value } = await orders.get(name)
  const counter = log.counter('revenue')
  const sum = await counter.add(7n, { cell: name }).then(() => counter.read({ cell: name })).then((read) => Number(read.value), (error) => error.code)
  await log.close()
  return JSON.stringify({ receipt, watched, value, sum })
}`
const expected = { receipt: true, watched: 2, value: 2, sum: 7 }

let application: Application
const shell = (lines: string): Promise<string> => application.shell(lines)

async function write(name: string, code: string): Promise<void> {
  await mkdir(dirname(join(application.app, name)), { recursive: true })
  await writeFile(join(application.app, name), code)
}

async function newSecret(label: string): Promise<void> {
  const printed = await shell(`npx cipherlog clients add ${label} --secret --read --grant orders --grant revenue`)
  application.env['CIPHERLOG_SECRET'] = printed.trim()
}

/** Starts a server until the test ends, and returns a function that fetches a path from it. */
async function startServer(command: (port: number) => string, folder = '.', variables: NodeJS.ProcessEnv = {}) {
  const [port] = await freePorts(1)
  const { app, env } = application
  const server = spawn('sh', ['-c', `exec "${app}"/node_modules/.bin/${command(port!)}`], {
    cwd: join(app, folder),
    env: { ...env, ...variables },
    stdio: ['ignore', 'ignore', 'inherit'],
    detached: true,
  })
  const exited = once(server, 'exit')
  onTestFinished(async () => void (process.kill(-server.pid!, 'SIGKILL') && (await exited)))
  return async (path: string, method = 'POST'): Promise<string> =>
    (await eventually(() => fetch(`http://127.0.0.1:${port!}${path}`, { method }))).text()
}

beforeAll(async () => {
  application = await createApplication()
  const { app, env } = application
  const quiet = { DENO_NO_UPDATE_CHECK: '1', NEXT_TELEMETRY_DISABLED: '1', DO_NOT_TRACK: '1' }
  Object.assign(env, quiet, { CIPHERLOG_PASSPHRASE: 'correct-horse', DENO_DIR: join(app, '../deno') })
  await application.pack()
  await write('package.json', '{ "type": "module" }')
  await shell(`npm install --no-audit --no-fund ../cipherlog/cipherlog-[0-9]*.tgz \\
      bun@1 deno@2 workerd@1 next@16 react@19 react-dom@19 esbuild@0.28 puppeteer-core@24
    npx cipherlog up --detach --base-port 0
    npx cipherlog namespaces create orders --machine kv
    npx cipherlog namespaces create revenue --machine counter`)
  await write('tour.js', program)
  await write('script.js', `import { tour } from './tour.js'\nconsole.log(await tour())`)
  await newSecret('pinned')
  return application.remove
}, 900_000)

const scripts = [
  ['Deno', 'npx deno run --allow-net --allow-env --allow-read script.js'],
  ['Bun', 'npx bun script.js'],
]

test.each(scripts)('%s runs the program with pinned keys', async (_name, command) => {
  expect(JSON.parse(await shell(command))).toEqual(expected)
})

describe('Next.js without settings', () => {
  const layout = 'export default function Layout({ children }) { return <html><body>{children}</body></html> }'
  const schema = `import { defineSchema } from 'cipherlog/app'
    export default defineSchema({
      namespaces: { users: { machine: 'kv', columns: { age: 'integer' } } },
      clients: { site: { read: ['users'], write: ['users'] } },
    })`
  const page = `import { connection } from '../../connection.js'
    export const dynamic = 'force-dynamic'
    export default async function Page() {
      const app = await connection()
      globalThis.first ??= app
      const ada = await app.kv('users').get('ada')
      return <p>{'Ada is ' + ada?.value.age}</p>
    }`
  const route = (age: number): string => `import { CipherlogError, PolicyError, RejectedError } from 'cipherlog'
    import { InvalidValueError } from 'cipherlog/app'
    import { connection } from '../../connection.js'
    const types = Object.entries({ CipherlogError, InvalidValueError, PolicyError, RejectedError })
    const classesOf = (error) => types.filter(([, type]) => error instanceof type).map(([name]) => name)
    export async function POST() {
      const app = await connection()
      const users = app.kv('users')
      await users.put('ada', { age: ${age} })
      return Response.json({
        age: (await (await app.sql()).query('select age from users'))[0].age,
        isShared: app === globalThis.first,
        invalid: await users.put('ada', { age: 'old' }).catch(classesOf),
        taken: await users.put('ada', { age: 1 }, { ifAbsent: true }).catch(classesOf),
      })
    }`
  const answerOf = (age: number): string =>
    JSON.stringify({
      age,
      isShared: true,
      invalid: ['CipherlogError', 'InvalidValueError'],
      taken: ['CipherlogError', 'RejectedError'],
    })
  const next = (verb: string) => (port: number) => `next ${verb} --hostname 127.0.0.1 --port ${port}`
  let connection: string

  beforeAll(async () => {
    const blocks = await codeBlocksOf('docs/coding/runtimes.md')
    connection = blocks.find(({ code }) => code.startsWith('// connection.js'))!.code
    const files = {
      // As `npm init` writes it.
      'package.json': '{}',
      'connection.js': connection,
      'schema.js': schema,
      'app/layout.js': layout,
      'app/ada/page.js': page,
      'app/users/route.js': route(36),
      'app/tour/route.js': `import { tour } from '../../../tour.js'
        export const POST = async () => new Response(await tour(process.env.TOUR_SECRET))`,
      'app/page.js': `'use client'
        import { tour } from '../../tour.js'
        export default function Page() { return <button onClick={() => tour(prompt())}>Run</button> }`,
    }
    for (const [name, code] of Object.entries(files)) await write(`site/${name}`, code)
  })

  test('next dev starts a local node, and keeps its connection through edits', async () => {
    const ask = await startServer(next('dev'), 'site', { CIPHERLOG_SECRET: '', CIPHERLOG_PASSPHRASE: undefined })
    expect(await ask('/ada', 'GET')).toContain('Ada is undefined')
    expect(await ask('/users')).toBe(answerOf(36))
    await write('site/connection.js', `${connection}export const edited = true\n`)
    await write('site/app/users/route.js', route(37))
    await expect.poll(() => ask('/users'), { timeout: 120_000 }).toBe(answerOf(37))
    expect(await ask('/ada', 'GET')).toContain('Ada is 37')
  }, 600_000)

  test('after next build, pages and routes share a connection, and a route runs the program', async () => {
    await write('site/app/users/route.js', route(38))
    // Node alone cannot load this file.
    await write('site/deploy.ts', "import schema from './schema'\nenum Unused {}\nexport default schema")
    const secret = await shell(`npx cipherlog apply site/deploy.ts --secret site --out site.secret >&2
      rm site/deploy.ts
      (cd site && ../node_modules/.bin/next build >&2)
      cat site.secret`)
    const variables = { CIPHERLOG_SECRET: secret, TOUR_SECRET: application.env['CIPHERLOG_SECRET'] }
    const ask = await startServer(next('start'), 'site', variables)
    expect(await ask('/ada', 'GET')).toContain('Ada is undefined')
    expect(await ask('/users')).toBe(answerOf(38))
    expect(JSON.parse(await ask('/tour'))).toEqual(expected)
    // These lists name the files that a deployment copies.
    expect(await shell(`find site/.next -name '*.nft.json' -exec cat {} +`)).not.toContain('.cipherlog/')
  }, 600_000)
})

describe('with certificates from a CA', () => {
  beforeAll(async () => {
    const { app } = application
    await shell(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key -out api.crt \\
        -subj /CN=node -addext subjectAltName=IP:127.0.0.1
      npx cipherlog down`)
    for (const node of ['1', '2', '3'])
      await appendFile(
        join(app, '.cipherlog/nodes', node, 'node.toml'),
        `\n[tls]\ncert_file = "${app}/api.crt"\nkey_file = "${app}/api.key"\n`,
      )
    await shell('npx cipherlog up --detach')
    await appendFile(join(app, '.cipherlog/cipherlog.toml'), `ca = "${app}/api.crt"\n`)
    await newSecret('certified')
  })

  test.each(scripts)('%s runs the program', async (_name, command) => {
    expect(JSON.parse(await shell(command))).toEqual(expected)
  })

  test('workerd runs the program, and refuses counters with a code', async () => {
    await write(
      'worker.js',
      `import { tour } from './tour.js'\nexport default { fetch: async (_request, env) => new Response(await tour(env.SECRET)) }`,
    )
    await write(
      'worker.capnp',
      `using Workerd = import "/workerd/workerd.capnp";
      const config :Workerd.Config = (
        services = [
          (name = "main", worker = (
            modules = [(name = "worker", esModule = embed "out/worker.js")],
            bindings = [(name = "SECRET", fromEnvironment = "CIPHERLOG_SECRET")],
            compatibilityDate = "2026-01-01")),
          (name = "internet", network = (allow = ["local"], tlsOptions = (trustedCertificates = [embed "api.crt"]))),
        ],
        sockets = [(name = "http", http = (), service = "main")]);`,
    )
    await shell('npx esbuild worker.js --bundle --format=esm --outdir=out')
    const ask = await startServer((port) => `workerd serve worker.capnp --socket-addr http=127.0.0.1:${port}`)
    expect(JSON.parse(await ask('/'))).toEqual({ ...expected, sum: 'ERR_UNSUPPORTED_RUNTIME' })
  })

  test('Firefox runs the program', async () => {
    await write(
      'firefox.js',
      `import { once } from 'node:events'
      import { readFileSync } from 'node:fs'
      import { createServer } from 'node:http'
      import { launch } from 'puppeteer-core'
      const server = createServer(({ url }, response) => {
        if (url === '/tour.js') response.setHeader('content-type', 'text/javascript').end(readFileSync('out/tour.js'))
        else response.setHeader('content-type', 'text/html').end('<script type=module>import { tour } from "/tour.js"; self.tour = tour</script>')
      })
      await once(server.listen(0, '127.0.0.1'), 'listening')
      const browser = await launch({ browser: 'firefox', executablePath: process.argv[2], acceptInsecureCerts: true, timeout: 0 })
      try {
        const page = await browser.newPage()
        await page.goto('http://127.0.0.1:' + server.address().port, { timeout: 0 })
        console.log(await page.evaluate((secret) => self.tour(secret), process.env.CIPHERLOG_SECRET))
      } finally {
        await browser.close()
        server.close()
      }`,
    )
    const printed = await shell(`npx esbuild tour.js --bundle --format=esm --outdir=out
      node firefox.js "$(command -v firefox-esr || command -v firefox)"`)
    expect(JSON.parse(printed)).toEqual(expected)
  })
})
