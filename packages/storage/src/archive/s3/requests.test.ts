import { once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { send } from './requests.ts'

test('a prefix is escaped once, as its signature needs, and an upload has a checksum', async () => {
  const seen: IncomingMessage[] = []
  const server = createServer((request, response) => void (seen.push(request), response.end())).listen(0, '127.0.0.1')
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/bucket/team:a+b/new%20logs/`
  const credentials = () => Promise.resolve({ region: 'r', accessKeyId: 'a', secretAccessKey: 's' })
  await send({ url, credentials }, { method: 'PUT', path: 'tile', body: Buffer.from('abc') })
  expect(seen.map(({ url, headers }) => [url, headers['content-md5']])).toEqual([
    ['/bucket/team%3Aa%2Bb/new%20logs/tile', 'kAFQmDzST7DWlj99KOF/cg=='],
  ])
})
