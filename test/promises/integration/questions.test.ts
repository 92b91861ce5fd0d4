/**
 * Every command that can ask a question runs without a terminal, and then fails or does the safe thing. The tests share one cluster,
 * and the last two take from the sources and the options what the others must have covered.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { run } from '@cipherlog/cli'
import { Cipherlog, inMemory } from '@cipherlog/client'
import { toHex } from '@cipherlog/core'
import type { Command } from 'commander'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { createProgram } from '../../../packages/cli/src/program.ts'
import { testIo } from '../../../packages/cli/src/streams.fixture.ts'
import { eventually } from '../../../packages/testkit/src/eventually.ts'
import { globSync } from '../../support/glob.ts'
import { quickenKeyring } from '../../support/quick-keyring.ts'

const root = join(import.meta.dirname, '../../..')
const folder = await mkdtemp(join(tmpdir(), 'cipherlog-questions-'))
const at = (name: string) => join(folder, name)
const passphrase = 'only for this test'
const [own, fresh, ofKit] = ['CIPHERLOG_PASSPHRASE', 'CIPHERLOG_NEW_PASSPHRASE', 'CIPHERLOG_KIT_PASSPHRASE'] as const
/** The lines that have reached a question, with the call stacks of their questions. */
const asked = new Map<string, string[]>()
const { stackTraceLimit } = Error
let log: Cipherlog | undefined

/**
 * `~name` is a file of this test. Standard input is a pipe that agrees to everything.
 * @param unset - the variables of the passphrases that the command does not get.
 */
async function attempt(line: string, ...unset: string[]) {
  const env = Object.fromEntries(
    [own, fresh, ofKit].flatMap((name) => (unset.includes(name) ? [] : [[name, passphrase]])),
  )
  const [io, stacks] = [testIo(env, 'y\n'.repeat(3)), new Array<string>()]
  Object.defineProperty(io.stdin, 'isTTY', { get: () => void stacks.push(new Error().stack!) })
  const words = (line.includes('--dir ') ? line : `${line} --dir ~olga`).split(' ')
  const code = await run(
    words.map((word) => word.replace(/^~/, at('/'))),
    io,
  )
  return { code, out: io.out().trim(), err: io.err(), stacks }
}

async function cipherlog(line: string): Promise<string> {
  const { code, out, err } = await attempt(line)
  expect(code, `${line}: ${err}`).toBe(0)
  return out
}

/** The key events and commands of the log, and the files outside the nodes' data, except what a client remembers of the log. */
async function state() {
  await log?.view.refresh()
  const files = readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((name) => !/[/\\]nodes[/\\]\d+[/\\]|memory|\.lock$/.test(name))
    .filter((name) => !name.endsWith('.gitignore') && statSync(at(name)).isFile())
    .map((name) => [name, readFileSync(at(name), 'base64')])
  return {
    event: log?.view.current.registry.head.number,
    commands: (await log?.read({ limit: 1000 }))?.entries.length,
    ...Object.fromEntries(files),
  }
}

async function reachesQuestion(line: string, ...unset: string[]) {
  const { stacks, ...result } = await attempt(line, ...unset)
  const questions = stacks.filter((stack) => /\bat (?:confirm|readSource) /.test(stack.split('\n')[2]!))
  expect(questions, `${line}: ${result.err}`).not.toEqual([])
  asked.set([line, ...unset].join(' '), questions)
  return result
}

/** The command reaches its question, fails with the name of the way out, and changes nothing. */
async function refuses(line: string, ...unset: string[]): Promise<void> {
  const before = await state()
  const { code, err } = await reachesQuestion(line, ...unset)
  expect(code, `${line}: ${err}`).not.toBe(0)
  expect(err, line).toContain(unset[0] ?? '--yes')
  expect(await state(), line).toEqual(before)
}

const copyWithoutNodes = (name: string) =>
  cpSync(at('olga'), at(name), { recursive: true, filter: (path) => path !== at('olga/nodes') })

beforeAll(async () => {
  Error.stackTraceLimit = 100
  await cipherlog('init --nodes 3 --base-port 0 --rules 5')
  await quickenKeyring(at('olga'), passphrase)
  cpSync(at('olga/nodes'), at('first-nodes'), { recursive: true })
})

afterAll(async () => {
  Error.stackTraceLimit = stackTraceLimit
  vi.unstubAllEnvs()
  await log?.close()
  await attempt('down')
  await rm(folder, { recursive: true, force: true })
})

test('up starts the nodes without a passphrase, and says that it has registered no client', async () => {
  expect(await reachesQuestion('up --detach', own)).toMatchObject({
    code: 0,
    err: expect.stringContaining('Your client is not on the log yet'),
  })
  await cipherlog('up --detach --if-stopped')
  log = await Cipherlog.open(at('olga'), { passphrase, memory: inMemory() })
})

