import { once } from 'node:events'
import {
  constants,
  createSecureServer,
  type ServerHttp2Session,
  type ServerHttp2Stream,
  type IncomingHttpHeaders,
} from 'node:http2'
import type { AddressInfo } from 'node:net'
import { createServer as createTlsServer, type TLSSocket } from 'node:tls'
import { CipherlogService } from '@cipherlog/api'
import { eventually } from '@cipherlog/testkit/eventually'
import { expect, test, vi } from 'vitest'
import { cert, key } from '../fixtures/test-tls.fixture.ts'
import { Http2Session } from './http2-session.ts'
import { tickMs } from './silence.ts'

test('a connection that refuses a stream with ENHANCE_YOUR_CALM is replaced, and closes after its last stream', async () => {
  const connections: ServerHttp2Session[] = []
  const running: ServerHttp2Stream[] = []
  const server = createSecureServer({ cert, key })
  server.on('session', (connection) => connections.push(connection))
  server.on('stream', (stream: ServerHttp2Stream, { ':path': path }: IncomingHttpHeaders) => {
    stream.on('error', () => undefined)
    if (path === '/refused') return stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM)
    stream.respond()
    running.push(stream)
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const session = new Http2Session(`https://127.0.0.1:${port}`, { kind: 'pinned' }, () => undefined)
  const ask = (path: string) => session.request('GET', path, {}, {})

  const first = await ask('/')
  await once(first, 'response')
  await expect(once(await ask('/refused'), 'close')).rejects.toThrow('ENHANCE_YOUR_CALM')
  await once(await ask('/'), 'response')
  expect(connections).toHaveLength(2)

  const closed = once(connections[0]!, 'close')
  running[0]!.end('still here')
  expect(String(await first.toArray())).toBe('still here')
  await closed
  session.close()
  server.close()
})

async function serve(onSession: (session: ServerHttp2Session) => void) {
  const server = createSecureServer({ cert, key })
  server.on('session', onSession)
  server.on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => undefined)
    stream.respond()
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  return { server, session: new Http2Session(`https://127.0.0.1:${port}`, { kind: 'pinned' }, () => undefined) }
}

test('the client announces a flow-control window of 4 MiB for each stream', async () => {
  const windows: (number | undefined)[] = []
  const { server, session } = await serve((connection) => {
    connection.on('remoteSettings', ({ initialWindowSize }) => windows.push(initialWindowSize))
  })
  await once(await session.request('GET', '/', {}, {}), 'response')
  expect(windows).toEqual([4_194_304])
  session.close()
  server.close()
})

test('a connection is pinged often while it has a watch, but not for other streams or after the watch', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  let pings = 0
  const { server, session } = await serve((connection) => connection.on('ping', () => pings++))
  const open = async (method: string) => {
    const stream = await session.request('POST', `/${CipherlogService.typeName}/${method}`, {}, {})
    await once(stream, 'response')
    return stream
  }
  /** The answer to a request follows the answers to all earlier pings. */
  const pingsIn = async (ticks: number): Promise<number> => {
    pings = 0
    vi.advanceTimersByTime(ticks * tickMs)
    await open('ProposeStream')
    return pings
  }
  try {
    await open('ProposeStream')
    const watch = await open('Watch')
    // The requests so far earn a ping of their own.
    await pingsIn(1)
    expect(await pingsIn(4)).toBe(1)
    await once(watch.resume().destroy(), 'close')
    expect(await pingsIn(4)).toBe(0)
  } finally {
    session.close()
    server.close()
    vi.useRealTimers()
  }
})

test('the client eventually closes the socket of a replica that sends GOAWAY but never closes its side', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
  const settings = [0, 0, 0, 4, 0, 0, 0, 0, 0]
  const goaway = [0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]
  const server = createTlsServer({ cert, key, ALPNProtocols: ['h2'], allowHalfOpen: true })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const session = new Http2Session(`https://127.0.0.1:${port}`, { kind: 'pinned' }, () => undefined)
  try {
    const connected = once(server, 'secureConnection') as Promise<[TLSSocket]>
    void session.ready().catch(() => undefined)
    const [socket] = await connected
    socket.resume().write(new Uint8Array([...settings, ...goaway]))
    await once(socket, 'end')
    vi.advanceTimersByTime(60_000)
    const errors: Error[] = []
    socket.on('error', (error) => errors.push(error))
    await eventually(() => {
      socket.write(new Uint8Array(settings))
      expect(errors, 'of writing to a socket that is closed').toHaveLength(1)
    })
  } finally {
    session.close()
    server.close()
    vi.useRealTimers()
  }
})

test('a large request extends time limits only while there is a connection', async () => {
  const server = createSecureServer({ cert, key }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const session = new Http2Session(`https://127.0.0.1:${port}`, { kind: 'pinned' }, () => undefined)
  session.line.sending(8_000_000)
  await new Promise(setImmediate)
  expect(session.line.busyMs).toBe(0)
  await session.ready()
  expect(session.line.busyMs).toBeGreaterThan(0)
  session.close()
  server.close()
})
