/**
 * The packed package in other runtimes: the commands and programs of docs/coding/runtimes.md run word for word. Deno, esbuild
 * and Jest are installed from npm into the application alone.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { createApplication, type Application } from '../support/application.ts'
import { codeBlocksOf } from '../support/manual.ts'

const blocks = await codeBlocksOf('docs/coding/runtimes.md')
const commands = blocks.filter(({ language }) => language === 'sh').map(({ code }) => code)
const [makeSecret, bundle, runDeno, runTests] = commands as [string, string, string, string]

let application: Application
const shell = (lines: string): Promise<string> => application.shell(lines)
const write = (name: string, code: string): Promise<void> => writeFile(join(application.app, name), code)

beforeAll(async () => {
  expect(commands).toHaveLength(4)
  application = await createApplication()
  const { app, env } = application
  Object.assign(env, {
    CIPHERLOG_PASSPHRASE: 'correct-horse',
    DENO_NO_UPDATE_CHECK: '1',
    DENO_DIR: join(app, '../deno'),
  })
  await application.pack()
  await write('package.json', '{ "type": "module" }')
  await shell(`npm install --no-audit --no-fund ../cipherlog/cipherlog-[0-9]*.tgz deno@2 esbuild@0.28 jest@30 vite@8 vitest@5
    npx cipherlog up --detach --base-port 0`)
  for (const { code } of blocks) {
    const name = /^\/\/ (\S+)\n/.exec(code)?.[1]
    if (name !== undefined) await write(name, code)
  }
  env['CIPHERLOG_SECRET'] = (await shell(`${makeSecret}echo "$CIPHERLOG_SECRET"`)).trim().split('\n').at(-1)
  return application.remove
}, 600_000)

/** Runs a bundle where there is no `node_modules`, no cluster folder and no passphrase. */
function invoke(file: string, event: object): Promise<string> {
  const program = `const { handler } = await import('./${file}')
    console.log(await handler(JSON.parse(process.argv[1])))
    process.exit()`
  return shell(`mkdir -p ../function; cp -r ${file.split('/')[0]!} package.json ../function; cd ../function
    env -u CIPHERLOG_PASSPHRASE node --input-type=module -e "${program}" '${JSON.stringify(event)}'`)
}

test('a secret fits into the environment of a serverless function, and has only its explicit grants', async () => {
  expect(application.env['CIPHERLOG_SECRET']).toMatch(/^cipherlog-secret:[\w+/=]{100,2000}$/)
  await expect(shell('npx cipherlog clients add all --secret')).rejects.toThrow('Name the rights of the secret')
  await write(
    'delete.mjs',
    `import { Cipherlog } from 'cipherlog'
    const log = await Cipherlog.fromSecret()
    console.log(await log.kv('orders').delete('a').catch((error) => error.code))
    await log.close()`,
  )
  const narrow = 'export CIPHERLOG_SECRET=$(npx cipherlog clients add narrow --secret --read --grant orders:put)'
  expect(await shell(`${narrow}\nnode delete.mjs`)).toBe('ERR_POLICY_GRANT\n')
})

test('programs bundled by esbuild and Vite can write with only the secret, and a repeated call writes once', async () => {
  await shell(`${bundle}npx esbuild function.js --bundle --platform=node --format=cjs --outfile=esbuild/function.cjs`)
  const positions = new Set<string>()
  for (const file of ['esbuild/function.mjs', 'esbuild/function.cjs', 'vite/function.js']) {
    positions.add(await invoke(file, { name: 'order-1', value: 1 }))
  }
  expect([...positions]).toEqual([expect.stringMatching(/#\d+\.\d+\n$/)])
})

test('a Deno script, a bundled function and a Python script each write a value that the others read', async () => {
  const { app, env } = application
  const agent = spawn('node', ['node_modules/.bin/cipherlog', 'agent'], {
    cwd: app,
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const ended = once(agent, 'exit')
  onTestFinished(async () => void (agent.kill() && (await ended)))
  expect(await Promise.race([once(createInterface(agent.stdout), 'line'), ended])).toEqual([
    expect.stringContaining('listening'),
  ])
  await write(
    'orders.py',
    `import http.client, json, socket, sys
agent = http.client.HTTPConnection('agent')
agent.sock = socket.socket(socket.AF_UNIX)
agent.sock.connect('.cipherlog/agent.sock')
def call(method, path, body=None):
    agent.request(method, '/v1/kv/orders/' + path, body, {'Content-Type': 'application/json'} if body else {})
    return json.load(agent.getresponse())
if sys.argv[1] == 'write':
    call('PUT', 'from-python', json.dumps({'total': 700}))
else:
    print(*(call('GET', f'from-{name}?confirmed=true')['total'] for name in ['deno', 'function', 'python']))
`,
  )
  await write(
    'read.mjs',
    `import { Cipherlog } from 'cipherlog'
    export async function handler() {
      const log = await Cipherlog.fromSecret()
      const read = (name) => log.kv('orders').get('from-' + name, { linearizable: true })
      const found = await Promise.all(['deno', 'function', 'python'].map(read))
      await log.close()
      return found.map(({ value }) => value.total).join(' ')
    }
    if (globalThis.Deno) console.log(await handler())`,
  )

  expect(await shell(runDeno)).toBe('500\n')
  await invoke('esbuild/function.mjs', { name: 'from-function', value: { total: 600 } })
  await shell('python3 orders.py write')

  const all = '500 600 700\n'
  expect(await shell(runDeno.replace('script.js', 'read.mjs'))).toBe(all)
  await shell('npx esbuild read.mjs --bundle --platform=node --format=esm --outfile=esbuild/read.mjs')
  expect(await invoke('esbuild/read.mjs', {})).toBe(all)
  expect(await shell('python3 orders.py read')).toBe(all)
})

test('with certificates from a CA on the nodes, Deno says that it needs the CA, and works with a secret that has it', async () => {
  await shell(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key -out api.crt \\
      -subj /CN=node -addext subjectAltName=IP:127.0.0.1
    npx cipherlog down`)
  const { app } = application
  for (const node of ['1', '2', '3']) {
    const tls = `\n[tls]\ncert_file = "${app}/api.crt"\nkey_file = "${app}/api.key"\n`
    await appendFile(join(app, '.cipherlog/nodes', node, 'node.toml'), tls)
  }
  await shell('npx cipherlog up --detach')
  await expect(shell(runDeno)).rejects.toThrow('in Deno, set `ca`')
  await appendFile(join(app, '.cipherlog/cipherlog.toml'), `ca = "${app}/api.crt"\n`)
  const second = 'export CIPHERLOG_SECRET=$(npx cipherlog clients add second --secret --read --grant orders)'
  expect(await shell(`${second}\n${runDeno}`)).toBe('500\n')
})

test('a test with a cluster passes under Jest and under Vitest', async () => {
  await write(
    'cluster.test.mjs',
    `import { connectToNewCluster, startTestCluster } from 'cipherlog/testing'
    test('a value comes back', async () => {
      const cluster = await startTestCluster()
      const log = await connectToNewCluster(cluster, { orders: 'kv' })
      await log.kv('orders').put('order-42', { total: 1999 })
      expect((await log.kv('orders').get('order-42')).value).toEqual({ total: 1999 })
      await log.close()
      await cluster.stop()
    }, 60_000)`,
  )
  const out = await shell(`exec 2>&1; export NO_COLOR=1\n${runTests}`)
  expect(out).toMatch(/^Tests: +1 passed, 1 total$/m)
  expect(out).toMatch(/Tests +1 passed \(1\)/)
})
