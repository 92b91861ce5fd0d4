import { createServer, type AddressInfo } from 'node:net'
import { expect, test } from 'vitest'
import { freePorts, portProblem } from './listen.ts'

test('freePorts() gives different ports that can be used, none that an outgoing connection could take', async () => {
  const ports = await freePorts(8)
  expect(new Set(ports).size).toBe(8)
  for (const port of ports) expect([port < 32_768, await portProblem(port)]).toEqual([true, undefined])
})

test('portProblem() says that a port is taken', async () => {
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  expect(await portProblem((server.address() as AddressInfo).port)).toMatchObject({ code: 'EADDRINUSE' })
  await new Promise((resolve) => server.close(resolve))
})
