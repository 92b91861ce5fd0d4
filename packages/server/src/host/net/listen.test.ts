import { createServer, type AddressInfo } from 'node:net'
import { afterEach, expect, test, vi } from 'vitest'
import { freePorts, portProblem } from './listen.ts'

afterEach(() => void vi.unstubAllEnvs())

test('freePorts() returns distinct usable ports outside the range of outgoing connections', async () => {
  const ports = await freePorts(8)
  expect(new Set(ports).size).toBe(8)
  for (const port of ports) expect([port < 32_768, await portProblem(port)]).toEqual([true, undefined])
})

test('freePorts() does not return a port again while its range has others', async () => {
  const ports = (await Promise.all(Array.from({ length: 100 }, () => freePorts(4)))).flat()
  expect(new Set(ports).size).toBe(400)
})

test('freePorts() stays within CIPHERLOG_PORT_RANGE, and fails if that has too few ports', async () => {
  const [port] = await freePorts(1)
  vi.stubEnv('CIPHERLOG_PORT_RANGE', `${port}-${port}`)
  expect(await freePorts(1)).toEqual([port])
  await expect(freePorts(2)).rejects.toMatchObject({ code: 'ERR_LISTEN_ADDRESS_IN_USE' })
})

test.each(['20000', '0-10', '9-8', '65000-65536', '1-2-3'])('freePorts() rejects the range %s', async (range) => {
  vi.stubEnv('CIPHERLOG_PORT_RANGE', range)
  await expect(freePorts(1)).rejects.toThrow(RangeError)
})

test('portProblem() says that a port is taken', async () => {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  expect(await portProblem((server.address() as AddressInfo).port)).toMatchObject({ code: 'EADDRINUSE' })
  await new Promise((resolve) => server.close(resolve))
})
