import { Keyring } from '@cipherlog/client'
import { testWorld, type TestWorld } from '@cipherlog/client/test-world'
import { encode, toBase64 } from '@cipherlog/core'
import type { Grant } from '@cipherlog/format'
import { joinRequest, type JoinRequest } from '@cipherlog/format/invitation'
import { beforeAll, expect, test } from 'vitest'
import { decodeLine, openRequest, requestToJoin } from './invitation.ts'

const prefix = 'cipherlog-request:'
const grants: Grant[] = [{ namespaces: 'orders', operations: ['read'] }]
const unsigned = (request: JoinRequest): string => prefix + toBase64(encode(joinRequest, request))

let world: TestWorld
const lineOf = (keyring = new Keyring()) => requestToJoin(keyring, world.testLog.trustPolicy.cluster)
const fieldsOf = (line: string): JoinRequest => decodeLine(line, prefix, joinRequest)
let [reader, writer, plain, stranger]: JoinRequest[] = []
const [ofReader, ofPlain] = [new Keyring(), new Keyring()]

beforeAll(async () => {
  world = await testWorld()
  await world.operator.addClient({ grants, keyring: ofPlain })
  const lines = [await lineOf(ofReader), await lineOf(), await lineOf(ofPlain), await lineOf()]
  await world.operator.invite(lines[0]!, { grants, force: true })
  await world.operator.invite(lines[1]!, { grants, reads: false })
  ;[reader, writer, plain, stranger] = lines.map(fieldsOf)
})

test.each<[string, () => JoinRequest]>([
  ['a reader with the keys of a stranger', () => ({ ...reader!, reader: stranger!.reader })],
  [
    'a reader with the encryption key of a stranger',
    () => ({ ...reader!, reader: { ...reader!.reader, kemKey: stranger!.reader.kemKey } }),
  ],
  ['a writer with the keys of a stranger', () => ({ ...writer!, reader: stranger!.reader })],
  [
    'a writer with the signing key of a stranger',
    () => ({ ...writer!, reader: { ...stranger!.reader, kemKey: writer!.reader.kemKey } }),
  ],
  ['a client that has registered no reader keys', () => ({ ...plain!, reader: stranger!.reader })],
  ['a new client with the keys of another reader', () => ({ ...stranger!, reader: reader!.reader })],
])('a request is refused, and changes nothing, if it names %s', async (_, forge) => {
  const { head } = world.testLog.ledger.registry
  const signatures = (await lineOf(ofReader)).split(prefix)[2]!
  for (const line of [unsigned(forge()), unsigned(forge()) + prefix + signatures]) {
    for (const reads of [true, false]) {
      await expect(world.operator.invite(line, { grants, reads })).rejects.toMatchObject({ code: 'ERR_INVITATION' })
    }
  }
  expect(world.testLog.ledger.registry.head).toEqual(head)
})

test('the signing key of a client is not enough to have its secrets sealed to new reader keys', async () => {
  const stolen = new Keyring(ofReader.entries.filter(({ type }) => type === 'client'))
  await expect(world.operator.invite(await lineOf(stolen), { grants })).rejects.toThrow('other reader keys')
})

test('a request without signatures is refused', async () => {
  await expect(world.operator.invite(unsigned(stranger!), { grants })).rejects.toThrow('has no signatures')
})

test('a client without reader keys registers them with a signed request', async () => {
  await world.operator.invite(await lineOf(ofPlain), { grants, force: true })
  expect(world.testLog.ledger.registry.client(plain!.client)!.reader).toEqual(plain!.reader)
})

test('signatures are found wherever a mail program has wrapped the line', async () => {
  const line = await lineOf(ofReader)
  const at = line.lastIndexOf(prefix) + 5
  expect(openRequest(`${line.slice(0, at)}\r\n> ${line.slice(at)}`)).toEqual(fieldsOf(line))
})
