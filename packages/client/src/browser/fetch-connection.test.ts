import { create, toBinary } from '@bufbuild/protobuf'
import { errorToJson } from '@connectrpc/connect/protocol-connect'
import { followedHeader, groupHeader, ProposeResponseSchema, toConnectError } from '@cipherlog/api'
import { NotLeaderError, RefusedError } from '@cipherlog/core'
import { expect, test } from 'vitest'
import { fetchDial } from './fetch-connection.ts'

const proposal = { kind: 3, signed: Uint8Array.of(1), body: new Uint8Array(0), receipt: false } as const
const binary = { 'content-type': 'application/proto' }

function answering(answer: (request: RequestInit) => Response | Promise<Response>, onSynced?: (event: number) => void) {
  return fetchDial({}, async (_url, request) => answer(request!))('https://node.example', () => undefined, onSynced)
}

const refusal = (error: Error) => Response.json(errorToJson(toConnectError(error), undefined), { status: 400 })
const endless = () => new ReadableStream({ pull: (stream) => stream.enqueue(new Uint8Array(1_048_576)) })

test.each([
  ['the request fails', () => Promise.reject(new TypeError('Failed to fetch'))],
  ['a proxy answers', () => new Response('', { status: 503 })],
  ['the answer is empty', () => new Response('', { headers: binary })],
  [
    'the answer breaks off',
    () =>
      new Response(new ReadableStream({ pull: (stream) => stream.error(new TypeError('lost')) }), { headers: binary }),
  ],
])('the outcome of a proposal is unknown if %s', async (_what, answer) => {
  await expect(answering(answer).propose(proposal)).rejects.toMatchObject({ code: 'ERR_OUTCOME_UNKNOWN' })
})

test('the refusal of a replica keeps its class', async () => {
  for (const error of [new RefusedError('ERR_SESSION_EXPIRED', 'Expired.'), new NotLeaderError('ab')]) {
    await expect(answering(() => refusal(error)).propose(proposal)).rejects.toMatchObject({
      name: error.name,
      code: error.code,
    })
  }
})

test('a read that fails names the address', async () => {
  const connection = answering(() => Promise.reject(new TypeError('Failed to fetch')))
  for (const read of [() => connection.status(), () => connection.tile('tile/0/000')]) {
    await expect(read()).rejects.toMatchObject({
      code: 'ERR_UNAVAILABLE',
      details: { address: 'https://node.example' },
    })
  }
})

test('an endless answer is refused', async () => {
  const connection = answering(() => new Response(endless(), { headers: binary }))
  await expect(connection.status()).rejects.toMatchObject({ code: 'ERR_REQUEST_TOO_LARGE' })
  await expect(connection.tile('tile/0/000')).rejects.toMatchObject({ code: 'ERR_DECODE_TILE' })
})

test('each request names its group, and each response reports the key event that the group has synced', async () => {
  const synced: number[] = []
  const group = answering(
    ({ headers }) => {
      expect(new Headers(headers).get(groupHeader)).toBe('07'.repeat(16))
      const answer = create(ProposeResponseSchema, { outcome: { case: 'answer', value: { followed: 9n } } })
      return new Response(toBinary(ProposeResponseSchema, answer), { headers: { ...binary, [followedHeader]: '8' } })
    },
    (event) => synced.push(event),
  ).inGroup(new Uint8Array(16).fill(7))
  expect(await group.propose(proposal)).toMatchObject({ followed: 9 })
  expect(synced).toEqual([8, 9])
})

test('close() ends the calls of every group', async () => {
  const asked = Promise.withResolvers<void>()
  const connection = answering(({ signal }) => {
    asked.resolve()
    return new Promise((_resolve, reject) => signal!.addEventListener('abort', () => reject(new Error('aborted'))))
  })
  const status = connection.inGroup(new Uint8Array(16)).status()
  await asked.promise
  connection.close()
  await expect(status).rejects.toMatchObject({ code: 'ERR_CANCELED' })
})
