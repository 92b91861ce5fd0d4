/** A node that runs reads its configuration again when it gets SIGHUP, as service managers send it; it never ends of it. */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { createCluster, listNodes, startNodes, stopNodes, type NodeFiles, type NodeProcess } from '@cipherlog/cluster'
import { afterAll, beforeAll, expect } from 'vitest'
import { needsUnix, testUnless } from '@cipherlog/testkit/skipping'
import { browserTlsIdentity } from '../../../packages/server/src/host/net/tls.ts'

const test = testUnless(needsUnix('the signals'))

let folder: string
let node: NodeFiles
let running: NodeProcess
let settings: string
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), 'cipherlog-reload-'))
  await createCluster(join(folder, 'c'), { name: 'example.test/reload', nodes: 1, passphrase: 'p', logN: 14 })
  node = (await listNodes(join(folder, 'c')))[0]!
  settings = await readFile(node.configFile, 'utf8')
  running = (await startNodes([node]))[0]!
})
afterAll(async () => {
  await stopNodes([running])
  await rm(folder, { recursive: true, force: true })
})

/** Writes the configuration, sends the signal, and gives the first line with `message` that follows. */
async function reload(text: string, message: string): Promise<Record<string, unknown>> {
  const before = (await readFile(node.logFile, 'utf8')).length
  await writeFile(node.configFile, text)
  process.kill(running.pid, 'SIGHUP')
  const find = async () => {
    const lines = (await readFile(node.logFile, 'utf8')).slice(before).split('\n').slice(0, -1)
    return lines.map((line) => JSON.parse(line) as Record<string, unknown>).find(({ msg }) => msg === message)
  }
  await expect.poll(find).toBeDefined()
  return (await find())!
}

/** Fingerprint of the certificate that browsers are shown. */
async function shownCertificate(): Promise<string> {
  const { hostname, port } = new URL(running.apiUrl)
  const socket = connect({
    host: hostname,
    port: Number(port),
    rejectUnauthorized: false,
    sigalgs: 'ecdsa_secp256r1_sha256',
  })
  await new Promise((resolve, reject) => socket.once('secureConnect', resolve).once('error', reject))
  const { fingerprint256 } = socket.getPeerCertificate()
  socket.destroy()
  return fingerprint256
}

const again = 'the configuration was read again'

test('a reload applies the settings that can change at run time, and names those that need a restart', async () => {
  const quiet = `${settings}\n[log]\nlevel = "error"\n`
  expect(await reload(quiet, again)).toMatchObject({ applied: ['log.level'] })
  const changed = `${settings}\n[log]\nlevel = "warn"\n[tuning]\ntick_ms = 90\n`
  expect(await reload(changed, 'settings have changed that need a restart')).toMatchObject({
    level: 'warn',
    needRestart: ['tuning.tick_ms'],
  })
  expect(await reload(settings, again)).toMatchObject({ applied: ['log.level'] })
})

test('a broken file changes nothing, and the log says what is wrong with it', async () => {
  const stays = 'the configuration stays as it was: correct it, and send SIGHUP again'
  const broken = await reload(`${settings}\n[log]\nlevel = "loud"\n`, stays)
  expect(broken).toMatchObject({ err: { code: 'ERR_CONFIG', message: expect.stringContaining('log.level') } })
  const missing = await reload(`${settings}\n[tls]\ncert_file = "api.crt"\nkey_file = "api.key"\n`, stays)
  expect(missing).toMatchObject({ err: { message: expect.stringMatching(/api\.crt: tls\.cert_file: cannot be read/) } })
  const response = await shownCertificate()
  expect(response).not.toBe('')
})

test('a certificate that was renewed under the same file name is served after a reload', async () => {
  const withTls = `${settings}\n[tls]\ncert_file = "api.crt"\nkey_file = "api.key"\n`
  const seen = new Set([await shownCertificate()])
  for (let i = 0; i < 2; i++) {
    const { certificate, privateKey } = browserTlsIdentity(['localhost'])
    await writeFile(join(node.directory, 'api.crt'), certificate)
    await writeFile(join(node.directory, 'api.key'), privateKey)
    await reload(withTls, again)
    seen.add(await shownCertificate())
  }
  expect(seen.size).toBe(3)
  const other = browserTlsIdentity(['localhost'])
  await writeFile(join(node.directory, 'api.key'), other.privateKey)
  const refused = await reload(withTls, 'the configuration stays as it was: correct it, and send SIGHUP again')
  expect(refused).toMatchObject({
    err: { message: expect.stringContaining('is not the key of the first certificate') },
  })
  expect(seen).toContain(await shownCertificate())
})
