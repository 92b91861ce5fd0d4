import { execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect, createServer, type ConnectionOptions } from 'node:tls'
import { needs, testUnless } from '@cipherlog/testkit/skipping'
import { expect, onTestFinished } from 'vitest'
import { apiIdentities } from './api-identities.ts'
import { generateNodeKeys } from '../config/keys.ts'
import { apiTlsOptions, peerTlsKey, pinnedTlsIdentity } from '../net/tls.ts'

const test = testUnless(needs('openssl', spawnSync('openssl', ['version']).status === 0))

for (const [kind, newKey] of [
  ['an RSA', ['rsa:2048']],
  ['an ECDSA', ['ec', '-pkeyopt', 'ec_paramgen_curve:P-384']],
] as const) {
  test(`with ${kind} operator certificate configured, a client that pins the replica's key still gets that key`, async () => {
    const folder = await mkdtemp(join(tmpdir(), 'cipherlog-tls-'))
    onTestFinished(() => rm(folder, { recursive: true }))
    const tls = { certFile: join(folder, 'api.crt'), keyFile: join(folder, 'api.key') }
    const files = ['-nodes', '-keyout', tls.keyFile, '-out', tls.certFile]
    const names = ['-subj', '/CN=node', '-addext', 'subjectAltName=IP:127.0.0.1']
    execFileSync('openssl', ['req', '-x509', '-newkey', ...newKey, ...files, ...names], { stdio: 'ignore' })
    const keys = generateNodeKeys()
    const address = { host: '127.0.0.1', port: 0 }
    const identities = await apiIdentities(
      { tls, advertise: undefined, listen: { api: address, peers: address } },
      keys,
    )
    const server = createServer(apiTlsOptions(identities), (socket) => socket.on('error', () => undefined).resume())
    onTestFinished(() => void server.close())
    await once(server.listen(address), 'listening')
    const connected = async (options: ConnectionOptions) => {
      const socket = connect({ ...address, port: (server.address() as AddressInfo).port, ...options })
      onTestFinished(() => void socket.destroy())
      await once(socket, 'secureConnect')
      return socket
    }

    const pinning = await connected({ minVersion: 'TLSv1.3', sigalgs: 'ed25519', rejectUnauthorized: false })
    expect(peerTlsKey(pinning)).toEqual(pinnedTlsIdentity(keys.tls, 'node').publicKey)
    // These clients offer Ed25519 too, and OpenSSL by itself prefers it to RSA.
    const ca = await readFile(tls.certFile)
    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
      expect((await connected({ ca, maxVersion })).authorized, maxVersion).toBe(true)
    }
  })
}

test("without an operator certificate, Ed25519 clients get the replica's key, and browsers get a different one", async () => {
  const keys = generateNodeKeys()
  const any = { host: '127.0.0.1', port: 0 }
  const identities = await apiIdentities({ tls: undefined, listen: { api: any, peers: any } }, keys)
  const server = createServer(apiTlsOptions(identities), (socket) => socket.on('error', () => undefined))
  await once(server.listen(any), 'listening')
  onTestFinished(() => void server.close())
  const keyFor = async (sigalgs: string) => {
    const socket = connect({ ...any, port: (server.address() as AddressInfo).port, sigalgs, rejectUnauthorized: false })
    await once(socket, 'secureConnect')
    const key = peerTlsKey(socket)
    socket.destroy()
    return key
  }
  expect(await keyFor('ecdsa_secp256r1_sha256:ed25519')).toEqual(pinnedTlsIdentity(keys.tls, 'node').publicKey)
  expect(await keyFor('ecdsa_secp256r1_sha256')).toBeUndefined()
})
