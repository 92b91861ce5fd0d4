import { once } from 'node:events'
import { createSecureServer, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo } from 'node:net'
import { promisify } from 'node:util'
import { eventually } from '@cipherlog/testkit/eventually'
import { expect, onTestFinished, test } from 'vitest'
import { cert, key } from '../fixtures/test-tls.fixture.ts'
import { SessionPool } from './session-pool.ts'

test('a pool fills 64 connections, leaves room for a call, refuses a further stream, and reuses a free place', async () => {
  const server = createSecureServer({ cert, key, settings: { maxConcurrentStreams: 2 } })
  server.on('stream', (stream: ServerHttp2Stream) => stream.on('error', () => undefined).respond())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  const pool = new SessionPool(`https://127.0.0.1:${port}`, { kind: 'pinned' }, () => undefined)
  onTestFinished(() => {
    pool.close()
    server.close()
  })
  const open = async (method: string) => {
    const stream = await pool.request('POST', `/cipherlog.v1.CipherlogService/${method}`, {}, {})
    await once(stream, 'response')
    return stream
  }
  const first = await Promise.all([open('Watch'), open('ReadLeaves'), open('ProposeStream')])
  for (let i = first.length; i < 127; i++) await open('Watch')
  await open('Status')
  await expect(open('Watch')).rejects.toMatchObject({ code: 'ERR_BUSY' })
  // The server counts a stream until it has handled its end.
  const { session } = first[1]
  await once(first[1].destroy(), 'close')
  for (let i = 0; i < 2; i++) await new Promise((resolve) => session!.ping(resolve))
  await open('Watch')
  pool.close()
  await eventually(async () => expect(await promisify(server.getConnections.bind(server))()).toBe(0))
})
