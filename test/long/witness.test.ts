/**
 * Outside witnesses, as docs/operating/audit.md sets them up: its lines are run word for word. Then a Go program that shares no
 * code with this project verifies the live log, and takes the place of the witness.
 */
import { execFile, spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { Cipherlog } from '@cipherlog/client'
import { decode } from '@cipherlog/core'
import { receipt as receiptCodec } from '@cipherlog/format'
import { parseNote, parseTlogProof } from '@cipherlog/merkle/verify'
import { freePorts } from '@cipherlog/server'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { codeBlocksOf } from '../support/manual.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const command = join(root, 'packages/cli/bin/cipherlog.js')
const env = { ...process.env, CIPHERLOG_PASSPHRASE: 'correct-horse' }
const go = { ...env, GO111MODULE: 'off', GOPATH: '/usr/share/gocode', GOCACHE: join(tmpdir(), 'cipherlog-go-cache') }
/** Debian: apt install golang-go golang-golang-x-mod-dev. */
const hasGo = spawnSync('go', ['list', 'golang.org/x/mod/sumdb/tlog'], { env: go }).status === 0
if (!hasGo) console.warn('Go or golang-golang-x-mod-dev is missing: nothing outside this project verifies the log.')

let folder: string
const running: ChildProcess[] = []
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-witnesses-'))
  await cipherlog('up', '-n', '2', '--base-port', '0', '--detach')
  await cipherlog('namespaces', 'create', 'orders', '--machine', 'kv')
})
afterAll(async () => {
  await Promise.all(running.map(stop))
  await cipherlog('down')
  await rm(folder, { recursive: true, force: true })
})

async function cipherlog(...args: string[]): Promise<string> {
  return (await promisify(execFile)(process.execPath, [command, ...args], { cwd: folder, env })).stdout
}

async function stop(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const ended = new Promise((resolve) => child.once('exit', resolve))
  child.kill('SIGKILL')
  await ended
}

/** Resolves with its first line of output. */
function start(program: string, args: readonly string[]): Promise<string> {
  const child = spawn(program, args, { cwd: folder, env })
  running.push(child)
  let said = ''
  child.stderr.on('data', (chunk: Buffer) => (said += chunk.toString()))
  return new Promise((resolve, reject) => {
    child.stdout.once('data', (chunk: Buffer) => resolve(chunk.toString()))
    child.once('exit', (code) => reject(new Error(`${program} ended with ${code}: ${said}`)))
  })
}

async function vkeysOfLog(): Promise<string[]> {
  const { logKeys } = JSON.parse(await cipherlog('audit', 'policy', '--json')) as { logKeys: { vkey: string }[] }
  return logKeys.map(({ vkey }) => vkey)
}

/** Names of the keys that have signed the checkpoint in a receipt. */
async function signersOf(file: string): Promise<string[]> {
  const { tlogProof } = decode(receiptCodec, new Uint8Array(await readFile(join(folder, file))))
  return parseNote(parseTlogProof(tlogProof).checkpoint).signatures.map(({ name }) => name)
}

test('the commands in docs/operating/audit.md lead to receipts that a witness has signed', async () => {
  const [block] = await codeBlocksOf('docs/operating/audit.md', 'Outside witnesses')
  const [port] = await freePorts(1)
  const lines = block!.code.replaceAll('10.0.0.9:7300', `127.0.0.1:${port}`)
  const asked = lines.trim().split('\n')
  expect(asked.length).toBeGreaterThan(6)
  for (const line of asked) {
    const typed = line.replace(/^\w+\$ /, '').replace(/\s+#.*$/, '')
    if (typed.includes('witness run')) await start(process.execPath, [command, ...typed.split(' ').slice(1)])
    else {
      const shell = `cipherlog() { '${process.execPath}' '${command}' "$@"; }\n${typed}`
      await promisify(execFile)('bash', ['-euc', shell], { cwd: folder, env })
    }
  }
  await cipherlog('receipt', 'verify', 'order.receipt')
  expect(await signersOf('order.receipt')).toContain('witness.example/w1')
})

test('an early read waits for the checkpoint once the trust policy requires a witness', async () => {
  const log = await Cipherlog.open(join(folder, '.cipherlog'), {
    passphrase: env.CIPHERLOG_PASSPHRASE,
    early: 'quorum',
  })
  try {
    const { leaf } = await log.kv('orders').put('new', 1)
    expect((await log.kv('orders').get('new'))!.treeSize).toBeGreaterThan(leaf)
  } finally {
    await log.close()
  }
})

/** Built once: `go run` would leave its program behind. */
async function goProgram(): Promise<string> {
  const file = join(folder, 'check-log')
  await promisify(execFile)('go', ['build', '-o', file, join(root, 'examples/check-log.go')], { env: go })
  return file
}

testUnless(needs('Go with golang.org/x/mod', hasGo))(
  'a Go program verifies the live log, and that it only grows',
  async () => {
    const { replicas } = JSON.parse(await cipherlog('status', '--json')) as { replicas: { endpoint: string }[] }
    const vkeys = await vkeysOfLog()
    const program = await goProgram()
    const args = ['verify', `${replicas[0]!.endpoint}/trail`, ...vkeys]
    const check = async (): Promise<string> => (await promisify(execFile)(program, args, { cwd: folder })).stdout
    expect(await check()).toMatch(/^example.*: \d+ records are those of the signed tree\nrecord \d+ is included\n$/)
    await cipherlog('put', 'orders', 'order-43', '1')
    expect(await check()).toMatch(/it extends the tree of \d+ records that was seen before\n$/)
  },
)

testUnless(needs('Go with golang.org/x/mod', hasGo))(
  'the Go program is a witness: clients demand its signature, and get it',
  async () => {
    const vkeys = await vkeysOfLog()
    const [port] = await freePorts(1)
    const line = await start(await goProgram(), ['witness', 'witness.example/go', `127.0.0.1:${port}`, ...vkeys])
    await writeFile(join(folder, 'go.txt'), line)
    // Who never ends a request must not stay.
    const idle = connect(port!, '127.0.0.1')
    idle.write('POST /add-checkpoint HTTP/1.1\r\n')
    const left = once(idle.resume(), 'close', { signal: AbortSignal.timeout(20_000) })
    await cipherlog('witness', 'ask', 'go.txt')
    for (const name of ['one', 'two']) {
      await cipherlog('put', 'orders', name, '1', '--receipt', `${name}.receipt`)
      expect(await signersOf(`${name}.receipt`)).toContain('witness.example/go')
      expect(await cipherlog('receipt', 'verify', `${name}.receipt`)).toMatch(/\nvalid\n$/)
    }
    await left
  },
)
