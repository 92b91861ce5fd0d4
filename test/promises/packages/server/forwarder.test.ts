import { once } from 'node:events'
import { connect, type ClientHttp2Session, type OutgoingHttpHeaders } from 'node:http2'
import { text } from 'node:stream/consumers'
import { connect as connectTls } from 'node:tls'
import { createClient } from '@connectrpc/connect'
import { createGrpcTransport, Http2SessionManager } from '@connectrpc/connect-node'
import { CipherlogService, replicaHeader } from '@cipherlog/api'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { NodeCluster, type NodePlace } from '../../../../packages/server/src/host/cluster.fixture.ts'
import { cosignerMemberOf } from '../../../../packages/server/src/host/config/keys.ts'
import { connectToPeerPort, forwardingProtocol } from '../../../../packages/server/src/host/net/peer-port.ts'
import { peerTlsKey } from '../../../../packages/server/src/host/net/tls.ts'

let cluster: NodeCluster
let target: NodePlace
let baseUrl: string
let session: ClientHttp2Session

async function ask(path: string, headers: OutgoingHttpHeaders = {}): Promise<[number, string]> {
  const stream = session.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/json',
    [replicaHeader]: target.id,
    ...headers,
  })
  const [[answer], body] = await Promise.all([once(stream.end('{}'), 'response'), text(stream)])
  return [answer[':status'], body]
}

const status = '/cipherlog.v1.CipherlogService/Status'
const untilForwarded = () => eventually(async () => expect(JSON.parse((await ask(status))[1]).peerId).toBe(target.id))

beforeAll(async () => {
  cluster = await NodeCluster.create(2)
  await cluster.startAll()
  target = cluster.places[1]!
  baseUrl = `https://127.0.0.1:${cluster.places[0]!.api}`
  session = connect(baseUrl, { rejectUnauthorized: false })
  await untilForwarded()
})
afterAll(async () => {
  session.destroy()
  await cluster.stop()
})

test('forwarded watches leave room for calls, and a closed watch frees its place', async () => {
  const path = '/cipherlog.v1.CipherlogService/Watch'
  const headers = { 'content-type': 'application/connect+proto', [replicaHeader]: target.id }
  const others = Array.from({ length: 14 }, () => connect(baseUrl, { rejectUnauthorized: false }))
  for (const other of others) {
    for (let i = 0; i < 128; i++) other.request({ ':method': 'POST', ':path': path, ...headers })
    await text(other.request({ ':path': '/healthz' }))
  }
  expect(await ask(path)).toEqual([503, expect.stringContaining('no room for another watch')])
  expect((await ask(status))[0]).toBe(200)
  for (const other of others) other.destroy()
  await eventually(async () => expect((await ask(path))[0]).toBe(415))
})

test('a forwarded gRPC call keeps its trailers', async ({ onTestFinished }) => {
  const sessionManager = new Http2SessionManager(baseUrl, {}, { rejectUnauthorized: false })
  onTestFinished(() => sessionManager.abort())
  const client = createClient(CipherlogService, createGrpcTransport({ baseUrl, sessionManager }))
  const headers = { [replicaHeader]: target.id }
  expect((await client.status({}, { headers })).peerId).toBe(target.id)
  await expect(client.getLeaf({ leaf: 999n }, { headers })).rejects.toThrow('no leaf 999')
})

test.each(['/cipherlog.v1.ClusterService/StepDown', '/backup', '/backup/../backup'])(
  'a forwarded request cannot reach %s',
  async (path) => {
    expect((await ask(path))[0]).toBe(404)
  },
)

test.each(['0'.repeat(32), '127.0.0.1:1', ''])('a request for "%s", which is no member, gets 503', async (name) => {
  expect(await ask(status, { [replicaHeader]: name })).toEqual([503, expect.stringContaining('No such replica')])
})

test('a tunnel ends at the API of the named node, whatever host it names', async () => {
  const socket = session.request({
    ':method': 'CONNECT',
    ':authority': `127.0.0.1:${cluster.places[0]!.peers}`,
    [replicaHeader]: target.id,
  })
  const inner = connectTls({ socket, sigalgs: 'ed25519', rejectUnauthorized: false })
  await once(inner, 'secureConnect')
  expect(peerTlsKey(inner)).toEqual(cosignerMemberOf(target.keys).tlsKey)
  inner.write('GET /healthz HTTP/1.1\r\nhost: node\r\n\r\n')
  expect(String((await once(inner, 'data'))[0])).toMatch(/^HTTP\/1.1 200/)
  inner.destroy()
})

test('the peer port accepts no forwarded requests from an unknown peer', async () => {
  const { keys } = await cluster.newPlace()
  const accept = [cosignerMemberOf(target.keys).tlsKey]
  const socket = await connectToPeerPort(
    { address: { host: '127.0.0.1', port: target.peers }, keys, accept },
    forwardingProtocol,
  )
  await new Promise((resolve) =>
    socket
      .resume()
      .on('error', () => undefined)
      .on('close', resolve),
  )
  expect(socket.bytesRead).toBe(0)
})

test('aborted requests do not use up the call limit of a node', async () => {
  for (let round = 0; round < 22; round++) {
    // A server ends a connection that cancels too many streams.
    const other = connect(baseUrl, { rejectUnauthorized: false })
    const headers = {
      ':method': 'POST',
      ':path': '/cipherlog.v1.CipherlogService/ProposeStream',
      'content-type': 'application/connect+proto',
    }
    const streams = Array.from({ length: 100 }, () =>
      other.request({ ...headers, [replicaHeader]: target.id }).on('error', () => undefined),
    )
    await Promise.all(streams.map((stream) => once(stream, 'response')))
    other.destroy()
  }
  await untilForwarded()
})

test('forwarding fails while the node is down, and resumes after its restart', async () => {
  await cluster.halt(target)
  expect((await ask(status))[0]).toBe(503)
  await cluster.start(target)
  await untilForwarded()
  expect(cluster.faults).toEqual([])
})
