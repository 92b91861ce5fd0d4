/**
 * What an application gets: the packages are built, packed and installed into an empty folder far from this repository,
 * as docs/coding/install.md says. The README's commands and example then run there, word for word.
 *
 * With `CIPHERLOG_TEST_NODE=/path/to/node` the application runs under another Node than the tests.
 */
import { canDecrypt } from '../../support/decrypting-modules.ts'
import { existsSync } from 'node:fs'
import { cp, mkdir, readFile, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { commandLine } from '@cipherlog/core/processes'
import { suites } from '@cipherlog/format'
import { freePorts } from '@cipherlog/server'
import { byForm } from '@cipherlog/testkit/long-form'
import { rolldown } from 'rolldown'
import { beforeAll, describe, expect, test } from 'vitest'
import { publicEntries } from '../../../scripts/pack/entries.ts'
import { createApplication, type Application } from '../../support/application.ts'
import { codeBlocksOf, outputPattern } from '../../support/manual.ts'
import { markedBlock } from '../../support/marked-block.ts'

const root = join(import.meta.dirname, '../../..')
const { version } = JSON.parse(await readFile(join(root, 'package.json'), 'utf8')) as { version: string }
const readme = await readFile(join(root, 'README.md'), 'utf8')
const installPage = await readFile(join(root, 'docs/coding/install.md'), 'utf8')

let app: string
let shell: Application['shell']
let pack: Application['pack']

beforeAll(async () => {
  const application = await createApplication()
  ;({ app, shell, pack } = application)
  return application.remove
})

test('npm pack writes both packages, and leaves the checkout on its sources', async () => {
  const install = markedBlock(installPage, 'install')
  // The clone and its `npm ci` are there already: this checkout.
  expect(install).toMatch(/^git clone URL \.\.\/cipherlog\n\(cd \.\.\/cipherlog && npm ci && npm pack\)\n/)
  await pack()
  expect(await readFile(join(root, 'dist/index.js'), 'utf8')).toContain('packages/client/src/index.ts')
  await shell(install.split('\n').slice(2).join('\n'))
  const listed = JSON.parse(await shell('npm ls --json')) as { dependencies: Record<string, { version: string }> }
  expect(Object.keys(listed.dependencies).toSorted()).toEqual(['cipherlog'])
  expect(listed.dependencies['cipherlog']!.version).toBe(version)
}, 600_000)

test('with that one package, a production cluster adds proven amounts, and its audit is valid', async () => {
  const amounts = Array.from({ length: 40 }, (_, i) => i - 5)
  await writeFile(join(app, 'amounts.csv'), ['amount', ...amounts].join('\n'))
  const [port] = await freePorts(1)
  const out = await shell(`export CIPHERLOG_PASSPHRASE=correct-horse CIPHERLOG_DIR=production
    test ! -e node_modules/@cipherlog/prover
    npx cipherlog init --mode production --nodes 1 --base-port ${Math.min(port!, 65_000)}
    trap 'npx cipherlog down' EXIT
    npx cipherlog up --detach
    npx cipherlog namespaces create revenue --machine counter
    npx cipherlog import revenue amounts.csv --amount-field amount
    npx cipherlog add revenue 1999 --receipt added.receipt
    npx cipherlog read revenue
    npx cipherlog audit verify production/nodes/1/data/trail --policy production/trust-policy.cbor --json`)
  expect(out).toMatch(new RegExp(`^${amounts.reduce((sum, amount) => sum + amount, 1999)}$`, 'm'))
  expect(JSON.parse(/^\{.*\}$/m.exec(out)![0])).toMatchObject({ valid: true, proofsChecked: 41 })
})

test('the installed node, SDK and command run an isolated machine on its own stack', async () => {
  const machine = `export default { name: 'formula', version: 1, refusals: [],
    operations: { set: { seals: true, apply: (_state, text) => ({ state: eval(Buffer.from(text).toString()) }) } } }`
  const program = `import { Cipherlog } from 'cipherlog'
    import { loadMachine } from 'cipherlog/server'
    const log = await Cipherlog.open('formulas')
    const formulas = log.machine('formulas', await loadMachine('machines/formula.mjs'))
    const { done } = await formulas.call('set', 'deep', { args: '('.repeat(900) + '42' + ')'.repeat(900), value: 1 })
    await done.receipt()
    console.log('state', (await formulas.get('deep')).state)
    await log.close()`
  await mkdir(join(app, 'machines'))
  await writeFile(join(app, 'machines/formula.mjs'), machine)
  await writeFile(join(app, 'formula.mjs'), program)
  const [port] = await freePorts(1)
  const out =
    await shell(`export CIPHERLOG_PASSPHRASE=correct-horse CIPHERLOG_DIR=formulas CIPHERLOG_MACHINES_DIR=$PWD/machines
    npx cipherlog init --nodes 1 --base-port ${Math.min(port!, 65_000)}
    trap 'npx cipherlog down' EXIT
    npx cipherlog up --detach
    npx cipherlog namespaces create formulas --machine machines/formula.mjs
    node formula.mjs
    npx cipherlog audit verify formulas/nodes/1/data/trail --json`)
  expect(out).toMatch(/^state 42$/m)
  expect(JSON.parse(/^\{.*\}$/m.exec(out)![0])).toMatchObject({ valid: true })
})

test('the installed SDK and node use their binaries on Linux for x64, and work without them elsewhere', async () => {
  const spy = `import { appendFileSync } from 'node:fs'
    import { basename } from 'node:path'
    const { dlopen } = process
    process.dlopen = (module, ...rest) => {
      dlopen(module, ...rest)
      // The node still has these few values in memory, so it only loads this binary.
      if (module.exports.readCached && basename(process.argv[1]) === 'cipherlog-node.js')
        appendFileSync('native-calls', 'cipherlog-node.js readCached\\n')
      for (const name of ['sealValues', 'fillKeyTable', 'hasPrimeOrder', 'digestInPlace']) {
        const native = module.exports[name]
        if (native === undefined) continue
        module.exports[name] = (...given) => {
          appendFileSync('native-calls', basename(process.argv[1]) + ' ' + name + '\\n')
          return native(...given)
        }
      }
    }`
  const program = `import { mkdtempSync } from 'node:fs'
    import { Cipherlog } from 'cipherlog'
    import { createCluster, listNodes, registerOwnClient, startNodes, stopNodes } from 'cipherlog/cluster'
    import { Operator } from 'cipherlog/operator'
    const [directory, passphrase] = [mkdtempSync('../cluster-'), 'a passphrase of the test']
    await createCluster(directory, { name: 'test.example', nodes: 1, passphrase, logN: 14 })
    const nodes = await startNodes(await listNodes(directory))
    try {
      const log = await Cipherlog.open(directory, { passphrase })
      await registerOwnClient(log)
      const operator = new Operator(log)
      const { keyset } = await operator.createKeyset({ suite: ${suites.hpkeXwing}, readers: [log.keyring] })
      await operator.createNamespace({ name: 'notes', machine: 'kv', suite: ${suites.hpkeXwing}, keyset })
      for (let i = 0; i < 300; i++) await log.kv('notes').put('name', i)
      console.log((await log.kv('notes').get('name')).value)
      await log.close()
    } finally {
      await stopNodes(nodes)
    }`
  await writeFile(join(app, 'spy.mjs'), spy)
  await writeFile(join(app, 'native.mjs'), program)
  const callsWith = async (native: string): Promise<string[]> => {
    await writeFile(join(app, 'native-calls'), '')
    expect(await shell(`CIPHERLOG_NATIVE=${native} NODE_OPTIONS=--import=./spy.mjs node native.mjs`)).toBe('299\n')
    const calls = await readFile(join(app, 'native-calls'), 'utf8')
    return [...new Set(calls.split('\n').slice(0, -1))].toSorted()
  }
  const there = process.platform === 'linux' && process.arch === 'x64'
  const ofNode = ['digestInPlace', 'fillKeyTable', 'hasPrimeOrder', 'readCached'].map(
    (name) => `cipherlog-node.js ${name}`,
  )
  const ofSdk = ['digestInPlace', 'hasPrimeOrder', 'sealValues'].map((name) => `native.mjs ${name}`)
  expect(await callsWith('on')).toEqual(there ? [...ofNode, ...ofSdk] : [])
  expect(await callsWith('off')).toEqual([])
})

test('the SDK starts from the bundle, which shares its classes among the entries and names its libraries', async () => {
  await writeFile(
    join(app, 'loaded.mjs'),
    `import { registerHooks } from 'node:module'
    const urls = []
    registerHooks({ load: (url, context, next) => (urls.push(url), next(url, context)) })
    const sdk = await import('cipherlog')
    const outside = urls.filter((url) => url.includes('/node_modules/') && !url.includes('/cipherlog/dist/'))
    const libraries = [...new Set(outside.map((url) => url.split('/node_modules/').at(-1).split('/')[0]))]
    const separate = urls.filter((url) => url.includes('/dist/packages/'))
    const shared = sdk.CipherlogError === (await import('cipherlog/internal/core')).CipherlogError
    console.log(JSON.stringify({ libraries, separate, shared }))`,
  )
  expect(JSON.parse(await shell('node loaded.mjs'))).toEqual({ libraries: [], separate: [], shared: true })
  const notices = await readFile(join(app, 'node_modules/cipherlog/dist/bundle/NOTICES.txt'), 'utf8')
  expect(notices).toMatch(/^zod \S+, MIT\n\nMIT License$/m)
  expect(notices).toMatch(/^mlkem \S+, MIT$/m)
  expect(notices).toContain('Copyright 2008 Google Inc.')
  const ofNode = await readFile(join(app, 'node_modules/cipherlog/dist/node-bundle/NOTICES.txt'), 'utf8')
  expect(ofNode).toMatch(/^merkletreejs \S+, MIT$/m)
})

test('the bundle of a node has no module that can decrypt, and imports none', async () => {
  const modulesOf = async (folder: string) =>
    (
      await shell(`cd node_modules/cipherlog/dist/${folder}; cat MODULES.txt; grep -hE '^import |import\\(' *.js`)
    ).split('\n')
  const ofNode = await modulesOf('node-bundle')
  expect(ofNode.filter((line) => line.includes('server/src/pipeline/replica.js'))).toHaveLength(1)
  expect(ofNode.filter((line) => canDecrypt(line) || line.includes('../bundle/'))).toEqual([])
  expect((await modulesOf('bundle')).some(canDecrypt)).toBe(true)
})

test('the manual lists exactly the libraries that a node bundles', async () => {
  const modules = await readFile(join(app, 'node_modules/cipherlog/dist/node-bundle/MODULES.txt'), 'utf8')
  const page = await readFile(join(root, 'docs/reference/schema.md'), 'utf8')
  const table = page.split('\n\n').find((block) => block.startsWith('| a node uses them for |'))!
  const bundled = new Set(modules.match(/(?<=^node_modules\/)(?:@[^/]+\/)?[^/]+/gm))
  expect(new Set(Array.from(table.matchAll(/`(.+?)`/g), ([, name]) => name))).toEqual(bundled)
})

test('statistics work in a bundle that is deployed without node_modules', async () => {
  const flights = { measures: { delay: { min: 0, max: 100 } } }
  const schema = {
    namespaces: { flights: { machine: 'statistics', ...flights } },
    clients: { site: { write: ['flights'], read: ['flights'] } },
  }
  const program = `import { Cipherlog } from 'cipherlog'
    const log = await Cipherlog.fromSecret()
    const flights = log.statistics('flights', ${JSON.stringify(flights)})
    await flights.add([{ delay: 5 }, { delay: 7 }])
    console.log('sum', (await flights.read()).of('delay').sum)
    await log.close()`
  await writeFile(join(app, 'flights.mjs'), `export default ${JSON.stringify(schema)}`)
  await writeFile(join(app, 'report.mjs'), program)
  await using build = await rolldown({ input: join(app, 'report.mjs'), platform: 'node', logLevel: 'silent' })
  await build.write({ dir: join(app, '../deployed'), entryFileNames: 'report.mjs', chunkFileNames: '[hash].mjs' })
  const [port] = await freePorts(1)
  const out = await shell(`export CIPHERLOG_PASSPHRASE=correct-horse CIPHERLOG_DIR=flights
    npx cipherlog init --nodes 1 --base-port ${Math.min(port!, 65_000)}
    trap 'npx cipherlog down' EXIT
    npx cipherlog up --detach
    npx cipherlog apply flights.mjs --secret site --out ../deployed/site.secret
    (cd ../deployed && env -u CIPHERLOG_DIR CIPHERLOG_SECRET_FILE=site.secret node report.mjs)`)
  expect(out).toMatch(/^sum 12$/m)
})

test('a bundler for browsers finds the build that needs no Node', async () => {
  for (const name of ['cipherlog', 'cipherlog/verify']) {
    const input = join(app, 'web.mjs')
    await writeFile(input, `export * from '${name}'`)
    await using build = await rolldown({ input, platform: 'browser' })
    const [entry] = (await build.generate()).output
    expect(entry.imports.filter((file) => !file.endsWith('.js'))).toEqual([])
    expect((await build.watchFiles).join()).toContain('/dist/browser/')
  }
})

/** Runs the README's commands and example in a folder, with the commands of its package manager. */
async function expectReadmeRuns(folder: string, { setUp = '', npx = 'npx', node = 'node', more = '' } = {}) {
  await writeFile(join(folder, 'first-steps.mjs'), markedBlock(readme, 'first-steps'))
  const [start, grow, finish] = ['start', 'grow', 'finish'].map((name) => markedBlock(readme, name))
  const commands = ["trap 'npx cipherlog down' EXIT", start, grow, more, finish].join('\n')
  const out = await shell(`cd '${folder}'\n${setUp}\n${commands.replaceAll('npx', npx).replaceAll(/^node/gm, node)}`)
  expect(out).toContain('total: 1999')
  expect(out).toContain('revenue 1999n')
  expect(out).toMatch(/^valid$/m)
}

test("the README's commands and example run in an application", () => expectReadmeRuns(app))

test("the README's links lead to files of the package", () => {
  const links = [...readme.matchAll(/\]\((?!https?:)([^)#]+)/g)].map(([, path]) => path!)
  expect(links).toContain('docs/start.md')
  expect(links.filter((path) => !existsSync(join(app, 'node_modules/cipherlog', path)))).toEqual([])
})

test('the example keeps its sum in a bundle and after an upgrade of the package, and leaves no process', async () => {
  const folder = join(app, 'upgraded')
  const node = async () =>
    JSON.parse(await readFile(join(folder, '.cipherlog/nodes/1/node.users'), 'utf8')) as {
      pid: number
      port: number
      version: string
    }
  const run = (file: string) => shell(`cd upgraded; node ${file} 2>&1`)
  const newer = join(folder, 'node_modules/cipherlog')
  await cp(join(app, 'node_modules/cipherlog'), newer, { recursive: true })
  for (const name of ['packages/common/package.json', 'node-bundle/main.js']) {
    const file = join(newer, 'dist', name)
    await writeFile(file, (await readFile(file, 'utf8')).replaceAll(`"${version}"`, '"10.0.0"'))
  }
  await cp(join(app, 'first-steps.mjs'), join(folder, 'newer.mjs'))
  await using build = await rolldown({
    input: join(app, 'first-steps.mjs'),
    platform: 'node',
    external: ['@cipherlog/prover'],
  })
  await build.write({ dir: join(app, 'bundled'), entryFileNames: 'main.mjs', chunkFileNames: '[name]-[hash].mjs' })
  expect((await build.watchFiles).join()).not.toContain('classic-level')

  expect(await run('../bundled/main.mjs')).toContain('revenue 1999n')
  expect(await node()).toMatchObject({ version })
  // This connection counts as a user, so the older node does not end by itself.
  connect((await node()).port, '127.0.0.1')
    .resume()
    .unref()
  expect(await run('newer.mjs')).toContain('revenue 3998n')
  expect(await node()).toMatchObject({ version: '10.0.0' })
  const last = await run('../first-steps.mjs')
  expect(last).toContain('revenue 5997n')
  expect(last).not.toContain('CipherlogWarning')
  const { pid } = await node()
  await expect.poll(() => commandLine(pid), { timeout: 60_000 }).toBe('')
})

const otherManagers = [
  {
    name: 'pnpm',
    from: 'pnpm@12.31.0',
    add: 'add --allow-build=classic-level',
    npx: 'pnpm exec',
    node: 'node',
    marker: 'node_modules/.pnpm',
  },
  { name: 'yarn', from: '@yarnpkg/cli-dist@4.19.0', add: 'add', npx: 'yarn', node: 'yarn node', marker: '.pnp.cjs' },
]

test.each(byForm([], otherManagers))(
  "the package installs with $name, runs the README's example, and makes a backup",
  async ({ name, from, add, npx, node, marker }) => {
    const [folder, tool] = [join(app, `../${name}-app`), join(app, `../${name}`)]
    await mkdir(folder)
    await writeFile(join(folder, 'package.json'), '{}')
    // Yarn does not read npm's settings.
    const setUp = `npm install --no-audit --no-fund --prefix '${tool}' ${from}
      export PATH='${tool}/node_modules/.bin':"$PATH" XDG_DATA_HOME='${tool}/data' XDG_CACHE_HOME='${tool}/cache'
      export YARN_NPM_REGISTRY_SERVER="$(npm config get registry)" YARN_ENABLE_TELEMETRY=0
      ${name} ${add} ../cipherlog/cipherlog-${version}.tgz >&2
      test -e ${marker}`
    await expectReadmeRuns(folder, { setUp, npx, node, more: 'npx cipherlog backup saved' })
  },
  600_000,
)

test('the prover installs as well', async () => {
  await shell(markedBlock(installPage, 'prover'))
  expect(await shell('npm ls @cipherlog/prover')).toContain(`@cipherlog/prover@${version}`)
})

// These proofs take a minute, so they run at night.
describe.each(byForm([], ['with the installed prover']))('%s', () => {
  test('a counter can use Groth16', async () => {
    const out = await shell(`export CIPHERLOG_PASSPHRASE=correct-horse CIPHERLOG_DIR=groth16
    npx cipherlog up --detach --base-port 0 --mode development
    npx cipherlog namespaces create small --machine counter --circuit sealed-amount-32
    npx cipherlog add small 7
    npx cipherlog read small
    npx cipherlog down`)
    expect(out).toMatch(/^7$/m)
  })

  test("the manual's page on rules runs in an application: the installed prover compiles, tests and proves", async () => {
    const blocks = await codeBlocksOf('docs/coding/circuits.md')
    const codeOf = (language: string): string => blocks.find((block) => block.language === language)!.code
    const files = { 'stock.circom': 'circom', 'cases.json': 'json', 'stock.mts': 'ts' }
    for (const [name, language] of Object.entries(files)) await writeFile(join(app, name), codeOf(language))
    const out =
      await shell(`export CIPHERLOG_DIR=../rules CIPHERLOG_PASSPHRASE=correct-horse XDG_CACHE_HOME=$PWD/../cache
    npx cipherlog up --detach --nodes 1 --base-port 0 --mode development
    trap 'npx cipherlog down' EXIT
    ${codeOf('sh')}
    npx cipherlog circuits register stock
    npx cipherlog namespaces create stock --machine kv --circuit stock --parameter 50
    node stock.mts`)
    expect(out).toMatch(outputPattern([/\/\/ → (.*)/.exec(codeOf('ts'))![1]!]))
  })
})

test('a strict TypeScript application finds no error in any declaration', async () => {
  await cp(join(root, 'examples/first-steps.ts'), join(app, 'first-steps.mts'))
  const names = [...publicEntries.map(({ name }) => `cipherlog${name.slice(1)}`), '@cipherlog/prover']
  const lines = names.map(
    (name, i) => `import * as entry${i} from '${name}'\nconsole.log(Object.keys(entry${i}).length)\n`,
  )
  await writeFile(join(app, 'entries.mts'), lines.join(''))
  // The compiler that most people use, and the newest, which refuses some declarations of libraries.
  for (const compiler of ['typescript', 'typescript-7']) {
    const tsc = join(root, 'node_modules', compiler, 'bin/tsc')
    await shell(`node "${tsc}" --strict --noEmit --module nodenext --target es2022 first-steps.mts entries.mts`)
  }
  // This older resolution does not read `exports`.
  await cp(join(app, 'entries.mts'), join(app, 'entries.ts'))
  const node10 = '--module commonjs --moduleResolution node10 --ignoreDeprecations 6.0 --skipLibCheck'
  await shell(`node "${join(root, 'node_modules/typescript/bin/tsc')}" --strict --noEmit ${node10} entries.ts`)
  const counts = (await shell('node entries.mts')).trim().split('\n').map(Number)
  expect(counts).toHaveLength(names.length)
  expect(Math.min(...counts)).toBeGreaterThan(0)
})

test("an application's test gets a cluster of its own", async () => {
  await cp(join(root, 'examples/own-test.ts'), join(app, 'own-test.mts'))
  expect(await shell('node --test own-test.mts')).toMatch(/pass 1\n/)
})

test('an installed node serves its page', async () => {
  await writeFile(
    join(app, 'page.mjs'),
    `import { startTestCluster } from 'cipherlog/testing'
    process.env.NODE_TLS_REJECT_UNAUTHORIZED = '0'
    const cluster = await startTestCluster()
    for (const path of ['/', '/page.js', '/page.css', '/cipherlog.html']) {
      const { status, headers } = await fetch(cluster.endpoints[0] + path)
      console.log(path, status, headers.get('content-type'))
    }
    await cluster.stop()`,
  )
  const html = 'text/html; charset=utf-8'
  const answers = [
    `/ 200 ${html}`,
    '/page.js 200 text/javascript; charset=utf-8',
    '/page.css 200 text/css; charset=utf-8',
  ]
  expect((await shell('node page.mjs')).trim().split('\n')).toEqual([...answers, `/cipherlog.html 200 ${html}`])
})

test('a CommonJS application requires every entry', async () => {
  const names = [...publicEntries.map(({ name }) => `cipherlog${name.slice(1)}`), '@cipherlog/prover']
  await writeFile(join(app, 'entries.cjs'), names.map((name) => `console.log(typeof require('${name}'))\n`).join(''))
  expect((await shell('node entries.cjs')).trim().split('\n')).toEqual(names.map(() => 'object'))
})

test('on an old Node, every import says which version is needed', async () => {
  const old = import.meta.resolve('../../support/old-node.ts')
  for (const { name } of publicEntries) {
    await writeFile(join(app, 'old.mjs'), `import 'cipherlog${name.slice(1)}'\n`)
    await expect(shell(`node --import "${old}" old.mjs`)).rejects.toThrow(
      /Error: cipherlog needs Node 26 or newer, this is v18\.20\.8/,
    )
  }
})
