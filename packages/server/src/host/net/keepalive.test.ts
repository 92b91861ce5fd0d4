import { once } from 'node:events'
import {
  connect as connectHttp2,
  createServer as createHttp2Server,
  type Http2Session,
  type ServerHttp2Stream,
} from 'node:http2'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { eventually } from '@cipherlog/testkit/eventually'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { closeAll, start } from '../api/http.fixture.ts'
import { endWhenGone } from './keepalive.ts'

const closers: (() => unknown)[] = []
afterEach(async () => {
  for (const close of closers.splice(0)) close()
  await closeAll()
})

const intervalMs = 30
/** Client and server share a process here: a pause of it must not look like a client that does not answer. */
const patientMs = 400

async function portOf(server: Server): Promise<number> {
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}

/** A server whose connections are kept up, and the sockets that it has. */
async function serve(
  onStream: (stream: ServerHttp2Stream) => void = (stream) => stream.respond(),
  everyMs = intervalMs,
) {
  const taken: Socket[] = []
  const sockets = new Set<Socket>()
  const server = createHttp2Server()
  server.on('connection', (socket: Socket) => {
    taken.push(socket)
    sockets.add(socket)
    socket.on('close', () => sockets.delete(socket))
  })
  server.on('session', (session) => endWhenGone(session, everyMs))
  server.on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => undefined)
    onStream(stream)
  })
  closers.push(() => {
    for (const socket of sockets) socket.destroy()
    server.close()
  })
  return { port: await portOf(server), sockets, taken }
}

/** Frames of HTTP/2 written by hand (RFC 9113 §4.1), on stream 0. */
function frame(type: number, flags: number, payload: Uint8Array): Buffer {
  const head = Buffer.alloc(9)
  head.writeUIntBE(payload.length, 0, 3)
  head[3] = type
  head[4] = flags
  return Buffer.concat([head, payload])
}
const preface = Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), frame(4, 0, Buffer.alloc(0))])
const settingsAnswered = frame(4, 1, Buffer.alloc(0))
const goaway = (code: number): Buffer => frame(7, 0, Buffer.from([0, 0, 0, 0, 0, 0, 0, code]))

/** Passes bytes on until it is told to stop: a network that is gone says nothing to either side. */
async function relayTo(port: number) {
  const pairs: Socket[] = []
  const relay = createServer((down) => {
    const up = connect(port, '127.0.0.1')
    for (const socket of [up, down]) socket.on('error', () => undefined)
    up.pipe(down)
    down.pipe(up)
    pairs.push(up, down)
  })
  closers.push(() => {
    for (const socket of pairs) socket.destroy()
    relay.close()
  })
  return {
    port: await portOf(relay),
    vanish() {
      for (const socket of pairs) socket.unpipe().pause()
    },
  }
}

function clientOf(port: number, settings = {}): Http2Session {
  const session = connectHttp2(`http://127.0.0.1:${port}`, { settings })
  session.on('error', () => undefined)
  closers.push(() => session.destroy())
  return session
}

describe('endWhenGone()', () => {
  it.each([
    ['says that it goes and never ends', goaway(0)],
    ['breaks off with an error and never ends', goaway(2)],
    ['answers nothing', Buffer.alloc(0)],
  ])('closes the socket of a client that %s', async (_what, last) => {
    const { port, sockets, taken } = await serve()
    const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true })
    closers.push(() => socket.destroy())
    socket.on('error', () => undefined).resume()
    socket.write(Buffer.concat([preface, last]))
    await eventually(() => expect(taken).toHaveLength(1))
    await eventually(() => expect(sockets.size).toBe(0))
  })

  it('closes the socket of a client whose network vanishes in the middle of a download', async () => {
    // No check runs before the network vanishes, because a pause of this process would look the same.
    vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] })
    closers.push(() => vi.useRealTimers())
    const { port, sockets } = await serve((stream) => {
      stream.respond()
      const more = (): void => {
        while (!stream.destroyed && stream.write(Buffer.alloc(1_000_000)));
      }
      stream.on('drain', more)
      more()
    })
    const network = await relayTo(port)
    const session = clientOf(network.port, { initialWindowSize: 2 ** 30 }) as ReturnType<typeof connectHttp2>
    session.on('connect', () => session.setLocalWindowSize(2 ** 30))
    let read = 0
    session
      .request({})
      .on('error', () => undefined)
      .on('data', (chunk: Buffer) => (read += chunk.length))
    await eventually(() => expect(read).toBeGreaterThan(8_000_000))
    network.vanish()
    await eventually(() => {
      vi.advanceTimersByTime(intervalMs)
      expect(sockets.size).toBe(0)
    })
  })

  it('keeps a responsive client connected, also after it has announced that it makes no more calls', async () => {
    const streams: ServerHttp2Stream[] = []
    const { port, sockets } = await serve((stream) => {
      stream.respond()
      streams.push(stream)
    }, patientMs)
    const session = clientOf(port) as ReturnType<typeof connectHttp2>
    const call = session.request({})
    await once(call, 'response')
    session.close()
    await new Promise((resolve) => setTimeout(resolve, 4 * patientMs))
    expect(sockets.size).toBe(1)
    streams[0]!.end('still here')
    expect(String(await call.toArray())).toBe('still here')
  })
})

describe('the API server', () => {
  /** A frame that may come at any time: pings, windows, resets, data and headers of streams, unknown types, noise. */
  const anyFrame = (random: () => number): Buffer => {
    const payload = Buffer.from(Array.from({ length: random() < 0.5 ? 8 : random() * 40 }, () => random() * 256))
    const bytes = frame(random() * 11, random() < 0.5 ? 0 : random() * 64, payload)
    if (random() < 0.5) bytes[8] = random() * 6
    return bytes
  }

  it('survives clients that send arbitrary bytes and disconnect at any time', async () => {
    const { address, http } = await start({ pingIntervalMs: 5 })
    let seed = 7
    const random = (): number => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647
    const clients = Array.from({ length: 150 }, async (_, i) => {
      const options = { host: '127.0.0.1', port: address.port, rejectUnauthorized: false, ALPNProtocols: ['h2'] }
      const socket = connectTls({ ...options, allowHalfOpen: true } as typeof options)
      socket.on('error', () => undefined).resume()
      await once(socket, 'secureConnect')
      socket.write(Buffer.concat([preface, settingsAnswered]))
      for (let n = random() * 6; n > 0; n--) socket.write(anyFrame(random))
      if (i % 3 === 0) socket.write(goaway(i % 2))
      await new Promise((resolve) => setTimeout(resolve, random() * 60))
      if (i % 4 === 0) socket.end()
      else if (i % 4 === 1) socket.destroy()
      else closers.push(() => socket.destroy())
    })
    await Promise.all(clients)
    await new Promise((resolve) => setTimeout(resolve, 50))
    expect((await http('/healthz')).text).toBe('ok\n')
  })
})