test('the rules are not raised', async () => {
  await refuses('cluster rules 8')
  await cipherlog('cluster rules 8 --yes')
})

test('no data is erased, dropped or overwritten', async () => {
  await cipherlog('namespaces create orders --machine kv')
  await cipherlog('namespaces create events --machine log')
  const since = new Date(Date.now() - 1000).toISOString()
  await cipherlog('put orders a 1 --subject ada')
  await cipherlog('put orders b 2 --partition acme')
  await log!.files('orders').put('scan', Uint8Array.of(1))
  const until = new Date(Date.now() + 1).toISOString()
  writeFileSync(at('list'), `subject ${'ab'.repeat(32)}\n`)
  writeFileSync(at('schema.mjs'), `export default { namespaces: { events: { machine: 'log', keep: '1d' } } }`)
  await refuses('erase orders a')
  await refuses('erase --subject ada')
  await refuses('erase --whole-partition acme --namespaces orders')
  await refuses('erase --list ~list')
  await refuses('files erase orders scan')
  await refuses('namespaces keep events 1d')
  await refuses('apply ~schema.mjs')
  await refuses(`undo orders --since ${since} --until ${until} --skip-files`)
})

test('no log becomes permanent, and no term grows', async () => {
  await refuses('namespaces create minutes --machine log --permanent 7y')
  await cipherlog('namespaces create minutes --machine log --permanent 7y --yes')
  await refuses('namespaces extend minutes 10y')
})

test('no key is destroyed, or given beyond the grants', async () => {
  await cipherlog('namespaces create stock --machine kv')
  await cipherlog('keys rotate stock --destroyable --grace 0s')
  await cipherlog('keys retire stock 1')
  await refuses('keys destroy stock 1')

  const keysetOf = async (name: string) =>
    toHex((await log!.view.find(({ registry }) => registry.namespace(name)))!.keyset)
  await cipherlog(`namespaces create health --machine kv --keyset ${await keysetOf('orders')}`)
  await cipherlog('clients add shop --secret --read --grant events')
  await refuses('clients add till --secret --read --grant orders')
  await refuses('clients grant shop --add --read --grant orders')
  await refuses(`namespaces create salaries --machine kv --keyset ${await keysetOf('events')}`)
})

test('the files of former nodes stay', async () => {
  cpSync(at('first-nodes'), at('olga/nodes.0'), { recursive: true })
  await refuses('cluster delete-former')
  await cipherlog('cluster delete-former --yes')
})

test('no request is signed', async () => {
  await cipherlog('keys rotate events --request ~request')
  await refuses('operators sign ~request')
})

test('no keyring or kit is opened or written without its passphrase', async () => {
  const address = /https:\/\/[\d.:]+/.exec(await cipherlog('status'))![0]
  await cipherlog(`join ${address} --dir ~otto`)
  await cipherlog('kit create ~olga.kit')
  await cipherlog('backup ~backups --keep 1')
  for (const line of [
    'init --dir ~new --base-port 0',
    `join ${address} --dir ~new`,
    `join ${address} --dir ~otto`,
    'put orders a 2',
    'get orders a',
    'list orders',
    'agent --socket ~socket',
    'demo tamper',
    'operators key',
    'backup test ~backups',
    'kit create ~new.kit',
    'kit recover ~olga.kit --dir ~new',
    'keys change-passphrase',
    'clients add till --grant orders --out ~new',
  ])
    await refuses(line, own)
  await refuses('clients replace me --stolen', own, fresh)
  for (const line of ['keys change-passphrase', 'clients add till --grant orders --out ~new'])
    await refuses(line, fresh)
  for (const line of ['kit create ~new.kit', 'kit check ~olga.kit', 'kit recover ~olga.kit --dir ~new'])
    await refuses(line, ofKit)
})

test('no pod joins or leaves, and no volume is deleted', async () => {
  const node = [process.execPath, join(root, 'packages/server/bin/cipherlog-node.js')] as const
  execFileSync(node[0], [node[1], 'keygen', '--out', at('pod.keys')])
  const status = { initContainerStatuses: [{ name: 'keys', state: { running: {} } }] }
  const pods = { items: [{ metadata: { name: 'ledger-0' }, spec: {}, status }] }
  // It answers as a release with one waiting pod. Any other call leaves a file, which counts as a change.
  const kubectl = `#!/bin/sh
case "$*" in
  *'get statefulset/ledger'*) echo '{ "spec": { "replicas": 1 } }' ;;
  *'get pods'*) echo '${JSON.stringify(pods)}' ;;
  *'[ -e /data/new.keys ] && [ ! -e /data/node ]') ;;
  *'cipherlog-node member'*) shift 10; exec '${node.join("' '")}' member --keys '${at('pod.keys')}' "$@" ;;
  *) echo "$*" >> '${at('other-calls')}' ;;
esac`
  await mkdir(at('bin'))
  writeFileSync(at('bin/kubectl'), kubectl, { mode: 0o755 })
  vi.stubEnv('PATH', at('bin') + delimiter + process.env['PATH'])
  await refuses('kubernetes init ledger --context test --namespace test --dir ~new')
  copyWithoutNodes('helm')
  writeFileSync(at('helm/kubernetes.json'), JSON.stringify({ context: 'test', namespace: 'test', name: 'ledger' }))
  await refuses('kubernetes approve --dir ~helm')
  await refuses('kubernetes shrink 1 --dir ~helm')
})

