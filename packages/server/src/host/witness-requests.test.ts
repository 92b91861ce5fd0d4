import { once } from 'node:events'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { witnessRequests } from './witness-member.ts'

const chunked = 'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n'
const later = (step: () => void): void => void setTimeout(step, 30)

test.each<[string, (socket: Socket, close: () => void) => void]>([
  ['is no HTTP', (socket) => socket.end('hello\r\n\r\n')],
  ['has a broken chunk', (socket) => socket.write(chunked, () => later(() => socket.write('zz\r\n')))],
  ['is reset after its headers', (socket) => socket.write(chunked, () => later(() => socket.resetAndDestroy()))],
  ['is given up after its headers', (socket, close) => socket.write(chunked, () => later(close))],
  ['is too long', (socket) => socket.write(`HTTP/1.1 200 OK\r\n\r\n${'a'.repeat(70_000)}`)],
])('an answer that %s is ERR_WITNESS, and no uncaught error', async (_, answer) => {
  const { send, close } = witnessRequests()
  const server = createServer((socket) => {
    socket.on('error', () => undefined).once('data', () => answer(socket, close))
  }).listen(0, '127.0.0.1')
  onTestFinished(() => {
    close()
    server.close()
  })
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  await expect(send(url, 'old 0\n\n')).rejects.toMatchObject({ code: 'ERR_WITNESS' })
})
