import { inspect } from 'node:util'
import { toHex } from '@cipherlog/core'
import { acceptInvitation, Operator, requestToJoin } from '@cipherlog/operator'
import { startTestCluster, type TestCluster } from '@cipherlog/testkit/cluster'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { Cipherlog } from '../cipherlog.ts'
import { storedSecret } from '../fixtures/older-files.fixture.ts'
import { decodeSecret, encodeSecret } from './client-secret.ts'
import { Keyring } from './keyring.ts'

let cluster: TestCluster
let owner: Cipherlog
let operator: Operator
let keyset: Uint8Array
let secret: string

beforeAll(async () => {
  cluster = await startTestCluster({ nodes: 1 })
  const { endpoints, trustPolicy } = cluster
  owner = await Cipherlog.connect({ endpoints, trustPolicy, keyring: new Keyring() })
  owner.keyring.addNameKey(owner.cluster)
  operator = new Operator(owner, { signers: [cluster.operator] })
  ;({ keyset } = await operator.createKeyset({ suite: 1, readers: [owner.keyring] }))
  await operator.createNamespace({ name: 'orders', machine: 'kv', suite: 1, keyset })
  const keyring = new Keyring()
  const grants = [{ namespaces: 'orders', operations: ['put', 'envelope', 'read'] }]
  const { invitation } = await operator.invite(await requestToJoin(keyring, owner.cluster), { grants, force: true })
  await acceptInvitation(keyring, invitation)
  secret = encodeSecret({ endpoints, trustPolicy, keyring })
})
afterAll(async () => {
  await owner.close()
  await cluster.stop()
})

async function withInstance<T>(use: (log: Cipherlog) => Promise<T>): Promise<T> {
  const log = await Cipherlog.fromSecret(`${secret}\n`)
  return use(log).finally(() => log.close())
}

test('an instance cannot change the key that it shares with other instances', async () => {
  await expect(withInstance((log) => log.changeKey())).rejects.toMatchObject({ code: 'ERR_SECRET' })
  await withInstance((log) => log.kv('orders').put('still', 1))
})

test('a client secret keeps working after a rotation of the keyset and of the name key', async () => {
  await operator.rotateKey({ keyset, readers: [owner.keyring], graceMs: 0 })
  await operator.replaceNameKey()
  await withInstance((log) => log.kv('orders').put('later', 2))
  expect(await withInstance((log) => log.kv('orders').get('later'))).toMatchObject({ value: 2 })
  expect(await owner.kv('orders').get('later')).toMatchObject({ value: 2 })
})

test('a secret preserves how replicas are authenticated', () => {
  const parts = decodeSecret(secret)
  const again = (tls: typeof parts.tls) => decodeSecret(encodeSecret({ ...parts, tls })).tls
  expect(again({ kind: 'pinned' })).toBeUndefined()
  expect(again({ kind: 'ca' })).toEqual({ kind: 'ca' })
  expect(again({ kind: 'ca', ca: 'PEM' })).toEqual({ kind: 'ca', ca: ['PEM'] })
})

test('a missing or damaged secret is refused with the cause, and no error shows it', async () => {
  const key = toHex(decodeSecret(secret).keyring.identity(owner.cluster)!.secretKey)
  for (const [line, cause] of [
    ['', 'is missing'],
    [`"${secret}"`, 'does not begin with'],
    [secret.slice(0, -8), 'is incomplete'],
    [`${secret}!`, 'is incomplete'],
  ] as const) {
    const error: unknown = await Cipherlog.fromSecret(line).catch((thrown: unknown) => thrown)
    expect(error).toMatchObject({ code: 'ERR_SECRET', message: expect.stringContaining(cause) })
    for (const part of [key, secret.slice(20, 40)]) expect(inspect(error)).not.toContain(part)
  }
})

test('a secret with any one character changed is refused', () => {
  const keyring = new Keyring()
  keyring.addNameKey(owner.cluster)
  const parts = { ...decodeSecret(secret), keyring }
  const line = encodeSecret(parts)
  for (let at = 0; at < line.length; at++) {
    const changed = line.slice(0, at) + (line[at] === 'x' ? 'y' : 'x') + line.slice(at + 1)
    expect(() => decodeSecret(changed)).toThrow(expect.objectContaining({ code: 'ERR_SECRET' }))
  }
})

test('a secret without a checksum stays valid, and is encoded again with one', () => {
  expect(encodeSecret(decodeSecret(storedSecret.withoutChecksum))).toBe(storedSecret.withChecksum)
})
