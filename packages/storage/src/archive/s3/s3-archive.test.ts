import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { withoutZeros } from '../without-zeros.ts'
import { readCredentials } from './credentials.ts'
import type { S3Options } from './requests.ts'
import { s3Archive } from './s3-archive.ts'
import { signedHeaders } from './requests.ts'

type Answer = (request: IncomingMessage, response: ServerResponse) => unknown

const content = Buffer.from(Array.from({ length: 2_500_000 }, (_, at) => at % 251))
const serve: Answer = ({ url, headers }, response) => {
  if (url!.endsWith('.sparse')) return response.writeHead(404).end()
  const [start, last] = headers.range!.slice('bytes='.length).split('-').map(Number) as [number, number]
  const part = content.subarray(start, last + 1)
  const range = `bytes ${start}-${start + part.length - 1}/${content.length}`
  return response.writeHead(206, { 'content-range': range }).end(part)
}
const status =
  (code: number, headers = {}): Answer =>
  (_, response) =>
    response.writeHead(code, headers).end()

/** A bucket that gives these answers in turn, and repeats the last. */
async function bucket(answers: readonly Answer[], options: Partial<S3Options> = {}) {
  const requests: IncomingMessage[] = []
  const server = createServer((request, response) => {
    ;(answers[requests.push(request) - 1] ?? answers.at(-1)!)(request.resume(), response)
  }).listen(0, '127.0.0.1')
  onTestFinished(() => {
    server.closeAllConnections()
    server.close()
  })
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/bucket`
  const credentials = () => Promise.resolve({ region: 'here', accessKeyId: 'id', secretAccessKey: 'secret' })
  return { requests, archive: s3Archive({ url, credentials, pausesMs: [1, 1, 1], ...options }) }
}

test('the signature matches the "GET Object" example of the S3 documentation', () => {
  const headers = {
    range: 'bytes=0-9',
    'x-amz-content-sha256': 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855',
  }
  const { Authorization: authorization } = signedHeaders(
    { method: 'GET', url: new URL('https://examplebucket.s3.amazonaws.com/test.txt'), headers },
    { region: 'us-east-1', accessKeyId: 'id', secretAccessKey: 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY' },
    new Date('2013-05-24T00:00:00Z'),
  )
  expect(authorization).toContain('Signature=f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41')
})

test('reads of a pack take one request per megabyte, and see a change at once', async () => {
  const { archive: plain, requests } = await bucket([serve, serve, serve, serve, status(200), status(404)])
  const archive = withoutZeros(plain, 'the bucket')
  for (let start = 0; start < 2_400_000; start += 300_000) {
    expect(await archive.size('tile/body/000')).toBe(content.length)
    const bytes = await archive.read('tile/body/000', start, 400_000)
    expect(content.subarray(start, start + 400_000).equals(bytes)).toBe(true)
  }
  expect(requests).toHaveLength(4)
  await plain.write('tile/body/000', 1, () => Promise.resolve(Uint8Array.of(1)))
  expect(await plain.size('tile/body/000')).toBeUndefined()
})

test('transient errors are retried', async () => {
  const { archive } = await bucket([status(500), ({ socket }) => socket.destroy(), status(429), serve])
  expect(await archive.size('a')).toBe(content.length)
})

test.each<[string, Answer, string, number]>([
  ['lasting errors', status(503), 'returned 503', 4],
  ['a refusal', status(403), 'check the credentials', 1],
  ['a redirect', status(307, { location: '/elsewhere' }), 'returned 307', 1],
  ['another range', status(206, { 'content-range': 'bytes 5-9/10' }), 'not the range', 1],
  ['too long an answer', (_, response) => response.end(content), 'longer than', 1],
])('%s make the archive unavailable', async (_, answer, reason, count) => {
  const { archive, requests } = await bucket([answer])
  await expect(archive.size('a')).rejects.toMatchObject({
    code: 'ERR_UNAVAILABLE',
    message: expect.stringContaining(reason),
  })
  expect(requests).toHaveLength(count)
})

test('a request without a response ends on timeout or abort', async () => {
  await expect((await bucket([() => {}], { answerMsMax: 20 })).archive.size('a')).rejects.toThrow('no answer came')
  const closing = new AbortController()
  const { archive } = await bucket([() => closing.abort()], { signal: closing.signal, answerMsMax: 3_600_000 })
  await expect(archive.size('a')).rejects.toThrow('aborted')
})

test('remove() deletes each version and delete marker by its id, also the one from before versioning', async () => {
  const marker = (id: string) => ({ 'x-amz-delete-marker': 'true', 'x-amz-version-id': id })
  const { archive, requests } = await bucket([
    status(404, marker('c')),
    status(204),
    status(200, { 'x-amz-version-id': 'b+/' }),
    status(204),
    status(200),
    status(204, marker('d')),
    status(204),
    status(404, marker('d')),
    status(204),
    status(404),
  ])
  await archive.remove('a')
  const deleted = requests.filter(({ method }) => method === 'DELETE').map(({ url }) => url!.replace('/bucket/a', ''))
  expect(deleted).toEqual(['?versionId=c', '?versionId=b%2B%2F', '', '?versionId=null', '?versionId=d'])
})

test('remove() fails if a version may not be deleted', async () => {
  const { archive } = await bucket([status(200, { 'x-amz-version-id': 'locked' }), status(403)])
  await expect(archive.remove('a')).rejects.toThrow('returned 403 for DELETE')
})

test('each request uses the current credentials from the file, and signs the session token', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'credentials-'))
  onTestFinished(() => rm(folder, { recursive: true }))
  const env = { AWS_SHARED_CREDENTIALS_FILE: join(folder, 'credentials'), AWS_PROFILE: 'node' }
  const { archive, requests } = await bucket([serve], { credentials: () => readCredentials(env) })
  await expect(archive.size('a')).rejects.toThrow('has no profile node')
  for (const name of ['first', 'second']) {
    const lines = [
      '[node]',
      `aws_access_key_id = ${name}`,
      'aws_secret_access_key = s',
      `aws_session_token = ${name}==`,
    ]
    await writeFile(env.AWS_SHARED_CREDENTIALS_FILE, lines.join('\n'))
    await archive.size(name)
    expect(requests.at(-1)!.headers).toMatchObject({
      'x-amz-security-token': `${name}==`,
      authorization: expect.stringMatching(`Credential=${name}/.*x-amz-security-token`),
    })
  }
  const variables = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 's', AWS_SESSION_TOKEN: '' }
  expect(await readCredentials({ ...env, ...variables })).toMatchObject({ accessKeyId: 'id', sessionToken: undefined })
})