test('after a theft, the keyring stays locked to its old passphrase, and nothing that a thief may have added is removed', async () => {
  const since = new Date().toISOString()
  await cipherlog('clients add mole --secret --grant events:append')
  const line = `clients replace me --stolen --since ${since}`
  const keyring = readFileSync(at('olga/me.keyring'))
  expect(await reachesQuestion(line, fresh)).toMatchObject({ code: 78, err: expect.stringContaining(fresh) })
  expect(readFileSync(at('olga/me.keyring'))).toEqual(keyring)
  expect(await reachesQuestion(line)).toMatchObject({ code: 1, err: expect.stringMatching(/mole[^]*--yes/) })
  await log!.view.refresh()
  expect(log!.view.current.registry.clients().find(({ label }) => label === 'mole')).not.toHaveProperty('revoked')
  await cipherlog(`${line} --yes`)
  await log!.close()
  log = await Cipherlog.open(at('olga'), { passphrase, memory: inMemory() })
})

test('groups are not turned on, no node retires, and no group is restored', async () => {
  await refuses('cluster groups on --members-min 1')
  await cipherlog('cluster groups on --members-min 1 --yes')
  await refuses('cluster nodes retire 3')
  await cipherlog('backup ~saved')
  const group = toHex((await log!.view.logs.servingGroups())[0]!.group)
  for (const node of [1, 2]) await eventually(() => cipherlog(`cluster groups move ${group} --from ${node}`))
  await log!.close()
  log = undefined
  await cipherlog('down --node 3')
  const line = `cluster groups restore ${group} --backup ~saved --to 1`
  await eventually(() => refuses(line))
  await eventually(async () => expect(await cipherlog('cluster groups --json')).toContain(group))
})

test('no erasure is undone by a restore', async () => {
  await cipherlog('down')
  copyWithoutNodes('spare')
  await refuses('restore ~saved --dir ~spare')
  await refuses('restore ~saved --yes --dir ~spare', own)
})

const sources = globSync('packages/*/src/**/*.ts', { cwd: root, exclude: ['**/*.test.ts', '**/*.fixture.ts'] }).map(
  (path) => ({ path: path.replaceAll('\\', '/'), text: readFileSync(join(root, path), 'utf8') }),
)

test('the cases have reached every question in the sources', () => {
  const terminals = sources
    .filter(({ text }) => /'node:(?:readline|tty)\b|\/dev\/tty/.test(text))
    .map(({ path }) => path)
  expect(terminals.toSorted(), 'the sources that can read from a terminal').toEqual([
    // Its prompt takes statements, which come from standard input without a terminal.
    'packages/cli/src/commands/data/sql.ts',
    'packages/cli/src/session/confirm.ts',
    'packages/cli/src/terminal/passphrase.ts',
  ])
  // A request for the keyring's passphrase shows in a call stack only if it is awaited.
  const question = /(?<!function |async |\w\.)\b(?:confirm|readPassphrase)\(|await context\.passphrase\(/
  const stacks = [...asked.values()].flat().join('\n')
  const lines = sources
    .filter(({ path }) => path.startsWith('packages/cli/'))
    .flatMap(({ path, text }) =>
      text.split('\n').flatMap((line, i) => (question.test(line) ? [`${path}:${i + 1}:`] : [])),
    )
  expect(lines.length).toBeGreaterThan(25)
  expect(lines.filter((line) => !stacks.includes(`${pathToFileURL(root).href}/${line}`))).toEqual([])
})

test('every command that takes --yes has a case, unless it never asks', () => {
  const below = (command: Command, words: readonly string[]): string[] => [
    ...(command.options.some(({ long }) => long === '--yes') ? [words.join(' ')] : []),
    ...command.commands.flatMap((each) => below(each, [...words, each.name()])),
  ]
  const lines = [...asked].filter(([, stacks]) => stacks.some((stack) => stack.includes('at confirm ')))
  const left = below(createProgram(testIo()), []).filter(
    (name) => !lines.some(([line]) => `${line} `.startsWith(`${name} `)),
  )
  // A revocation ignores --yes, and the others fail without it at a terminal too.
  expect(left.toSorted()).toEqual(['clients revoke', 'import', 'keys retire'])
})
