/** The `fetch` of `audit verify --verify-certificate`, against real servers. */
import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { createServer as createPlainServer, type Server } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { getCACertificates, setDefaultCACertificates } from 'node:tls'
import { expect, onTestFinished, test } from 'vitest'
import { fetchWithKnownCertificate } from '../../../packages/common/src/trail-fetch.ts'
import { selfSignedCertificate } from '../../../packages/server/src/host/net/certificate.ts'

async function portOf(server: Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close().closeAllConnections())
  return (server.address() as AddressInfo).port
}

test('fetchWithKnownCertificate() accepts a server of a known CA, unless it redirects to one without TLS', async () => {
  const { privateKey } = generateKeyPairSync('ed25519')
  const cert = selfSignedCertificate(privateKey, {
    commonName: 'mirror',
    hosts: ['127.0.0.1'],
    notBefore: new Date(0),
    notAfter: undefined,
  })
  const key = privateKey.export({ type: 'pkcs8', format: 'pem' })
  const known = getCACertificates()
  setDefaultCACertificates([cert])
  onTestFinished(() => setDefaultCACertificates(known))
  const location = `http://127.0.0.1:${await portOf(createPlainServer((_, response) => response.end('plain')))}/`
  const port = await portOf(
    createServer({ cert, key }, ({ url }, response) =>
      url === '/moved' ? response.writeHead(302, { location }).end() : response.end('checkpoint'),
    ),
  )
  const failed = new AbortController()
  const get = (path: string) => fetchWithKnownCertificate(failed)(`https://127.0.0.1:${port}${path}`)
  expect(await (await get('/')).text()).toBe('checkpoint')
  await expect(get('/moved')).rejects.toThrow('does not use TLS')
  expect(failed.signal.reason).toMatchObject({ code: 'ERR_UNAVAILABLE' })
})
