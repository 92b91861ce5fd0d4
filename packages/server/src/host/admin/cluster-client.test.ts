import { once } from 'node:events'
import { connect as connectHttp2, createServer } from 'node:http2'
import { connect, type AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { expect, onTestFinished, test } from 'vitest'
import { askBackup } from './cluster-client.ts'

test('the body of a backup file fails if the connection ends while bytes are unread', async () => {
  const server = createServer((_, response) => void response.write(new Uint8Array(4_000_000)))
  server.on('session', (session) => session.on('error', () => undefined))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1')
  const settings = { initialWindowSize: 2 ** 20 }
  const session = connectHttp2('http://replica', { createConnection: () => socket, settings })
  session.on('error', () => undefined).once('connect', () => session.setLocalWindowSize(2 ** 20))
  const { body } = await askBackup(session, '/trail/tile/body/000')
  await expect.poll(() => socket.bytesRead).toBeGreaterThan(500_000)
  socket.destroy()
  await once(session, 'close')
  await expect(buffer(body)).rejects.toMatchObject({ code: 'ERR_UNAVAILABLE' })
})
