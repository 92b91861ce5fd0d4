/**
 * Keys in a token, by the lines of docs/operating/keys.md "Keep keys in hardware", with a real PKCS #11 module: SoftHSM
 * (`apt-get install softhsm2`). The driver is installed as a user would, which compiles it.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { freePorts } from '@cipherlog/server'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { parse, stringify } from 'smol-toml'
import { afterAll, beforeAll, expect } from 'vitest'

const root = fileURLToPath(new URL('../../', import.meta.url))
const modulePath = '/usr/lib/softhsm/libsofthsm2.so'
const uriOf = (token: string): string => `pkcs11:token=${token}?module-path=${modulePath}`
const run = promisify(execFile)
const test = testUnless(needs('softhsm2', existsSync(modulePath)))

let folder: string
let env: NodeJS.ProcessEnv
let node: ChildProcess | undefined

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-token-'))
  await mkdir(join(folder, 'tokens'))
  await writeFile(join(folder, 'softhsm2.conf'), `directories.tokendir = ${join(folder, 'tokens')}\n`)
  env = {
    ...process.env,
    SOFTHSM2_CONF: join(folder, 'softhsm2.conf'),
    NODE_PATH: join(folder, 'node_modules'),
    CIPHERLOG_PASSPHRASE: 'correct-horse',
    CIPHERLOG_PIN: '1234',
  }
  for (const label of ['olga', 'node2']) {
    await run('softhsm2-util', ['--init-token', '--free', '--label', label, '--pin', '1234', '--so-pin', '4321'], {
      env,
    })
  }
  await run('npm', ['install', '--no-audit', '--no-fund', '--prefix', folder, 'pkcs11js'], { env })
})
afterAll(async () => {
  await cipherlog('down')
  if (node?.exitCode === null) {
    const ended = new Promise((resolve) => node!.once('exit', resolve))
    node.kill()
    await ended
  }
  await rm(folder, { recursive: true, force: true })
})

const program = async (file: string, args: readonly string[], changed: NodeJS.ProcessEnv = {}) =>
  (await run(process.execPath, [join(root, file), ...args], { cwd: folder, env: { ...env, ...changed } })).stdout
const cipherlog = (line: string, changed?: NodeJS.ProcessEnv) =>
  program('packages/cli/bin/cipherlog.js', line.split(' '), changed)
const cipherlogNode = (line: string, changed?: NodeJS.ProcessEnv) =>
  program('packages/server/bin/cipherlog-node.js', line.split(' '), changed)

test('an operator and writer whose keys never leave the token runs a cluster', async () => {
  const [port] = await freePorts(1)
  await cipherlog(`init --nodes 1 --base-port ${Math.min(port!, 65_000)} --token ${uriOf('olga')}`)
  await cipherlog('up --detach')
  await cipherlog('namespaces create orders --machine kv')
  await cipherlog('put orders order-42 1999')
  expect(await cipherlog('get orders order-42')).toBe('1999\n')
  await expect(cipherlog('put orders order-43 1', { CIPHERLOG_PIN: '9' })).rejects.toThrow(
    'refuses the PIN: it is wrong',
  )
  await expect(cipherlog('put orders order-43 1', { NODE_PATH: '' })).rejects.toThrow('npm install pkcs11js')
  expect(await cipherlog('operators key')).toMatch(/^cipherlog-operator:/)
}, 600_000)

test('a node whose keys are in a token joins, and its signatures count', async () => {
  await cipherlogNode(`keygen --out node2.keys --token ${uriOf('node2')}`)
  await cipherlog('put orders order-44 1')
  const first = parse(await readFile(join(folder, '.cipherlog/nodes/1/node.toml'), 'utf8'))
  const { peerId, tlsKey } = JSON.parse(
    await cipherlogNode('member --keys .cipherlog/nodes/1/node.keys.pem --genesis .cipherlog/genesis.cbor'),
  ) as { peerId: string; tlsKey: string }
  const listen = first['listen'] as { api: string; peers: string }
  const [api, peers] = await freePorts(2)
  const config = {
    data_dir: 'data2',
    keys_file: 'node2.keys',
    genesis_file: '.cipherlog/genesis.cbor',
    join: true,
    token: uriOf('node2'),
    listen: { api: `127.0.0.1:${api}`, peers: `127.0.0.1:${peers}` },
    peers: [{ id: peerId, address: listen.peers, api: `https://${listen.api}`, tls_key: tlsKey }],
  }
  await writeFile(join(folder, 'node2.toml'), stringify(config))
  const member = 'member --keys node2.keys --genesis .cipherlog/genesis.cbor'
  await writeFile(join(folder, 'member.json'), await cipherlogNode(member, { CIPHERLOG_TOKEN: uriOf('node2') }))
  node = spawn(
    process.execPath,
    [join(root, 'packages/server/bin/cipherlog-node.js'), 'run', '--config', 'node2.toml'],
    {
      cwd: folder,
      env,
      stdio: 'ignore',
    },
  )
  await cipherlog(`cluster add --member member.json --peers-address 127.0.0.1:${peers} --api https://127.0.0.1:${api}`)
  // Nothing is published without the signatures of both.
  await cipherlog('put orders order-45 7 --receipt order.receipt')
  expect(await cipherlog('receipt verify order.receipt')).toContain('valid')
}, 600_000)
