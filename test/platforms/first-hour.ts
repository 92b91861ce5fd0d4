/**
 * A developer's first hour, with the packed package, on the system that runs this script. It needs only Node and npm, and no
 * shell. The hosted jobs for macOS and Windows run it, and so does emulated.test.ts.
 *
 *     npm run test:first-hour                              all steps, in a new folder
 *     npm run test:first-hour -- --folder F pack install   some steps; later ones can continue in F
 */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { pollUntil, systemClock } from '../../packages/core/src/index.ts'
import { commandLine } from '../../packages/core/src/node/processes.ts'
import { root } from '../../scripts/pack/entries.ts'
import { npmCommand } from '../../scripts/pack/npm.ts'
import { markedBlock } from '../support/marked-block.ts'

const { values, positionals } = parseArgs({ options: { folder: { type: 'string' } }, allowPositionals: true })
const folder = resolve(values.folder ?? mkdtempSync(join(tmpdir(), 'cipherlog-first-hour-')))
/** The name has a space and a letter outside ASCII, as many home folders do. */
const app = join(folder, 'Zoë app')
const installed = join(app, 'node_modules/cipherlog')
const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string }
const readme = readFileSync(join(root, 'README.md'), 'utf8')
// `npm run` describes this repository in the environment, which would mislead the application's npm.
const own = /^(?:npm_package_|npm_config_local_prefix$|CIPHERLOG_)/i
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !own.test(name)))

/** @returns the standard output. @throws if the program fails. */
function run(program: string, args: readonly string[], cwd = app): string {
  console.log(`  ${args.join(' ')}`)
  const { status, signal, error, stdout, stderr } = spawnSync(program, args, {
    cwd,
    env,
    encoding: 'utf8',
    maxBuffer: 2 ** 26,
  })
  if (status === 0) return stdout
  throw new Error(`${args.join(' ')} ended with ${status ?? signal}:\n${stdout}${stderr}`, { cause: error })
}

const node = (...args: string[]): string => run(process.execPath, args)
const npm = (args: readonly string[], cwd = app): string => run(...npmCommand(args), cwd)
/** Without npx, which is slow in an emulator. The step `npx` shows that npx finds the command. */
const cipherlog = (...args: string[]): string => node(join('node_modules', 'cipherlog/dist/bin/cipherlog.js'), ...args)

const firstNode = (): number => Number(readFileSync(join(app, '.cipherlog/nodes/1/node.pid'), 'utf8'))

/** Runs the lines of a block of the README. */
function follow(block: string): string {
  let out = ''
  for (const line of markedBlock(readme, block).trim().split('\n')) {
    const [program, first = '', ...rest] = line.split(' ')
    if (program === 'kill') process.kill(firstNode(), 'SIGKILL')
    else if (program === 'node') out += node(first, ...rest)
    else if (program === 'npx' && first === 'cipherlog') out += cipherlog(...rest)
    else throw new Error(`This script cannot run the README's line "${line}".`)
  }
  return out
}

/** The README's example twice, on one node or with its further commands, and then `up` and `down` of the same cluster. */
async function example(nodes: 1 | 3): Promise<void> {
  for (const name of ['.cipherlog', 'order-42.disclosure']) rmSync(join(app, name), { recursive: true, force: true })
  writeFileSync(join(app, 'first-steps.mjs'), markedBlock(readme, 'first-steps'))
  try {
    const first = follow('start')
    for (const expected of [/total: 1999/, /revenue 1999n/]) assert.match(first, expected)
    if (nodes === 1) {
      assert.match(follow('start'), /revenue 3998n/)
      const pid = firstNode()
      assert.ok(
        await pollUntil(systemClock, { msMax: 60_000, pollMs: 500 }, async () => (await commandLine(pid)) === ''),
      )
    } else {
      follow('grow')
      assert.match(follow('finish'), /revenue 3998n[^]*^valid$/m)
    }
    const started = JSON.parse(cipherlog('up', '--detach', '--json')) as { nodes: { pid: number }[] }
    assert.equal(started.nodes.length, nodes)
    assert.throws(() => cipherlog('up', '--detach'), /ERR_ALREADY_RUNNING/)
    assert.match(cipherlog('get', 'orders', 'order-42'), /1999/)
    assert.equal((JSON.parse(cipherlog('down', '--json')) as { stopped: number[] }).stopped.length, nodes)
  } catch (error) {
    if (existsSync(join(app, '.cipherlog/nodes'))) {
      console.error(error)
      cipherlog('down')
    }
    throw error
  }
}

const steps: Readonly<Record<string, () => void | Promise<void>>> = {
  pack: () => void npm(['pack', '--pack-destination', folder], root),
  install() {
    writeFileSync(join(app, 'package.json'), '{}')
    npm(['install', '--no-audit', '--no-fund', `../cipherlog-${version}.tgz`, `../cipherlog-prover-${version}.tgz`])
    const files = readdirSync(installed, { recursive: true, encoding: 'utf8' })
    const underGpl = files.filter((file) => /packages[\\/]prover|\.(?:zkey|r1cs|circom)$/.test(file))
    assert.deepEqual(underGpl, [])
    node('--input-type=module', '--eval', "import '@cipherlog/prover'")
  },
  npx: () => assert.equal(npm(['exec', '--no', '--', 'cipherlog', '--version']).trim(), version),
  'one-node': () => example(1),
  'three-nodes': () => example(3),
  testing() {
    copyFileSync(join(root, 'examples/own-test.ts'), join(app, 'own-test.mts'))
    assert.match(node('--test', '--test-reporter=tap', 'own-test.mts'), /^# pass 1$/m)
  },
  quickstart: () => assert.match(npm(['run', 'quickstart'], root), /Every step held/),
}

const chosen = positionals.length > 0 ? positionals : Object.keys(steps)
const unknown = chosen.find((name) => !Object.hasOwn(steps, name))
if (unknown !== undefined)
  throw new Error(`There is no step ${unknown}. The steps are: ${Object.keys(steps).join(' ')}`)
mkdirSync(app, { recursive: true })
for (const name of chosen) {
  console.log(`${name} in ${folder}`)
  await steps[name]!()
  console.log(`${name}: passed on ${process.platform}-${process.arch} with Node ${process.version}`)
}
// After a failure the folder stays, with the logs of the nodes.
if (values.folder === undefined) rmSync(folder, { recursive: true, maxRetries: 5 })
