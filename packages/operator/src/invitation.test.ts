import { Keyring } from '@cipherlog/client'
import { testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { errorCode } from '@cipherlog/core'
import { beforeAll, expect, test } from 'vitest'
import { acceptInvitation, isInvitation, openRequest, requestToJoin } from './invitation.ts'

let world: TestWorld
let cluster: Uint8Array
let request: string
let invitation: string
const alice = new Keyring()
beforeAll(async () => {
  world = await testWorld()
  ;({ cluster } = world.testLog.trustPolicy)
  request = await requestToJoin(alice, cluster)
  ;({ invitation } = await world.operator.invite(request, { grants: [] }))
})

const wrapped = (line: string) => line.replaceAll(/.{72}/g, '$&\r\n> ')

test.each([
  ['as it is', (line: string) => line],
  ['in lines of a mail that quotes it', wrapped],
  ['behind the command, in quotes', (line: string) => `$ cipherlog join "${line}" \n`],
  ['with an invisible character', (line: string) => `\u200b${line.slice(0, 90)}\u00ad${line.slice(90)}\ufeff`],
])('a line is parsed %s', async (_, changed) => {
  expect(openRequest(changed(request))).toEqual(openRequest(request))
  expect(isInvitation(changed(invitation))).toBe(true)
  expect(await acceptInvitation(alice, changed(invitation))).toMatchObject({ name: 'test.example/client' })
})

test('a join request is the same every time, and contains no secret', async () => {
  expect(await requestToJoin(alice, cluster)).toBe(request)
  const text = request
    .split('cipherlog-request:')
    .map((part) => Buffer.from(part, 'base64').toString('hex'))
    .join()
  for (const entry of alice.entries) {
    const secrets =
      entry.type === 'reader' ? [entry.signingKey, entry.kemKey] : 'secretKey' in entry ? [entry.secretKey] : []
    for (const secret of secrets) expect(text).not.toContain(Buffer.from(secret).toString('hex'))
  }
})

test.each<[string, () => unknown, RegExp]>([
  ['cut off', () => acceptInvitation(alice, invitation.slice(0, -40)), /incomplete/],
  [
    'with a letter changed',
    () => acceptInvitation(alice, invitation.replace(/.{9}$/, 'AAAAAAAA=')),
    /incomplete|another keyring/,
  ],
  ['that is a request', () => acceptInvitation(alice, request), /does not begin with cipherlog-invitation:/],
  ['for somebody else', () => acceptInvitation(new Keyring(), invitation), /another keyring/],
  [
    'that is an invitation',
    () => world.operator.invite(invitation, { grants: [] }),
    /does not begin with cipherlog-request:/,
  ],
  [
    'for another cluster',
    async () => world.operator.invite(await requestToJoin(new Keyring(), new Uint8Array(32)), { grants: [] }),
    /for another cluster/,
  ],
  ['that is empty', () => world.operator.invite('', { grants: [] }), /Copy the whole line/],
])('a line is refused %s', async (_, use, message) => {
  const error = await Promise.resolve(use()).catch((thrown: unknown) => thrown)
  expect([errorCode(error), (error as Error).message]).toEqual(['ERR_INVITATION', expect.stringMatching(message)])
})
